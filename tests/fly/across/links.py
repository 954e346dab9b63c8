"""The rows `chain` and `link`: nodes without a direct link work together through the others."""

import asyncio
import itertools
from collections.abc import Iterator
from functools import partial

from admin import admin, create, read
from day.world import member_states
from network import Network
from reference.figures import Figure

from across.client import count_served, next_multiple, paced, sleep_until
from across.clusters import CUSTOMERS, POLL_S, REGIONS, Bench, Cluster, Node, plugin, run_trial, spread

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
    with bench.running([len(REGIONS)], has_database=False) as clusters:
        yield from run_trial(partial(run_chain, bench.network), clusters)


async def run_chain(network: Network, cluster: Cluster) -> list[Figure]:
    for route, window_s in WINDOWS_S.items():
        config = {"limit": [2 * COUNT], "window_size": [window_s], "window_type": "fixed", "strategy": "cluster"}
        await cluster.publish(route, plugin("rate-limiting-advanced", **config))

    pairs = itertools.permutations(enumerate(REGIONS), 2)
    network.cut_links = {(source, target) for (index, source), (other, target) in pairs if abs(index - other) > 1}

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
    if next_multiple(window_s) != next_multiple(window_s, 2 * NOTICE_S):
        await sleep_until(next_multiple(window_s) + 1)

    replies = await paced(lambda _: cluster.nodes[0].client.send(route, CUSTOMERS[0]), COUNT, 0.05)
    served = count_served(replies)
    assert served == COUNT, f"{served} of {COUNT} requests to {route} were served"

    def is_known(node: Node) -> bool:
        # Not `/usage`, which asks the peers.
        counters = read(node, "/cluster/limits")["data"]
        own = [counter for counter in counters if counter["window_end"] - counter["window_start"] == window_s]
        return [counter["own"] + counter["remote"] for counter in own] == [COUNT]

    return await spread(f"a count in a window of {window_s:,} s is known", cluster.nodes, is_known)


def link(bench: Bench) -> Iterator[Figure]:
    """The link between two nodes is cut, and a client sends to both under a concurrency limit of 3."""
    one, _, other, *_ = REGIONS
    cuts = {"cut one way": {(one, other)}, "cut both ways": {(one, other), (other, one)}}

    with bench.running(bench.options.sizes) as clusters:
        run_trial(publish_slots, clusters)
        for name, links in cuts.items():
            bench.network.cut_links = links
            yield from run_trial(partial(occupy_slots, name), clusters)


async def publish_slots(cluster: Cluster) -> list[Figure]:
    await cluster.publish("slots", plugin("concurrency-limiting", limit=SLOTS, policy="cluster"), delay_s=6)
    return []


async def occupy_slots(cut: str, cluster: Cluster) -> list[Figure]:
    """Each client fills its slots at one end of the link, and 1.5 s later tries the same at the other end."""

    async def run_client(client: int) -> int:
        ends = [cluster.nodes[0], cluster.nodes[2]]

        async def fill(number: int) -> int:
            node = ends[(client + number) % 2]
            sends = [node.client.send("slots", CUSTOMERS[client]) for _ in range(SLOTS)]
            return count_served(await asyncio.gather(*sends))

        return sum(await paced(fill, 2, 1.5))

    await asyncio.sleep(NOTICE_S)
    served = await paced(run_client, CLIENTS, 0.5)
    return [
        Figure(f"{cut}: most served at once of {served}", max(served), "", SLOTS),
        Figure(f"{cut}: unused slots", max(0, SLOTS - min(served)), "", 0),
    ]
