"""The service: answers every request over TLS, and closes idle connections.

The file also holds the applications for other servers.

Usage: service.py PEM_FILE IDLE_SECONDS PORT. The response to the path /announce has a header Keep-Alive.
"""

import ssl
import sys
import time
from collections.abc import Awaitable, Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socket import socket
from typing import Any

# Time for which a request occupies a thread of a WSGI server.
WORK_S = 0.02


def application(_: object, start_response: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    time.sleep(WORK_S)
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]


async def asgi_application(_scope: object, _receive: object, send: Callable[[object], Awaitable[None]]) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"2")]})
    await send({"type": "http.response.body", "body": b"ok"})


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        announcement = f"Keep-Alive: timeout={self.timeout:.0f}\r\n" if self.path == "/announce" else ""
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n{announcement}\r\nok".encode())

    do_POST = do_GET

    def log_message(self, format: str, *args: Any) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 1024
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    def get_request(self) -> tuple[socket, Any]:
        connection, peer = super().get_request()
        return self.tls.wrap_socket(connection, server_side=True, do_handshake_on_connect=False), peer

    def handle_error(self, request: Any, client_address: Any) -> None:
        pass


if __name__ == "__main__":
    Server.tls.load_cert_chain(sys.argv[1])
    Handler.timeout = float(sys.argv[2])
    Server(("", int(sys.argv[3])), Handler).serve_forever()
