"""The service behind the caches. It runs in this process, so that a measurement can change and observe its resources."""

import asyncio
import contextlib
import socket
import subprocess
import sys
from dataclasses import dataclass, field
from email.utils import formatdate
from http import HTTPStatus
from random import Random

from link import FAR, NEAR, Link

from caches.client import Headers, encode_head, read_head

PORT = 8080
# Random, so that a comparison finds pieces of a body that are repeated or swapped.
FILLING = Random(0).randbytes(1_500_000)


@dataclass
class Resource:
    """A path with any query. A POST raises its version."""

    path: str
    size: int
    headers: Headers
    version: int = 1
    status: int = 200
    drops_connections: bool = False
    # A response shows the state at the arrival of its request. It waits for this time, and while `held` is locked.
    delay_s: float = 0
    held: asyncio.Lock = field(default_factory=asyncio.Lock)
    # Numbers of the requests other than POST that have arrived, and of the bodies that were sent for them.
    requests: int = 0
    bodies: int = 0

    @property
    def etag(self) -> str:
        return f'"{self.version}"'

    @property
    def body(self) -> bytes:
        start = f"{self.version} {self.path} ".encode()
        return start + FILLING[len(start) : self.size]

    async def respond(self, method: str, request: Headers) -> bytes:
        if method == "POST":
            self.version += 1
            return head(200, {"content-length": "0"})

        self.requests += 1
        if self.drops_connections:
            raise ConnectionAbortedError
        if self.status != 200:
            return head(self.status, {"content-length": "0"})

        status = 304 if request.get("if-none-match") == self.etag else 200
        headers = self.headers | {"etag": self.etag}
        if status == 200:
            headers |= {"content-type": "text/plain", "content-length": str(self.size)}
        body = self.body if (method, status) == ("GET", 200) else b""
        self.bodies += bool(body)

        await asyncio.sleep(self.delay_s)
        async with self.held:
            return head(status, headers) + body


class Service:
    """Listens at both ends of the link. The caches send paths below /near to the near end."""

    def __init__(self) -> None:
        self.resources: dict[str, Resource] = {}

    async def listen(self, link: Link) -> None:
        for listener, host in [(socket.socket(), NEAR), (far_socket(link), FAR)]:
            listener.bind((host, PORT))
            await asyncio.start_server(self.serve, sock=listener, backlog=4096)

    def add(self, cache_control: str = "max-age=600", size: int = 1024, route: str = "far") -> Resource:
        path = f"/{route}/{len(self.resources)}/item"
        self.resources[path] = Resource(path, size, {"cache-control": cache_control})
        return self.resources[path]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            while True:
                (method, target, _), headers = await read_head(reader)
                resource = self.resources[target.partition("?")[0]]
                writer.write(await resource.respond(method, headers))
                await writer.drain()


def head(status: int, headers: Headers) -> bytes:
    return encode_head(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", headers | {"date": formatdate(usegmt=True)})


def far_socket(link: Link) -> socket.socket:
    """Returns a socket of the far namespace. A child creates it there, and passes it to this process."""
    script = "from socket import *; new = socket(); send_fds(socket(fileno=0), [b'.'], [new.fileno()])"
    ours, theirs = socket.socketpair()
    with ours, theirs:
        subprocess.run([*link.far, sys.executable, "-c", script], stdin=theirs.fileno(), check=True)
        _, (descriptor,), _, _ = socket.recv_fds(ours, 1, 1)
    return socket.socket(fileno=descriptor)
