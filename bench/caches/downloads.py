"""Measures large bodies from the near service on one instance: slow clients, and memory."""

import asyncio
import re
from collections.abc import Awaitable, Callable

from caches.client import download_by_http2, request
from caches.fleet import Cell, Fleet
from caches.programs import HTTP2_PORT

CLIENTS = 100
BODY_BYTES = 1_500_000
BYTES_PER_S = 500_000
# The 64 MiB of the cache, and half as much for the rest of a node.
MEMORY_MAX_MIB = 96


async def slow_hits(fleet: Fleet) -> Cell:
    return await download(fleet, by_http1, are_hits=True)


async def slow_misses(fleet: Fleet) -> Cell:
    return await download(fleet, by_http1, are_hits=False)


async def slow_hits_h2(fleet: Fleet) -> Cell:
    return await download(fleet, by_http2, are_hits=True)


async def slow_misses_h2(fleet: Fleet) -> Cell:
    return await download(fleet, by_http2, are_hits=False)


async def memory(fleet: Fleet) -> Cell:
    """Uses the second instance, which has no slow clients. Files do not count: neither the program nor nginx's cache."""
    resource = fleet.service.add(size=500_000, route="near")
    for number in range(600):
        response = await request(fleet.address(1), f"{resource.path}?{number}")
        assert response.status == 200, f"request {number} got status {response.status}"

    statuses = "".join((process / "status").read_text() for process in fleet.instances[1].processes())
    used_mib = sum(map(int, re.findall(r"RssAnon:\s*(\d+) kB", statuses))) >> 10
    return Cell(f"{used_mib} MiB", used_mib <= MEMORY_MAX_MIB)


async def download(fleet: Fleet, client: Callable[[Fleet, str], Awaitable[bytes]], are_hits: bool) -> Cell:
    resource = fleet.service.add(size=BODY_BYTES, route="near")
    if are_hits:
        await client(fleet, resource.path)

    async def is_cut(number: int) -> bool:
        return await client(fleet, resource.path if are_hits else f"{resource.path}?{number}") != resource.body

    cut = sum(await asyncio.gather(*map(is_cut, range(CLIENTS))))
    if are_hits and resource.requests > 1:
        return Cell(f"{cut} cut, {resource.requests - 1} misses", False)
    return Cell(f"{cut} cut", cut == 0)


async def by_http1(fleet: Fleet, path: str) -> bytes:
    response = await request(fleet.address(0), path, bytes_per_s=BYTES_PER_S)
    return response.body


async def by_http2(fleet: Fleet, path: str) -> bytes:
    return await download_by_http2(fleet.address(0, HTTP2_PORT), path, BYTES_PER_S)
