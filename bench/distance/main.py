"""Measures what distance costs: the round trips of requests to a far service, and the POSTs that meet its close.

The service speaks TLS 1.3 and closes idle connections. Every measurement has a gateway of its own, and all run at once,
in network namespaces of their own. The exit code is 1 if tidegate needs more than 1.3 round trips, loses a POST, or opens
a connection in advance to a near service or to Gunicorn.
"""

import argparse
import http.client
import math
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from gateways import PORTS, Processes, is_installed
from link import FAR, Link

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
                seconds += clients.map(lambda _: timed_get(port, path), range(at_once))
                time.sleep(max(0, next_round - time.monotonic()))
        return [taken / self.round_trip_s for taken in seconds[WARM_UP * at_once :]]

    def median_round_trips(self, port: int, path: str, at_once: int) -> float:
        return round(statistics.median(self.rounds(port, path, at_once)), 2)

    def failed_posts(self, port: int, path: str) -> float:
        """Sends POSTs in the round trip before a close arrives, each after a GET that reached the same worker."""
        for _ in range(WARM_UP):
            timed_get(port, path)
            time.sleep(1.5 * self.idle_s)
        failed = 0
        for number in range(self.count):
            with connect(port) as connection:
                send(connection, "GET", path)
                time.sleep(self.idle_s - self.round_trip_s * (number + 0.5) / self.count)
                failed += send(connection, "POST", path)[0] != 200
        return failed


def connect(port: int) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60))


def send(connection: http.client.HTTPConnection, method: str, path: str) -> tuple[int, str]:
    """Returns the status and the body; the status is 0 if the gateway closes the connection instead."""
    try:
        connection.request(method, path, b"order" if method == "POST" else None)
        response = connection.getresponse()
    except ConnectionError:
        return 0, ""
    return response.status, response.read().decode()


def timed_get(port: int, path: str) -> float:
    """Returns the seconds that a request takes; infinity if it fails."""
    with connect(port) as connection:
        began = time.monotonic()
        return time.monotonic() - began if send(connection, "GET", path)[0] == 200 else math.inf


def spares_of(port: int) -> int:
    """Returns the number of connections that the node with this proxy port has opened in advance."""
    with connect(port + 1) as connection:
        metrics = send(connection, "GET", "/metrics")[1]
    return sum(map(int, re.findall(r"^tidegate_upstream_spare_connections_total\S* (\d+)", metrics, re.MULTILINE)))


def start_service(processes: Processes, load: Load, prefix: list[str], host: str) -> str:
    pem, port = processes.folder / "service.pem", next(PORTS)
    if not pem.exists():
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=service.test"]
        subprocess.run(["openssl", "req", "-x509", *key, "-keyout", pem, "-out", pem], check=True, capture_output=True)
    processes.start(
        [*prefix, sys.executable, str(HERE / "service.py"), str(pem), str(load.idle_s), str(port)], (host, port)
    )
    return f"{host}:{port}"


def start_gunicorn(processes: Processes, link: Link, threads: int) -> str:
    port = next(PORTS)
    command = [
        *link.far,
        "gunicorn",
        f"--threads={threads}",
        f"--bind={FAR}:{port}",
        f"--chdir={HERE}",
        "service:application",
    ]
    processes.start(command, (FAR, port), {"PYTHONDONTWRITEBYTECODE": "1"})
    return f"{FAR}:{port}"


def measure(program: str, load: Load, processes: Processes, link: Link) -> bool:
    """Prints the results, and returns whether those of tidegate are within their bounds."""
    service = start_service(processes, load, link.far, FAR)
    starts = {"nginx": processes.nginx, "haproxy": processes.haproxy}
    gateways: dict[str, Callable[[str], int]] = {name: start for name, start in starts.items() if is_installed(name)}
    gateways["tidegate"] = lambda address: processes.tidegate(program, f"https://{address}")
    rows: list[tuple[str, Callable[[int], float], float]] = []
    for path, header in [("/", "no header"), ("/announce", "Keep-Alive")]:
        for at_once in [1, 6]:
            median = partial(load.median_round_trips, path=path, at_once=at_once)
            rows.append((f"median round trips, {at_once} at once, {header}", median, ROUND_TRIPS_MAX))
        rows.append((f"failed of {load.count} POSTs at the close, {header}", partial(load.failed_posts, path=path), 0))
    ports = [[start(service) for start in gateways.values()] for _ in rows]

    harmless = {
        "near service": processes.tidegate(program, f"https://{start_service(processes, load, [], '127.0.0.1')}")
    }
    for threads, warm in product([1, 2], ["on", "off"]) if is_installed("gunicorn") else []:
        url = f"http://{start_gunicorn(processes, link, threads)}"
        harmless[f"Gunicorn, one worker with --threads={threads}, warm connections {warm}"] = processes.tidegate(
            program, url, warm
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
    is_fast = all(values[-1].result() <= bound for (_, _, bound), values in zip(rows, results, strict=True))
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
        unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
        os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--in-namespace"])
    load = Load(options.round_trip / 1000, options.idle, options.count)
    with TemporaryDirectory() as folder, ExitStack() as stack:
        link = Link(load.round_trip_s, stack)
        return int(not measure(str(options.program.resolve()), load, Processes(Path(folder), stack), link))


if __name__ == "__main__":
    sys.exit(main())
