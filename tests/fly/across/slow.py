"""The row `slow`: a request in flight takes room on all nodes, and in one window only."""

import asyncio
from collections.abc import Iterator

from reference.figures import Figure

from across import service
from across.client import Reply, count_served, joined, paced
from across.clusters import CUSTOMERS, Bench, Cluster, plugin, quota, run_trial

# The options with which the response decides the price.
PRICE_OPTIONS = {"count_statuses": [200], "cost_header": service.COST_HEADER}
MONTHLY_LIMIT = 20
MONTHLY_EXCESS = 2
# Enough for a whole minute that follows another, whenever they begin.
STEADY_REQUESTS = 120


def slow(bench: Bench) -> Iterator[Figure]:
    """Requests take seconds while their price is open. Some clients exceed their quota, and others stay below it."""
    with bench.running([1, *bench.options.sizes]) as clusters:
        yield from run_trial(run_clients, clusters)


async def run_clients(cluster: Cluster) -> list[Figure]:
    places = [False, True] if len(cluster.nodes) > 1 else [False]
    return await joined(
        [
            *(exceed_quota(cluster, option) for option in PRICE_OPTIONS),
            *(stay_below_quota(cluster, option, is_roaming) for option in PRICE_OPTIONS for is_roaming in places),
            *(stay_below_rate(cluster, is_roaming) for is_roaming in places),
        ]
    )


async def exceed_quota(cluster: Cluster, option: str) -> list[Figure]:
    """Each client sends its whole quota to one node after another, while the earlier requests still run."""
    route = f"monthly-{option}"
    await cluster.publish(route, quota(route, MONTHLY_LIMIT, "month", **{option: PRICE_OPTIONS[option]}), delay_s=5)

    async def run_client(client: int) -> int:
        async def send_quota(number: int) -> int:
            node = cluster.node(client + number)
            sends = [node.client.send(route, CUSTOMERS[client]) for _ in range(MONTHLY_LIMIT)]
            return count_served(await asyncio.gather(*sends))

        return sum(await paced(send_quota, len(cluster.nodes), 1.5))

    served = await paced(run_client, len(cluster.nodes), 10)
    subject = f"{MONTHLY_LIMIT} a month with {option}, responses after 5 s"
    return [
        Figure(f"{subject}: most served of {served}", max(served), "", MONTHLY_LIMIT + MONTHLY_EXCESS),
        Figure(f"{subject}: unused", max(0, MONTHLY_LIMIT - min(served)), "", 0),
    ]


async def stay_below_quota(cluster: Cluster, option: str, is_roaming: bool) -> list[Figure]:
    route = f"steady-{option}-{is_roaming:d}"
    await cluster.publish(route, quota(route, 60, "minute", **{option: PRICE_OPTIONS[option]}), delay_s=25)

    replies = await send_steadily(cluster, route, is_roaming, STEADY_REQUESTS, 60 / 54)
    return [refusals(f"54 of 60 a minute with {option}, responses after 25 s", is_roaming, replies)]


async def stay_below_rate(cluster: Cluster, is_roaming: bool) -> list[Figure]:
    route = f"delayed-{is_roaming:d}"
    limit = plugin("rate-limiting", second=10, policy="cluster")
    await cluster.publish(route, limit, plugin("post-function", access=["ngx.sleep(1)"]))

    replies = await send_steadily(cluster, route, is_roaming, 84, 1 / 7)
    return [refusals("7 of 10 a second, a later plugin waits 1 s", is_roaming, replies)]


async def send_steadily(cluster: Cluster, route: str, is_roaming: bool, count: int, interval_s: float) -> list[Reply]:
    async def send(number: int) -> Reply:
        return await cluster.node(number if is_roaming else 0).client.send(route, CUSTOMERS[0])

    return await paced(send, count, interval_s)


def refusals(subject: str, is_roaming: bool, replies: list[Reply]) -> Figure:
    place = "roaming" if is_roaming else "at one node"
    return Figure(f"{subject}, {place}: refused of {len(replies)}", len(replies) - count_served(replies), "", 0)
