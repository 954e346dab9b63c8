"""Measures purges and writes in a cluster: their delay, their extent, and races with fills and partitions."""

import asyncio
import math
import statistics
import time
from enum import StrEnum, auto
from random import Random
from urllib.parse import quote

from caches.client import HOST, Response, request
from caches.fleet import NODES, Cell, Cluster, await_requests, forwarded, send
from caches.programs import ADMIN_PORT, await_connections
from caches.relay import FAR_NODE
from caches.responses import EXPIRY_S, SHORT_LIFE
from caches.service import Resource

# Bound of the median time until the far node applies a purge or a write.
DELAY_MAX_S = 0.3
# A write does not wait for peers. Its races allow this time for the delivery, which includes pauses of the machine.
DELIVERY_S = 1
# Long enough that the nodes close their connections.
PARTITION_S = 12
CATCH_UP_MAX_S = 10


class Way(StrEnum):
    """How the stored responses of a resource are outdated."""

    KEY = auto()
    URL = auto()
    PREFIX = auto()
    WRITE = auto()
    EVERYTHING = auto()


SELECTIVE = [Way.KEY, Way.URL, Way.PREFIX, Way.WRITE]


async def purge_delay(cluster: Cluster) -> Cell:
    return await delay(cluster, [Way.KEY, Way.URL, Way.PREFIX, Way.EVERYTHING] * 2)


async def write_delay(cluster: Cluster) -> Cell:
    return await delay(cluster, [Way.WRITE] * 5)


async def foreign_key(cluster: Cluster) -> Cell:
    resource = cluster.service.add()
    key = await key_of(cluster, resource, FAR_NODE)
    purged = await change(cluster, resource, Way.KEY, key)
    repeated = await purge(cluster, f"/{key}")
    response = await cluster.get(FAR_NODE, resource)
    if response.version != resource.version:
        return Cell("lost", False)
    return verdict([] if (purged.status, repeated.status) == (204, 404) else ["status"])


async def extent(cluster: Cluster) -> Cell:
    """All queries, users and variants of a resource are outdated, and no other resource is."""
    variants = [("", {}), ("?page=2", {}), ("", {"authorization": "Bearer b"}), ("", {"accept-language": "de"})]

    async def versions(resource: Resource) -> set[int]:
        addresses = [cluster.address(node) for node in range(NODES)]
        requests = [request(at, resource.path + query, headers) for at in addresses for query, headers in variants]
        return {response.version for response in await asyncio.gather(*requests)}

    wrong: list[str] = []
    for way in [Way.URL, Way.PREFIX, Way.WRITE]:
        resource = cluster.service.add("public, max-age=600")
        resource.headers["vary"] = "Accept-Language"
        other = cluster.service.add()
        await asyncio.gather(versions(resource), cluster.fill(other))

        await change(cluster, resource, way)
        await asyncio.sleep(delivery_s(way))
        await cluster.get_everywhere(other)
        if await versions(resource) != {resource.version} or other.requests:
            wrong.append(way)
    return verdict(wrong)


async def unrelated_purges(cluster: Cluster) -> Cell:
    others = [cluster.service.add() for _ in range(20)]
    keys = await asyncio.gather(*(key_of(cluster, other) for other in others))
    resource = cluster.service.add()
    resource.delay_s = 0.5
    _, responses = await asyncio.gather(
        send(len(keys), lambda number: purge(cluster, f"/{keys[number]}"), over_s=10),
        send(200, lambda _: cluster.get(0, resource), over_s=10),
    )
    return forwarded(resource, responses, 1)


async def partition_all(cluster: Cluster) -> Cell:
    return await catch_up(cluster, [(Way.EVERYTHING, 0)])


async def partition_some(cluster: Cluster) -> Cell:
    return await catch_up(cluster, [(way, node) for way in SELECTIVE for node in [0, FAR_NODE]])


async def race_fill(cluster: Cluster) -> Cell:
    wrong: list[str] = []
    for way in Way:
        # Only a response reveals the key.
        resource = cluster.service.add()
        key = await key_of(cluster, resource)
        await purge(cluster, f"/{key}")
        await asyncio.sleep(DELIVERY_S)
        if not await wins_race(cluster, resource, way, key):
            wrong.append(way)
    return verdict(wrong)


async def race_validation(cluster: Cluster) -> Cell:
    """The late response is a 304, which must not renew the old body. That body must not be served as stale either."""
    resources = {way: cluster.service.add(f"{SHORT_LIFE}, stale-while-revalidate=600") for way in Way}
    await cluster.fill(*resources.values())
    keys = {way: await key_of(cluster, resource) for way, resource in resources.items()}
    await asyncio.sleep(EXPIRY_S)
    return verdict([way for way in Way if not await wins_race(cluster, resources[way], way, keys[way])])


async def random_races(cluster: Cluster) -> Cell:
    """Readers, a service with random delays, and changes in all ways at all nodes."""
    random = Random(cluster.seed)
    lives = ["max-age=600", "max-age=2", "max-age=2, stale-while-revalidate=600"]
    resources = [cluster.service.add(life) for life in lives * 2]
    keys = {resource.path: await key_of(cluster, resource) for resource in resources}
    reads = [(random.choice(resources), random.randrange(NODES), random.uniform(0, 0.8)) for _ in range(1500)]
    ways = random.choices(SELECTIVE * 4 + [Way.EVERYTHING], k=60)
    changes = [(random.choice(resources), random.randrange(NODES), way) for way in ways]
    # The oldest version that a request may get if it is sent now.
    floors = dict.fromkeys(keys, 1)
    wrong: list[Response] = []

    async def read(number: int) -> Response:
        resource, node, delay_s = reads[number]
        resource.delay_s = delay_s
        floor = floors[resource.path]
        response = await cluster.get(node, resource)
        if response.version < floor:
            wrong.append(response)
        return response

    async def write(number: int) -> Response:
        resource, node, way = changes[number]
        version = resource.version + 1
        response = await change(cluster, resource, way, keys[resource.path], node)
        await asyncio.sleep(delivery_s(way))
        floors[resource.path] = max(floors[resource.path], version)
        return response

    await asyncio.gather(send(len(reads), read, over_s=15), send(len(changes), write, over_s=13))
    failed = sum(response.status != 200 for response in wrong)
    return Cell(f"{len(wrong) - failed} old, {failed} failed", not wrong)


async def delay(cluster: Cluster, ways: list[Way]) -> Cell:
    """The time begins with the request for a purge, and with the response to a write."""

    async def start_of_change(resource: Resource, way: Way) -> float:
        response = await change(cluster, resource, way, await key_of(cluster, resource))
        return response.sent_at + (response.seconds if way == Way.WRITE else 0)

    delays_s = []
    for way in ways:
        resource = cluster.service.add()
        await cluster.fill(resource)
        began, applied = await asyncio.gather(start_of_change(resource, way), applied_at(cluster, resource, FAR_NODE))
        if applied == math.inf:
            return Cell("never", False)
        delays_s.append(applied - began)

    median_s = statistics.median(delays_s)
    return Cell(f"{median_s:.2f} s, {max(delays_s):.2f} s", median_s <= DELAY_MAX_S)


async def catch_up(cluster: Cluster, changes: list[tuple[Way, int]]) -> Cell:
    """Changes a resource in each way at the given node, and measures at the other side of the partition."""
    cases = [(cluster.service.add(), way, node) for way, node in changes]
    await cluster.fill(*(resource for resource, _, _ in cases))
    keys = {resource.path: await key_of(cluster, resource) for resource, _, _ in cases}
    with cluster.relay.partition():
        calls = [change(cluster, resource, way, keys[resource.path], node) for resource, way, node in cases]
        await asyncio.gather(asyncio.sleep(PARTITION_S), *calls)

    healed_at = time.monotonic()
    times = await asyncio.gather(*(applied_at(cluster, resource, FAR_NODE - node) for resource, _, node in cases))
    await asyncio.to_thread(await_connections, cluster.instances)
    # A late purge must not reach the next measurement.
    await asyncio.sleep(3)
    if lost := {str(way) for (way, _), at in zip(changes, times, strict=True) if at == math.inf}:
        return verdict(sorted(lost))
    return Cell(f"{max(times) - healed_at:.1f} s", True)


async def wins_race(cluster: Cluster, resource: Resource, way: Way, key: str) -> bool:
    """Changes a resource while all nodes wait for its old state. Later requests must neither join nor hit that fill."""
    resource.requests = 0
    resource.headers["cache-control"] = "max-age=600"
    async with resource.held:
        early = asyncio.create_task(cluster.get_everywhere(resource))
        await await_requests(resource, NODES)
        await change(cluster, resource, way, key)
        await asyncio.sleep(delivery_s(way))
        # The first node gets no request, because a new fill could replace what the old one has stored.
        during = asyncio.gather(cluster.get(1, resource), cluster.get(FAR_NODE, resource))
        await asyncio.sleep(0.3)

    are_served = all(response.status == 200 for response in await early)
    later = [*await during, *await cluster.get_everywhere(resource)]
    return are_served and all(response.version == resource.version for response in later)


async def applied_at(cluster: Cluster, resource: Resource, node: int) -> float:
    """Returns when the first request was sent that gets a changed body; infinity if none does in time."""
    deadline = time.monotonic() + CATCH_UP_MAX_S
    while time.monotonic() < deadline:
        response = await cluster.get(node, resource)
        if response.version > 1:
            return response.sent_at
        await asyncio.sleep(0.01)
    return math.inf


async def change(cluster: Cluster, resource: Resource, way: Way, key: str = "", node: int = 0) -> Response:
    """Raises the version of a resource, and outdates its stored responses."""
    if way == Way.WRITE:
        response = await request(cluster.address(node), resource.path, method="POST")
        assert response.status == 200, f"a write got status {response.status}"
        return response

    resource.version += 1
    selections = {
        Way.KEY: f"/{key}",
        Way.URL: "?url=" + quote(f"http://{HOST}{resource.path}", safe=""),
        Way.PREFIX: "?prefix=" + resource.path.removesuffix("item"),
        Way.EVERYTHING: "",
    }
    return await purge(cluster, selections[way], node)


async def purge(cluster: Cluster, selection: str, node: int = 0) -> Response:
    address = cluster.address(node, ADMIN_PORT)
    response = await request(address, f"/proxy-cache{selection}", {"host": "localhost"}, method="DELETE")
    allowed = [204, 404] if selection.startswith("/") else [204]
    assert response.status in allowed, f"DELETE /proxy-cache{selection}: {response.status} {response.body!r}"
    return response


async def key_of(cluster: Cluster, resource: Resource, node: int = 0) -> str:
    response = await cluster.get(node, resource)
    return response.headers["x-cache-key"]


def delivery_s(way: Way) -> float:
    """Returns the time after the response from which all nodes must have applied a change."""
    return DELIVERY_S if way == Way.WRITE else 0


def verdict(wrong: list[str]) -> Cell:
    return Cell(f"wrong: {', '.join(wrong)}", False) if wrong else Cell("right", True)
