"""Gives a script its namespaces, its cgroup, and folders on a disk.

Files in memory would count against the limit of the Machine that writes them, so volumes and logs are on the disk.
"""

import os
import shutil
import signal
import sys
import tempfile
from argparse import ArgumentParser, Namespace
from pathlib import Path
from typing import NamedTuple

from kit.database import Database
from kit.fly import cgroups, volumes
from kit.fly.machines import App
from kit.host import FOLDER, IS_ROOT, isolated, prepare_folder
from kit.network import Network
from kit.processes import REPOSITORY, run

# The variable with the name of `Workplace.disk` in the work folder.
DISK = "FLY_LOOK_ALIKE_DISK"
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

    def create_app(self, program: Path) -> App:
        """Returns an app on a new network. Its Machines have the memory of fly.toml, but no CPU quota."""
        app = App(self.folder, Network(), program, cgroup=self.cgroup)
        app.volumes = self.disk
        app.is_throttled = False
        return app

    def create_database(self, app: App, backup: Path | None = None) -> Database:
        return Database(self.disk, app.network, next(app.numbers), app.config["primary_region"], backup)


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
    folder = prepare_folder(options.logs)
    # PostgreSQL's user may lack access to the parents of the work folder.
    work = folder / "work"
    run("mount", "--mkdir", "--bind", options.work, work)
    return Workplace(folder, work / os.environ[DISK], work, cgroups.named(folder.name))


def run_isolated(options: Namespace, month_left_s: int | None) -> int:
    shutil.rmtree(options.logs, ignore_errors=True)
    options.logs.mkdir(parents=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))

    options.work.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.work) as disk:
        Path(disk).chmod(0o755)
        os.environ[DISK] = Path(disk).name
        try:
            with isolated(sys.argv, has_cgroup=True, month_left_s=month_left_s) as process:
                return process.wait()
        finally:
            volumes.remove_all(Path(disk))
