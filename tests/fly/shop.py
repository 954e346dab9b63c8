"""The app `shop`, with a Machine in each region. As with LiteFS, only the primary stores writes."""

import contextlib
import http.server
import json
import socket
import socketserver
import threading

from network import Network
from resolver import Instance

PRIMARY = "iad"
PORT = 8080


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: "ShopMachine"

    def setup(self) -> None:
        super().setup()
        self.server.connections.add(self.request)

    def finish(self) -> None:
        self.server.connections.discard(self.request)

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        body = json.dumps({"region": self.server.region, "source": self.headers["fly-replay-src"]})
        self.respond("Content-Type: application/json", body)

    def do_POST(self) -> None:
        row = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.region == PRIMARY:
            self.server.rows.append(row)
            self.do_GET()
        else:
            self.respond(f"fly-replay: instance={machine_id(PRIMARY)};timeout=10s", "")

    def respond(self, header: str, body: str) -> None:
        self.server.received.add(self.headers["Request-Number"])
        self.server.responsive.wait()
        self.wfile.write(f"HTTP/1.1 200 OK\r\n{header}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


def machine_id(region: str) -> str:
    return f"e2865641{region.encode().hex()}"


class ShopMachine(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, network: Network, number: int, region: str):
        self.network, self.region, self.address = network, region, f"fdaa:0:1:a7b:5a0{number}::2"
        self.rows: list[object] = []
        # The values of the header Request-Number.
        self.received: set[str | None] = set()
        # While this is cleared, the app hangs: it accepts requests, and responds to none.
        self.responsive = threading.Event()
        self.responsive.set()
        self.connections: set[socket.socket] = set()
        network.add_address(self.address, region)
        self.start()

    def start(self) -> None:
        super().__init__((self.address, PORT), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        self.network.silence(self.address, False)
        self.network.resolver.instances[self.address] = Instance("shop", machine_id(self.region), self.region)

    def stop(self) -> None:
        """Ends the process. A stopped Machine leaves DNS, and its address answers nothing."""
        self.shutdown()
        self.server_close()
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        del self.network.resolver.instances[self.address]
        self.network.silence(self.address, True)

    def handle_error(self, *_: object) -> None:
        """The gateway resets the connections that it leaves."""
