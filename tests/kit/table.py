"""Selects rows on the command line, measures them, and prints their figures. Only counts and memory get bounds."""

import os
import time
import traceback
from argparse import ArgumentParser, ArgumentTypeError, Namespace, RawDescriptionHelpFormatter
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from subprocess import TimeoutExpired
from typing import NamedTuple, NoReturn

from kit.calls import CALL_ERRORS
from kit.load.exchange import Outcome

# What a node can cause. Any other exception is a mistake in the test.
ERRORS = (AssertionError, TimeoutExpired, *CALL_ERRORS)


class Figure(NamedTuple):
    subject: str
    value: float
    unit: str
    # The greatest value that passes. Without one, the figure only informs.
    bound: float | None = None

    @property
    def holds(self) -> bool:
        return self.bound is None or self.value <= self.bound

    def __str__(self) -> str:
        value = f"{self.value:,.0f}" if abs(self.value) >= 100 else f"{self.value:.3g}"
        text = f"{self.subject}: {value} {self.unit}".rstrip()
        return text if self.bound is None else f"{text}; at most {self.bound:g}: {'holds' if self.holds else 'FAILED'}"


type Row[AnyBench] = Callable[[AnyBench], Iterator[Figure]]


def failures_among(subject: str, outcomes: Sequence[Outcome], bound: float | None = 0) -> Figure:
    failed = sum(bool(outcome.failure) for outcome in outcomes)
    return Figure(f"failures among {len(outcomes):,} {subject}{kinds(outcomes)}", failed, "", bound)


def kinds(outcomes: Sequence[Outcome]) -> str:
    """Lists the kinds of failures in parentheses, if there are any."""
    counts = Counter(outcome.failure for outcome in outcomes if outcome.failure)
    return f" ({'; '.join(f'{count:,} {kind}' for kind, count in counts.most_common())})" if counts else ""


def percentile_s(outcomes: Sequence[Outcome], percent: int) -> float:
    return sorted(outcome.took_s for outcome in outcomes)[(len(outcomes) - 1) * percent // 100]


def parser_for[AnyBench](description: str, rows: Mapping[str, Row[AnyBench]]) -> ArgumentParser:
    def known(name: str) -> str:
        if name not in rows:
            raise ArgumentTypeError(f"no row is named {name}: choose from {', '.join(rows)}")
        return name

    epilog = "rows:\n" + "\n".join(f"  {name:12}{row.__doc__}" for name, row in rows.items())
    parser = ArgumentParser(description=description, epilog=epilog, formatter_class=RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", type=known, metavar="ROW", help="the rows to measure; by default, all")
    return parser


def measure_all[AnyBench](rows: Mapping[str, Row[AnyBench]], bench: AnyBench, options: Namespace) -> NoReturn:
    """Ends the process, with status 1 unless all figures are within their bounds."""
    failed = [name for name in options.rows or rows if not measure(name, rows[name], bench)]
    print(f"FAILED: {', '.join(failed)}; the logs are in {options.logs}" if failed else "all rows hold", flush=True)
    # Not `sys.exit`, which would wait for threads.
    os._exit(1 if failed else 0)


def measure[AnyBench](name: str, row: Row[AnyBench], bench: AnyBench) -> bool:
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
