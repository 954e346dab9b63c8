"""Selects the rows of a benchmark on the command line, measures them, and prints their figures."""

import os
import time
import traceback
from argparse import ArgumentParser, ArgumentTypeError, Namespace, RawDescriptionHelpFormatter
from collections.abc import Callable, Iterator, Mapping
from typing import NoReturn, TypeVar

from day.course import ERRORS

from reference.figures import Figure

AnyBench = TypeVar("AnyBench")
Row = Callable[[AnyBench], Iterator[Figure]]


def parser_for(description: str, rows: Mapping[str, Row[AnyBench]]) -> ArgumentParser:
    def known(name: str) -> str:
        if name not in rows:
            raise ArgumentTypeError(f"no row is named {name}: choose from {', '.join(rows)}")
        return name

    epilog = "rows:\n" + "\n".join(f"  {name:12}{row.__doc__}" for name, row in rows.items())
    parser = ArgumentParser(description=description, epilog=epilog, formatter_class=RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", type=known, metavar="ROW", help="the rows to measure; by default, all")
    return parser


def measure_all(rows: Mapping[str, Row[AnyBench]], bench: AnyBench, options: Namespace) -> NoReturn:
    """Ends the process, with status 1 unless all figures are within their bounds."""
    failed = [name for name in options.rows or rows if not measure(name, rows[name], bench)]
    print(f"FAILED: {', '.join(failed)}; the logs are in {options.logs}" if failed else "all rows hold", flush=True)
    # Not `sys.exit`, which would wait for threads.
    os._exit(1 if failed else 0)


def measure(name: str, row: Row[AnyBench], bench: AnyBench) -> bool:
    """Prints the figures of a row, and returns whether all are within their bounds."""
    print(f"{name}: {row.__doc__}", flush=True)
    began = time.monotonic()
    holds = True
    try:
        for figure in row(bench):
            print(f"    {figure}", flush=True)
            holds &= figure.holds
    except ERRORS:
        print(traceback.format_exc())
        holds = False
    print(f"{name} {'holds' if holds else 'FAILED'}, after {time.monotonic() - began:.0f} s\n", flush=True)
    return holds
