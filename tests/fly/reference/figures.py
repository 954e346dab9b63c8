"""The measurements. Each row is a function that yields figures, and rows share the sites that take long to create."""

import contextlib
import statistics
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from admin import admin, delete
from cgroups import PERIOD_US, SHARED_CPU_QUOTA_US
from day.configuration import FIRST_PLAN, key_of
from day.world import at_once
from machines import Machine

from reference import configuration, gauges, load, operations
from reference.gauges import MB
from reference.sites import Host, Poller, Site, health_checks, throttled

SIGN_UPS = 10
IDLE_SAMPLE_S = 10
# The status with which a node refuses a write that a member could not hold.
INSUFFICIENT_STORAGE = 507
# The writes between two looks at the status, in customers.
BATCH = 40
WRITERS = 4
# The clients of `throughput`, each with one request at a time.
CLIENTS = 16
WARM_UP_S = 3

# With its name.
Operation = tuple[str, Callable[[], None]]


class Figure(NamedTuple):
    subject: str
    value: float
    unit: str
    # The greatest value that passes. Without one, the figure only informs.
    bound: float | None = None

    @property
    def holds(self) -> bool:
        return self.bound is None or self.value <= self.bound

    def __str__(self) -> str:
        value = f"{self.value:,.0f}" if abs(self.value) >= 100 else f"{self.value:.3g}"
        text = f"{self.subject}: {value} {self.unit}".rstrip()
        return text if self.bound is None else f"{text}; at most {self.bound:g}: {'holds' if self.holds else 'FAILED'}"


class Start(NamedTuple):
    """A node's start, until it is ready and has settled."""

    cpu_s: float
    resident_bytes: int
    peak_bytes: int


class Started(NamedTuple):
    """A site with one stopped node, which has started twice."""

    site: Site
    from_database: Start
    from_disk: Start
    volume_bytes: int


class MachineSize(NamedTuple):
    name: str
    cpus: int
    quota_us: int
    memory_mb: int


SIZES = [
    MachineSize("shared-cpu-1x", 1, SHARED_CPU_QUOTA_US, 256),
    MachineSize("shared-cpu-2x", 2, 2 * SHARED_CPU_QUOTA_US, 512),
    MachineSize("shared-cpu-4x", 4, 4 * SHARED_CPU_QUOTA_US, 1024),
    MachineSize("performance-1x", 1, PERIOD_US, 2048),
]


class Bench:
    def __init__(self, host: Host, options: Namespace):
        self.host = host
        self.options = options
        # By the number of customers.
        self.sites: dict[int, Started] = {}

    def started(self, count: int) -> Started:
        """Returns the shared site with so many customers."""
        if count not in self.sites:
            self.sites[count] = self.start_twice(self.site(count))
        return self.sites[count]

    def site(self, count: int) -> Site:
        return Site(self.host, count, configuration.declarative(), self.options.memory_mb)

    def start_twice(self, site: Site) -> Started:
        starts = []
        for _ in range(2):
            with site.running() as machine:
                peak_bytes = gauges.status_bytes(machine, "VmHWM")
                starts.append(Start(gauges.cpu_s(machine), gauges.resident_bytes(machine), peak_bytes))
        return Started(site, starts[0], starts[1], gauges.volume_bytes(machine))


def memory(bench: Bench) -> Iterator[Figure]:
    """Resident memory for a customer, between the two sizes."""
    few, many = bench.options.customers, bench.options.many
    small, large = bench.started(few), bench.started(many)
    for source, least, most in [
        ("the disk", small.from_disk, large.from_disk),
        ("the database", small.from_database, large.from_database),
    ]:
        for count, start in [(few, least), (many, most)]:
            yield Figure(f"{count:,} customers from {source}, resident", start.resident_bytes / MB, "MB")
            yield Figure(f"{count:,} customers from {source}, peak", start.peak_bytes / MB, "MB")
            yield Figure(f"{count:,} customers from {source}, CPU", start.cpu_s, "s")
        each = (most.resident_bytes - least.resident_bytes) / (many - few)
        yield Figure(f"a customer after a start from {source}", each, "bytes", 600)


def million(bench: Bench) -> Iterator[Figure]:
    """The larger size with its memory enforced: a start, traffic, a restore and exports."""
    site = bench.started(bench.options.many).site
    count = len(site.customers)
    callers = load.Callers(1)
    peaks = bench.host.peaks

    def call() -> int:
        (outcome,) = load.send(machine, [callers.paid(callers.by_zipf(site.customers))], 1)
        return outcome.status

    def much_traffic() -> None:
        calls = [callers.paid(callers.by_zipf(site.customers)) for _ in range(count // 10)]
        load.require_served(load.send_all([machine], calls + [callers.page() for _ in range(load.PAGES)]))

    with site.running() as machine, Poller(call) as traffic, health_checks(machine) as checks:
        for name, operation in [("traffic", much_traffic), *large_operations(site, machine)]:
            peaks.reset(machine)
            operation()
            gauges.settle(machine)
            yield Figure(f"peak with {name}, resident", peaks.resident[machine] / MB, "MB")
            yield Figure(f"peak with {name}, anonymous", peaks.anonymous[machine] / MB, "MB")

    yield Figure(f"kills with {count:,} customers in {site.memory_mb} MB", gauges.cgroup_of(machine).kills(), "", 0)
    yield Figure(f"failures among {traffic.count} steady requests", traffic.failures, "", 0)
    yield Figure(f"failures among {checks.count} health checks", checks.failures, "", 0)


def start(bench: Bench) -> Iterator[Figure]:
    """CPU time of a start from the disk, beside that of the baseline from its own files."""
    own = bench.started(bench.options.customers).from_disk
    yield Figure("a start from the disk", own.cpu_s, "s")
    if not bench.options.baseline:
        print("    NOT COMPARED: name the earlier program with --baseline")
        return

    site = bench.site(bench.options.customers)
    site.app.image.set_program(bench.options.baseline)
    try:
        baseline = bench.start_twice(site).from_disk
    finally:
        site.app.image.set_program(bench.options.program)
        site.remove()
    yield Figure("that of the baseline", baseline.cpu_s, "s")
    yield Figure("their ratio", own.cpu_s / baseline.cpu_s, "", 0.2)


def sign_up(bench: Bench) -> Iterator[Figure]:
    """CPU time of a sign-up on each of three nodes, with plans on a service whose routes have plugins of their own."""
    count = bench.options.customers
    small = sign_up_costs(bench, count // 100, 2)
    large = sign_up_costs(bench, count, configuration.ROUTES)
    for region in small:
        yield Figure(f"{region}, {count // 100:,} customers and 2 routes", small[region] * 1000, "ms")
        yield Figure(f"{region}, {count:,} customers and {configuration.ROUTES} routes", large[region] * 1000, "ms")
        yield Figure(f"{region}, their ratio", large[region] / small[region], "", 2)


def copies(bench: Bench) -> Iterator[Figure]:
    """Further memory for operations on all customers, and health checks meanwhile, with the CPU quota of fly.toml."""
    site = bench.started(bench.options.customers).site
    peaks = bench.host.peaks
    with site.running() as machine:
        group: Operation = ("the group", lambda: operations.read_group(machine, len(site.customers)))
        for name, operation in [group, *large_operations(site, machine)]:
            peaks.reset(machine)
            resident, anonymous = peaks.resident[machine], peaks.anonymous[machine]
            began = time.monotonic()
            with health_checks(machine) as checks:
                with throttled(machine, 2 * SHARED_CPU_QUOTA_US):
                    operation()
                took_s = time.monotonic() - began
                gauges.settle(machine)

            yield Figure(f"{name} takes", took_s, "s")
            yield Figure(f"{name}, more in the node", (peaks.resident[machine] - resident) / MB, "MB", 40)
            yield Figure(f"{name}, more in the Machine", (peaks.anonymous[machine] - anonymous) / MB, "MB", 40)
            yield Figure(f"{name}, slowest health check", checks.slowest_s, "s")
            yield Figure(f"{name}, failures among {checks.count} health checks", checks.failures, "", 0)


def refusal(bench: Bench) -> Iterator[Figure]:
    """Customers are added to three small Machines until a write is refused."""
    options = bench.options

    def long_name(number: int) -> str:
        return str(number).ljust(options.name_bytes, "x")

    site = Site(bench.host, 0, configuration.declarative(), options.small_mb, nodes=3)
    with contextlib.ExitStack() as stack:
        stack.callback(site.remove)
        with site.running() as machine, ThreadPoolExecutor(WRITERS) as writers:
            added = 0
            warned_at = None
            while True:
                at_once(gauges.require_alive, site.machines)
                if warned_at is None and any("memory" in code for code in site.problems()):
                    warned_at = added
                names = map(long_name, range(added, added + BATCH))
                if not all(list(writers.map(lambda name: is_added(machine, name), names))):
                    break
                added += BATCH

            yield Figure(f"customers before a refusal in {options.small_mb} MB", added, "")
            if warned_at is not None:
                yield Figure("customers before a problem", warned_at, "")
            yield Figure("refusals without an earlier problem about memory", warned_at is None, "", 0)
            assert added, "the first customers were refused: raise --small-mb"
            delete(machine, f"/consumers/{long_name(0)}")

        # The last customer who is surely complete.
        call = load.Callers(1).paid(long_name(added - 1))
        with site.running():
            load.require_served([outcome for node in site.machines for outcome in load.send(node, [call], 1)])

    for node in site.machines:
        yield Figure(f"{node.region}, peak, resident", bench.host.peaks.resident[node] / MB, "MB")
        yield Figure(f"{node.region}, kills before and after its restart", gauges.cgroup_of(node).kills(), "", 0)


def throughput(bench: Bench) -> Iterator[Figure]:
    """Requests per second of one node with the CPU quota of each size, and the size of its volume."""
    for count in sorted({bench.options.customers, *bench.sites}):
        yield Figure(f"volume with {count:,} customers, before traffic", bench.started(count).volume_bytes / MB, "MB")

    site = bench.started(bench.options.customers).site
    callers = load.Callers(1)
    for size in SIZES:
        with site.running(size.memory_mb, size.cpus) as machine:
            serve(site, machine, callers, WARM_UP_S)
            with throttled(machine, size.quota_us):
                began, cpu_s = time.monotonic(), gauges.cpu_s(machine)
                served = serve(site, machine, callers, bench.options.seconds)
                took_s, cpu_s = time.monotonic() - began, gauges.cpu_s(machine) - cpu_s

        yield Figure(f"{size.name} serves", served / took_s, "requests per second")
        yield Figure(f"{size.name}, CPU for a request", cpu_s / served * 1e6, "microseconds")
        # Well below 100, the host or the clients were the limit.
        yield Figure(f"{size.name}, quota used", 100 * cpu_s / took_s * PERIOD_US / size.quota_us, "%")


ROWS: dict[str, Callable[[Bench], Iterator[Figure]]] = {
    row.__name__.replace("_", "-"): row for row in [start, memory, million, copies, throughput, sign_up, refusal]
}


def large_operations(site: Site, machine: Machine) -> list[Operation]:
    count = len(site.customers)
    return [
        ("a restore", lambda: operations.lose_a_write(site.database, site.backup, [machine])),
        ("GET /config", lambda: operations.export_by_api(machine, count)),
        ("db_export", lambda: operations.export_by_command(machine, count)),
    ]


def sign_up_costs(bench: Bench, count: int, routes: int) -> dict[str, float]:
    """Returns the seconds of CPU for a sign-up by region, less what the idle node uses in the same time."""
    site = Site(bench.host, count, configuration.declarative(routes, has_cors=True), bench.options.memory_mb, nodes=3)

    def measure(activity: Callable[[], None]) -> tuple[float, list[float]]:
        began = time.monotonic()
        before = list(map(gauges.cpu_s, site.machines))
        activity()
        return time.monotonic() - began, [gauges.cpu_s(node) - it for node, it in zip(site.machines, before)]

    def sign_ups() -> None:
        # Each write waits for all nodes, so that none can apply two at once.
        for number in range(SIGN_UPS):
            operations.sign_up(site.machines[0], f"newcomer-{number}", each_waits=True)
        at_once(gauges.settle, site.machines)

    with contextlib.ExitStack() as stack:
        stack.callback(site.remove)
        stack.enter_context(site.running())
        # The first write opens connections and prepares statements.
        operations.sign_up(site.machines[0], "first")
        at_once(gauges.settle, site.machines)
        took_s, busy = measure(sign_ups)
        samples = [measure(lambda: time.sleep(1)) for _ in range(IDLE_SAMPLE_S)]
    # The median, because a node may use one of these seconds to review the plans of all customers.
    idle = [statistics.median(used[at] / idle_s for idle_s, used in samples) for at in range(len(busy))]
    costs = [(used - share * took_s) / SIGN_UPS for used, share in zip(busy, idle)]
    return {node.region: cost for node, cost in zip(site.machines, costs)}


def is_added(machine: Machine, customer: str) -> bool:
    """Returns false if a write is refused for lack of memory."""
    for path, entity in [
        ("/consumers", {"username": customer, "custom_id": f"id-{customer}"}),
        (f"/consumers/{customer}/consumer_groups", {"group": FIRST_PLAN}),
        (f"/consumers/{customer}/key-auth", {"key": key_of(customer)}),
    ]:
        response = admin(machine, "POST", path, entity)
        if response.status == INSUFFICIENT_STORAGE:
            return False
        assert response.status == 201, f"a write at {machine}: {response}"
    return True


def serve(site: Site, machine: Machine, callers: load.Callers, duration_s: float) -> int:
    """Lets customers call by Zipf's law, each time from a new address. Returns the number of requests."""
    deadline = time.monotonic() + duration_s

    def calls() -> Iterator[load.Call]:
        while time.monotonic() < deadline:
            yield callers.paid(callers.by_zipf(site.customers))

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(list, load.send(machine, calls(), 1)) for _ in range(CLIENTS)]
    outcomes = [outcome for client in clients for outcome in client.result()]
    load.require_served(outcomes)
    return len(outcomes)
