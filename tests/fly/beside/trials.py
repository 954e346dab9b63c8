"""What the clients and services of one gateway do. Each trial has a process of its own, and judges nothing."""

import asyncio
import time
from collections.abc import Callable
from typing import NamedTuple

from kit.fly.cgroups import SHARED_CPU_QUOTA_US
from kit.host import start
from kit.load.client import Client, from_address
from kit.load.exchange import Outcome, Request
from kit.load.http1 import UPGRADE
from kit.load.pace import closed_load, during, eventually, open_load, repeat
from kit.processes import REPOSITORY, WAIT_S
from kit.services.bulk import QUIET_BYTES, SOCKET_BYTES, Service

from beside.gateways import KEY, Target

# Requests begin in batches of this size, which fit into nginx's default backlog.
BATCH = 200
# Seconds in which a batch must reach the service.
ARRIVAL_S = 20
# Seconds of silence before memory is read. A node's allocator returns free memory within one second.
QUIET_S = 3
BYSTANDERS_PER_S = 20
PATIENCE_S = 5
STALLED_PER_S = 200
STALL_S = 30
# The clients that measure the capacity, each with one request at a time.
CAPACITY_CLIENTS = 32
CAPACITY_S = 3
# The excessive client sends no further request while this many wait. A node with Fly's open files can accept them.
IN_PROGRESS_MAX = 4000
BURST_INTERVAL_S = 0.5
POST_BODY = bytes(200_000)

Outcomes = list[Outcome]


class Held(NamedTuple):
    outcomes: Outcomes
    # The greatest number that reached the service at once, and the memory for each beyond the first batch.
    at_once: int
    bytes_each: float


class Transfers(NamedTuple):
    outcomes: Outcomes
    peak_bytes: int


class Shielding(NamedTuple):
    uploads: Outcomes
    downloads: Outcomes
    others: Outcomes


class Stall(NamedTuple):
    healthy: Outcomes
    # The stalled requests that the gateway has ended.
    shed: Outcomes
    is_named: bool


class Overload(NamedTuple):
    capacity_per_s: float
    heavy: Outcomes
    # Of a bystander on the connections of the heavy client, and of one who opens a connection for each request.
    sharing: Outcomes
    connecting: Outcomes


class Bursts(NamedTuple):
    capacity_per_s: float
    outcomes: Outcomes


def quiet_response(number: int) -> Request:
    return Request(f"/healthy/quiet/{number}", (from_address(number),), response_bytes=QUIET_BYTES)


def websocket(number: int) -> Request:
    return Request("/healthy/socket/0", (from_address(number), *UPGRADE), response_bytes=SOCKET_BYTES)


def waiting_post(number: int) -> Request:
    return Request("/healthy/wait/0", (from_address(number),), body=POST_BODY)


def file(number: int, length: int, timeout_s: float, bytes_per_s: int = 0, body_bytes: int = 0) -> Request:
    return Request(
        f"/healthy/file/{length}", (from_address(number),), bytes(body_bytes), bytes_per_s, length, timeout_s
    )


def api_call(number: int) -> Request:
    return Request("/api", (from_address(number), ("apikey", KEY)), timeout_s=PATIENCE_S)


async def hold(target: Target, request: Callable[[int], Request], count: int) -> Held:
    """The service keeps all requests open. It ends them when the gateway's memory has been read."""
    service = await serve(target, "healthy")
    client = Client(target.address, target.protocol)
    pending: list[asyncio.Future[Outcome]] = []
    ended: list[asyncio.Future[Outcome]] = []

    async def open_up_to(total: int) -> tuple[int, int]:
        while len(pending) < total:
            for number in range(len(pending), min(total, len(pending) + BATCH)):
                pending.append(client.send(request(number)))
                pending[-1].add_done_callback(ended.append)
            if not await eventually(lambda: len(service.held) + len(ended) >= len(pending), ARRIVAL_S):
                break
        await asyncio.sleep(QUIET_S)
        return len(service.held), target.cgroup.anonymous_bytes()

    def end_all() -> bool:
        service.end_all()
        return len(ended) == len(pending)

    few, least_bytes = await open_up_to(BATCH)
    many, most_bytes = await open_up_to(count)
    await eventually(end_all, ARRIVAL_S)
    client.close()

    unsent = [Outcome(0, "not sent, because earlier ones hung", 0)] * (count - len(pending))
    return Held(await asyncio.gather(*pending) + unsent, many, (most_bytes - least_bytes) / max(1, many - few))


async def download(target: Target, count: int) -> Transfers:
    await serve(target, "healthy")
    client = Client(target.address, target.protocol)
    downloads = asyncio.create_task(at_rate(client, lambda it: file(it, 1_000_000, WAIT_S, 20_000), BATCH, count))
    peak_bytes = 0
    while not downloads.done():
        peak_bytes = max(peak_bytes, target.cgroup.anonymous_bytes())
        await asyncio.sleep(0.2)
    return Transfers(downloads.result(), peak_bytes)


async def shield_gunicorn(target: Target) -> Shielding:
    """Each slow transfer takes 40 s, and Gunicorn kills a worker after 30 s with one request."""
    listener = target.listener("healthy")
    options = ["-w", 2, "--bind", f"fd://{listener.fileno()}", "--chdir", REPOSITORY / "tests"]
    command = ["env", "PYTHONDONTWRITEBYTECODE=1", "gunicorn", *options, "kit.services.apps:files"]
    with start(f"gunicorn-{target.address}", *command, pass_fds=[listener.fileno()]) as gunicorn:
        client = Client(target.address, target.protocol)
        first = await client.send(file(0, 100, WAIT_S))
        assert not first.failure, f"Gunicorn does not serve: {first}"

        transfers = await asyncio.gather(
            at_rate(client, lambda it: file(100 + it, 0, 60, 100_000, body_bytes=4_000_000), 10, 10),
            at_rate(client, lambda it: file(200 + it, 20_000_000, 60, 500_000), 10, 10),
            at_rate(client, lambda it: file(300 + it, 100, PATIENCE_S), 10, 400),
        )
        client.close()
        await asyncio.to_thread(gunicorn.stop)
    return Shielding(*transfers)


async def stall(target: Target) -> Stall:
    """The healthy service has quiet responses from the beginning, and gets POSTs and requests for 300 kB all along."""
    healthy = await serve(target, "healthy")
    await serve(target, "troubled")
    client = Client(target.address, target.protocol)
    quiet = [client.send(quiet_response(number)) for number in range(100)]
    stalled: list[asyncio.Future[Outcome]] = []

    def halves(number: int) -> Request:
        return file(number, 300_000, PATIENCE_S)._replace(path="/healthy/halves/300000")

    def send_stalled(number: int) -> None:
        stalled.append(client.send(Request("/troubled/stall/0", (from_address(number),))))

    _, downloads, posts = await asyncio.gather(
        repeat(send_stalled, STALLED_PER_S, STALLED_PER_S * STALL_S),
        at_rate(client, halves, 10, 10 * STALL_S),
        at_rate(client, lambda it: file(it, 100, PATIENCE_S, body_bytes=20_000), 10, 10 * STALL_S),
    )
    healthy.end_all()
    await asyncio.wait(quiet, timeout=PATIENCE_S)
    shed = [outcome.result() for outcome in stalled if outcome.done()]
    client.close()

    is_named = any("warn" in line.lower() and "troubled" in line for line in target.log.read_text().splitlines())
    return Stall(await asyncio.gather(*quiet) + downloads + posts, shed, is_named)


async def overload(target: Target, cpus: int, keeps_alive: bool, factor: int, seconds: int) -> Overload:
    shared = Client(target.address, target.protocol, keeps_alive)
    connecting = Client(target.address, target.protocol, keeps_alive=False)
    capacity_per_s = await throttle(target, cpus, shared)
    bystanders = BYSTANDERS_PER_S * seconds

    outcomes = await asyncio.gather(
        flood(shared, factor * capacity_per_s, seconds),
        at_rate(shared, lambda _: api_call(2), BYSTANDERS_PER_S, bystanders),
        at_rate(connecting, lambda _: api_call(3), BYSTANDERS_PER_S, bystanders),
    )
    return Overload(capacity_per_s, *outcomes)


async def send_bursts(target: Target, cpus: int, share: float, seconds: int) -> Bursts:
    """One client sends all requests of each half second at once."""
    client = Client(target.address, target.protocol)
    capacity_per_s = await throttle(target, cpus, client)
    pending: list[asyncio.Future[Outcome]] = []

    def send_burst(_: int) -> None:
        pending.extend(client.send(api_call(1)) for _ in range(int(share * capacity_per_s * BURST_INTERVAL_S)))

    await repeat(send_burst, 1 / BURST_INTERVAL_S, int(seconds / BURST_INTERVAL_S))
    return Bursts(capacity_per_s, await asyncio.gather(*pending))


async def throttle(target: Target, cpus: int, client: Client) -> float:
    """Enforces the CPU quota of fly.toml, and returns the requests per second that the gateway then serves."""

    async def served_per_s(seconds: float) -> float:
        began = time.monotonic()
        outcomes = await closed_load(client.send, during(seconds, lambda: api_call(1)), CAPACITY_CLIENTS)
        return sum(not outcome.failure for outcome in outcomes) / (time.monotonic() - began)

    target.cgroup.limit_cpu(cpus * SHARED_CPU_QUOTA_US)
    assert await served_per_s(1), "the gateway serves no request"
    return await served_per_s(CAPACITY_S)


async def flood(client: Client, per_s: float, seconds: int) -> Outcomes:
    """Sends requests from one address whatever the responses, except while `IN_PROGRESS_MAX` of them wait."""
    request = api_call(1)
    outcomes: Outcomes = []
    sent = 0

    def send(_: int) -> None:
        nonlocal sent
        if sent - len(outcomes) < IN_PROGRESS_MAX:
            sent += 1
            client.send(request).add_done_callback(lambda outcome: outcomes.append(outcome.result()))

    await repeat(send, per_s, int(per_s * seconds))
    await eventually(lambda: len(outcomes) == sent, WAIT_S)
    return outcomes


async def serve(target: Target, name: str) -> Service:
    service = Service()
    await service.serve(target.listener(name))
    return service


async def at_rate(client: Client, request: Callable[[int], Request], per_s: float, count: int) -> Outcomes:
    return await open_load(lambda number: client.send(request(number)), per_s, count)
