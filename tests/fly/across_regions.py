"""Measures limits, gossip and the status on nodes that are 90 to 250 ms apart, and compares the figures with bounds.

Needs root, and all that an ordinary day needs. The exit status is 1 if a bound is missed.
"""

import resource
from argparse import Namespace
from pathlib import Path

from across.bursts import bursts
from across.clusters import REGIONS, Bench
from across.exact import exact
from across.links import chain, link
from across.retries import retries
from across.slow import slow
from across.status import status
from across.upgrade import upgrade
from reference import table, workplace

ROWS = {row.__name__: row for row in [exact, bursts, retries, slow, chain, link, status, upgrade]}


def parse_options() -> Namespace:
    parser = table.parser_for(__doc__, ROWS)
    add = parser.add_argument
    add("--before", type=Path, help="a build of the last release, from which the row upgrade starts")
    add("--nodes", type=int, choices=range(3, len(REGIONS) + 1), help="the size of the cluster; by default 3 and 5")

    options = workplace.parse_options(parser)
    options.sizes = [options.nodes] if options.nodes else [3, 5]
    if "upgrade" in (options.rows or ROWS) and not (options.before and options.before.is_file()):
        parser.error("the row upgrade needs an older program: name it with --before, or select other rows")
    return options


def main() -> None:
    options = parse_options()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    table.measure_all(ROWS, Bench(workplace.enter(options), options), options)


if __name__ == "__main__":
    main()
