"""Checks limits, gossip and the status on nodes that are 90 to 250 ms apart.

Needs root, and all that an ordinary day needs. The exit status is 1 if a bound is missed.
"""

from argparse import Namespace
from pathlib import Path

from across.clusters import REGIONS, Bench
from across.links import chain, link
from across.retries import retries
from across.status import status
from across.upgrade import upgrade
from kit import table, workplace

ROWS = {row.__name__: row for row in [retries, chain, link, status, upgrade]}


def parse_options() -> Namespace:
    parser = table.parser_for(__doc__, ROWS)
    add = parser.add_argument
    add("--before", type=Path, help="a build of the last release, from which the row upgrade starts")
    add("--nodes", type=int, choices=range(3, len(REGIONS) + 1), default=3, help="size of the cluster (%(default)s)")

    options = workplace.parse_options(parser)
    if "upgrade" in (options.rows or ROWS) and not (options.before and options.before.is_file()):
        parser.error("the row upgrade needs an older program: name it with --before, or select other rows")
    return options


def main() -> None:
    options = parse_options()
    table.measure_all(ROWS, Bench(workplace.enter(options), options), options)


if __name__ == "__main__":
    main()
