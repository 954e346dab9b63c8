"""The client's side of HTTP/1.1, and the beginning of a WebSocket."""

import asyncio
import re
from collections.abc import Generator

from kit.calls import HOST
from kit.load.exchange import BUFFER, Connection, Exchange

CONTENT_LENGTH = re.compile(rb"\ncontent-length: *(\d+)")
RETRY_AFTER = re.compile(rb"\nretry-after: *(\d+)")
UPGRADE = (
    ("connection", "upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
)
# A text message with a mask of zeros.
GREETING = b"\x81\x85\0\0\0\0hello"


class Http1(Connection):
    exchange: Exchange | None = None
    # Reads the response of `exchange`, and yields whenever it needs more input.
    reader: Generator[None]
    is_reusable = True
    # Whether the end of the connection is the regular end of the response.
    reads_to_end = False

    @property
    def has_room(self) -> bool:
        return not self.exchange and not self.is_closed

    def send_head(self, exchange: Exchange) -> None:
        self.exchange = exchange
        self.reader = self.read_response(exchange)
        request = exchange.request
        fields = "".join(f"{name}: {value}\r\n" for name, value in request.all_fields)
        self.write(f"{request.method} {request.path} HTTP/1.1\r\nhost: {HOST}\r\n{fields}\r\n".encode())

    def send_piece(self, exchange: Exchange, piece: bytes) -> None:
        self.write(piece)

    def abandon(self, exchange: Exchange) -> None:
        self.close()

    def interrupt_all(self, reason: str) -> None:
        if self.exchange:
            is_whole = self.reads_to_end and self.exchange.received_bytes == self.exchange.request.response_bytes
            self.exchange.end("" if is_whole else reason)

    def get_buffer(self, sizehint: int) -> memoryview:
        piece_bytes = self.exchange.request.piece_bytes if self.exchange else 0
        return BUFFER[:piece_bytes] if piece_bytes else BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        super().buffer_updated(nbytes)
        if self.transport and self.exchange and (bytes_per_s := self.exchange.request.bytes_per_s):
            self.transport.pause_reading()
            asyncio.get_running_loop().call_later(nbytes / bytes_per_s, self.transport.resume_reading)

    def parse(self) -> None:
        if not self.exchange:
            self.close()
            return
        try:
            next(self.reader)
        except StopIteration:
            self.exchange.end()
            self.exchange = None
            if self.is_reusable:
                self.on_change(self)
            else:
                self.close()

    def read_response(self, exchange: Exchange) -> Generator[None]:
        head = (yield from self.read_until(b"\r\n\r\n")).lower()
        exchange.status = int(head[9:12])
        if retry_after := RETRY_AFTER.search(head):
            exchange.retry_after_s = int(retry_after[1])
        # A refusal may arrive before the request's body is sent.
        is_early = exchange.status >= 300 and exchange.request.body
        self.is_reusable = b"\nconnection: close" not in head and not is_early

        if length := CONTENT_LENGTH.search(head):
            yield from self.read_body(exchange, int(length[1]))
        elif b"\ntransfer-encoding: chunked" in head:
            while chunk_bytes := int((yield from self.read_until(b"\r\n")), 16):
                yield from self.read_body(exchange, chunk_bytes)
                yield from self.read_until(b"\r\n")
            yield from self.read_until(b"\r\n")
        else:
            self.reads_to_end = True
            if exchange.status == 101:
                self.write(GREETING)
            yield from self.read_body(exchange, 1 << 62)

    def read_until(self, delimiter: bytes) -> Generator[None, None, bytes]:
        while (length := self.input.find(delimiter)) < 0:
            yield
        text = bytes(self.input[:length])
        del self.input[: length + len(delimiter)]
        return text

    def read_body(self, exchange: Exchange, left_bytes: int) -> Generator[None]:
        while left_bytes:
            if not self.input:
                yield
            length = min(left_bytes, len(self.input))
            del self.input[:length]
            exchange.received_bytes += length
            left_bytes -= length
