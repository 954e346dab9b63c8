"""Gives a script its namespaces, its cgroup, and folders on a disk.

Files in memory would count against the limit of the Machine that writes them, so volumes and logs are on the disk.
"""

import contextlib
import os
import shutil
import signal
import sys
import tempfile
from argparse import ArgumentParser, Namespace
from pathlib import Path
from typing import NamedTuple

import cgroups
from day import clock
from host import FOLDER, IS_ROOT, isolated, prepare_folder, run
from launcher import Process
from machines import REPOSITORY

# The relay of the network is a thread, which waits this long for each packet while another thread computes.
SWITCH_INTERVAL_S = 0.0001


class Workplace(NamedTuple):
    # In memory.
    folder: Path
    # Removed at the end.
    disk: Path
    # Kept for later runs.
    cache: Path
    cgroup: cgroups.Cgroup


def parse_options(parser: ArgumentParser) -> Namespace:
    """Adds the options that all scripts have."""
    add = parser.add_argument
    add("--program", type=Path, default=REPOSITORY / "target/release/tidegate", help="a release build of tidegate")
    add("--work", type=Path, default=REPOSITORY / "target/tmp/reference", help="folder that keeps generated databases")
    add("--logs", type=Path, help="folder for the logs, which is emptied first; by default in the work folder")

    options = parser.parse_args()
    options.logs = options.logs or options.work / f"logs-{Path(parser.prog).stem}"
    if not options.program.is_file():
        parser.error(f"{options.program} is no program: build it, or name another with --program")
    if not IS_ROOT:
        parser.error("the limits of memory and CPU need root")
    return options


def parse_options_with_customers(parser: ArgumentParser) -> Namespace:
    add = parser.add_argument
    add("--customers", type=int, default=100_000, help="customers, each with a key and a plan (%(default)s)")
    return parse_options(parser)


def enter(options: Namespace, month_left_s: int | None = None) -> Workplace:
    """Starts this script again in new namespaces, and returns there. `month_left_s` sets the clock as for a day."""
    if FOLDER not in os.environ:
        sys.exit(run_isolated(options, month_left_s))

    sys.setswitchinterval(SWITCH_INTERVAL_S)
    folder = prepare_folder()
    run("mount", "--bind", options.logs, folder / "logs")
    # PostgreSQL's user may lack access to the parents of the work folder.
    work = folder / "work"
    run("mount", "--mkdir", "--bind", options.work, work)
    return Workplace(folder, work / folder.name, work, cgroups.named(folder.name))


def run_isolated(options: Namespace, month_left_s: int | None) -> int:
    shutil.rmtree(options.logs, ignore_errors=True)
    options.logs.mkdir(parents=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidegate-")))
        disk = options.work / folder.name
        disk.mkdir(parents=True)
        stack.callback(shutil.rmtree, disk)
        stack.enter_context(cgroups.temporary(folder.name))

        command = isolated(folder, sys.argv)
        if month_left_s:
            clock_folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidegate-clock-")))
            command = ["env", f"LD_PRELOAD={clock.build_library(clock_folder, month_left_s)}", *command]
        process = Process(command)
        # `unshare` ignores SIGTERM.
        stack.callback(process.kill)
        return process.wait()
