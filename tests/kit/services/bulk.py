"""A service whose responses stay open until the test ends them. A path `/KIND/NUMBER` selects the response:

quiet    a head with one of the media types and a line; then silence
socket   a WebSocket with one message in each direction; then silence
wait     nothing, after the request's body has been read
stall    a head and one byte of JSON, which never ends
file     a body of NUMBER bytes
halves   the same, with a pause in the middle
"""

import asyncio
import socket
from typing import cast

from kit.load.http1 import CONTENT_LENGTH

MEDIA_TYPES = ["text/plain", "application/x-ndjson", "text/event-stream", "application/json", "video/mp2t"]
LINE = b"data: twenty bytes\n\n"
# The accepted key is that of `http1.UPGRADE`.
SWITCH = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
)
MESSAGE = b"\x81\x05hello"
CLOSE = b"\x88\x00"
# The lengths of the bodies of `quiet` and `socket` that the service has ended.
QUIET_BYTES = 2 * len(LINE)
SOCKET_BYTES = len(MESSAGE + CLOSE)
PIECE = bytes(64 << 10)
HALVES_PAUSE_S = 0.5


class Service:
    def __init__(self) -> None:
        # The open responses, each with the bytes that end it.
        self.held: dict[Responder, bytes] = {}

    async def serve(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        self.server = await loop.create_server(lambda: Responder(self), sock=listener, backlog=4096)

    def send_lines(self) -> None:
        """Keeps the responses of `quiet` from timing out."""
        for responder in self.held:
            responder.transport.write(chunk(LINE))

    def end_all(self) -> None:
        for responder, ending in self.held.items():
            responder.transport.write(ending)
            if responder.is_websocket:
                responder.transport.close()
        self.held.clear()


class Responder(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self, service: Service):
        self.service = service
        self.input = b""
        # The path of the request whose body is arriving, and the rest of that body.
        self.path = ""
        self.unread_bytes = 0
        self.unsent_bytes = 0
        self.is_paused = False
        self.is_websocket = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def connection_lost(self, error: Exception | None) -> None:
        self.service.held.pop(self, None)

    def data_received(self, data: bytes) -> None:
        if self.is_websocket:
            self.hold(MESSAGE, CLOSE)
            return

        if not self.path:
            self.input += data
            head, is_complete, data = self.input.partition(b"\r\n\r\n")
            if not is_complete:
                return
            self.input = b""
            self.path = head.split(b" ", 2)[1].decode()
            length = CONTENT_LENGTH.search(head.lower())
            self.unread_bytes = int(length[1]) if length else 0

        self.unread_bytes -= len(data)
        if self.unread_bytes == 0:
            *_, kind, number = self.path.split("/")
            self.path = ""
            self.respond(kind, int(number))

    def respond(self, kind: str, number: int) -> None:
        match kind:
            case "quiet":
                self.hold(chunked_head(MEDIA_TYPES[number % len(MEDIA_TYPES)]) + chunk(LINE), chunk(LINE) + chunk(b""))
            case "socket":
                self.is_websocket = True
                self.transport.write(SWITCH)
            case "wait":
                self.hold(b"", sized_head(0))
            case "stall":
                self.transport.write(chunked_head("application/json") + chunk(b"["))
            case "file":
                self.transport.write(sized_head(number))
                self.send_body(number)
            case "halves":
                self.transport.write(sized_head(number))
                self.send_body(number // 2)
                asyncio.get_running_loop().call_later(HALVES_PAUSE_S, self.send_body, number - number // 2)
            case _:
                raise ValueError(f"no response is named {kind}")

    def hold(self, beginning: bytes, ending: bytes) -> None:
        self.transport.write(beginning)
        self.service.held[self] = ending

    def send_body(self, more_bytes: int) -> None:
        self.unsent_bytes += more_bytes
        while self.unsent_bytes and not self.is_paused and not self.transport.is_closing():
            piece = PIECE[: self.unsent_bytes]
            self.unsent_bytes -= len(piece)
            self.transport.write(piece)

    def pause_writing(self) -> None:
        self.is_paused = True

    def resume_writing(self) -> None:
        self.is_paused = False
        # Not at once, because asyncio closes a transport twice if a write fails in this callback.
        asyncio.get_running_loop().call_soon(self.send_body, 0)


def sized_head(length: int) -> bytes:
    return f"HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: {length}\r\n\r\n".encode()


def chunked_head(media_type: str) -> bytes:
    return f"HTTP/1.1 200 OK\r\nContent-Type: {media_type}\r\nTransfer-Encoding: chunked\r\n\r\n".encode()


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)
