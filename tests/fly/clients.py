"""The service behind the gateway, and the clients of the proxy and of the Admin API."""

import http.client
import http.server
import json
import socket
import socketserver
import ssl
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple, Self

from fly_proxy import CLIENT_ADDRESS, PUBLIC_ADDRESS
from host import run
from network import Network

HOST = "gateway.test"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


class Response(NamedTuple):
    status: int
    body: Any


class Echo(http.server.BaseHTTPRequestHandler):
    """Responds with the headers of the request."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        body = json.dumps({name.lower(): ", ".join(self.headers.get_all(name)) for name in self.headers}).encode()
        head = f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        self.wfile.write(head.encode() + body)


class Service(socketserver.ThreadingTCPServer):
    """Another app of the organization."""

    address_family = socket.AF_INET6
    daemon_threads = True
    request_queue_size = 64
    url = "http://echo.internal:8080"

    def __init__(self, network: Network, region: str):
        address = "fdaa:0:1:a7b:ec40::2"
        network.add_address(address, region)
        network.resolver.hosts["echo.internal"] = address
        Echo.log_message = lambda *_: None
        super().__init__((address, 8080), Echo)
        threading.Thread(target=self.serve_forever, daemon=True).start()


def create_certificate(folder: Path) -> None:
    """Writes the files with which the proxy and the database accept TLS."""
    key = folder / "key.pem"
    certificate = folder / "certificate.pem"
    request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={HOST}"
    run("openssl", *request.split(), "-keyout", key, "-out", certificate)
    (folder / "both.pem").write_text(certificate.read_text() + key.read_text())


def send(connection: http.client.HTTPConnection, method: str, path: str, headers: dict, body=None) -> Response:
    return exchange(connection, method, path, headers, body)[0]


def exchange(
    connection: http.client.HTTPConnection, method: str, path: str, headers: dict, body=None
) -> tuple[Response, http.client.HTTPMessage]:
    """Returns the response with its headers, and closes the connection."""
    if body is not None:
        headers, body = headers | {"Content-Type": "application/json"}, json.dumps(body)
    try:
        connection.request(method, path, body, {"Host": HOST} | headers)
        response = connection.getresponse()
        text = response.read().decode()
    finally:
        connection.close()
    is_json = text and "json" in response.getheader("Content-Type", "")
    return Response(response.status, json.loads(text) if is_json else text), response.headers


def public(path: str, headers: dict | None = None, port: int = 443) -> Response:
    """Sends a request from the internet, through Fly's proxy."""
    options = {"timeout": 30, "source_address": (CLIENT_ADDRESS, 0)}
    if port == 80:
        return send(http.client.HTTPConnection(PUBLIC_ADDRESS, port, **options), "GET", path, headers or {})
    return send(http.client.HTTPSConnection(PUBLIC_ADDRESS, port, context=TLS, **options), "GET", path, headers or {})


def private(address: str, port: int, method: str, path: str, headers: dict, body=None) -> Response:
    """Sends a request over the private network, as `fly proxy` and other apps do."""
    return send(http.client.HTTPConnection(address, port, timeout=30), method, path, headers, body)


class Traffic:
    """Sends public requests while its block runs, and fails if one of them gets another status than `status`."""

    def __init__(self, path: str, headers: dict, status: int = 200):
        self.path, self.headers, self.status = path, headers, status
        self.outcomes: list[str] = []
        self.failures: list[str] = []
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.send, daemon=True) for _ in range(6)]

    def send(self) -> None:
        while not self.stopped.wait(0.05):
            try:
                response = public(self.path, self.headers)
            except (OSError, http.client.HTTPException) as error:
                response = Response(0, error)
            if response.status != self.status:
                self.failures.append(f"{time.strftime('%X')} {response}")
            elif response.status == 200:
                # The last address is that of the proxy on the host of the Machine.
                self.outcomes.append(response.body["x-forwarded-for"].split(", ")[-1])
            else:
                self.outcomes.append("not forwarded")

    def __enter__(self) -> Self:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, error, *_) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join()
        print(
            f"   {self.path}: {len(self.failures)} requests failed; got {self.status}, by host: {dict(Counter(self.outcomes))}"
        )
        assert error or not self.failures, "\n".join(self.failures[:20])
