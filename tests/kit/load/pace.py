"""Paces a load: an open load keeps to a rate whatever the responses, and a closed load waits for them."""

import asyncio
import contextlib
import functools
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from concurrent.futures import Future
from typing import Any

TICK_S = 0.01
# A load that is behind its schedule lets other tasks run after this many actions.
CATCH_UP_MAX = 200


async def open_load[Result](send: Callable[[int], Awaitable[Result]], per_s: float, count: int) -> list[Result]:
    """Calls `send` with each number below `count`."""
    pending: list[asyncio.Future[Result]] = []
    await repeat(lambda number: pending.append(asyncio.ensure_future(send(number))), per_s, count)
    return await asyncio.gather(*pending)


async def closed_load[Item, Result](
    send: Callable[[Item], Awaitable[Result]], items: Iterable[Item], clients: int
) -> list[Result]:
    """Each client sends one item at a time."""
    remaining = iter(items)

    async def run_client() -> list[Result]:
        return [await send(item) for item in remaining]

    return await joined(run_client() for _ in range(clients))


def during[Item](seconds: float, make: Callable[[], Item]) -> Iterator[Item]:
    """Yields the items of a closed load that lasts this long."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield make()


async def repeat(action: Callable[[int], object], per_s: float, count: int) -> None:
    """Keeps to the schedule: after a delay, all actions that are due happen at once."""
    began = time.monotonic()
    for number in range(count):
        if (early_s := began + number / per_s - time.monotonic()) > 0:
            await asyncio.sleep(max(early_s, TICK_S))
        elif number % CATCH_UP_MAX == 0:
            await asyncio.sleep(0)
        action(number)


async def eventually(condition: Callable[[], bool], limit_s: float) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            while not condition():
                await asyncio.sleep(TICK_S)
            return True
    return False


async def joined[Result](calls: Iterable[Awaitable[list[Result]]]) -> list[Result]:
    """Awaits all calls at once, and concatenates their results."""
    return [result for results in await asyncio.gather(*calls) for result in results]


def in_background[Result](work: Coroutine[Any, Any, Result]) -> Future[Result]:
    """Runs a load or a service for code that blocks."""
    return asyncio.run_coroutine_threadsafe(work, background_loop())


@functools.cache
def background_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop
