"""The rows of the benchmark: which trials each runs, and the bounds. Only the figures of tidegate have bounds."""

import asyncio
import multiprocessing
import resource
from argparse import Namespace
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial
from typing import Any

from kit.fly.gauges import MB
from kit.load.client import Protocol
from kit.load.exchange import Request
from kit.table import Figure, failures_among, kinds, percentile_s

from beside import trials
from beside.gateways import NGINX, TIDEGATE, Gateway, Gateways, Setup, Target
from beside.trials import Outcomes

# The limit of open files on a Machine of Fly.io.
FLY_FILES = 10_240
# Less than the stalled responses of half a minute take, and more than the healthy service needs.
SMALL_CLIENT_MEMORY = "16m"
# The excessive client offers this many times the capacity, and this part of a bystander's requests may fail.
FACTOR = 3
FAILED_PART = 0.01
LATE_S = 1
# The baselines of the memory for each stream in kB, and the factor by which a node may exceed them.
QUIET_KB = {"HTTP/1.1": 11, "HTTP/2": 11, "HTTP/1.1 with TLS": 19, "HTTP/2 with TLS": 12}
WEBSOCKET_KB = {"HTTP/1.1": 12, "HTTP/1.1 with TLS": 20}
MARGIN = 1.25

type Trial[Result] = Callable[[Target], Coroutine[Any, Any, Result]]


class Bench:
    def __init__(self, gateways: Gateways, options: Namespace):
        self.gateways = gateways
        self.options = options

    def protocols(self, has_tls: bool = False) -> list[Protocol]:
        return [Protocol(version == "2", has_tls, self.options.streams) for version in self.options.http]

    def setups(self, protocols: Sequence[Protocol]) -> list[Setup]:
        gateways = [TIDEGATE] if self.options.no_nginx else [NGINX, TIDEGATE]
        return [Setup(gateway, protocol) for protocol in protocols for gateway in gateways]

    def run[Result](
        self, trial: Trial[Result], setups: Sequence[Setup], at_once: int
    ) -> Iterator[tuple[Setup, Result]]:
        """Runs a trial with a new gateway for each setup. Only trials that mostly wait should run at once."""

        def run_with(gateway: Gateway) -> Result:
            context = multiprocessing.get_context("spawn")
            with self.gateways.running(gateway) as target, ProcessPoolExecutor(1, context) as process:
                return process.submit(run_trial, trial, target).result()

        with ThreadPoolExecutor(at_once) as pool:
            yield from zip(setups, pool.map(run_with, map(self.gateways.create, setups)))


def quiet(bench: Bench) -> Iterator[Figure]:
    """Quiet responses of five media types: none is cut, and their memory stays near its baseline."""
    return quiet_streams(bench, trials.quiet_response, QUIET_KB, bench.protocols() + bench.protocols(has_tls=True))


def websockets(bench: Bench) -> Iterator[Figure]:
    """The same for WebSockets. They use HTTP/1.1, because nginx has none over HTTP/2."""
    return quiet_streams(bench, trials.websocket, WEBSOCKET_KB, [Protocol(), Protocol(has_tls=True)])


def downloads(bench: Bench) -> Iterator[Figure]:
    """Downloads of 1 MB at 20 kB/s: none fails."""
    trial = partial(trials.download, count=bench.options.transfers)
    for setup, result in bench.run(trial, bench.setups(bench.protocols()), at_once=4):
        yield failures(setup, "downloads", result.outcomes)
        yield Figure(f"{setup}: peak", result.peak_bytes / MB, "MB")


def posts(bench: Bench) -> Iterator[Figure]:
    """POSTs of 200 kB that wait for their response: none fails."""
    trial = partial(trials.hold, request=trials.waiting_post, count=bench.options.transfers)
    for setup, held in bench.run(trial, bench.setups(bench.protocols()), at_once=2):
        yield failures(setup, "POSTs", held.outcomes)
        yield Figure(f"{setup}: memory for each of {held.at_once:,} at once", held.bytes_each, "bytes")


def gunicorn(bench: Bench) -> Iterator[Figure]:
    """`gunicorn -w 2` with ten slow uploads and ten slow downloads: all succeed, and so do other requests."""
    # A volume of Fly.io takes 12 s for the downloads. With any gateway, other requests would wait for that.
    setups = [setup._replace(has_host_disk=True) for setup in bench.setups(bench.protocols())]
    for setup, result in bench.run(trials.shield_gunicorn, setups, at_once=4):
        yield failures(setup, "uploads", result.uploads)
        yield failures(setup, "downloads", result.downloads)
        yield failures(setup, "other requests", result.others)
        yield Figure(f"{setup}: their 99th percentile", percentile_s(result.others, 99), "s")


def stalled(bench: Bench) -> Iterator[Figure]:
    """A service stalls after its head, at 200 requests a second: a healthy service loses nothing."""
    limited = [Setup(TIDEGATE, protocol, files=FLY_FILES) for protocol in bench.protocols()]
    limited += [Setup(TIDEGATE, protocol, client_memory_max=SMALL_CLIENT_MEMORY) for protocol in bench.protocols()]
    for setup, result in bench.run(trials.stall, limited, at_once=4):
        yield failures(setup, "healthy requests", result.healthy)
        yield Figure(f"{setup}: stalled requests that were ended{kinds(result.shed)}", len(result.shed), "")
        yield figure(setup, "runs that reach no limit", not result.shed, "", 0)
        yield figure(setup, "runs without a warning that names the service", not result.is_named, "", 0)


def overload(bench: Bench) -> Iterator[Figure]:
    """At the CPU quota, one client offers 3 times the capacity on lasting connections: bystanders are served."""
    return excessive_client(bench, bench.protocols(), keeps_alive=True)


def connects(bench: Bench) -> Iterator[Figure]:
    """The same with a new connection of HTTP/1.1 for each request."""
    return excessive_client(bench, [Protocol()], keeps_alive=False)


def bursts(bench: Bench) -> Iterator[Figure]:
    """At the CPU quota, one client offers 70 % of the capacity in bursts: no request fails."""
    trial = partial(trials.send_bursts, cpus=bench.gateways.app.cpus, share=0.7, seconds=bench.options.seconds)
    for setup, result in bench.run(trial, bench.setups(bench.protocols()), at_once=1):
        yield Figure(f"{setup}: capacity", result.capacity_per_s, "requests per second")
        yield failures(setup, "requests", result.outcomes)
        yield Figure(f"{setup}: their 99th percentile", percentile_s(result.outcomes, 99), "s")


ROWS: dict[str, Callable[[Bench], Iterator[Figure]]] = {
    row.__name__: row for row in [quiet, websockets, downloads, posts, gunicorn, stalled, overload, connects, bursts]
}


def quiet_streams(
    bench: Bench, request: Callable[[int], Request], baselines_kb: dict[str, int], protocols: list[Protocol]
) -> Iterator[Figure]:
    for protocol in protocols:
        count = stream_count(bench.options, protocol)
        trial = partial(trials.hold, request=request, count=count)
        for setup, held in bench.run(trial, bench.setups([protocol]), at_once=2):
            yield failures(setup, "streams", held.outcomes)
            yield figure(setup, "streams that were not open with the others", count - held.at_once, "", 0)
            yield figure(setup, "memory for each", held.bytes_each / 1000, "kB", baselines_kb[str(protocol)] * MARGIN)


def stream_count(options: Namespace, protocol: Protocol) -> int:
    wanted: int = options.count
    if protocol.has_tls:
        wanted = min(wanted, options.handshakes * (protocol.streams if protocol.is_http2 else 1))

    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    # A node reserves an eighth of its files, gives half of the rest to each side, and keeps a sixteenth for other services.
    count = min(wanted, files * 39 // 100)
    if count < wanted:
        print(f"    NOT AT FULL SIZE: the host's limit of {files:,} open files allows only {count:,}", flush=True)
    return count


def excessive_client(bench: Bench, protocols: list[Protocol], keeps_alive: bool) -> Iterator[Figure]:
    cpus = bench.gateways.app.cpus
    trial = partial(trials.overload, cpus=cpus, keeps_alive=keeps_alive, factor=FACTOR, seconds=bench.options.seconds)
    for setup, result in bench.run(trial, bench.setups(protocols), at_once=1):
        yield Figure(f"{setup}: capacity", result.capacity_per_s, "requests per second")
        sent = len(result.heavy) / bench.options.seconds / result.capacity_per_s
        yield Figure(f"{setup}: sent{kinds(result.heavy)}", sent, "times the capacity")

        bystanders = {"shared": result.sharing, "new": result.connecting}
        if not keeps_alive:
            bystanders = {"new": result.sharing + result.connecting}
        for kind, outcomes in bystanders.items():
            yield failures(setup, f"requests of a bystander on {kind} connections", outcomes, FAILED_PART)
            late = sum(bool(outcome.failure) or outcome.took_s > LATE_S for outcome in outcomes)
            yield Figure(f"{setup}: those that failed or took over {LATE_S} s", 100 * late / len(outcomes), "%")


def run_trial[Result](trial: Trial[Result], target: Target) -> Result:
    """Not `asyncio.run`, which waits for whatever the trial has left open. The process ends next."""
    return asyncio.new_event_loop().run_until_complete(trial(target))


def figure(setup: Setup, subject: str, value: float, unit: str, bound: float | None) -> Figure:
    return Figure(f"{setup}: {subject}", value, unit, bound if setup.gateway == TIDEGATE else None)


def failures(setup: Setup, subject: str, outcomes: Outcomes, allowed_part: float = 0) -> Figure:
    return figure(setup, *failures_among(subject, outcomes, int(allowed_part * len(outcomes))))
