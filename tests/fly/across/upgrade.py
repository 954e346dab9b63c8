"""The row `upgrade`: no request is lost or counted twice while nodes of two releases work together."""

import asyncio
import csv
import itertools
from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from kit.fly.admin import read
from kit.table import Figure

from across.clusters import CUSTOMERS, Bench, Cluster, Node, counter_of, plugin, quota

REQUESTS_PER_S = 30
# Seconds of traffic before each replacement of a node, and after the last.
PAUSE_S = 5
# Seconds from the end of the traffic to the comparison, in which a double count would also arrive.
SPREAD_S = 15
# Customers with an odd number roam. The others stay at one node while it is in service.
CALLERS = CUSTOMERS[:4]
# By route. The limit of `tight` is reached during the upgrade.
LIMITS = {
    "shared": plugin("rate-limiting", month=1_000_000, policy="cluster"),
    "quota": quota("calls", 1_000_000, "month", count_statuses=[200]),
    "tight": plugin("rate-limiting", month=60, policy="cluster"),
}


class Load:
    def __init__(self, cluster: Cluster):
        self.cluster = cluster
        # By route and customer.
        self.served: Counter[tuple[str, str]] = Counter()
        self.failures: Counter[str] = Counter()
        self.is_running = True

    async def run(self) -> None:
        calls = itertools.cycle(itertools.product(LIMITS, range(len(CALLERS))))
        async with asyncio.TaskGroup() as requests:
            for number, (route, caller) in enumerate(calls):
                if not self.is_running:
                    break
                lap = number // (len(LIMITS) * len(CALLERS))
                nodes = [node for node in self.cluster.nodes if node.is_in_service]
                node = nodes[(caller + lap if caller % 2 else caller) % len(nodes)]
                requests.create_task(self.send(node, route, CALLERS[caller]))
                await asyncio.sleep(1 / REQUESTS_PER_S)

    async def send(self, node: Node, route: str, customer: str) -> None:
        outcome = await node.send(route, customer)
        if not outcome.failure:
            self.served[route, customer] += 1
        elif (route, outcome.status) != ("tight", 429):
            self.failures[outcome.failure] += 1


def upgrade(bench: Bench) -> Iterator[Figure]:
    """Under load, one node after another changes from the program of --before to the new one."""
    bench.app.image.set_program(bench.options.before)
    try:
        yield from bench.measure(partial(replace_nodes, bench.options.program))
    finally:
        bench.app.image.set_program(bench.options.program)


async def replace_nodes(program: Path, cluster: Cluster) -> list[Figure]:
    for route, limit in LIMITS.items():
        await cluster.publish(route, limit, plugin("metering"))
    load = Load(cluster)
    running = asyncio.create_task(load.run())

    cluster.app.image.set_program(program)
    await asyncio.to_thread(cluster.app.release)
    for node in cluster.nodes:
        await asyncio.sleep(PAUSE_S)
        await asyncio.to_thread(node.restart)
    await asyncio.sleep(PAUSE_S)

    load.is_running = False
    await running
    await asyncio.sleep(SPREAD_S)
    return await asyncio.to_thread(compare, cluster, load)


def compare(cluster: Cluster, load: Load) -> list[Figure]:
    counts = [text for node in cluster.nodes for text in wrong_counts(node, load)]
    usage = [text for node in cluster.nodes for text in wrong_usage(node, load)]
    return [
        Figure("served", load.served.total(), "requests"),
        Figure(f"failed {dict(load.failures)}", load.failures.total(), "", 0),
        Figure("most served under the limit of 60", max(load.served["tight", caller] for caller in CALLERS), ""),
        Figure(f"counters that differ from what was served {counts[:5]}", len(counts), "", 0),
        Figure(f"rows of usage that differ {usage[:5]}", len(usage), "", 0),
    ]


def wrong_counts(node: Node, load: Load) -> Iterator[str]:
    for route, customer in itertools.product(LIMITS, CALLERS):
        counted = counter_of(node, route, customer)["counted"]
        if counted != load.served[route, customer]:
            yield f"{node.region} has {counted} of {load.served[route, customer]} for {customer} on {route}"


def wrong_usage(node: Node, load: Load) -> Iterator[str]:
    rows = csv.DictReader(read(node, "/usage/report?format=csv").splitlines())
    reported = {row["username"]: (int(row["requests"]), int(row["units"])) for row in rows}
    for customer in CALLERS:
        served = sum(load.served[route, customer] for route in LIMITS)
        if reported.get(customer) != (served, served):
            yield f"{node.region} has the requests and units {reported.get(customer)} of {served} for {customer}"
