"""Measures nodes with many customers on the look-alike of Fly.io, and compares the figures with their bounds.

Needs root, nginx, and all that an ordinary day needs.
"""

import os
import time
import traceback
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from pathlib import Path

from day.course import ERRORS
from reference import workplace
from reference.figures import ROWS, Bench
from reference.sites import Host


def parse_options() -> Namespace:
    rows = "\n".join(f"  {name:12}{row.__doc__}" for name, row in ROWS.items())
    parser = ArgumentParser(description=__doc__, epilog=f"rows:\n{rows}", formatter_class=RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("rows", nargs="*", metavar="ROW", help="the rows to measure; by default, all")
    add("--baseline", type=Path, help="an earlier release build, with which the row start compares")
    add("--many", type=int, default=1_000_000, help="customers of the larger size (%(default)s)")
    add("--memory-mb", type=int, default=1024, help="memory of a Machine, unless a row has its own (%(default)s)")
    add("--small-mb", type=int, default=64, help="memory of the Machines of the row refusal (%(default)s)")
    add("--name-bytes", type=int, default=1000, help="length of the names and keys in that row (%(default)s)")
    add("--seconds", type=float, default=15, help="duration of each measurement of throughput (%(default)s)")

    options = workplace.parse_options(parser)
    if unknown := [name for name in options.rows if name not in ROWS]:
        parser.error(f"no row is named {unknown[0]}: choose from {', '.join(ROWS)}")
    if options.baseline and not options.baseline.is_file():
        parser.error(f"the baseline {options.baseline} is no program")
    if options.many <= options.customers:
        parser.error("--many must be greater than --customers")
    return options


def measure(bench: Bench, name: str) -> bool:
    """Prints the figures of a row, and returns whether all are within their bounds."""
    print(f"{name}: {ROWS[name].__doc__}", flush=True)
    began = time.monotonic()
    holds = True
    try:
        for figure in ROWS[name](bench):
            print(f"    {figure}", flush=True)
            holds &= figure.holds
    except ERRORS:
        print(traceback.format_exc())
        holds = False
    print(f"{name} {'holds' if holds else 'FAILED'}, after {time.monotonic() - began:.0f} s\n", flush=True)
    return holds


def main() -> None:
    options = parse_options()
    bench = Bench(Host(workplace.enter(options), options.program), options)
    failed = [name for name in options.rows or ROWS if not measure(bench, name)]
    print(f"FAILED: {', '.join(failed)}; the logs are in {options.logs}" if failed else "all rows hold", flush=True)
    # Not `sys.exit`, which would wait for threads.
    os._exit(1 if failed else 0)


if __name__ == "__main__":
    main()
