"""The app `orders`, whose port the rollouts change. Each port has one release of it, on the host of the Machines."""

import http.server
import json
import socketserver
import threading
from dataclasses import dataclass, field

from network import ON_THE_HOST

GOOD_PORTS = (8090, 8091)
HANGING_PORT = 8092
REFUSING_PORT = 8093
CLOSED_PORT = 8094


@dataclass
class Rollout:
    name: str
    # The region of the first stage. The second has all regions.
    region: str
    port: int
    # A sentence for each violation during its stages, until the laws take them.
    violations: list[str] = field(default_factory=list)

    @property
    def is_good(self) -> bool:
        return self.port in GOOD_PORTS


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        _, port = self.request.getsockname()
        if port == HANGING_PORT:
            return
        status = "400 Bad Request" if port == REFUSING_PORT else "200 OK"
        body = json.dumps({"port": port})
        fields = f"Content-Type: application/json\r\nContent-Length: {len(body)}"
        self.wfile.write(f"HTTP/1.1 {status}\r\n{fields}\r\n\r\n{body}".encode())

    def log_message(self, *_: object) -> None:
        pass


class Release(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def handle_error(self, *_: object) -> None:
        """The gateway resets the connections that it leaves."""


class Orders:
    def __init__(self) -> None:
        # The port that the configuration must have.
        self.port = GOOD_PORTS[0]
        self.rollouts: list[Rollout] = []
        for port in [*GOOD_PORTS, HANGING_PORT, REFUSING_PORT]:
            threading.Thread(target=Release((ON_THE_HOST, port), Handler).serve_forever, daemon=True).start()
