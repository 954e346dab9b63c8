"""Ordinary days at the size of the reference deployment, on three Machines whose memory is enforced.

Needs root, nginx, decK's engine from tests/counterparts/go, and all that an ordinary day needs.
"""

import os
from argparse import ArgumentParser, Namespace
from pathlib import Path

from kit import workplace
from kit.processes import REPOSITORY
from reference import days

# Enough for the probes of the laws, and for customers whom the moves change.
CUSTOMERS_MIN = 1000


def parse_options() -> Namespace:
    parser = ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--days", type=int, default=5, help="days through which the deployment lives (%(default)s)")
    add("--addresses", type=int, default=1_000_000, help="client addresses on all days together (%(default)s)")
    add("--open-responses", type=int, default=1000, help="quiet responses that stay open on each node (%(default)s)")
    add("--length", type=int, default=0, help="random moves at the end of each day (%(default)s)")
    add("--seed", type=int, default=1, help="seed of the traffic, and of the first day's random moves (%(default)s)")
    add("--month-left", type=int, default=120, help="seconds until the month of the plans ends (%(default)s)")
    add("--throttle", action="store_true", help="also enforce the CPU quota of fly.toml, which takes much longer")
    add("--keep-going", action="store_true", help="go on after a broken law")
    add("--deck", type=Path, default=REPOSITORY / "target/tmp/go-programs/deck", help="the program of decK's engine")
    # The load generators and decK keep the host busy.
    parser.set_defaults(busy_host=True, monthly_limit=100)

    options = workplace.parse_options_with_customers(parser)
    if options.days < 1 or options.customers < CUSTOMERS_MIN:
        parser.error(f"--days must be at least 1, and --customers at least {CUSTOMERS_MIN}")
    if not options.deck.is_file():
        parser.error(f"{options.deck} is missing: run tests/suites/build.sh counterparts, or name it with --deck")
    return options


def main() -> None:
    options = parse_options()
    place = workplace.enter(options, options.month_left)
    # Not `sys.exit`, which would wait for the threads of the traffic.
    os._exit(0 if days.live(options, place) else 1)


if __name__ == "__main__":
    main()
