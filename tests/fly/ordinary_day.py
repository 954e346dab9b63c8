"""An ordinary day on the look-alike of Fly.io: random moves under steady traffic, and laws that hold after each.

Needs /dev/net/tun, and the Debian packages gcc, iproute2, openssl, pgbouncer and postgresql. The limits of memory and
CPU need root; without them, user namespaces suffice. A day has no connection to other networks.
"""

import os
import sys
from argparse import ArgumentParser, Namespace
from pathlib import Path

from day import course, plan
from day.jobs import Jobs, logs_of
from kit.host import FOLDER, IS_ROOT
from kit.processes import REPOSITORY


def parse_options() -> Namespace:
    parser = ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("program", nargs="?", type=Path, help="the program tidegate")
    add("--seed", type=int, default=1, help="seed of the first day (%(default)s)")
    add("--days", type=int, help="number of days, with consecutive seeds (1, or unlimited with --minutes)")
    add("--minutes", type=float, help="start no further day after this time; the running days go on to their end")
    add("--jobs", type=int, default=1, help="number of days that run at once (%(default)s)")
    add("--length", type=int, default=15, help="random moves of a day; the mend of a last fault follows (%(default)s)")
    add("--moves", help="these moves instead of random ones, such as crash:syd,bluegreen,remove_dead")
    add("--plan", action="store_true", help="only print the moves of each day")
    add("--customers", type=int, default=100, help="customers in the steady traffic (%(default)s)")
    add("--open-responses", type=int, default=20, help="quiet responses that stay open on each node (%(default)s)")
    add("--monthly-limit", type=int, default=100, help="the strict limit per month (%(default)s)")
    add("--month-left", type=int, help="seconds until the month of the plans ends; by default, the seed decides")
    add("--busy-host", action="store_true", help="give nodes more time, and let strict limits per minute admit less")
    add("--no-limits", action="store_true", help="do not enforce the memory and the CPU quota of fly.toml")
    add("--keep-going", action="store_true", help="go on after a broken law")
    add("--logs", type=Path, default=REPOSITORY / "target/days", help="folder for the logs; those of failed days stay")

    options = parser.parse_args()
    if options.days is None:
        options.days = 1 if options.minutes is None or options.plan else sys.maxsize
    if options.days < 1 or options.jobs < 1:
        parser.error("--days and --jobs must be at least 1")
    try:
        steps = steps_of(options, options.seed)
    except ValueError as error:
        parser.error(str(error))
    if options.plan:
        return options

    if not options.program or not options.program.is_file():
        parser.error("give the path of the program, or --plan")
    if not IS_ROOT and not options.no_limits:
        parser.error("the limits of memory and CPU need root: add --no-limits")
    if options.customers < len(steps) + 2:
        parser.error(f"--customers must be at least {len(steps) + 2}, because each move may revoke a key")
    if options.monthly_limit < 100:
        parser.error("--monthly-limit must be at least 100, or a lease is more than 1 % of it")
    return options


def steps_of(options: Namespace, seed: int) -> list[plan.Step]:
    return plan.from_names(options.moves.split(",")) if options.moves else plan.from_seed(seed, options.length)


def main() -> None:
    options = parse_options()
    seeds = range(options.seed, options.seed + options.days)
    if options.plan:
        for seed in seeds:
            print(seed, ",".join(map(str, steps_of(options, seed))))
    elif FOLDER in os.environ:
        has_held = course.live(options, steps_of(options, options.seed), logs_of(options, options.seed))
        # Not `sys.exit`, which would wait for the threads of the traffic.
        os._exit(0 if has_held else 1)
    elif not Jobs(options).run_all(seeds):
        sys.exit(1)


if __name__ == "__main__":
    main()
