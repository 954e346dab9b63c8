"""A new cluster for each row, with one node in each region. Times are Unix times, because those of windows are."""

import asyncio
import contextlib
import math
import time
from argparse import Namespace
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kit import customers
from kit.customers import key_of
from kit.database import Database
from kit.fly.admin import EVERYWHERE, create, read, secrets, start_cluster
from kit.fly.machines import App, Machine
from kit.load.client import Client
from kit.load.exchange import Outcome, Request
from kit.network import ON_THE_HOST
from kit.processes import at_once, wait_until
from kit.services.threaded import Server
from kit.table import Figure
from kit.workplace import Workplace

from across import service

# A cluster has the first of these. The database is in the first.
REGIONS = ["fra", "iad", "nrt", "bom", "gru"]
CUSTOMERS = customers.names(12)
# Seconds after which a row stops waiting for a response, or for an event to reach all nodes.
PATIENCE_S = 60
POLL_S = 0.5
# For calls that block, such as those of the Admin API.
THREADS = 32

Plugin = dict[str, Any]
Trial = Callable[["Cluster"], Awaitable[list[Figure]]]


class Node(Machine):
    def __init__(self, app: App, region: str):
        super().__init__(app, region)
        self.client = Client(self.ipv4)

    def send(self, route: str, customer: str, document: bytes = b"") -> asyncio.Future[Outcome]:
        """A request with a document is a POST of JSON."""
        fields = (("apikey", key_of(customer)), ("content-type", "application/json"))
        return self.client.send(Request(f"/{route}", fields, document, timeout_s=PATIENCE_S))

    def restart(self) -> None:
        self.stop()
        self.start()


class Cluster:
    def __init__(self, app: App, size: int, database: Database | None):
        """Creates stopped nodes. Without a database, they use the embedded store."""
        self.app = app
        self.database = database
        self.nodes = [Node(app, region) for region in REGIONS[:size]]

        app.secrets = secrets(database.url if database else None)
        app.secrets["TIDEGATE_DATABASE"] = "postgres" if database else "embedded"

    def node(self, number: int) -> Node:
        """Counts round the nodes."""
        return self.nodes[number % len(self.nodes)]

    def open(self) -> None:
        if self.database:
            self.app.release()
        start_cluster(self.nodes)

        create(self.nodes[0], "/plugins", name="key-auth")
        for customer in CUSTOMERS:
            create(self.nodes[0], "/consumers", username=customer)
            create(self.nodes[0], f"/consumers/{customer}/key-auth", key=key_of(customer))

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
        self.app.network.cut_links = set()
        for node in self.nodes:
            node.client.close()
            if node.is_started:
                node.kill()
        if self.database:
            self.database.destroy()


class Bench:
    def __init__(self, place: Workplace, options: Namespace):
        self.place = place
        self.options = options
        self.app = place.create_app(options.program)
        Server(ON_THE_HOST, service.PORT, service.respond)

    def measure(self, trial: Trial, size: int | None = None, has_database: bool = True) -> Iterator[Figure]:
        """Runs a trial on a new cluster with `key-auth` and the customers."""
        database = self.place.create_database(self.app) if has_database else None

        async def run_trial() -> list[Figure]:
            asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS))
            with contextlib.closing(Cluster(self.app, size or self.options.nodes, database)) as cluster:
                cluster.open()
                return await trial(cluster)

        yield from asyncio.run(run_trial())


async def spread(subject: str, nodes: Sequence[Node], is_known: Callable[[Node], bool]) -> Figure:
    """Returns the time from now until `is_known`, which may block, has held at each node."""
    began = time.monotonic()

    def wait_at(node: Node) -> None:
        wait_until(lambda: is_known(node), f"{subject}, at {node}", interval_s=POLL_S, limit_s=PATIENCE_S)

    await asyncio.to_thread(at_once, wait_at, nodes)
    return Figure(subject, time.monotonic() - began, "s")


def next_multiple(period_s: float, after_s: float = 0) -> float:
    """Returns the first start of a window that is at least `after_s` away."""
    return math.ceil((time.time() + after_s) / period_s) * period_s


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
