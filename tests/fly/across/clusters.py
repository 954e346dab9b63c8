"""Clusters with one node in each region. Several run at once, each with its own secret, seeds and database."""

import asyncio
import contextlib
import math
import shutil
import sys
import time
from argparse import Namespace
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from admin import create, read, secrets
from clients import create_certificate
from database import Database
from day.configuration import key_of
from day.world import EVERYWHERE, at_once, member_states
from host import run, start, wait_for
from machines import App, Machine
from network import ON_THE_HOST, Network
from reference.figures import Figure
from reference.workplace import Workplace

from across import service
from across.client import Client, joined

# A cluster has the first of these. The database is in the first.
REGIONS = ["fra", "iad", "nrt", "bom", "gru"]
CUSTOMERS = [f"customer-{number}" for number in range(24)]
# Seconds in which all nodes must know of an event, and after which a row stops waiting for that.
SPREAD_S = 15
PATIENCE_S = 30
POLL_S = 0.5
# For calls that block, such as those of the Admin API.
THREADS = 32

Plugin = dict[str, Any]
Trial = Callable[["Cluster"], Awaitable[list[Figure]]]


class Node(Machine):
    def __init__(self, app: App, region: str):
        super().__init__(app, region)
        # They replace those of the app. Changes apply at the next start.
        self.variables: dict[str, str] = {}
        self.client = Client(self.ipv4)

    def enter(self, command: list[str], has_volume: bool = True, user: str | None = None) -> list[str]:
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return super().enter(["env", *variables, *command], has_volume, user)

    def restart(self) -> None:
        self.stop()
        self.start()


class Cluster:
    def __init__(self, app: App, size: int, database: Database | None):
        """Creates stopped nodes. Without a database, they use the embedded store."""
        self.database = database
        self.nodes = [Node(app, region) for region in REGIONS[:size]]

        variables = secrets(database.url if database else None)
        variables["TIDEGATE_DATABASE"] = "postgres" if database else "embedded"
        variables["TIDEGATE_CLUSTER_SEEDS"] = ",".join(f"[{node.ipv6}]:8005" for node in self.nodes)
        for node in self.nodes:
            node.variables |= variables

    def __str__(self) -> str:
        return f"{len(self.nodes)} nodes" if len(self.nodes) > 1 else "1 node"

    def node(self, number: int) -> Node:
        """Counts round the nodes."""
        return self.nodes[number % len(self.nodes)]

    def open(self) -> None:
        self.migrate()
        self.nodes[0].start()
        at_once(Machine.start, self.nodes[1:])
        self.await_members()

        create(self.nodes[0], "/plugins", name="key-auth")
        for customer in CUSTOMERS:
            create(self.nodes[0], "/consumers", username=customer)
            create(self.nodes[0], f"/consumers/{customer}/key-auth", key=key_of(customer))

    def migrate(self) -> None:
        if self.database:
            run(*self.nodes[0].enter(["tidegate", "migrations", "deploy"], has_volume=False))

    def await_members(self) -> None:
        alive = {node.id: "alive" for node in self.nodes}
        wait_for("the nodes form a cluster", lambda: all(member_states(node) == alive for node in self.nodes))

    async def publish(self, name: str, *plugins: Plugin, delay_s: float = 0) -> None:
        """Creates a service that responds after `delay_s`, and the route `/NAME`. Waits until all nodes have both."""

        def write() -> None:
            node = self.nodes[0]
            create(node, "/services", name=name, url=f"{service.URL}/{round(delay_s * 1000)}")
            for each in plugins:
                create(node, f"/services/{name}/plugins", **each)
            create(node, f"/services/{name}/routes{EVERYWHERE}", name=name, paths=[f"~/{name}$"])

        await asyncio.to_thread(write)

    def close(self) -> None:
        for node in self.nodes:
            if node.ipv6 in node.app.network.resolver.instances:
                node.kill()
        if self.database:
            self.database.destroy()
            shutil.rmtree(self.database.folder)


class Bench:
    def __init__(self, place: Workplace, options: Namespace):
        self.options = options
        self.disk = place.disk
        self.network = Network()
        self.app = App(place.folder, self.network, options.program, cgroup=place.cgroup)
        self.app.volumes = place.disk
        self.app.is_throttled = False
        create_certificate(place.disk)

        process = start("service", sys.executable, "-B", "-m", service.__name__, cwd=Path(__file__).parents[1])
        process.wait_for_port(service.PORT, ON_THE_HOST)

    def measure(self, trial: Trial) -> Iterator[Figure]:
        """Runs a trial on a new cluster of each size, all at once."""
        with self.running(self.options.sizes) as clusters:
            yield from run_trial(trial, clusters)

    @contextlib.contextmanager
    def running(self, sizes: Sequence[int], has_database: bool = True) -> Iterator[list[Cluster]]:
        """Yields new clusters with `key-auth` and the customers. At the end, it also repairs all links."""
        clusters = [Cluster(self.app, size, self.create_database() if has_database else None) for size in sizes]
        try:
            with ThreadPoolExecutor() as pool:
                list(pool.map(Cluster.open, clusters))
            yield clusters
        finally:
            self.network.cut_links = set()
            for cluster in clusters:
                cluster.close()

    def create_database(self) -> Database:
        return Database(self.disk, self.network, next(self.app.numbers), REGIONS[0])


def run_trial(trial: Trial, clusters: Sequence[Cluster]) -> list[Figure]:
    async def run_on(cluster: Cluster) -> list[Figure]:
        try:
            return [figure._replace(subject=f"{cluster}, {figure.subject}") for figure in await trial(cluster)]
        finally:
            for node in cluster.nodes:
                node.client.close()

    async def run_on_all() -> list[Figure]:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS))
        return await joined(map(run_on, clusters))

    return asyncio.run(run_on_all())


async def spread(subject: str, nodes: Sequence[Node], is_known: Callable[[Node], bool]) -> Figure:
    """Returns the time from now until `is_known`, which may block, has held at each node."""
    began = time.monotonic()

    def time_at(node: Node) -> float:
        while not is_known(node):
            if time.monotonic() - began > PATIENCE_S:
                return math.inf
            time.sleep(POLL_S)
        return time.monotonic() - began

    times_s = await asyncio.gather(*(asyncio.to_thread(time_at, node) for node in nodes))
    if unaware := [node.region for node, time_s in zip(nodes, times_s) if time_s == math.inf]:
        subject += f" (not within {PATIENCE_S} s in {', '.join(unaware)})"
    return Figure(subject, max(times_s), "s", SPREAD_S)


def plugin(name: str, **config: object) -> Plugin:
    return {"name": name, "config": config}


def quota(name: str, limit: int, period: str, **config: object) -> Plugin:
    """Quotas with the same name share their counters, also on different routes."""
    return plugin("quota", limits=[{"name": name, "limit": limit, "period": period}], **config)


def counter_of(node: Node, route: str, customer: str) -> dict[str, Any]:
    """Returns the state of the route's only limit."""
    counters: list[dict[str, Any]] = read(node, f"/consumers/{customer}/usage?route={route}")["data"]
    (counter,) = counters
    return counter
