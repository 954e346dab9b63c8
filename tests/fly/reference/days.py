"""Takes one deployment through several days. Its tables fill from day to day, and the laws are those of each day."""

import itertools
import os
import time
import traceback
from argparse import Namespace
from collections.abc import Iterator

from day import course, plan
from day.course import broken_laws, say
from day.laws import LAWS, numbers, statements
from day.moves import CALM, Move
from day.plan import Step
from kit.fly.gauges import MB, Peaks
from kit.fly.machines import Machine
from kit.processes import sleep_until
from kit.table import ERRORS
from kit.workplace import Workplace

from reference import world as moves
from reference.world import ReferenceWorld

# The baseline of 365 MB, and a margin of a tenth.
PEAK_MB_MAX = 400
EACH_DAY = [Move(act, CALM) for act in [moves.customers_call, moves.visitors_come, moves.customers_sign_up]]
RESTORE, EXPORT, DUMP = (Move(act, CALM) for act in [moves.restore, moves.export, moves.dump])
# What happens after those moves: further ones of this size, and ordinary ones by name. The last day has the last row.
# Its tables are the fullest, so it has all that needs much memory, and no node restarts before.
WEEK = [
    ([RESTORE], ["revoke_key"]),
    ([EXPORT], ["stop_database", "start_database"]),
    ([], ["roll_out_good"]),
    ([], ["change_plan", "purge"]),
    ([EXPORT, DUMP, RESTORE], ["rolling"]),
]
# These checks read the numbers of all customers, which takes long. They cover all earlier days too, so they run only at
# the end of every third day, counted back from the last.
AUDITS = [numbers.counts_equal_what_was_served, statements.statements_equal_what_was_sold]
AUDIT_INTERVAL_DAYS = 3
QUICK_LAWS = [(law, check) for law, check in LAWS if check not in AUDITS]


def plan_days(options: Namespace) -> list[list[Step]]:
    days = []
    situation = plan.AT_FIRST
    for day in range(options.days):
        large, names = WEEK[(day - options.days) % len(WEEK)]
        steps = [Step(move, "", situation) for move in EACH_DAY + large]
        steps += plan.from_names(names, situation)
        steps += plan.from_seed(options.seed + day, options.length, steps[-1].after)
        situation = steps[-1].after
        days.append(steps)
    return days


def live(options: Namespace, place: Workplace) -> bool:
    """Returns whether all laws and the bound on memory have held. The first kill ends the process."""

    def end_at_kill(machine: Machine) -> None:
        say(f"FAILED: a process of {machine} was killed for lack of memory")
        report(peaks)
        os._exit(1)

    began = time.time()
    days = plan_days(options)
    world = ReferenceWorld(place, options, sum(step.affects_nodes for step in itertools.chain(*days)))
    peaks = Peaks(world.app, end_at_kill)

    has_held = True
    for failure in failures(world, days, peaks):
        say(f"FAILED in {failure}")
        has_held = False
        if not options.keep_going:
            break

    addresses = f"{world.callers.addresses} addresses"
    cpu = f"{course.namespace_cpu_s():.0f} s of CPU, of which {time.process_time():.0f} s in this script"
    say(f"{'all laws held' if has_held else 'LAWS WERE BROKEN'}: {addresses} in {time.time() - began:.0f} s; {cpu}")
    return report(peaks) and has_held


def failures(world: ReferenceWorld, days: list[list[Step]], peaks: Peaks) -> Iterator[str]:
    """Yields each broken law. A move that cannot be completed ends all days."""

    def announce(move: str) -> str:
        say(f"{move} (highest peak so far: {max(peaks.resident.values(), default=0) / MB:.0f} MB)")
        return move

    move = announce("the first deployment")
    try:
        course.begin(world)
        yield from broken_laws(world, move, QUICK_LAWS)

        for world.day, steps in enumerate(days):
            for step in steps:
                move = announce(f"day {world.day + 1}, {step}")
                course.make(world, step)
                yield from broken_laws(world, move, QUICK_LAWS)

            days_left = len(days) - 1 - world.day
            if days_left == 0:
                sleep_until(world.sales.ending_month.end)
            if days_left % AUDIT_INTERVAL_DAYS == 0:
                move = announce(f"day {world.day + 1}, the numbers")
                yield from broken_laws(world, move)
    except ERRORS:
        yield f"{move}: the move cannot be completed\n{traceback.format_exc()}"


def report(peaks: Peaks) -> bool:
    """Prints the peaks, and returns whether they are within the bound."""
    for machine in peaks.resident:
        say(f"peak of {machine}: {peaks.describe(machine)}")
    highest_mb = max(peaks.resident.values(), default=0) / MB
    holds = highest_mb <= PEAK_MB_MAX
    say(f"highest resident peak: {highest_mb:.0f} MB; at most {PEAK_MB_MAX} MB: {'holds' if holds else 'FAILED'}")
    return holds
