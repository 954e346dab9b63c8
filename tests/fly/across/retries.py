"""The row `retries`: a client that obeys `Retry-After` gets three quarters of its limit, however many threads it has."""

import asyncio
import json
import time
from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from kit.load.pace import open_load
from kit.table import Figure

from across import service
from across.clusters import CUSTOMERS, Bench, Cluster, Node, Plugin, next_multiple, plugin, quota

THREADS = [1, 2, 8, 32]
UNUSED_PERCENT = 25
# The measurement begins with a minute, and spans whole windows of all limits.
WARM_UP_S = 20
MEASURED_S = 120
# The clients start during this first part of the warm-up.
STARTS_S = 10
SLOTS = 4
SLOT_S = 4

PROMPT = json.dumps({"messages": [{"role": "user", "content": "Hello"}]}).encode()
MODEL = {"provider": "openai", "name": "gpt-4.1", "options": {"upstream_url": f"{service.URL}/0"}}
AI_PROXY = plugin("ai-proxy", route_type="llm/v1/chat", model=MODEL, auth={"header_name": "Key", "header_value": "key"})


class Mode(StrEnum):
    LOCAL = "defaults"
    AT_HOME = "cluster, at one node"
    SPREAD = "cluster, at all nodes"


class Limit(NamedTuple):
    # With no more configuration than the plugin requires.
    plugin: Plugin
    # The field that makes the nodes count together. A quota has none.
    sharing_field: str | None
    requests: int
    window_s: int

    def __str__(self) -> str:
        amount = f"{self.requests} at once" if self.is_concurrency else f"{self.requests} in {self.window_s} s"
        return f"{self.plugin['name']}, {amount}"

    @property
    def is_concurrency(self) -> bool:
        return bool(self.plugin["name"] == "concurrency-limiting")

    @property
    def is_for_models(self) -> bool:
        return bool(self.plugin["name"] == "ai-rate-limiting-advanced")

    def plugins(self, mode: Mode, route: str) -> list[Plugin]:
        if not self.sharing_field:
            return [quota(route, self.requests, "minute")]
        sharing = {} if mode == Mode.LOCAL else {self.sharing_field: "cluster"}
        limit = plugin(self.plugin["name"], **self.plugin["config"], **sharing)
        return [AI_PROXY, limit] if self.is_for_models else [limit]

    def possible(self, threads: int) -> float:
        """Returns the number of requests that the limit allows during the measurement."""
        per_window = min(self.requests, threads) if self.is_concurrency else self.requests
        return per_window * MEASURED_S / self.window_s


TOKEN_LIMIT = {"name": "openai", "limit": [20 * service.TOKENS], "window_size": [10]}
LIMITS = [
    Limit(plugin("rate-limiting", second=5), "policy", 5, 1),
    Limit(plugin("rate-limiting", minute=60), "policy", 60, 60),
    Limit(plugin("rate-limiting-advanced", limit=[10], window_size=[5]), "strategy", 10, 5),
    Limit(plugin("rate-limiting-advanced", limit=[60], window_size=[60]), "strategy", 60, 60),
    Limit(plugin("service-protection", limit=[20], window_size=[10]), "strategy", 20, 10),
    Limit(plugin("response-ratelimiting", limits={service.UNIT: {"minute": 60}}), "policy", 60, 60),
    Limit(plugin("ai-rate-limiting-advanced", llm_providers=[TOKEN_LIMIT]), "strategy", 20, 10),
    Limit(plugin("concurrency-limiting", limit=SLOTS), "policy", SLOTS, SLOT_S),
    Limit(plugin("quota"), None, 60, 60),
]


class Case(NamedTuple):
    limit: Limit
    mode: Mode
    threads: int

    @property
    def route(self) -> str:
        """Each case has its own service, because `service-protection` counts all clients together."""
        return f"limit-{LIMITS.index(self.limit)}-{self.mode.name.lower()}-{self.threads}"


def retries(bench: Bench) -> Iterator[Figure]:
    """Under each limit plugin, 1 to 32 threads of a client send without a pause, except to obey Retry-After."""
    return bench.measure(run_cases)


async def run_cases(cluster: Cluster) -> list[Figure]:
    groups = [(limit, mode) for limit in LIMITS for mode in Mode if limit.sharing_field or mode != Mode.LOCAL]
    cases = [Case(limit, mode, threads) for limit, mode in groups for threads in THREADS]
    await asyncio.gather(*(publish(cluster, case) for case in cases))

    begins_at = next_multiple(60, WARM_UP_S)
    await asyncio.sleep(begins_at - WARM_UP_S - time.time())
    per_s = len(groups) / STARTS_S
    return await open_load(lambda number: run_group(cluster, *groups[number], begins_at), per_s, len(groups))


async def publish(cluster: Cluster, case: Case) -> None:
    delay_s = SLOT_S if case.limit.is_concurrency else 0
    await cluster.publish(case.route, *case.limit.plugins(case.mode, case.route), delay_s=delay_s)


async def run_group(cluster: Cluster, limit: Limit, mode: Mode, begins_at: float) -> Figure:
    percents = await asyncio.gather(*(run_case(cluster, Case(limit, mode, count), begins_at) for count in THREADS))
    served = "/".join(f"{percent:.0f}" for percent in percents)
    subject = f"{limit}, {mode}: {'/'.join(map(str, THREADS))} threads get {served} %; unused"
    return Figure(subject, max(0, 100 - min(percents)), "%", UNUSED_PERCENT)


async def run_case(cluster: Cluster, case: Case, begins_at: float) -> float:
    """Returns the percentage of the limit that was served."""
    home = LIMITS.index(case.limit)
    nodes = [cluster.node(home + thread if case.mode == Mode.SPREAD else home) for thread in range(case.threads)]
    served = await asyncio.gather(*(run_thread(node, case, begins_at) for node in nodes))
    return 100 * sum(served) / case.limit.possible(case.threads)


async def run_thread(node: Node, case: Case, begins_at: float) -> int:
    """Returns the requests served during the measurement. Like urllib3, it gives up at a 429 without `Retry-After`."""
    ends_at = begins_at + MEASURED_S
    served = 0
    while time.time() < ends_at:
        outcome = await node.send(case.route, CUSTOMERS[0], PROMPT if case.limit.is_for_models else b"")
        assert not outcome.failure or outcome.status == 429, f"{case.limit}, {case.mode}: {outcome}"
        if not outcome.failure:
            served += begins_at <= time.time() < ends_at
        elif outcome.retry_after_s is not None:
            await asyncio.sleep(min(outcome.retry_after_s, ends_at - time.time()))
        else:
            break
    return served
