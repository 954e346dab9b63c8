"""The deployments that Fly.io refuses. The rules are those of flyctl, in the files that the docstrings name."""

import re
from collections import Counter
from typing import Any, NamedTuple


class RefusedError(Exception):
    """`fly deploy` ends with this error, and changes no Machine."""


class CpuKind(NamedTuple):
    counts: list[int]
    least_mb_per_cpu: int
    most_mb_per_cpu: int
    step_mb: int


# By the beginning of a size, such as "shared-cpu-2x". The counts and bounds are in machine_types.go of fly-go.
CPU_KINDS = {
    "shared-cpu": CpuKind([1, 2, 4, 6, 8], 256, 2048, 256),
    "performance": CpuKind([1, 2, 4, 6, 8, 10, 12, 14, 16], 2048, 8192, 1024),
}


class Size(NamedTuple):
    cpus: int
    memory_mb: int


def megabytes(memory: str) -> int:
    """Converts the `memory` of fly.toml, such as "512mb" or "2gb"."""
    amount = re.fullmatch(r"(\d+)(mb|gb)", memory)
    assert amount, f"memory is not supported: {memory}"
    return int(amount[1]) * (1024 if amount[2] == "gb" else 1)


def machine_size(vm: dict[str, Any]) -> Size:
    """Returns the size of a `[[vm]]` section, or refuses it as internal/machine/update.go does."""
    name = re.fullmatch(r"(.+)-(\d+)x", vm["size"])
    kind = CPU_KINDS.get(name[1]) if name else None
    if not name or not kind or int(name[2]) not in kind.counts:
        raise RefusedError(f"{vm['size']} is an invalid machine size")

    size = Size(int(name[2]), megabytes(vm["memory"]))
    if size.memory_mb % kind.step_mb:
        raise RefusedError(f"{vm['memory']} of memory is not valid for {vm['size']}")
    if size.memory_mb < size.cpus * kind.least_mb_per_cpu:
        raise RefusedError(f"{vm['memory']} of memory is too low for {vm['size']}")
    if size.memory_mb > size.cpus * kind.most_mb_per_cpu:
        raise RefusedError(f"{vm['memory']} of memory is too high for {vm['size']}")
    return size


def require_volumes(name: str, regions: list[str], unattached: Counter[tuple[str, str]]) -> None:
    """Refuses to add the mount `name` to Machines in `regions` unless each finds a volume in its region.

    `unattached` counts volumes by name and region. See validateVolumeConfig in internal/command/deploy/machines.go.
    """
    if missing := Counter((name, region) for region in regions) - unattached:
        counts = " ".join(f"{region}={count}" for (_, region), count in missing.items())
        raise RefusedError(f"needs volumes with name '{name}': {counts}")
