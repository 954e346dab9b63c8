"""Sends requests to one gateway through a pool of connections, as a proxy in front of it would."""

import asyncio
import contextlib
import socket
import struct
from asyncio import sslproto
from typing import NamedTuple

from kit.calls import HOST, tls_context
from kit.load.exchange import Connection, Exchange, Outcome, Request
from kit.load.http1 import Http1
from kit.load.http2 import Http2

TRIES_MAX = 5
# A closed socket sends a reset, so that its port is free at once.
NO_LINGER = struct.pack("ii", 1, 0)
# By default, asyncio allocates 256 KiB for each connection with TLS.
sslproto.SSLProtocol.max_size = 16 << 10


class Protocol(NamedTuple):
    is_http2: bool = False
    has_tls: bool = False
    # The greatest number of exchanges on one connection with HTTP/2.
    streams: int = 1

    def __str__(self) -> str:
        return f"HTTP/{2 if self.is_http2 else 1.1}{' with TLS' if self.has_tls else ''}"

    @property
    def port(self) -> int:
        """nginx cannot serve both versions on one port without TLS."""
        if self.has_tls:
            return 8443
        return 8080 if self.is_http2 else 8000


PLAIN = Protocol()


class Client:
    def __init__(self, address: str, protocol: Protocol = PLAIN, keeps_alive: bool = True):
        """Without `keeps_alive`, each request has a connection of its own."""
        self.address = address
        self.protocol = protocol
        self.keeps_alive = keeps_alive
        self.tls = tls_context("h2" if protocol.is_http2 else "http/1.1") if protocol.has_tls else None
        # Each with the task that connects it.
        self.connections: dict[Connection, asyncio.Task[None]] = {}
        # The connections with room, the most recently used last.
        self.available: dict[Connection, None] = {}

    def send(self, request: Request) -> asyncio.Future[Outcome]:
        exchange = Exchange(request)
        if request.timeout_s:
            timer = asyncio.get_running_loop().call_later(request.timeout_s, time_out, exchange)
            exchange.outcome.add_done_callback(lambda _: timer.cancel())
        self.begin(exchange)
        return exchange.outcome

    def close(self) -> None:
        for connection in list(self.connections):
            connection.close()

    def begin(self, exchange: Exchange) -> None:
        if exchange.tries == TRIES_MAX:
            exchange.end("refused")
            return

        connection = self.available.popitem()[0] if self.available else self.open()
        connection.begin(exchange)
        if connection.has_room and self.keeps_alive:
            self.available[connection] = None

    def open(self) -> Connection:
        connection: Connection
        if self.protocol.is_http2:
            connection = Http2(self.update, self.begin, "https" if self.tls else "http", self.protocol.streams)
        else:
            connection = Http1(self.update)
        self.connections[connection] = asyncio.create_task(self.connect(connection))
        return connection

    async def connect(self, connection: Connection) -> None:
        loop = asyncio.get_running_loop()
        try:
            stream = await connected_socket(self.address, self.protocol.port)
            name = HOST if self.tls else None
            await loop.create_connection(lambda: connection, sock=stream, ssl=self.tls, server_hostname=name)
        except OSError as error:
            connection.close(type(error).__name__)

    def update(self, connection: Connection) -> None:
        self.available.pop(connection, None)
        if connection.is_closed:
            self.connections.pop(connection).cancel()
        elif connection.has_room and self.keeps_alive:
            self.available[connection] = None
        elif connection.has_room:
            connection.close()


def from_address(number: int) -> tuple[str, str]:
    """Returns the field with which Fly's proxy names the client with this number in 10.0.0.0/8."""
    return "fly-client-ip", socket.inet_ntoa((10 << 24 | number).to_bytes(4))


async def connected_socket(address: str, port: int) -> socket.socket:
    with contextlib.ExitStack() as until_connected:
        stream = until_connected.enter_context(socket.socket())
        stream.setblocking(False)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
        await asyncio.get_running_loop().sock_connect(stream, (address, port))
        until_connected.pop_all()
    return stream


def time_out(exchange: Exchange) -> None:
    if exchange.connection and not exchange.outcome.done():
        exchange.end("timed out")
        exchange.connection.abandon(exchange)
