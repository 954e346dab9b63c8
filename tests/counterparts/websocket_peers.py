"""Servers and clients for WebSocket and server-sent events (SSE). websocket.rs puts the gateway between them.

    websocket_peers.py serve CERTIFICATE KEY    prints its ports, then the reports of pages; ends with its input
    websocket_peers.py talk URL...              prints what happened on a WebSocket to each URL
    websocket_peers.py listen URL...            prints the events from each URL

The page at /page?talk=URL&listen=URL does the same in a browser as the last two commands.
"""

import asyncio
import collections
import contextlib
import http.client
import http.server
import json
import random
import ssl
import sys
import threading
import urllib.parse

# Not websockets.sync: it reads and writes one TLS socket from two threads, and can then lose its own request.
from websockets.asyncio.client import connect
from websockets.asyncio.server import serve
from websockets.exceptions import WebSocketException

FRAME_BYTES = 3 << 20
EVENTS = 3
# Only ends a test that hangs.
WAIT_MAX_S = 120
# By the path of a stream of events.
ACKNOWLEDGEMENTS = collections.defaultdict(lambda: threading.Semaphore(0))

PAGE = """<!doctype html><meta charset="utf-8"><script type="module">
const talk = (url) => new Promise((resolve) => {
    const noise = new Uint8Array(FRAME_BYTES).map(() => Math.random() * 256);
    const messages = ["zoë 🌊", "", noise, "ë".repeat(FRAME_BYTES / 2)];
    const isEqual = (sent, got) => typeof sent == "string" ? sent === got
        : got.byteLength == sent.length && new Uint8Array(got).every((byte, at) => byte == sent[at]);
    const socket = new WebSocket(url, ["other", "chat"]);
    const result = { echoed: [] };
    socket.binaryType = "arraybuffer";
    socket.onmessage = ({ data }) => {
        if ("consumer" in result) result.echoed.push(isEqual(messages.shift(), data));
        else result.consumer = JSON.parse(data);
        if (messages.length) socket.send(messages[0]);
        else socket.close(4000, "done");
    };
    socket.onclose = ({ code }) => resolve(
        { ...result, protocol: socket.protocol, deflate: socket.extensions.includes("permessage-deflate"), code });
});
const listen = (url) => new Promise((resolve) => {
    const [source, events] = [new EventSource(url), []];
    source.onmessage = ({ data }) => {
        events.push(data);
        fetch(url, { method: "POST", mode: "no-cors" });
    };
    source.onerror = () => {
        source.close();
        resolve(events);
    };
});
const results = [];
for (const [action, url] of new URLSearchParams(location.search)) results.push(await { talk, listen }[action](url));
fetch("/report", { method: "POST", body: JSON.stringify(results) });
</script>""".replace("FRAME_BYTES", str(FRAME_BYTES))


class Site(http.server.BaseHTTPRequestHandler):
    """Serves the page and streams of events. A stream sends its next event only after a POST to the same URL, so it
    stalls if the gateway holds an event back."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path.startswith("/events/"):
            self.send_events(ACKNOWLEDGEMENTS[self.path])
        else:
            self.send_text(PAGE if self.path.startswith("/page?") else "")

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/report":
            print(body.decode(), flush=True)
        else:
            ACKNOWLEDGEMENTS[self.path].release()
        self.send_text("")

    def send_text(self, text):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    def send_events(self, acknowledged):
        is_chunked = "/chunked" in self.path
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Access-Control-Allow-Origin", "*")
        self.send_header(*(("Transfer-Encoding", "chunked") if is_chunked else ("Connection", "close")))
        self.end_headers()
        for number in range(EVENTS):
            event = f"data: zoë {number}\n\n".encode()
            self.wfile.write(b"%x\r\n%s\r\n" % (len(event), event) if is_chunked else event)
            if not acknowledged.acquire(timeout=WAIT_MAX_S):
                break
        self.wfile.write(b"0\r\n\r\n" if is_chunked else b"")

    def log_message(self, *_):
        pass


async def echo(socket):
    with contextlib.suppress(WebSocketException):
        await socket.send(json.dumps(socket.request.headers.get("X-Consumer-Username")))
        async for message in socket:
            await socket.send(message)


def decline_deflate(_, request):
    if "/deflate" not in request.path and "Sec-WebSocket-Extensions" in request.headers:
        del request.headers["Sec-WebSocket-Extensions"]


async def run_servers(certificate, key):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    options = {"subprotocols": ["chat"], "max_size": None, "process_request": decline_deflate}
    options |= {"open_timeout": WAIT_MAX_S, "close_timeout": WAIT_MAX_S, "ping_interval": None}
    site = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site)
    threading.Thread(target=site.serve_forever, daemon=True).start()
    async with serve(echo, "127.0.0.1", 0, **options) as ws, serve(echo, "127.0.0.1", 0, ssl=tls, **options) as wss:
        sockets = {"ws": ws.sockets[0], "wss": wss.sockets[0], "http": site.socket}
        print(json.dumps({name: socket.getsockname()[1] for name, socket in sockets.items()}), flush=True)
        await asyncio.to_thread(sys.stdin.read)


def any_certificate():
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    return tls


async def talk(url):
    options = {"subprotocols": ["other", "chat"], "max_size": None, "proxy": None}
    options |= {"open_timeout": WAIT_MAX_S, "close_timeout": WAIT_MAX_S, "ping_interval": None}
    tls = any_certificate() if url.startswith("wss:") else None
    try:
        async with asyncio.timeout(WAIT_MAX_S), connect(url, ssl=tls, **options) as socket:
            result = {"consumer": json.loads(await socket.recv()), "echoed": []}
            # A list is sent as the fragments of one message.
            for message in [["zoë", " ", "🌊"], "", random.randbytes(FRAME_BYTES), "ë" * (FRAME_BYTES // 2)]:
                await socket.send(message)
                whole = "".join(message) if isinstance(message, list) else message
                result["echoed"].append(await socket.recv() == whole)
            pong = await socket.ping()
            await pong
            await socket.close(4000, "done")
            deflate = any(extension.name == "permessage-deflate" for extension in socket.protocol.extensions)
            return result | {"protocol": socket.subprotocol, "deflate": deflate, "code": socket.close_code}
    except WebSocketException as error:
        return {"error": str(error)}


def listen(url):
    parts = urllib.parse.urlsplit(url)

    def request(method):
        if parts.scheme == "https":
            connection = http.client.HTTPSConnection(parts.netloc, timeout=WAIT_MAX_S, context=any_certificate())
        else:
            connection = http.client.HTTPConnection(parts.netloc, timeout=WAIT_MAX_S)
        connection.request(method, f"{parts.path}?{parts.query}")
        return connection.getresponse()

    events = []
    for line in request("GET"):
        if line.startswith(b"data: "):
            events.append(line.decode().removeprefix("data: ").strip())
            request("POST").read()
    return events


if __name__ == "__main__":
    command, *arguments = sys.argv[1:]
    if command == "serve":
        asyncio.run(run_servers(*arguments))
    else:
        print(json.dumps([asyncio.run(talk(url)) if command == "talk" else listen(url) for url in arguments]))
