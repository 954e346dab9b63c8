"""The row `bursts`: a client that stays in one region does not wait, and gains little by leaving it."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from reference.figures import Figure

from across.client import WAIT_MS, Reply, count_served, joined, next_multiple, sleep_until
from across.clusters import CUSTOMERS, Bench, Cluster, Node, plugin

LIMIT = 100
BURST = 80
INTERVAL_S = 2
BURSTS = 15
# For each client, the time from the start of a window to its bursts. Each client has another home.
PHASES_S = [0.05, 0.5, 0.9]
# The requests to each node in the last burst. All nodes could admit the whole limit.
LAST_BURST = 120
# Runs directly after the limit has admitted a request. Neither the client nor the service knows that moment.
STAMP = plugin("post-function", access=["ngx.update_time() kong.response.set_header('Admitted-At', ngx.now())"])


class Burst(NamedTuple):
    shared: list[Reply]
    # Sent in turn with the others, but under the policy `local`. Only a busy host can delay them.
    local: list[Reply]

    @property
    def is_disturbed(self) -> bool:
        return max(reply.latency_ms for reply in self.local) >= WAIT_MS / 2


def bursts(bench: Bench) -> Iterator[Figure]:
    """Under second=100, a client sends 80 requests at once to one node every 2 s, and at last 120 to each node."""
    return bench.measure(run_clients)


async def run_clients(cluster: Cluster) -> list[Figure]:
    await cluster.publish("shared", plugin("rate-limiting", second=LIMIT, policy="cluster"), STAMP)
    await cluster.publish("local", plugin("rate-limiting", second=LIMIT, policy="local"), STAMP)
    await cluster.publish("unlimited", STAMP, delay_s=1)
    # Opens the connections to the nodes and to the service.
    for node in cluster.nodes:
        await asyncio.gather(*(node.client.send("unlimited", CUSTOMERS[0]) for _ in range(2 * BURST)))

    # Clusters of 3 and 5 nodes use different seconds.
    first_at = next_multiple(INTERVAL_S) + len(cluster.nodes) // 2
    return await joined(run_client(cluster, client, first_at + phase_s) for client, phase_s in enumerate(PHASES_S))


async def run_client(cluster: Cluster, client: int, first_at: float) -> list[Figure]:
    home = cluster.node(client)
    customer = CUSTOMERS[client]
    # The clients leave their homes one after another.
    count = BURSTS + 2 * client

    at_home = []
    for number in range(count):
        await sleep_until(first_at + number * INTERVAL_S)
        at_home.append(await send_burst(home, customer))

    await sleep_until(first_at + count * INTERVAL_S)
    sends = [node.client.send("shared", customer) for _ in range(LAST_BURST) for node in cluster.nodes]
    everywhere = await asyncio.gather(*sends)

    figures = [*figures_at_home(at_home), *figures_everywhere(everywhere)]
    return [figure._replace(subject=f"home in {home.region}: {figure.subject}") for figure in figures]


async def send_burst(node: Node, customer: str) -> Burst:
    replies = await asyncio.gather(*(node.client.send(route, customer) for route in ["shared", "local"] * BURST))
    return Burst(replies[::2], replies[1::2])


def figures_at_home(all_bursts: list[Burst]) -> Iterator[Figure]:
    sent = [reply for burst in all_bursts for reply in burst.shared]
    yield Figure(f"refused of {len(sent):,}", len(sent) - count_served(sent), "", 0)

    first, *later = all_bursts
    yield Figure("waited in the first burst", sum(reply.has_waited for reply in first.shared), "")

    disturbed = sum(burst.is_disturbed for burst in later)
    yield Figure("later bursts left out, because the host was busy", disturbed, "", len(later) // 2)

    judged = [reply for burst in later if not burst.is_disturbed for reply in burst.shared]
    yield Figure(f"waited of {len(judged):,} in the others", sum(reply.has_waited for reply in judged), "", 0)
    yield Figure("longest time in the node", max((reply.latency_ms for reply in judged), default=0), "ms")


def figures_everywhere(replies: list[Reply]) -> Iterator[Figure]:
    windows = Counter(int(float(reply.headers["admitted-at"])) for reply in replies if reply.is_served)
    counts = [windows[second] for second in sorted(windows)]
    assert counts, "no request of the burst in all regions was served"
    yield Figure(f"then in all regions, most in one window of {counts}", max(counts), "", 2 * LIMIT)
