"""Measures the response cache of three nodes beside three instances each of nginx and Varnish.

The service is 200 ms away, and the third node 150 ms from the others. Plain numbers are requests that have reached the
service. Everything runs in network namespaces of its own.
"""

import argparse
import asyncio
import os
import resource
import signal
import sys
from collections.abc import AsyncIterator, Awaitable
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from caches import cpu
from caches.fleet import NODES, Cell, Cluster, Fleet
from caches.programs import HOSTS, Programs, require
from caches.relay import Relay
from caches.rows import CPU, OF_THE_CLUSTER, SIDE_BY_SIDE, TITLES
from caches.service import Service
from link import Link

ROUND_TRIP_S = 0.2
COLUMNS = ["tidegate", "nginx", "Varnish"]
WIDTHS = [18, 52, 26, 22, 22]


async def print_table(options: argparse.Namespace, programs: Programs, link: Link) -> list[str]:
    """Returns the names of the rows in which tidegate misses its bound."""
    service = Service()
    await service.listen(link)
    print_line("row", "", *COLUMNS)
    print_line(*("-" * width for width in WIDTHS))

    missed = []
    async for name, cells in measure(options, programs, service):
        print_line(name, TITLES[name], *(cells[column].text if column in cells else "–" for column in COLUMNS))
        if not cells["tidegate"].holds:
            missed.append(name)

    # The nodes need the relay to leave their cluster.
    await asyncio.to_thread(programs.stack.close)
    return missed


async def measure(
    options: argparse.Namespace, programs: Programs, service: Service
) -> AsyncIterator[tuple[str, dict[str, Cell]]]:
    """Yields the name and the cells of each row. All caches go through a row at the same time."""
    if CPU in options.only:
        require("nginx", "h2load")
        yield CPU, await asyncio.to_thread(cpu.compare, programs, service.add(route="near"))
    if options.only == [CPU]:
        return

    relay = Relay([next(HOSTS) for _ in range(NODES)])
    cluster = Cluster(await asyncio.to_thread(programs.cluster, relay.hosts), service, relay, options.seed)
    fleets: dict[str, Fleet] = {"tidegate": cluster}
    compared = [row for row in SIDE_BY_SIDE if row.__name__ in options.only]
    for name, program, start in [("nginx", "nginx", programs.nginx), ("Varnish", "varnishd", programs.varnish)]:
        if compared and not options.alone:
            require(program)
            fleets[name] = Fleet([await asyncio.to_thread(start) for _ in range(NODES)], service)

    for row in compared:
        cells = await asyncio.gather(*(cell_of(row(fleet)) for fleet in fleets.values()))
        yield row.__name__, dict(zip(fleets, cells, strict=True))
    for own_row in OF_THE_CLUSTER:
        if own_row.__name__ in options.only:
            yield own_row.__name__, {"tidegate": await cell_of(own_row(cluster))}


async def cell_of(measurement: Awaitable[Cell]) -> Cell:
    try:
        return await measurement
    except AssertionError as error:
        return Cell(f"not measured: {error}", False)


def print_line(*texts: str) -> None:
    print("|", " | ".join(text.ljust(width) for text, width in zip(texts, WIDTHS, strict=True)), "|", flush=True)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"rows: {', '.join(TITLES)}")
    add = parser.add_argument
    add("program", metavar="PROGRAM", type=Path, help="path of tidegate; the row cpu needs an optimized build")
    add("--only", metavar="ROW,...", type=row_names, default=list(TITLES), help="measure only these rows")
    add("--skip", metavar="ROW,...", type=row_names, default=[], help="omit these rows")
    add("--alone", action="store_true", help="omit Varnish, and nginx except in the row cpu")
    add("--seed", type=int, default=1, help="seed of the row random_races (%(default)s)")
    add("--check", action="store_true", help="exit with 1 if tidegate misses a bound")
    add("--in-namespace", action="store_true", help=argparse.SUPPRESS)

    options = parser.parse_args()
    if not options.program.is_file():
        parser.error(f"{options.program} not found: give the path of tidegate")
    options.only = [name for name in options.only if name not in options.skip]
    return options


def row_names(text: str) -> list[str]:
    names = text.split(",")
    for name in names:
        if name not in TITLES:
            raise argparse.ArgumentTypeError(f"unknown row {name}: choose from {', '.join(TITLES)}")
    return names


def main() -> int:
    options = parse_options()
    if not options.in_namespace:
        # With a namespace for processes, none outlives this program, even if it is killed.
        unshare = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        os.execvp("unshare", [*unshare, *as_root, sys.executable, "-B", *sys.argv, "--in-namespace"])

    # The first process of a namespace ignores signals for which it has no handler.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with TemporaryDirectory() as folder, ExitStack() as network, ExitStack() as processes:
        programs = Programs(options.program.resolve(), Path(folder), processes)
        missed = asyncio.run(print_table(options, programs, Link(ROUND_TRIP_S, network)))

    print(f"\nbounds missed: {','.join(missed) or 'none'}")
    return int(options.check and bool(missed))


if __name__ == "__main__":
    sys.exit(main())
