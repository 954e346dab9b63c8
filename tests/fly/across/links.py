"""The rows `chain` and `link`: nodes without a direct link work together through the others."""

import asyncio
import itertools
import time
from collections.abc import Iterator

from kit.fly.admin import admin, create, member_states, read
from kit.load.exchange import Outcome
from kit.load.pace import open_load
from kit.table import Figure

from across.clusters import CUSTOMERS, PATIENCE_S, POLL_S, REGIONS, Bench, Cluster, Node, next_multiple, plugin, spread

# Seconds from a cut to the measurement, in which the nodes notice the cut, and would declare each other dead.
NOTICE_S = 30
COUNT = 50
# The limits whose counts must spread, by route. Only counts of the second are stored.
WINDOWS_S = {"short": 600, "long": 86_400}
SLOTS = 3
CLIENTS = 12


def chain(bench: Bench) -> Iterator[Figure]:
    """Five nodes have links only to their neighbours. The first gets a write and requests, and is then killed."""
    # Changes and counts could travel through PostgreSQL.
    return bench.measure(run_chain, len(REGIONS), has_database=False)


async def run_chain(cluster: Cluster) -> list[Figure]:
    for route, window_s in WINDOWS_S.items():
        config = {"limit": [2 * COUNT], "window_size": [window_s], "window_type": "fixed", "strategy": "cluster"}
        await cluster.publish(route, plugin("rate-limiting-advanced", **config))

    pairs = itertools.permutations(enumerate(REGIONS), 2)
    far_links = {(source, target) for (index, source), (other, target) in pairs if abs(index - other) > 1}
    cluster.app.network.cut_links = far_links

    living = list(cluster.nodes)
    wrongly_dead: set[str] = set()
    watch = asyncio.create_task(watch_members(living, wrongly_dead))
    await asyncio.sleep(NOTICE_S)

    first = cluster.nodes[0]
    counts = [spread_count(cluster, route) for route in WINDOWS_S]
    figures = await asyncio.gather(spread_change(cluster), *counts)

    living.remove(first)
    # A poll of the first node may be in progress.
    await asyncio.sleep(2 * POLL_S)
    first.kill()
    death = await spread("a death is known", living, lambda node: member_states(node).get(first.id) == "dead")

    living.clear()
    await watch
    examples = f" ({', '.join(sorted(wrongly_dead))})" if wrongly_dead else ""
    return [*figures, death, Figure(f"living nodes shown as dead{examples}", len(wrongly_dead), "", 0)]


async def watch_members(living: list[Node], wrongly_dead: set[str]) -> None:
    """Records which of the living nodes show each other as dead, until the list is empty."""
    while living:
        for node in list(living):
            states = await asyncio.to_thread(member_states, node)
            wrongly_dead |= {f"{peer.region} in {node.region}" for peer in living if states.get(peer.id) == "dead"}
        await asyncio.sleep(POLL_S)


async def spread_change(cluster: Cluster) -> Figure:
    await asyncio.to_thread(create, cluster.nodes[0], "/consumers", username="new")
    return await spread(
        "a change is known", cluster.nodes, lambda node: admin(node, "GET", "/consumers/new").status == 200
    )


async def spread_count(cluster: Cluster, route: str) -> Figure:
    window_s = WINDOWS_S[route]
    if next_multiple(window_s) != next_multiple(window_s, PATIENCE_S):
        await asyncio.sleep(next_multiple(window_s) + 1 - time.time())

    outcomes = await open_load(lambda _: cluster.nodes[0].send(route, CUSTOMERS[0]), per_s=20, count=COUNT)
    served = count_served(outcomes)
    assert served == COUNT, f"{served} of {COUNT} requests to {route} were served"

    def is_known(node: Node) -> bool:
        # Not `/usage`, which asks the peers.
        counters = read(node, "/cluster/limits")["data"]
        own = [counter for counter in counters if counter["window_end"] - counter["window_start"] == window_s]
        return [counter["own"] + counter["remote"] for counter in own] == [COUNT]

    return await spread(f"a count in a window of {window_s:,} s is known", cluster.nodes, is_known)


def link(bench: Bench) -> Iterator[Figure]:
    """The link between two nodes is cut, and a client sends to both under a concurrency limit of 3."""
    return bench.measure(cut_link)


async def cut_link(cluster: Cluster) -> list[Figure]:
    await cluster.publish("slots", plugin("concurrency-limiting", limit=SLOTS, policy="cluster"), delay_s=6)

    one, _, other, *_ = REGIONS
    figures = []
    for name, links in {"cut one way": {(one, other)}, "cut both ways": {(one, other), (other, one)}}.items():
        cluster.app.network.cut_links = links
        figures += await occupy_slots(name, cluster)
    return figures


async def occupy_slots(cut: str, cluster: Cluster) -> list[Figure]:
    """Each client fills its slots at one end of the link, and 1.5 s later tries the same at the other end."""

    async def run_client(client: int) -> int:
        ends = [cluster.nodes[0], cluster.nodes[2]]

        async def fill(number: int) -> int:
            node = ends[(client + number) % 2]
            sends = [node.send("slots", CUSTOMERS[client]) for _ in range(SLOTS)]
            return count_served(await asyncio.gather(*sends))

        return sum(await open_load(fill, per_s=1 / 1.5, count=2))

    await asyncio.sleep(NOTICE_S)
    served = await open_load(run_client, per_s=2, count=CLIENTS)
    return [
        Figure(f"{cut}: most served at once of {served}", max(served), "", SLOTS),
        Figure(f"{cut}: unused slots", max(0, SLOTS - min(served)), "", 0),
    ]


def count_served(outcomes: list[Outcome]) -> int:
    return sum(not outcome.failure for outcome in outcomes)
