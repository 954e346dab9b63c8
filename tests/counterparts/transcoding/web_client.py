"""Calls the server through grpc-web from a page of another origin in Chromium.

Arguments: the URL of the Admin API, those of the proxy without and with TLS, the browser, and the folder node_modules.
"""

import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import requests
from playwright.sync_api import sync_playwright
from server import FOLDER, same, serving, write

admin, proxy, tls_proxy, chromium, packages = sys.argv[1:]
SCRIPTS = {
    "/page.js": FOLDER / "page.js",
    "/grpc-web.js": Path(packages, "grpc-web/index.esm.js"),
    "/protobuf.js": Path(packages, "google-protobuf/google-protobuf.js"),
}
PAGE = b'<!doctype html><script>exports = {}</script><script src="protobuf.js"></script>'
FLAGS = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--ignore-certificate-errors"]
ERROR = "no bök: 100%"


class Site(BaseHTTPRequestHandler):
    def do_GET(self):
        script = SCRIPTS.get(self.path)
        self.send_response(200)
        self.send_header("content-type", "text/javascript" if script else "text/html")
        self.end_headers()
        self.wfile.write(script.read_bytes() if script else PAGE)

    def log_message(self, *_):
        pass


def caller(page, url, format):
    def call(method, metadata=None, **request):
        arguments = {"url": url + "/web", "format": format, "method": method, "request": request}
        script = "async (arguments_) => (await import('./page.js')).call(arguments_)"
        return page.evaluate(script, {**arguments, "metadata": metadata or {}})

    return call


def check_calls(call, is_text):
    seen = call("Echo", {"x-note": "n", "authorization": "Bearer t"}, text="ä")
    same((seen["messages"], seen["errors"]), ([{"text": "ä", "count": 0}], []))
    same((seen["headers"]["x-note"], seen["headers"]["x-raw-bin"].rstrip("=")), ("n", "/wA"))
    same(seen["trailers"], {"x-last": "end"})
    # By HTTP/2, this request has more than 16 frames.
    same(len(call("Echo", text="x" * 400_000)["messages"][0]["text"]), 400_000)
    same([message["count"] for message in call("Repeat", count=100)["messages"]], list(range(100)))
    # The status is in the head, in the trailers, and in the trailers after messages.
    same(call("Echo", code=5)["errors"], [[5, ERROR]])
    same(call("Echo", {"x-note": "n"}, code=7)["errors"], [[7, ERROR]])
    seen = call("Repeat", count=2, code=10)
    same((len(seen["messages"]), seen["errors"]), (2, [[10, ERROR]]))
    same(call("Missing")["errors"][0][0], 12)
    # In the binary format, the client gets the messages only at the end.
    if is_text:
        same(len(call("Repeat", text="wait", count=3)["messages"]), 3)


def check_json():
    response = requests.post(proxy + "/web/library.Library/Echo", json={"text": "a"}, timeout=60)
    same(response.json(), {"text": "a", "count": 0, "code": 0})


site = ThreadingHTTPServer(("127.0.0.1", 0), Site)
threading.Thread(target=site.serve_forever, daemon=True).start()
origin = f"http://127.0.0.1:{site.server_port}"
config = {"proto": str(FOLDER / "library.proto"), "pass_stripped_path": True, "allow_origin_header": origin}
with serving(admin, {"paths": ["/web"]}, "grpc-web", config), sync_playwright() as playwright:
    page = playwright.chromium.launch(executable_path=chromium, args=FLAGS).new_page()
    page.goto(origin, timeout=120_000)
    callers = {(url, format): caller(page, url, format) for url in [proxy, tls_proxy] for format in ["binary", "text"]}
    for (_, format), call in callers.items():
        check_calls(call, format == "text")
    check_json()
    write(admin, "/routes/grpc-web/plugins", {"name": "key-auth", "config": {"run_on_preflight": False}})
    for call in callers.values():
        same(call("Echo")["errors"], [[16, "No API key found in request"]])
        same(call("Repeat")["errors"], [[16, "No API key found in request"]])
print("true")
