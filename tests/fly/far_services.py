"""Checks that idle and warm connections lose no request to real servers that are 200 ms of round trip away.

Needs root, Apache, Gunicorn, nginx, the packages of requirements.txt, and all that an ordinary day needs.
"""

import asyncio
import contextlib
import itertools
import json
import re
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from kit import table, workplace
from kit.calls import TIMEOUT_S
from kit.fly.machines import Machine
from kit.host import create_certificate, log_path, start
from kit.load.client import Client
from kit.load.exchange import Outcome, Request
from kit.load.pace import joined, open_load
from kit.network import ROUND_TRIPS_MS
from kit.processes import REPOSITORY, environment
from kit.services.nginx import start_nginx
from kit.table import Figure, failures_among, percentile_s
from kit.workplace import Workplace

NEAR, FAR = "fra", "gru"
ROUND_TRIP_S = ROUND_TRIPS_MS[NEAR, FAR] / 1000
BURSTS = 6
# Longer than uvicorn keeps idle connections, so that those of two bursts do not add up to its limit.
BURST_INTERVAL_S = 7
POSTS = 12
POST_INTERVAL_S = 2
# Seconds after which nginx closes an idle connection, and the number of closes from which a node learns that time.
IDLE_S = 2
LESSONS = 3


class Bench:
    def __init__(self, place: Workplace, program: Path):
        self.folder = place.folder
        self.app = place.create_app(program)
        self.address = self.app.network.add_server("far.internal", FAR)
        self.ports = itertools.count(9000)
        create_certificate(self.folder)

    def python_server(self, command: str) -> str:
        """Fills in `{address}` and `{port}`. Like the next methods, it returns the URL of the started server."""
        port = next(self.ports)
        words = shlex.split(command.format(address=self.address, port=port))
        server = start(f"server-{port}", "env", "PYTHONDONTWRITEBYTECODE=1", *words, cwd=REPOSITORY / "tests")
        server.wait_for_port(port, self.address)
        return f"http://far.internal:{port}"

    def apache(self) -> str:
        port = next(self.ports)
        used = ["mpm_event", "authz_core", "alias", "ssl"]
        modules = "\n".join(f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in used)
        file = self.folder / "apache.conf"
        file.write_text(f"""
            {modules}
            ServerName far.internal
            ServerRoot {self.folder}
            DefaultRuntimeDir .
            PidFile apache.pid
            ErrorLog {log_path("apache")}
            Listen [{self.address}]:{port}
            MaxRequestWorkers 150
            SSLEngine on
            SSLCertificateFile both.pem
            Redirect 200 /
            ErrorDocument 200 ok\n""")
        # Apache signals its whole process group when it stops.
        start("apache", "setsid", "apache2", "-DFOREGROUND", "-f", file).wait_for_port(port, self.address)
        return f"https://far.internal:{port}"

    def nginx(self, announces_timeout: bool) -> str:
        port = next(self.ports)
        http = f"""
            access_log off;
            client_header_timeout {IDLE_S};
            keepalive_timeout {IDLE_S} {IDLE_S if announces_timeout else ""};
            ssl_protocols TLSv1.3;
            ssl_certificate both.pem;
            ssl_certificate_key both.pem;
            server {{ listen [{self.address}]:{port} ssl; return 200 ok; }}"""
        start_nginx(f"nginx-{port}", self.folder, "master_process off;", http).wait_for_port(port, self.address)
        return f"https://far.internal:{port}"

    def node(self, url: str, *tags: str, workers: int = 2) -> Machine:
        """Starts a node for one service."""
        document = {"_format_version": "3.0", "services": [{"url": url, "tags": tags, "routes": [{"paths": ["/"]}]}]}
        settings = {"database": "off", "declarative_config_string": json.dumps(document)}
        machine = Machine(self.app, NEAR)
        machine.variables = environment(settings | {"admin_listen": "off", "nginx_worker_processes": workers})
        machine.start()
        return machine


class RealServer(NamedTuple):
    name: str
    url: str
    # The number of requests at once.
    burst: int
    gets_warm_connections: bool


def servers(bench: Bench) -> Iterator[Figure]:
    """Three nodes send bursts in turn and then single POSTs to servers with few threads or connections: none fails."""
    python = shlex.quote(sys.executable)
    working = "--bind=[{address}]:{port} kit.services.apps:working"
    cheroot = f"{python} -m cheroot {working}"
    uvicorn = python + " -m uvicorn --host={address} --port={port} --lifespan=off kit.services.apps:asynchronous"
    cases = [
        RealServer("Cheroot", bench.python_server(cheroot), 8, False),
        RealServer("Cheroot under another name", bench.python_server(f"{cheroot} --server-name=shop"), 8, True),
        RealServer("uvicorn", bench.python_server(f"{uvicorn} --limit-concurrency=40"), 20, True),
        RealServer("Apache", bench.apache(), 60, True),
        RealServer("Gunicorn", bench.python_server(f"gunicorn --threads=4 {working}"), 8, False),
    ]
    runs = [send_bursts_and_posts(case, [bench.node(case.url) for _ in range(3)]) for case in cases]
    yield from asyncio.run(joined(runs))


async def send_bursts_and_posts(server: RealServer, nodes: list[Machine]) -> list[Figure]:
    clients = itertools.cycle([Client(node.ipv4, keeps_alive=False) for node in nodes])

    async def send_burst(_: int) -> list[Outcome]:
        client = next(clients)
        return await asyncio.gather(*(post(client) for _ in range(server.burst)))

    bursts = await open_load(send_burst, 1 / BURST_INTERVAL_S, BURSTS)
    await asyncio.sleep(BURST_INTERVAL_S)
    singles = await open_load(lambda _: post(next(clients)), 1 / POST_INTERVAL_S, POSTS)

    warm = sum(map(warm_connections, nodes))
    assert bool(warm) == server.gets_warm_connections, f"{server.name} got {warm} warm connections"
    return [
        failures_among(f"requests to {server.name}", list(itertools.chain(*bursts, singles))),
        Figure("median of the single POSTs", percentile_s(singles, 50) / ROUND_TRIP_S, "round trips"),
    ]


def closes(bench: Bench) -> Iterator[Figure]:
    """POSTs leave while nginx's close of an idle connection is on its way: none fails."""
    runs = []
    for name, announces_timeout in [("a learned timeout", False), ("an announced timeout", True)]:
        url = bench.nginx(announces_timeout)
        runs.append(post_at_closes(name, bench.node(url)))
        runs.append(post_at_closes(f"{name} and 8 workers", bench.node(url, workers=8)))
        runs.append(post_at_closes(f"{name} and warm-connections:on", bench.node(url, "warm-connections:on")))
    yield from asyncio.run(joined(runs))


async def post_at_closes(name: str, node: Machine) -> list[Figure]:
    """All requests use one connection, so each POST reaches the worker that has the idle connection of the GET."""
    get = Request("/", timeout_s=TIMEOUT_S)
    outcomes = []
    with contextlib.closing(Client(node.ipv4)) as client:
        for _ in range(LESSONS):
            await client.send(get)
            await asyncio.sleep(1.5 * IDLE_S)
        for number in range(POSTS):
            await client.send(get)
            await asyncio.sleep(IDLE_S - ROUND_TRIP_S * (number + 0.5) / POSTS)
            outcomes.append(await post(client))
    return [
        failures_among(f"POSTs with {name}", outcomes),
        Figure("their median", percentile_s(outcomes, 50) / ROUND_TRIP_S, "round trips"),
    ]


def post(client: Client) -> asyncio.Future[Outcome]:
    return client.send(Request("/", body=b"order", timeout_s=TIMEOUT_S))


def warm_connections(node: Machine) -> int:
    """Returns the number of connections that the node has opened in advance."""
    metrics = node.probe(node.app.config["metrics"][0], TIMEOUT_S).body
    return sum(map(int, re.findall(r"^tidegate_upstream_spare_connections_total\S* (\d+)", metrics, re.MULTILINE)))


def main() -> None:
    rows = {row.__name__: row for row in [closes, servers]}
    options = workplace.parse_options(table.parser_for(__doc__, rows))
    table.measure_all(rows, Bench(workplace.enter(options), options.program), options)


if __name__ == "__main__":
    main()
