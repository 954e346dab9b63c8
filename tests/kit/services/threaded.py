"""A service with a thread for each connection, whose responses a function of the test decides."""

import contextlib
import http.server
import json
import socket
import socketserver
import threading
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from kit.processes import family_of


class Visit(http.server.BaseHTTPRequestHandler):
    """A request at the service. It gets no response unless the function replies."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def do_GET(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.respond(self)

    do_POST = do_GET

    def reply(self, body: object = b"", *fields: str, status: int = 200) -> None:
        """Any other body than bytes is sent as JSON."""
        if not isinstance(body, bytes):
            body = json.dumps(body).encode()
            fields += ("Content-Type: application/json",)
        head = "\r\n".join([f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", f"Content-Length: {len(body)}", *fields])
        self.wfile.write(f"{head}\r\n\r\n".encode() + body)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 1024

    def __init__(self, address: str, port: int, respond: Callable[[Visit], None]):
        self.address_family = family_of(address)
        self.respond = respond
        self.connections: set[socket.socket] = set()
        super().__init__((address, port), Visit)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self) -> None:
        """Also ends all connections, as the end of a process would."""
        self.shutdown()
        self.server_close()
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def finish_request(self, request: Any, client_address: Any) -> None:
        self.connections.add(request)
        # The gateway resets the connections that it leaves.
        with contextlib.suppress(OSError):
            super().finish_request(request, client_address)
        self.connections.discard(request)


def echo(visit: Visit) -> None:
    """Responds with the headers of the request."""
    visit.reply({name.lower(): ", ".join(visit.headers.get_all(name, [])) for name in visit.headers})
