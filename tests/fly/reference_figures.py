"""Measures nodes with many customers on the look-alike of Fly.io. Memory, kills and failed requests have bounds.

Needs root, nginx, and all that an ordinary day needs.
"""

from argparse import Namespace

from kit import table, workplace
from reference.figures import ROWS, Bench
from reference.sites import Host


def parse_options() -> Namespace:
    parser = table.parser_for(__doc__, ROWS)
    add = parser.add_argument
    add("--many", type=int, default=1_000_000, help="customers of the larger size (%(default)s)")
    add("--memory-mb", type=int, default=1024, help="memory of a Machine, unless a row has its own (%(default)s)")
    add("--small-mb", type=int, default=64, help="memory of the Machines of the row refusal (%(default)s)")
    add("--name-bytes", type=int, default=1000, help="length of the names and keys in that row (%(default)s)")
    add("--seconds", type=float, default=15, help="duration of each measurement of throughput (%(default)s)")

    options = workplace.parse_options_with_customers(parser)
    if options.many <= options.customers:
        parser.error("--many must be greater than --customers")
    return options


def main() -> None:
    options = parse_options()
    bench = Bench(Host(workplace.enter(options), options.program), options)
    table.measure_all(ROWS, bench, options)


if __name__ == "__main__":
    main()
