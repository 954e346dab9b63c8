"""Blocking requests with the standard library. Each has a connection of its own."""

import contextlib
import functools
import http.client
import json
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kit.processes import family_of

# The domain of the gateway.
HOST = "gateway.test"
TIMEOUT_S = 30
NO_RESPONSE = 0
# What a request raises if it gets no whole response.
CALL_ERRORS = (OSError, http.client.HTTPException)


@dataclass
class Response:
    status: int
    # Parsed if it is JSON, and otherwise text.
    body: Any
    headers: http.client.HTTPMessage = field(default_factory=http.client.HTTPMessage, repr=False)


class Endpoint(NamedTuple):
    address: str
    port: int
    timeout_s: float = TIMEOUT_S
    has_tls: bool = False
    # The address of the client.
    source: str | None = None
    # With a small buffer, the server holds what the client has not read.
    receive_buffer_bytes: int | None = None

    def get(self, path: str, headers: Mapping[str, str] | None = None) -> Response:
        return self.call("GET", path, headers)

    def call(self, method: str, path: str, headers: Mapping[str, str] | None = None, body: object = None) -> Response:
        with self.stream(method, path, headers, body) as response:
            text = response.read().decode()
        is_json = text and "json" in response.getheader("Content-Type", "")
        return Response(response.status, json.loads(text) if is_json else text, response.headers)

    @contextlib.contextmanager
    def stream(
        self, method: str, path: str, headers: Mapping[str, str] | None = None, body: object = None
    ) -> Iterator[http.client.HTTPResponse]:
        """Sends `body` as JSON unless it is bytes, and yields the response when its head has arrived."""
        with contextlib.closing(http.client.HTTPConnection(self.address, self.port)) as connection:
            connection.sock = socket.socket(family_of(self.address))
            self.connect(connection.sock)
            if self.has_tls:
                connection.sock = tls_context("http/1.1").wrap_socket(connection.sock)

            if body is None or isinstance(body, bytes):
                connection.request(method, path, body, headers or {})
            else:
                connection.request(
                    method, path, json.dumps(body), {"Content-Type": "application/json", **(headers or {})}
                )
            with connection.getresponse() as response:
                yield response

    def connect(self, client: socket.socket) -> None:
        client.settimeout(self.timeout_s)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.receive_buffer_bytes:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self.receive_buffer_bytes)
        if self.source:
            client.bind((self.source, 0))
        client.connect((self.address, self.port))


@contextlib.contextmanager
def polling(call: Callable[[], Response], interval_s: float = 0.1, threads: int = 1) -> Iterator[list[Response]]:
    """Repeats a call while its block runs, and collects the responses. An error has the status `NO_RESPONSE`."""
    responses: list[Response] = []
    ended = threading.Event()

    def poll() -> None:
        while not ended.wait(interval_s):
            try:
                responses.append(call())
            except CALL_ERRORS as error:
                responses.append(Response(NO_RESPONSE, f"{error!r} at {time.strftime('%X')}"))

    with ThreadPoolExecutor(threads) as pool:
        pollers = [pool.submit(poll) for _ in range(threads)]
        try:
            yield responses
        finally:
            ended.set()
    for poller in pollers:
        poller.result()


@functools.cache
def tls_context(protocol: str) -> ssl.SSLContext:
    """Accepts any certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols([protocol])
    return context
