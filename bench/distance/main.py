"""Measures what distance costs: the round trips of requests to a far service, and the POSTs that meet its close.

The service speaks TLS 1.3 and closes idle connections. Every measurement has a gateway of its own, and all run at once,
in network namespaces of their own. The exit code is 1 if tidegate needs more than 1.3 round trips, loses a POST, or opens
a connection in advance to a near service or to Gunicorn. For a burst, the bound needs the tag warm-connections:on.
"""

import argparse
import math
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from calls import connect, send, spares_of, timed
from far_servers import FarServers
from gateways import PORTS, Processes, is_installed
from link import FAR, Link, enter_namespace

HERE = Path(__file__).resolve().parent
ROUND_TRIPS_MAX = 1.3
# Number of requests, or rounds of them, that are not measured.
WARM_UP = 3


@dataclass
class Load:
    round_trip_s: float
    idle_s: float
    count: int

    def rounds(self, port: int, path: str, at_once: int) -> list[float]:
        """Sends requests after the service has closed the last ones' connections. Returns their round trips."""
        seconds: list[float] = []
        with ThreadPoolExecutor(at_once) as clients:
            for _ in range(WARM_UP + self.count):
                next_round = time.monotonic() + 1.5 * self.idle_s
                seconds += clients.map(lambda _: timed(port, path), range(at_once))
                time.sleep(max(0, next_round - time.monotonic()))
        return [taken / self.round_trip_s for taken in seconds[WARM_UP * at_once :]]

    def median_round_trips(self, port: int, path: str, at_once: int) -> float:
        return round(statistics.median(self.rounds(port, path, at_once)), 2)

    def failed_posts(self, port: int, path: str) -> float:
        """Sends POSTs in the round trip before a close arrives, each after a GET that reached the same worker."""
        for _ in range(WARM_UP):
            timed(port, path)
            time.sleep(1.5 * self.idle_s)
        failed = 0
        for number in range(self.count):
            with connect(port) as connection:
                send(connection, "GET", path)
                time.sleep(self.idle_s - self.round_trip_s * (number + 0.5) / self.count)
                failed += send(connection, "POST", path)[0] != 200
        return failed


def start_service(processes: Processes, load: Load, prefix: list[str], host: str) -> str:
    pem = processes.certificate()
    port = next(PORTS)
    processes.start([*prefix, sys.executable, str(HERE / "service.py"), pem, str(load.idle_s), str(port)], (host, port))
    return f"{host}:{port}"


def measure(program: str, load: Load, processes: Processes, link: Link) -> bool:
    """Prints the results, and returns whether those of tidegate are within their bounds."""
    service = start_service(processes, load, link.far, FAR)
    starts = {"nginx": processes.nginx, "haproxy": processes.haproxy}
    gateways: dict[str, Callable[[str], int]] = {name: start for name, start in starts.items() if is_installed(name)}
    gateways["tidegate"] = lambda address: processes.tidegate(program, f"https://{address}")
    gateways["8 workers"] = lambda address: processes.tidegate(program, f"https://{address}", nginx_worker_processes=8)
    gateways["tagged"] = lambda address: processes.tidegate(program, f"https://{address}", ["warm-connections:on"])
    nodes = ["tidegate", "8 workers", "tagged"]

    # The title, the measurement, and its bounds by gateway.
    rows: list[tuple[str, Callable[[int], float], dict[str, float]]] = []
    for path, header in [("/", "no header"), ("/announce", "Keep-Alive")]:
        for at_once, bounded in [(1, nodes), (6, ["tagged"])]:
            median = partial(load.median_round_trips, path=path, at_once=at_once)
            bounds = dict.fromkeys(bounded, ROUND_TRIPS_MAX)
            rows.append((f"median round trips, {at_once} at once, {header}", median, bounds))
        posts = partial(load.failed_posts, path=path)
        rows.append((f"failed of {load.count} POSTs at the close, {header}", posts, dict.fromkeys(nodes, 0)))
    ports = [[start(service) for start in gateways.values()] for _ in rows]

    harmless = {
        "near service": processes.tidegate(program, f"https://{start_service(processes, load, [], '127.0.0.1')}")
    }
    for threads, warm in product([1, 2], ["on", "off"]) if is_installed("gunicorn") else []:
        url = FarServers(processes, link).gunicorn(threads)
        harmless[f"Gunicorn, one worker with --threads={threads}, warm connections {warm}"] = processes.tidegate(
            program, url, upstream_warm_connections=warm
        )

    with ThreadPoolExecutor(len(rows) * len(gateways) + len(harmless)) as pool:
        results = [[pool.submit(row[1], port) for port in of_row] for row, of_row in zip(rows, ports, strict=True)]
        others = {name: pool.submit(load.rounds, port, "/", 1) for name, port in harmless.items()}
    print(f"{'':<48}" + "".join(f"{name:>10}" for name in gateways))
    for (title, _, _), values in zip(rows, results, strict=True):
        print(f"{title:<48}" + "".join(f"{value.result():>10g}" for value in values))
    for name, port in harmless.items():
        times_ms = [round_trips * load.round_trip_s * 1000 for round_trips in others[name].result()]
        print(f"{name}: {min(times_ms):.0f} to {max(times_ms):.0f} ms, {spares_of(port)} connections in advance")
    is_fast = all(
        value.result() <= bounds.get(name, math.inf)
        for (_, _, bounds), values in zip(rows, results, strict=True)
        for name, value in zip(gateways, values, strict=True)
    )
    return is_fast and not any(map(spares_of, harmless.values()))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", type=Path, help="path of tidegate")
    parser.add_argument("--round-trip", type=float, default=200, metavar="MS", help="distance of the service")
    parser.add_argument("--idle", type=int, default=2, metavar="S", help="time until it closes an idle connection")
    parser.add_argument("--count", type=int, default=24, help="number of rounds of each measurement")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not 0 < options.round_trip < options.idle * 1000 or options.count < 1:
        parser.error("--round-trip must be above 0 and below --idle, and --count at least 1")
    if not options.in_namespace:
        enter_namespace()
    load = Load(options.round_trip / 1000, options.idle, options.count)
    with TemporaryDirectory() as folder, ExitStack() as stack:
        link = Link(load.round_trip_s, stack)
        return int(not measure(str(options.program.resolve()), load, Processes(Path(folder), stack), link))


if __name__ == "__main__":
    sys.exit(main())
