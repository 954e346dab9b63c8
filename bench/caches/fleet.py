"""What a measurement gets and returns: three instances of one cache, and a cell of the table."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import NamedTuple

from caches.client import Address, Headers, Response, request
from caches.programs import PROXY_PORT, Instance
from caches.relay import Relay
from caches.service import Resource, Service

NODES = 3


class Cell(NamedTuple):
    text: str
    # Whether the result is within the bound for tidegate.
    holds: bool


@dataclass
class Fleet:
    instances: list[Instance]
    service: Service

    def address(self, number: int, port: int = PROXY_PORT) -> Address:
        """Consecutive numbers select the instances in turn."""
        return self.instances[number % NODES].host, port

    async def get(self, number: int, resource: Resource, headers: Headers | None = None) -> Response:
        return await request(self.address(number), resource.path, headers)

    async def get_everywhere(self, resource: Resource, headers: Headers | None = None) -> list[Response]:
        return await send(NODES, lambda node: self.get(node, resource, headers))

    async def fill(self, *resources: Resource) -> None:
        """Lets all instances store the resources, whose counts then start again."""
        for responses in await asyncio.gather(*map(self.get_everywhere, resources)):
            assert count(responses, 200) == NODES, f"a fill has failed: {[response.status for response in responses]}"
        for resource in resources:
            resource.requests = 0
            resource.bodies = 0


@dataclass
class Cluster(Fleet):
    relay: Relay
    seed: int


async def send(total: int, one: Callable[[int], Awaitable[Response]], over_s: float = 0) -> list[Response]:
    """Sends numbered requests at once, or spread over a time. None waits for the response to another."""

    async def in_turn(number: int) -> Response:
        await asyncio.sleep(over_s * number / total)
        return await one(number)

    return await asyncio.gather(*map(in_turn, range(total)))


async def await_requests(resource: Resource, total: int) -> None:
    deadline = time.monotonic() + 20
    while resource.requests < total:
        assert time.monotonic() < deadline, f"{resource.requests} requests have reached the service instead of {total}"
        await asyncio.sleep(0.005)


def count(responses: list[Response], status: int) -> int:
    return sum(response.status == status for response in responses)


def slowest_s(responses: list[Response]) -> float:
    return max(response.seconds for response in responses)


def forwarded(resource: Resource, responses: list[Response], at_most: int) -> Cell:
    """Returns the number of requests that have reached the service. No client may have got an error."""
    failed = len(responses) - count(responses, 200) - count(responses, 304)
    if failed:
        return Cell(f"{resource.requests}, {failed} failed", False)
    return Cell(str(resource.requests), resource.requests <= at_most)
