"""Runs programs in the namespaces of the test. Their end also ends all processes and removes all mounts and devices."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from launcher import WAIT_S, Process, wait_until

FOLDER = "FLY_LOOK_ALIKE_FOLDER"
# Any other user gets a user namespace, in which all programs run as that user.
IS_ROOT = os.getuid() == 0


def isolate() -> Path:
    """Starts this script again in new namespaces, and returns an empty folder there. The first process exits."""
    if FOLDER not in os.environ:
        with tempfile.TemporaryDirectory(prefix="tidegate-fly") as folder:
            sys.exit(subprocess.call(isolated(Path(folder), sys.argv)))
    return prepare_folder()


def isolated(folder: Path, arguments: list[str]) -> list[str]:
    """Returns the command line that runs Python in new namespaces. The script there begins with `prepare_folder`."""
    return [
        *["env", f"{FOLDER}={folder}", f"PATH={os.environ['PATH']}:/usr/sbin:/sbin"],
        *["unshare", "--net", "--mount", "--pid", "--ipc", "--kill-child", "--mount-proc"],
        *([] if IS_ROOT else ["--map-current-user", "--keep-caps"]),
        *[sys.executable, "-B", *arguments],
    ]


def prepare_folder() -> Path:
    """Returns an empty folder that ends with the namespaces."""
    folder = Path(os.environ[FOLDER])
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", folder)
    # `ip netns` keeps its names in /run.
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    # A killed PostgreSQL leaves its shared memory behind.
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
    (folder / "logs").mkdir()
    return folder


def run(*command: object, **options) -> str:
    """Runs a command that must succeed, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{' '.join(words)}: status {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def start(name: str, *command: object, **options) -> Process:
    """Starts a command whose output is appended to the log `name`."""
    return Process(command, log_path(name), **options)


def give(path: Path, owner: str) -> None:
    """Makes a folder with its files the property of the user who will write to it."""
    if IS_ROOT:
        run("chown", "-R", owner, path)


def log_path(name: str) -> Path:
    return Path(os.environ[FOLDER]) / "logs" / name


def wait_for(description: str, condition: Callable[[], object], interval: float = 0.2, limit_s: float = WAIT_S) -> None:
    """Waits until `condition` returns a true value. An OSError counts as false."""
    wait_until(condition, description, tolerated=OSError, interval_s=interval, limit_s=limit_s)


def seconds(duration: str | float) -> float:
    """Converts a duration of fly.toml, such as 60 or "5s"."""
    return float(str(duration).removesuffix("s"))
