"""A request with its response, and the part of a connection that both versions of HTTP share."""

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import NamedTuple, cast

# A slow client sends or reads one piece of a body in this many seconds.
PIECE_S = 0.5
# Connections read into this buffer in turn. Bodies are counted, not kept.
BUFFER = memoryview(bytearray(256 << 10))


class Request(NamedTuple):
    path: str
    # With names in lower case.
    fields: tuple[tuple[str, str], ...] = ()
    # A request with a body is a POST.
    body: bytes = b""
    # The pace of both bodies. 0 is as fast as possible.
    bytes_per_s: int = 0
    # A response of another length has failed.
    response_bytes: int | None = None
    timeout_s: float | None = None

    @property
    def method(self) -> str:
        return "POST" if self.body else "GET"

    @property
    def all_fields(self) -> tuple[tuple[str, str], ...]:
        return (*self.fields, ("content-length", str(len(self.body)))) if self.body else self.fields

    @property
    def piece_bytes(self) -> int:
        return int(self.bytes_per_s * PIECE_S)


class Outcome(NamedTuple):
    # 0 without a response.
    status: int
    # Empty if the response was successful and whole.
    failure: str
    took_s: float
    # Only read with HTTP/1.1.
    retry_after_s: int | None = None


class Exchange:
    def __init__(self, request: Request):
        self.request = request
        self.began = time.monotonic()
        self.outcome: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        self.status = 0
        self.retry_after_s: int | None = None
        self.received_bytes = 0
        # The connection of the latest try, and the number of tries.
        self.connection: Connection | None = None
        self.tries = 0

    def end(self, interruption: str = "") -> None:
        if not self.outcome.done():
            took_s = time.monotonic() - self.began
            self.outcome.set_result(Outcome(self.status, self.failure(interruption), took_s, self.retry_after_s))

    def failure(self, interruption: str) -> str:
        if self.status >= 300:
            return f"status {self.status}"
        if interruption:
            return f"{interruption} after a {self.status}" if self.status else f"{interruption} without a response"
        if self.request.response_bytes not in [None, self.received_bytes]:
            return f"wrong length after a {self.status}"
        return ""


class Connection(asyncio.BufferedProtocol, ABC):
    """Accepts exchanges while it is still connecting."""

    def __init__(self, on_change: Callable[[Connection], None]):
        """`on_change` is called when an exchange or the connection has ended."""
        self.on_change = on_change
        self.transport: asyncio.Transport | None = None
        self.early_output: list[bytes] = []
        self.is_closed = False
        # Input that is not parsed yet.
        self.input = bytearray()

    @property
    @abstractmethod
    def has_room(self) -> bool:
        """Whether another exchange can begin."""

    @abstractmethod
    def send_head(self, exchange: Exchange) -> None: ...

    @abstractmethod
    def send_piece(self, exchange: Exchange, piece: bytes) -> None: ...

    @abstractmethod
    def parse(self) -> None:
        """Consumes as much of `input` as possible."""

    @abstractmethod
    def abandon(self, exchange: Exchange) -> None:
        """Stops an exchange whose time is up."""

    @abstractmethod
    def interrupt_all(self, reason: str) -> None: ...

    def begin(self, exchange: Exchange) -> None:
        exchange.connection = self
        exchange.tries += 1
        self.send_head(exchange)
        self.upload(exchange, exchange.request.body)

    def upload(self, exchange: Exchange, rest: bytes) -> None:
        if rest and exchange.connection is self and not exchange.outcome.done():
            length = exchange.request.piece_bytes or len(rest)
            self.send_piece(exchange, rest[:length])
            asyncio.get_running_loop().call_later(PIECE_S, self.upload, exchange, rest[length:])

    def write(self, output: bytes) -> None:
        if not self.transport:
            self.early_output.append(output)
        elif not self.transport.is_closing():
            self.transport.write(output)

    def close(self, reason: str = "closed by the client") -> None:
        if not self.is_closed:
            self.is_closed = True
            if self.transport:
                self.transport.abort()
            self.interrupt_all(reason)
            self.on_change(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        if self.is_closed:
            self.transport.abort()
        self.write(b"".join(self.early_output))
        self.early_output.clear()

    def connection_lost(self, error: Exception | None) -> None:
        self.close("cut")

    def get_buffer(self, sizehint: int) -> memoryview:
        return BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        self.input += BUFFER[:nbytes]
        self.parse()
