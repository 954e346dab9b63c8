"""The measurements. Each row is a function that yields figures, and rows share the sites that take long to create."""

import contextlib
import statistics
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from kit import customers
from kit.calls import Endpoint, Response, polling
from kit.customers import FIRST_PLAN, key_of
from kit.fly import gauges
from kit.fly.admin import admin, delete
from kit.fly.cgroups import PERIOD_US, SHARED_CPU_QUOTA_US
from kit.fly.gauges import MB, throttled
from kit.fly.machines import Machine
from kit.host import seconds
from kit.load.pace import during, in_background
from kit.processes import at_once
from kit.table import Figure

from reference import configuration, operations
from reference.callers import PAGES, Callers, require_served, send, send_all
from reference.sites import Host, Site

# Resident bytes for a customer: the baseline, and a margin of a tenth.
CUSTOMER_BYTES_MAX = 600 * 1.1
# Further memory for an operation on 100,000 customers. The baseline is 15 MB, and a copy of them would take 57.
OPERATION_MB_MAX = 40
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
            site = Site(self.host, count, configuration.declarative(), self.options.memory_mb)
            self.sites[count] = self.start_twice(site)
        return self.sites[count]

    def start_twice(self, site: Site) -> Started:
        starts = []
        for _ in range(2):
            with site.running() as machine:
                node = machine.process
                starts.append(Start(node.cpu_s(), node.resident_bytes(), node.peak_bytes()))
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
        yield Figure(f"a customer after a start from {source}", each, "bytes", CUSTOMER_BYTES_MAX)


def million(bench: Bench) -> Iterator[Figure]:
    """The larger size with its memory enforced: a start, traffic, a restore and exports."""
    site = bench.started(bench.options.many).site
    count = len(site.customers)
    callers = Callers(1)
    peaks = bench.host.peaks

    def steady_call() -> Response:
        call = callers.paid_by_one_of(site.customers)
        return Endpoint(machine.ipv4, 8000).get(call.path, dict(call.fields))

    def much_traffic() -> None:
        calls = [callers.paid_by_one_of(site.customers) for _ in range(count // 10)]
        require_served(send_all([machine], calls + [callers.page() for _ in range(PAGES)]))

    with site.running() as machine, polling(steady_call) as traffic, health_checks(machine) as checks:
        for name, operation in [("traffic", much_traffic), *large_operations(site, machine)]:
            peaks.reset(machine)
            operation()
            gauges.settle(machine)
            yield Figure(f"peak with {name}, resident", peaks.resident[machine] / MB, "MB")
            yield Figure(f"peak with {name}, anonymous", peaks.anonymous[machine] / MB, "MB")

    yield Figure(f"kills with {count:,} customers in {site.memory_mb} MB", gauges.cgroup_of(machine).kills(), "", 0)
    yield failed("steady requests", traffic)
    yield failed("health checks", checks)


def start(bench: Bench) -> Iterator[Figure]:
    """CPU time of a start."""
    started = bench.started(bench.options.customers)
    yield Figure("from the disk", started.from_disk.cpu_s, "s")
    yield Figure("from the database", started.from_database.cpu_s, "s")


def sign_up(bench: Bench) -> Iterator[Figure]:
    """CPU time of a sign-up on each of three nodes, with plans on a service whose routes have plugins of their own."""
    count = bench.options.customers
    small = sign_up_costs(bench, count // 100, 2)
    large = sign_up_costs(bench, count, configuration.ROUTES)
    for region in small:
        yield Figure(f"{region}, {count // 100:,} customers and 2 routes", small[region] * 1000, "ms")
        yield Figure(f"{region}, {count:,} customers and {configuration.ROUTES} routes", large[region] * 1000, "ms")
        yield Figure(f"{region}, their ratio", large[region] / small[region], "")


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
            yield Figure(f"{name}, more in the node", (peaks.resident[machine] - resident) / MB, "MB", OPERATION_MB_MAX)
            yield Figure(
                f"{name}, more in the Machine", (peaks.anonymous[machine] - anonymous) / MB, "MB", OPERATION_MB_MAX
            )
            yield failed(f"health checks during {name}", checks)


def refusal(bench: Bench) -> Iterator[Figure]:
    """Customers are added to three small Machines until a write is refused."""
    options = bench.options

    def long_name(number: int) -> str:
        return str(number).ljust(options.name_bytes, "x")

    site = Site(bench.host, 0, configuration.declarative(), options.small_mb, nodes=3)
    with contextlib.ExitStack() as stack:
        stack.callback(site.database.destroy)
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
        call = Callers(1).paid(long_name(added - 1))
        with site.running():
            require_served(send_all(site.machines, [call] * len(site.machines)))

    for node in site.machines:
        yield Figure(f"{node.region}, peak, resident", bench.host.peaks.resident[node] / MB, "MB")
        yield Figure(f"{node.region}, kills before and after its restart", gauges.cgroup_of(node).kills(), "", 0)


def throughput(bench: Bench) -> Iterator[Figure]:
    """Requests per second of one node with the CPU quota of each size, and the size of its volume."""
    for count in sorted({bench.options.customers, *bench.sites}):
        yield Figure(f"volume with {count:,} customers, before traffic", bench.started(count).volume_bytes / MB, "MB")

    site = bench.started(bench.options.customers).site
    callers = Callers(1)
    for size in SIZES:
        with site.running(size.memory_mb, size.cpus) as machine:
            serve(site, machine, callers, WARM_UP_S)
            with throttled(machine, size.quota_us):
                began, cpu_s = time.monotonic(), machine.process.cpu_s()
                served = serve(site, machine, callers, bench.options.seconds)
                took_s, cpu_s = time.monotonic() - began, machine.process.cpu_s() - cpu_s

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
        before = [node.process.cpu_s() for node in site.machines]
        activity()
        return time.monotonic() - began, [node.process.cpu_s() - it for node, it in zip(site.machines, before)]

    def sign_ups() -> None:
        # Each write waits for all nodes, so that none can apply two at once.
        for number in range(SIGN_UPS):
            customers.sign_up(site.machines[0], f"newcomer-{number}", each_waits=True)
        at_once(gauges.settle, site.machines)

    with contextlib.ExitStack() as stack:
        stack.callback(site.database.destroy)
        stack.enter_context(site.running())
        # The first write opens connections and prepares statements.
        customers.sign_up(site.machines[0], "first")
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


def serve(site: Site, machine: Machine, callers: Callers, duration_s: float) -> int:
    """Lets customers call by Zipf's law, each time from a new address. Returns the number of requests."""
    calls = during(duration_s, lambda: callers.paid_by_one_of(site.customers))
    answers = in_background(send(machine, calls, CLIENTS)).result()
    require_served(answers)
    return len(answers)


def health_checks(machine: Machine) -> contextlib.AbstractContextManager[list[Response]]:
    """The check of fly.toml with its time limit, but far more often."""
    check = machine.app.config["checks"]["ready"]
    return polling(lambda: machine.probe(check, seconds(check["timeout"])))


def failed(subject: str, responses: list[Response]) -> Figure:
    return Figure(f"failures among {len(responses)} {subject}", sum(it.status != 200 for it in responses), "", 0)
