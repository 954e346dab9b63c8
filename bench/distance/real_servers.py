"""Checks that the pools of connections do no harm to real servers that are 200 ms of round trip away.

spares: three nodes get bursts in turn, and then single POSTs. No more requests may fail than with the tag
warm-connections:off, and the medians may be 1.1 times as long. reload: connections must be reused 5 s after a reload of
nginx. cold: the first request by HTTP/2 may take no more round trips than by HTTP/1.1. Otherwise the exit code is 1.
"""

import argparse
import math
import signal
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from calls import connect, spares_of, timed, timed_on
from far_servers import FarServers
from gateways import Processes
from link import Link, enter_namespace

ROUND_TRIP_S = 0.2
RATIO_MAX = 1.1
NODES = 3
BURSTS = 9
# Longer than uvicorn keeps idle connections, so that those of two bursts do not add up to its limit.
BURST_INTERVAL_S = 7
POSTS = 24
POST_INTERVAL_S = 2


@dataclass
class Outcome:
    burst_median_s: float
    post_median_s: float
    slowest_s: float
    failed: int
    spares: int

    def __str__(self) -> str:
        times = f"{self.burst_median_s:>10.2f}{self.post_median_s:>10.2f}{self.slowest_s:>10.2f}"
        return f"{times}{self.failed:>8}{self.spares:>8}"

    def is_no_worse_than(self, other: "Outcome") -> bool:
        ratios = [self.burst_median_s / other.burst_median_s, self.post_median_s / other.post_median_s]
        return self.failed <= other.failed and all(ratio <= RATIO_MAX for ratio in ratios)


def send_in_turn(ports: list[int], rounds: int, at_once: int, interval_s: float) -> list[float]:
    """Sends rounds of POSTs on time, even if earlier ones still wait. Returns the seconds that each took."""
    began = time.monotonic()
    requests = []
    with ThreadPoolExecutor(rounds * at_once) as clients:
        for number in range(rounds):
            requests += [clients.submit(timed, ports[number % len(ports)], "/", "POST") for _ in range(at_once)]
            time.sleep(max(0, began + (number + 1) * interval_s - time.monotonic()))
    return [request.result() for request in requests]


def single_posts(ports: list[int]) -> list[float]:
    """Keeps a connection to each node. Otherwise chance would decide whether a POST finds an idle connection."""
    seconds = []
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(port)) for port in ports]
        for number in range(POSTS):
            next_post = time.monotonic() + POST_INTERVAL_S
            seconds.append(timed_on(connections[number % len(ports)], "POST", "/"))
            time.sleep(max(0, next_post - time.monotonic()))
    return seconds


def bursts_and_posts(ports: list[int], burst: int) -> Outcome:
    bursts = send_in_turn(ports, BURSTS, burst, BURST_INTERVAL_S)
    posts = single_posts(ports)
    slowest = max(filter(math.isfinite, bursts + posts), default=math.inf)
    return Outcome(median(bursts), median(posts), slowest, (bursts + posts).count(math.inf), sum(map(spares_of, ports)))


def check_spares(program: str, servers: FarServers) -> bool:
    cases: list[tuple[str, Callable[[], str], int]] = [
        ("Cheroot, 10 threads", servers.cheroot, 8),
        ("Cheroot with another name", partial(servers.cheroot, "--server-name=shop"), 8),
        ("uvicorn, limit of 40", servers.uvicorn, 20),
        ("Apache, 150 workers", servers.apache, 60),
        ("Gunicorn, 4 threads", partial(servers.gunicorn, 4), 8),
    ]
    runs = {}
    for name, start, burst in cases:
        for mode, tags in [("default", []), ("off", ["warm-connections:off"])]:
            url = start()
            runs[name, mode] = ([servers.processes.tidegate(program, url, tags) for _ in range(NODES)], burst)

    outcomes = {}
    with ThreadPoolExecutor(len(runs)) as pool:
        for key, (ports, burst) in runs.items():
            outcomes[key] = pool.submit(bursts_and_posts, ports, burst)
            # Bursts at the same time would compete for the CPU.
            time.sleep(BURST_INTERVAL_S / len(runs))

    print(f"{'medians in s':<36}{'bursts':>10}{'single':>10}{'slowest':>10}{'failed':>8}{'spares':>8}")
    for (name, mode), outcome in outcomes.items():
        print(f"{name:<28}{mode:<8}{outcome.result()}")
    return all(
        outcomes[name, "default"].result().is_no_worse_than(outcomes[name, "off"].result()) for name, _, _ in cases
    )


def check_reload(program: str, servers: FarServers) -> bool:
    rate = 100
    url, nginx = servers.nginx()
    port = servers.processes.tidegate(program, url, nginx_worker_processes=1, upstream_keepalive_pool_size=60)
    with ThreadPoolExecutor() as pool:
        steady = pool.submit(send_in_turn, [port], 15 * rate, 1, 1 / rate)
        time.sleep(4)
        send_in_turn([port], 1, 20, 0)
        # The connections of the burst are idle for about a round trip when their close arrives.
        nginx.send_signal(signal.SIGHUP)

    seconds = steady.result()
    medians = [median(seconds[start : start + rate]) / ROUND_TRIP_S for start in range(4 * rate, len(seconds), rate)]
    print("median round trips in each second from a reload:", *(f"{value:.1f}" for value in medians))
    return max(medians[5:]) < 1.5


def check_cold(program: str, servers: FarServers) -> bool:
    url, _ = servers.nginx()
    round_trips = {}
    for version in ["1.1", "2"]:
        ports = [servers.processes.tidegate(program, url, [f"http-version:{version}"]) for _ in range(NODES)]
        round_trips[version] = median(map(timed, ports)) / ROUND_TRIP_S
        print(f"round trips of the first request by HTTP/{version}: {round_trips[version]:.1f}")
    return round_trips["2"] < round_trips["1.1"] + 0.5


def main() -> int:
    checks = {"spares": check_spares, "reload": check_reload, "cold": check_cold}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", type=Path, help="path of tidegate")
    parser.add_argument("--only", choices=checks, help="run one check")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.in_namespace:
        enter_namespace()

    has_passed = True
    with TemporaryDirectory() as folder, ExitStack() as stack:
        link = Link(ROUND_TRIP_S, stack)
        for name in [options.only] if options.only else checks:
            with ExitStack() as running:
                servers = FarServers(Processes(Path(folder), running), link)
                has_passed &= checks[name](str(options.program.resolve()), servers)
    return int(not has_passed)


if __name__ == "__main__":
    sys.exit(main())
