"""Clients of HTTP/1.1 and HTTP/2. Each request has a connection of its own."""

import asyncio
import contextlib
import socket
import struct
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

Address = tuple[str, int]
# The names are in lower case.
Headers = dict[str, str]

HOST = "cache.test"
TIMEOUT_S = 40
PIECE_BYTES = 32 << 10
# Types of frames, and the flags of HTTP/2.
DATA, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4


@dataclass
class Response:
    sent_at: float
    seconds: float = 0
    # 0 unless the whole response has arrived in time.
    status: int = 0
    headers: Headers = field(default_factory=dict)
    body: bytes = b""

    @property
    def version(self) -> int:
        """The version of the resource that the body shows; 0 if the request has failed."""
        return int(self.body.partition(b" ")[0]) if self.status == 200 else 0


async def request(
    address: Address,
    path: str,
    headers: Headers | None = None,
    *,
    method: str = "GET",
    bytes_per_s: int = 0,
    timeout_s: float = TIMEOUT_S,
) -> Response:
    """With `bytes_per_s`, the body is read at most at this rate."""
    response = Response(time.monotonic())
    fields = {"host": HOST} | ({"content-length": "0"} if method == "POST" else {}) | (headers or {})
    with contextlib.suppress(OSError, EOFError):
        async with asyncio.timeout(timeout_s), connect(address, is_slow=bytes_per_s > 0) as (reader, writer):
            writer.write(encode_head(f"{method} {path} HTTP/1.1", fields))
            words, response.headers = await read_head(reader)
            status = int(words[1])
            if method != "HEAD" and status not in [204, 304]:
                response.body = await read_body(reader, response.headers, bytes_per_s)
            response.status = status

    response.seconds = time.monotonic() - response.sent_at
    return response


async def download_by_http2(address: Address, path: str, bytes_per_s: int) -> bytes:
    """Returns the part of the body that has arrived. The window of flow control opens at the given rate."""
    fields = {":method": "GET", ":scheme": "http", ":authority": HOST, ":path": path}
    # HPACK's literals without indexing, for texts below 127 bytes.
    block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items()).encode()
    pieces = []
    with contextlib.suppress(OSError, EOFError):
        async with asyncio.timeout(TIMEOUT_S), connect(address, is_slow=False) as (reader, writer):
            writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0))
            writer.write(frame(HEADERS, END_STREAM | END_HEADERS, 1, block))
            while True:
                length, kind, flags = struct.unpack("!xHBB4x", await reader.readexactly(9))
                payload = await reader.readexactly(length)
                if kind == SETTINGS and not flags & ACK:
                    writer.write(frame(SETTINGS, ACK, 0))
                if kind == DATA and payload:
                    pieces.append(payload)
                    await asyncio.sleep(length / bytes_per_s)
                    writer.writelines(frame(WINDOW_UPDATE, 0, stream, length.to_bytes(4)) for stream in [0, 1])
                if kind == RST_STREAM or (kind in [DATA, HEADERS] and flags & END_STREAM):
                    break
    return b"".join(pieces)


def encode_head(line: str, headers: Headers) -> bytes:
    fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"{line}\r\n{fields}\r\n".encode()


async def read_head(reader: asyncio.StreamReader) -> tuple[list[str], Headers]:
    """Returns the words of the first line, and the fields."""
    head = await reader.readuntil(b"\r\n\r\n")
    first, *lines = head.decode().strip().splitlines()
    fields = (line.split(":", 1) for line in lines)
    return first.split(), {name.lower(): value.strip() for name, value in fields}


@contextlib.asynccontextmanager
async def connect(address: Address, is_slow: bool) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    with socket.socket() as connection:
        connection.setblocking(False)
        if is_slow:
            # With the segments and buffers of loopback, the kernel would take a whole body from the cache at once.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)
        await asyncio.get_running_loop().sock_connect(connection, address)
        reader, writer = await asyncio.open_connection(sock=connection, limit=PIECE_BYTES)
        try:
            yield reader, writer
        finally:
            writer.transport.abort()


async def read_body(reader: asyncio.StreamReader, headers: Headers, bytes_per_s: int) -> bytes:
    if "content-length" in headers:
        return await read_paced(reader, int(headers["content-length"]), bytes_per_s)

    chunks = []
    while size := int(await reader.readuntil(b"\r\n"), 16):
        chunks.append(await read_paced(reader, size, bytes_per_s))
        await reader.readexactly(2)
    return b"".join(chunks)


async def read_paced(reader: asyncio.StreamReader, size: int, bytes_per_s: int) -> bytes:
    if not bytes_per_s:
        return await reader.readexactly(size)

    pieces = []
    for offset in range(0, size, PIECE_BYTES):
        pieces.append(await reader.readexactly(min(PIECE_BYTES, size - offset)))
        await asyncio.sleep(len(pieces[-1]) / bytes_per_s)
    return b"".join(pieces)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack("!xHBBI", len(payload), kind, flags, stream) + payload
