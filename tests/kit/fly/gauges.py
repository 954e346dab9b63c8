"""Watches the memory of Machines, and waits until their nodes are idle."""

import contextlib
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from pathlib import Path

from kit.fly.cgroups import Cgroup
from kit.fly.machines import App, Machine
from kit.processes import wait_for

# As in fly.toml, whose "512mb" are 512 times this.
MB = 1 << 20
SAMPLE_INTERVAL_S = 0.05
# A node has settled when it has used less than this part of a core for so many seconds. Its allocator returns free
# memory within one second.
IDLE_LOAD = 0.03
IDLE_S = 3
# Maximum time for one operation, such as a start with a million customers on a busy host.
OPERATION_S = 600


class Peaks:
    """Keeps the highest values of each Machine in bytes, also beyond the end of its process."""

    def __init__(self, app: App, on_kill: Callable[[Machine], None] = lambda _: None):
        self.app = app
        self.on_kill = on_kill
        # The kernel's high-water mark of the node's process.
        self.resident: Counter[Machine] = Counter()
        # Of the whole cgroup, in which commands run too. Sampled, so it may miss a short peak.
        self.anonymous: Counter[Machine] = Counter()
        self.sampling = threading.Lock()
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self) -> None:
        while True:
            time.sleep(SAMPLE_INTERVAL_S)
            for machine in self.app.started.copy():
                if machine.process.returncode in [None, -9]:
                    self.sample(machine)

    def sample(self, machine: Machine) -> None:
        cgroup = cgroup_of(machine)
        with self.sampling, contextlib.suppress(OSError):
            self.anonymous[machine] = max(self.anonymous[machine], cgroup.anonymous_bytes())
            self.resident[machine] = max(self.resident[machine], machine.process.peak_bytes())
        if cgroup.kills():
            self.on_kill(machine)

    def reset(self, machine: Machine) -> None:
        """Lets the peaks begin again at the present values."""
        with self.sampling:
            Path(f"/proc/{machine.process.pid}/clear_refs").write_text("5")
            self.resident[machine] = machine.process.resident_bytes()
            self.anonymous[machine] = cgroup_of(machine).anonymous_bytes()

    def describe(self, machine: Machine) -> str:
        return f"{self.resident[machine] / MB:.0f} MB resident, {self.anonymous[machine] / MB:.0f} MB anonymous"


def volume_bytes(machine: Machine) -> int:
    return sum(path.stat().st_size for path in machine.volume.rglob("*") if path.is_file())


def settle(machine: Machine) -> None:
    """Waits until the node has ended its work in the background."""
    readings: deque[float] = deque(maxlen=2 * IDLE_S + 1)

    def is_idle() -> bool:
        require_alive(machine)
        readings.append(machine.process.cpu_s())
        return len(readings) == readings.maxlen and readings[-1] - readings[0] < IDLE_LOAD * IDLE_S

    wait_for(f"{machine} settles", is_idle, 0.5, OPERATION_S)


def require_alive(machine: Machine) -> None:
    assert not cgroup_of(machine).kills(), f"a process of {machine} was killed for lack of memory"
    assert machine.process.poll() is None, f"{machine} has ended"


def cgroup_of(machine: Machine) -> Cgroup:
    assert machine.cgroup
    return machine.cgroup


@contextlib.contextmanager
def throttled(machine: Machine, quota_us: int) -> Iterator[None]:
    cgroup = cgroup_of(machine)
    cgroup.limit_cpu(quota_us)
    try:
        yield
    finally:
        cgroup.limit_cpu(None)
