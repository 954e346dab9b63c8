"""Sends requests of customers to a node, and paces them. All times are Unix times, because those of windows are."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import NamedTuple, TypeVar

from clients import HOST
from day.configuration import key_of

PROXY_PORT = 8000
TIMEOUT_S = 60
# A connection is not used again after this time, because the node closes it after 65 s.
IDLE_S = 50
# A request has waited if the node kept it this long, which is a little less than the shortest round trip to a peer.
WAIT_MS = 80

Result = TypeVar("Result")
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Reply(NamedTuple):
    # 0 without a response, and then `error` says why.
    status: int
    # In lower case.
    headers: dict[str, str]
    error: str = ""

    @property
    def is_served(self) -> bool:
        return self.status == 200

    @property
    def latency_ms(self) -> int:
        """The time in the node, by its own clock. It includes neither the client nor the service."""
        return int(self.headers.get("x-kong-proxy-latency") or self.headers.get("x-kong-response-latency") or 0)

    @property
    def has_waited(self) -> bool:
        return self.latency_ms >= WAIT_MS


class Client:
    """Keeps a pool of connections to one node."""

    def __init__(self, address: str):
        self.address = address
        # Each with the time of its last response.
        self.idle: list[tuple[Connection, float]] = []

    async def send(self, route: str, customer: str, body: str = "") -> Reply:
        """A request with a body is a POST of JSON."""
        start = f"{'POST' if body else 'GET'} /{route} HTTP/1.1\r\nHost: {HOST}\r\napikey: {key_of(customer)}\r\n"
        content = f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n" if body else ""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await self.exchange(f"{start}{content}\r\n{body}".encode())
        except (OSError, asyncio.IncompleteReadError) as error:
            return Reply(0, {}, repr(error))

    async def exchange(self, request: bytes) -> Reply:
        reader, writer = await self.connection()
        writer.write(request)
        reply = await read_reply(reader)
        if reply.headers.get("connection") == "close":
            writer.close()
        else:
            self.idle.append(((reader, writer), time.time()))
        return reply

    async def connection(self) -> Connection:
        while self.idle:
            (reader, writer), used_at = self.idle.pop()
            if time.time() < used_at + IDLE_S and not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(self.address, PROXY_PORT)

    def close(self) -> None:
        for (_, writer), _ in self.idle:
            writer.close()
        self.idle.clear()


async def read_reply(reader: asyncio.StreamReader) -> Reply:
    head = await reader.readuntil(b"\r\n\r\n")
    status_line, *lines = head.decode().lower().strip().split("\r\n")
    headers = {name: value for name, _, value in (line.partition(": ") for line in lines)}

    if headers.get("transfer-encoding") == "chunked":
        await reader.readuntil(b"0\r\n\r\n")
    else:
        await reader.readexactly(int(headers["content-length"]))
    return Reply(int(status_line.split()[1]), headers)


async def paced(send: Callable[[int], Awaitable[Result]], count: int, interval_s: float) -> list[Result]:
    """Calls `send` with each number below `count` at even intervals, without waiting for the earlier calls."""
    began_at = time.time()
    calls = []
    for number in range(count):
        await sleep_until(began_at + number * interval_s)
        calls.append(asyncio.ensure_future(send(number)))
    return await asyncio.gather(*calls)


async def in_turn(send: Callable[[int], Awaitable[Result]], count: int, interval_s: float) -> list[Result]:
    """Like `paced`, but pauses for the interval after each call has returned."""
    results = []
    for number in range(count):
        results.append(await send(number))
        await asyncio.sleep(interval_s)
    return results


async def joined(calls: Iterable[Awaitable[list[Result]]]) -> list[Result]:
    """Awaits all calls at once, and concatenates their results."""
    return [result for results in await asyncio.gather(*calls) for result in results]


async def sleep_until(moment: float) -> None:
    await asyncio.sleep(moment - time.time())


def next_multiple(period_s: float, after_s: float = 0) -> float:
    """Returns the first start of a window that is at least `after_s` away."""
    return math.ceil((time.time() + after_s) / period_s) * period_s


def count_served(replies: Iterable[Reply]) -> int:
    return sum(reply.is_served for reply in replies)
