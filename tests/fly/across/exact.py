"""The row `exact`: a client is served up to the last request of its limit."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from host import wait_for
from reference.figures import Figure

from across.client import Reply, count_served, in_turn, joined, paced
from across.clusters import CUSTOMERS, Bench, Cluster, counter_of, plugin

# The clients of each limit start at even intervals during this time, which keeps the load low.
STARTS_S = 64


class Limit(NamedTuple):
    period: str
    requests: int
    requests_per_s: int
    clients: int


class Case(NamedTuple):
    limit: Limit
    is_strict: bool
    is_roaming: bool

    def __str__(self) -> str:
        limit = self.limit
        guarantee = "strict" if self.is_strict else "shared"
        place = "roaming" if self.is_roaming else "at one node"
        return f"{guarantee} {limit.period}={limit.requests}, {limit.requests_per_s} a second, {place}"

    @property
    def route(self) -> str:
        return f"{self.limit.period}-{self.limit.requests}-{self.is_strict:d}-{self.is_roaming:d}"


LIMITS = [Limit("minute", 5, 5, 24), Limit("day", 5, 5, 24), Limit("hour", 100, 20, 12), Limit("day", 1000, 300, 4)]


def exact(bench: Bench) -> Iterator[Figure]:
    """Clients send exactly their limit of 5, 100 or 1,000, to one node or round all nodes."""
    return bench.measure(send_all_limits)


async def send_all_limits(cluster: Cluster) -> list[Figure]:
    return await joined(send_limit(cluster, limit) for limit in LIMITS)


async def send_limit(cluster: Cluster, limit: Limit) -> list[Figure]:
    cases = [Case(limit, is_strict, is_roaming) for is_strict in [False, True] for is_roaming in [True, False]]
    await asyncio.gather(*(publish(cluster, case) for case in cases))

    runs = [(case, client) for client in range(limit.clients) for case in cases]
    replies = await paced(lambda number: run_client(cluster, *runs[number]), len(runs), STARTS_S / len(runs))
    return [figure for index, case in enumerate(cases) for figure in figures(case, replies[index :: len(cases)])]


async def publish(cluster: Cluster, case: Case) -> None:
    config = {case.limit.period: case.limit.requests, "guarantee": "strict" if case.is_strict else None}
    await cluster.publish(case.route, plugin("rate-limiting", policy="cluster", **config))

    def is_whole() -> bool:
        counters = [counter_of(node, case.route, CUSTOMERS[0]) for node in cluster.nodes]
        return all(counter["remaining"] == case.limit.requests for counter in counters)

    # A node that has just joined has no permits in the current window of a strict limit.
    await asyncio.to_thread(wait_for, f"the nodes have all of {case}", is_whole, 1)


async def run_client(cluster: Cluster, case: Case, client: int) -> list[Reply]:
    async def send(number: int) -> Reply:
        node = cluster.node(client + number if case.is_roaming else client)
        return await node.client.send(case.route, CUSTOMERS[client])

    # Every fourth client waits for each response.
    pace = in_turn if client % 4 == 3 else paced
    return await pace(send, case.limit.requests, 1 / case.limit.requests_per_s)


def figures(case: Case, by_client: list[list[Reply]]) -> Iterator[Figure]:
    replies = [reply for own in by_client for reply in own]
    failed = [reply for reply in replies if not reply.is_served]
    losers = [client for client, own in enumerate(by_client) if count_served(own) < len(own)]
    statuses = dict(Counter(reply.status for reply in failed))
    retry_s = max((int(reply.headers.get("retry-after", 0)) for reply in failed), default=0)
    details = f" (clients {losers} of {len(by_client)}, {statuses}, Retry-After up to {retry_s})" if failed else ""

    yield Figure(f"{case}: refused of {len(replies):,}{details}", len(failed), "", 0)
    yield Figure(f"{case}: waited", 100 * sum(reply.has_waited for reply in replies) / len(replies), "%")
    yield Figure(f"{case}: longest wait", max(reply.latency_ms for reply in replies), "ms")
