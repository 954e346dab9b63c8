"""Gives the volume of a Machine the size and bandwidth that it has on Fly.io: ext4 on a loop device. Needs root."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from kit.fly import cgroups
from kit.fly.gauges import cgroup_of
from kit.fly.machines import Machine
from kit.host import give
from kit.processes import run

# Fly.io's limit for the volumes of shared-cpu-1x and shared-cpu-2x. Here, reads and writes each have this much.
BYTES_PER_S = 16 << 20
# The part of a Machine's memory that dirty pages may take before writes block: about 80 MB of 512 MB, as with Linux's
# default of 20 % of the available memory. Without this limit, the host's memory would hide the bandwidth.
DIRTY_PART = 0.16
# The file behind a loop device lies beside the folder on which it is mounted.
IMAGE_SUFFIX = ".ext4"


@contextlib.contextmanager
def limited(machine: Machine) -> Iterator[None]:
    """Gives a stopped Machine an empty volume until the block ends. Prints each limit that the host cannot enforce."""
    (mount,) = machine.app.config["mounts"]
    image = machine.volume.with_suffix(IMAGE_SUFFIX)
    with image.open("wb") as file:
        file.truncate(int(mount["initial_size"].removesuffix("gb")) << 30)

    with contextlib.ExitStack() as stack:
        stack.callback(remove, image)
        with optional("size and bandwidth"):
            # Lazy initialization would take bandwidth from the node.
            run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image)
            device = run("losetup", "--find", "--show", "--direct-io=on", image).strip()
            run("mount", device, machine.volume)
            stack.callback(run, "umount", "--lazy", machine.volume)
            give(machine.volume, f"{machine.app.image.user}:{machine.app.image.user}")

            with optional("bandwidth"):
                cgroup_of(machine).limit_bandwidth(number_of(device), BYTES_PER_S)
            with optional("limit of dirty pages"):
                limit_dirty_pages(number_of(device), int(DIRTY_PART * machine.app.memory_bytes))
        yield


def remove_all(folder: Path) -> None:
    """Removes the volumes that an interrupted script has left, because loop devices outlast its namespaces."""
    for image in folder.glob(f"*{IMAGE_SUFFIX}"):
        remove(image)


def remove(image: Path) -> None:
    """Lifts the limits before it detaches the device, because they would apply to the device's next user."""
    attached = run("losetup", "--noheadings", "--output", "NAME", "--associated", image)
    for device in attached.split():
        # A host that fails here could not set the limit either.
        with contextlib.suppress(OSError):
            cgroups.limit_version_1_bandwidth(number_of(device), 0)
        with contextlib.suppress(OSError):
            write_device_settings(number_of(device), min_ratio=0, max_ratio=100, strict_limit=0)
        run("losetup", "--detach", device)
    image.unlink()


def limit_dirty_pages(number: str, dirty_bytes: int) -> None:
    """Needs Linux 6.2. Without the minimum, the limit would follow the device's share of the host's recent writes."""
    write_device_settings(number, max_bytes=dirty_bytes, min_bytes=dirty_bytes * 9 // 10, strict_limit=1)


def write_device_settings(number: str, **settings: int) -> None:
    for name, value in settings.items():
        Path("/sys/class/bdi", number, name).write_text(str(value))


def number_of(device: str) -> str:
    """Returns `MAJOR:MINOR`."""
    return Path("/sys/class/block", Path(device).name, "dev").read_text().strip()


@contextlib.contextmanager
def optional(limit: str) -> Iterator[None]:
    try:
        yield
    except (AssertionError, OSError) as error:
        reason = " ".join(str(error).split())
        print(f"    NOT AS ON FLY.IO: the host cannot give the volume its {limit}: {reason}", flush=True)
