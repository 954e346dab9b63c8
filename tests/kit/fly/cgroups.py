"""Limits the memory, the CPU time and the disk bandwidth of Machines with cgroups of version 1 or 2. Needs root."""

import contextlib
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from kit.processes import wait_for

ROOT = Path("/sys/fs/cgroup")
# A shared CPU of Fly.io may run for 5 ms of each 80 ms, once its balance for bursts is spent.
PERIOD_US = 80_000
SHARED_CPU_QUOTA_US = 5_000


class Cgroup(NamedTuple):
    """The folders of a group for two controllers. In version 2 they are the same."""

    memory: Path
    cpu: Path

    @property
    def is_version_2(self) -> bool:
        return self.memory == self.cpu

    def child(self, name: str) -> Cgroup:
        return Cgroup(self.memory / name, self.cpu / name)

    def create(self) -> None:
        if self.is_version_2:
            (self.cpu.parent / "cgroup.subtree_control").write_text("+cpu +memory")
        for folder in set(self):
            folder.mkdir()

    def limit_cpu(self, quota_us: int | None) -> None:
        """Sets the CPU time in each period. `None` lifts the limit."""
        if self.is_version_2:
            (self.cpu / "cpu.max").write_text(f"{quota_us or 'max'} {PERIOD_US}")
        else:
            (self.cpu / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (self.cpu / "cpu.cfs_quota_us").write_text(str(quota_us or -1))

    def limit_memory(self, memory_bytes: int) -> None:
        if self.is_version_2:
            (self.memory / "memory.max").write_text(str(memory_bytes))
            swap = self.memory / "memory.swap.max"
        else:
            (self.memory / "memory.limit_in_bytes").write_text(str(memory_bytes))
            swap = self.memory / "memory.swappiness"

        if swap.exists():
            swap.write_text("0")

    def limit_bandwidth(self, device: str, bytes_per_s: int) -> None:
        """Limits reads and writes of the block device `MAJOR:MINOR`. In version 1, the limit outlasts the group."""
        if self.is_version_2:
            for ancestor in [self.cpu.parent.parent, self.cpu.parent]:
                (ancestor / "cgroup.subtree_control").write_text("+io")
            (self.cpu / "io.max").write_text(f"{device} rbps={bytes_per_s} wbps={bytes_per_s}")
        else:
            limit_version_1_bandwidth(device, bytes_per_s)

    def anonymous_bytes(self) -> int:
        """Returns the memory of all processes that the kernel cannot reclaim."""
        return counters(self.memory / "memory.stat")["anon" if self.is_version_2 else "rss"]

    def kills(self) -> int:
        """Returns the number of processes that the kernel has killed for lack of memory."""
        return counters(self.memory / ("memory.events" if self.is_version_2 else "memory.oom_control"))["oom_kill"]

    def add(self, pid: int) -> None:
        for folder in set(self):
            (folder / "cgroup.procs").write_text(str(pid))

    def enter(self, command: list[str]) -> list[str]:
        """Returns the command line that runs a command in this group from its first instruction."""
        joins = [f"echo $$ >{shlex.quote(str(folder))}/cgroup.procs" for folder in set(self)]
        return ["sh", "-ec", "; ".join([*joins, 'exec "$@"']), "-", *command]

    def remove(self) -> None:
        """Removes the group and its children, when their processes have ended."""
        for folder in set(self):
            for members in [*folder.glob("*/cgroup.procs"), *folder.glob("cgroup.procs")]:
                remove_when_empty(members.parent)


def limit_version_1_bandwidth(device: str, bytes_per_s: int) -> None:
    """Limits a device in the root group and in that of this process, which Machines inherit. 0 lifts the limit.

    Not in a group of the Machine, because version 1 charges the writeback of dirty pages to the root group.
    """
    for group in {ROOT / "blkio", ROOT / "blkio" / own_groups().get("blkio", "")}:
        for direction in ["read", "write"]:
            (group / f"blkio.throttle.{direction}_bps_device").write_text(f"{device} {bytes_per_s}")


def remove_when_empty(group: Path) -> None:
    wait_for(f"{group} is empty", lambda: not (group / "cgroup.procs").read_text())
    group.rmdir()


def counters(file: Path) -> dict[str, int]:
    return {name: int(value) for name, value in map(str.split, file.read_text().splitlines())}


def own_groups() -> dict[str, Path]:
    """Returns the groups of this process by controller. That of version 2 has the empty name."""
    own: dict[str, Path] = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        own |= dict.fromkeys(controllers.split(","), Path(path.lstrip("/")))
    return own


def named(name: str) -> Cgroup:
    """Returns the place of a group that belongs to this process."""
    own = own_groups()
    if "memory" in own:
        return Cgroup(ROOT / "memory" / own["memory"], ROOT / "cpu" / own["cpu"]).child(name)
    # In version 2, a group with processes cannot give controllers to children, so the new one is a sibling.
    parent = ROOT / own[""].parent
    return Cgroup(parent, parent).child(name)


@contextlib.contextmanager
def temporary(name: str) -> Iterator[None]:
    """Keeps the group `named(name)` while its block runs."""
    group = named(name)
    try:
        group.create()
        yield
    finally:
        group.remove()
