"""Runs programs in the namespaces of the test. Their end also ends all processes and removes all mounts and devices."""

import contextlib
import os
import resource
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kit import clock
from kit.calls import HOST
from kit.fly import cgroups
from kit.processes import Process, run

FOLDER = "FLY_LOOK_ALIKE_FOLDER"
# Any other user gets a user namespace, in which all programs run as that user.
IS_ROOT = os.getuid() == 0


def isolate() -> Path:
    """Starts this script again in new namespaces, and returns an empty folder there. The first process exits."""
    if FOLDER not in os.environ:
        with isolated(sys.argv) as process:
            sys.exit(process.wait())
    return prepare_folder()


@contextlib.contextmanager
def isolated(
    arguments: list[str], log: Path | None = None, has_cgroup: bool = False, month_left_s: int | None = None
) -> Iterator[Process]:
    """Runs Python in new namespaces until the block ends. The script there begins with `prepare_folder`.

    Its cgroup has the name of that folder. With `month_left_s`, its clock is that close to the end of a month.
    """
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidegate-")))
        variables = {FOLDER: str(folder), "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
        if has_cgroup:
            stack.enter_context(cgroups.temporary(folder.name))
        if month_left_s:
            clock_folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidegate-clock-")))
            variables["LD_PRELOAD"] = str(clock.build_library(clock_folder, month_left_s))

        unshare = ["unshare", "--net", "--mount", "--pid", "--ipc", "--kill-child", "--mount-proc"]
        as_user = [] if IS_ROOT else ["--map-current-user", "--keep-caps"]
        process = Process([*unshare, *as_user, sys.executable, "-B", *arguments], log, env=os.environ | variables)
        try:
            yield process
        finally:
            # `unshare` ignores SIGTERM.
            process.kill()
            process.wait()


def prepare_folder(logs: Path | None = None) -> Path:
    """Returns an empty folder that ends with the namespaces. The logs outlast them only in the folder `logs`."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    folder = Path(os.environ[FOLDER])
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", folder)
    # `ip netns` keeps its names in /run.
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    # A killed PostgreSQL leaves its shared memory behind.
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
    (folder / "logs").mkdir()
    if logs:
        run("mount", "--bind", logs, folder / "logs")
    return folder


def start(name: str, *command: object, **options: Any) -> Process:
    """Starts a command whose output is appended to the log `name`."""
    return Process(command, log_path(name), **options)


def give(path: Path, owner: str) -> None:
    """Makes a folder with its files the property of the user who will write to it."""
    if IS_ROOT:
        run("chown", "-R", owner, path)


def create_certificate(folder: Path) -> None:
    """Writes the files with which servers accept TLS."""
    key = folder / "key.pem"
    certificate = folder / "certificate.pem"
    request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={HOST}"
    run("openssl", *request.split(), "-keyout", key, "-out", certificate)
    (folder / "both.pem").write_text(certificate.read_text() + key.read_text())


def log_path(name: str) -> Path:
    return Path(os.environ[FOLDER]) / "logs" / name


def print_ends_of_logs() -> None:
    """Leaves out the lines of access logs. The most recent log comes last."""
    for log in sorted(log_path("").iterdir(), key=lambda log: log.stat().st_mtime):
        lines = [line for line in log.read_text().splitlines() if " HTTP/1.1" not in line]
        print(f"\n---- {log.name}", *lines[-30:], sep="\n", flush=True)


def seconds(duration: str | float) -> float:
    """Converts a duration of fly.toml, such as 60 or "5s"."""
    return float(str(duration).removesuffix("s"))
