"""The app `library`: documents that the gateway caches. Each has a version, which a POST raises."""

import http.server
import json
import socket
import socketserver
import threading
from collections import Counter

from network import Network

ADDRESS = "fdaa:0:1:a7b:11b::2"
URL = "http://library.internal:8080"
# Longer than a day of the test, so that only a purge or a write ends a stored response.
LIFETIME_S = 7200


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: "Library"

    def do_GET(self) -> None:
        self.respond(self.server.versions[self.path])

    def do_POST(self) -> None:
        self.respond(self.server.revise(self.path))

    def respond(self, version: int) -> None:
        body = json.dumps({"document": self.path, "version": version, "reader": self.headers["X-Consumer-Username"]})
        fields = f"Cache-Control: max-age={LIFETIME_S}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
        self.wfile.write(f"HTTP/1.1 200 OK\r\n{fields}\r\n\r\n{body}".encode())

    def log_message(self, *_: object) -> None:
        pass


class Library(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, network: Network, region: str):
        self.versions: Counter[str] = Counter()
        self.revising = threading.Lock()
        network.add_address(ADDRESS, region)
        network.resolver.hosts["library.internal"] = ADDRESS
        super().__init__((ADDRESS, 8080), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def revise(self, document: str) -> int:
        """Returns the new version."""
        with self.revising:
            self.versions[document] += 1
            return self.versions[document]

    def handle_error(self, *_: object) -> None:
        """The gateway resets the connections that it leaves."""
