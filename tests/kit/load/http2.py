"""The client's side of HTTP/2. Of a response's head it decodes only the status, which a library cannot do as cheaply."""

import asyncio
import itertools
import re
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass

from kit.calls import HOST
from kit.load.exchange import Connection, Exchange

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
HEADER_TABLE_SIZE, INITIAL_WINDOW_SIZE = 1, 4
REFUSED_STREAM, CANCEL = 7, 8
FRAME_HEAD_BYTES = 9
FRAME_BYTES_MAX = 16_384
DEFAULT_WINDOW = 65_535
# More than a connection ever receives, so that only the windows of streams slow a response down.
CONNECTION_WINDOW = 2_000_000_000
# From RFC 7541: the statuses in the static table by index, and the Huffman codes of the digits.
STATIC_STATUSES = dict(enumerate([200, 204, 206, 304, 400, 404, 500], 8))
DIGIT_CODES = ["00000", "00001", "00010", "011001", "011010", "011011", "011100", "011101", "011110", "011111"]
DIGIT_CODE = re.compile("|".join(DIGIT_CODES))


@dataclass
class Stream:
    exchange: Exchange
    send_window: int
    # The bytes of the request's body that are not sent yet, and those of them that wait only for a window.
    unsent_bytes: int
    queued: bytes = b""
    # When a slow client has read all that has arrived.
    read_at: float = 0


class Http2(Connection):
    def __init__(
        self, on_change: Callable[[Connection], None], retry: Callable[[Exchange], None], scheme: str, streams_max: int
    ):
        """`retry` gets the exchanges that the server has refused without processing them."""
        super().__init__(on_change)
        self.retry = retry
        self.scheme = scheme
        self.streams_max = streams_max
        self.new_ids = itertools.count(1, 2)
        self.streams: dict[int, Stream] = {}
        self.ids: dict[Exchange, int] = {}
        self.accepts_streams = True
        self.send_window = DEFAULT_WINDOW
        self.initial_window = DEFAULT_WINDOW

        self.write(PREFACE)
        # Without a dynamic table, each head can be decoded alone.
        self.send_frame(SETTINGS, 0, 0, struct.pack("!HI", HEADER_TABLE_SIZE, 0))
        self.send_frame(WINDOW_UPDATE, 0, 0, CONNECTION_WINDOW.to_bytes(4))

    @property
    def has_room(self) -> bool:
        return self.accepts_streams and len(self.streams) < self.streams_max and not self.is_closed

    def send_head(self, exchange: Exchange) -> None:
        request = exchange.request
        stream_id = self.ids[exchange] = next(self.new_ids)
        self.streams[stream_id] = Stream(exchange, self.initial_window, len(request.body))
        pseudo = [(":method", request.method), (":scheme", self.scheme), (":authority", HOST), (":path", request.path)]
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in [*pseudo, *request.all_fields])
        self.send_frame(HEADERS, END_HEADERS | (0 if request.body else END_STREAM), stream_id, block.encode())

    def send_piece(self, exchange: Exchange, piece: bytes) -> None:
        stream_id = self.ids[exchange]
        self.streams[stream_id].queued += piece
        self.send_data(stream_id, self.streams[stream_id])

    def abandon(self, exchange: Exchange) -> None:
        self.send_frame(RST_STREAM, 0, self.ids[exchange], CANCEL.to_bytes(4))
        self.remove(self.ids[exchange])

    def interrupt_all(self, reason: str) -> None:
        for stream in self.streams.values():
            stream.exchange.end(reason)

    def parse(self) -> None:
        while len(self.input) >= FRAME_HEAD_BYTES and not self.is_closed:
            end = FRAME_HEAD_BYTES + int.from_bytes(self.input[:3])
            if len(self.input) < end:
                return
            kind, flags, stream_id = struct.unpack_from("!BBI", self.input, 3)
            payload = self.input[FRAME_HEAD_BYTES:end]
            del self.input[:end]
            if stream_id == 0:
                self.receive_for_connection(kind, flags, payload)
            elif stream_id in self.streams:
                self.receive_for_stream(kind, flags, stream_id, payload)

    def receive_for_connection(self, kind: int, flags: int, payload: bytearray) -> None:
        if kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack("!HI", payload)).get(INITIAL_WINDOW_SIZE, self.initial_window)
            for stream in self.streams.values():
                stream.send_window += window - self.initial_window
            self.initial_window = window
            self.send_frame(SETTINGS, ACK, 0, b"")
        elif kind == PING and not flags & ACK:
            self.send_frame(PING, ACK, 0, bytes(payload))
        elif kind == WINDOW_UPDATE:
            self.send_window += int.from_bytes(payload)
        elif kind == GOAWAY:
            self.accepts_streams = False
            self.on_change(self)
            for stream_id in [it for it in self.streams if it > int.from_bytes(payload[:4])]:
                self.retry(self.remove(stream_id))

        for stream_id, stream in self.streams.items():
            self.send_data(stream_id, stream)

    def receive_for_stream(self, kind: int, flags: int, stream_id: int, payload: bytearray) -> None:
        stream = self.streams[stream_id]
        if kind == HEADERS:
            stream.exchange.status = stream.exchange.status or decode_status(payload)
        elif kind == DATA:
            stream.exchange.received_bytes += len(payload)
            if payload and not flags & END_STREAM:
                self.read(stream_id, stream, len(payload))
        elif kind == WINDOW_UPDATE:
            stream.send_window += int.from_bytes(payload)
            self.send_data(stream_id, stream)
        elif kind == RST_STREAM and int.from_bytes(payload) == REFUSED_STREAM:
            self.accepts_streams = False
            self.retry(self.remove(stream_id))
        elif kind == RST_STREAM:
            stream.exchange.end("reset")
            self.remove(stream_id)

        if kind in [HEADERS, DATA] and flags & END_STREAM:
            stream.exchange.end()
            self.remove(stream_id)

    def read(self, stream_id: int, stream: Stream, length: int) -> None:
        """Returns the window for a frame when the client has read it at its pace."""
        if bytes_per_s := stream.exchange.request.bytes_per_s:
            stream.read_at = max(stream.read_at, time.monotonic()) + length / bytes_per_s
            asyncio.get_running_loop().call_at(stream.read_at, self.return_window, stream_id, length)
        else:
            self.return_window(stream_id, length)

    def return_window(self, stream_id: int, length: int) -> None:
        if stream_id in self.streams:
            self.send_frame(WINDOW_UPDATE, 0, stream_id, length.to_bytes(4))

    def send_data(self, stream_id: int, stream: Stream) -> None:
        while (length := min(len(stream.queued), stream.send_window, self.send_window, FRAME_BYTES_MAX)) > 0:
            stream.unsent_bytes -= length
            stream.send_window -= length
            self.send_window -= length
            self.send_frame(DATA, 0 if stream.unsent_bytes else END_STREAM, stream_id, stream.queued[:length])
            stream.queued = stream.queued[length:]

    def send_frame(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        self.write(len(payload).to_bytes(3) + struct.pack("!BBI", kind, flags, stream_id) + payload)

    def remove(self, stream_id: int) -> Exchange:
        exchange = self.streams.pop(stream_id).exchange
        del self.ids[exchange]
        if self.streams or self.accepts_streams:
            self.on_change(self)
        else:
            self.close()
        return exchange


def decode_status(block: bytearray) -> int:
    """Decodes the first field of a head, after any update of the table's size to 0."""
    field = block.lstrip(b"\x20")
    if field[0] & 0x80:
        return STATIC_STATUSES[field[0] & 0x7F]

    value = field[2 : 2 + (field[1] & 0x7F)]
    if not field[1] & 0x80:
        return int(value)
    codes = DIGIT_CODE.findall("".join(f"{byte:08b}" for byte in value))
    return int("".join(str(DIGIT_CODES.index(code)) for code in codes[:3]))
