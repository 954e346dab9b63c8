"""Runs one day in its namespaces: makes each move, and then checks all laws."""

import contextlib
import math
import os
import time
import traceback
from argparse import Namespace
from collections.abc import Iterator, Sequence
from pathlib import Path

from kit.fly import cgroups
from kit.host import prepare_folder
from kit.processes import sleep_until
from kit.table import ERRORS

from day import actions
from day.laws import LAWS, Law
from day.laws.strict import is_whole
from day.plan import Step
from day.situation import State
from day.traffic import Excuse
from day.world import World

# New shares apply to windows that begin this many seconds after they were written; and the time for writing them.
SHARES_LEAD_S = 20
SHARES_WRITE_S = 8
# Maximum number of violations that are printed for one check.
SHOWN_MAX = 4


def live(options: Namespace, steps: list[Step], logs: Path) -> bool:
    """Returns whether all laws have held."""
    began = time.time()
    folder = prepare_folder(logs)
    cgroup = None if options.no_limits else cgroups.named(folder.name)
    world = World(folder, options, len(steps), cgroup)

    has_held = True
    for failure in failures(world, steps):
        say(f"FAILED in seed {options.seed}, {failure}")
        has_held = False
        if not options.keep_going:
            break

    cpu = f"{namespace_cpu_s():.0f} s of CPU, of which {time.process_time():.0f} s in this script"
    say(f"{len(world.traffic.requests)} requests in {time.time() - began:.0f} s, with {cpu}")
    return has_held


def failures(world: World, steps: list[Step]) -> Iterator[str]:
    """Yields each broken law. A move that cannot be completed ends the day."""
    move = "the first deployment"
    try:
        say(move)
        begin(world)
        yield from broken_laws(world, move)

        for number, step in enumerate(steps, 1):
            move = f"move {number} ({step})"
            say(move)
            make(world, step)
            yield from broken_laws(world, move)

        if not world.sales.final_rows and world.sales.opened_at < world.sales.ending_month.end:
            move = "the end of the month"
            say(move)
            sleep_until(world.sales.ending_month.end)
            yield from broken_laws(world, move)
    except ERRORS:
        yield f"{move}: the move cannot be completed\n{traceback.format_exc()}"


def begin(world: World) -> None:
    """Deploys the gateway, and gives the laws a revoked key, a credit and a changed plan to check."""
    world.open()
    actions.revoke_key(world, "fra")
    actions.give_credit(world, "fra")
    actions.change_plan(world, "fra")
    world.moved_at = time.time()


def make(world: World, step: Step) -> None:
    world.situation = step.after
    # Requests for rights are lost until the nodes have noticed a cut link.
    if step.costs_the_minute or not is_whole(step.after) or step.move.leads_to == State.LINK_CUT:
        world.traffic.excuses.add(Excuse.RIGHTS_OUT_OF_REACH)

    arguments = [step.region] if step.region else []
    step.move.act(world, *arguments)

    world.moved_at = time.time()
    if step.affects_nodes:
        world.disturbed_at = world.moved_at
        world.are_rights_measured = False
    if step.costs_the_minute:
        world.shares_apply_at = math.ceil((world.deadline(SHARES_WRITE_S) + SHARES_LEAD_S) / 60) * 60


def broken_laws(world: World, move: str, laws: Sequence[Law] = LAWS) -> Iterator[str]:
    for law, check in laws:
        try:
            violations = list(check(world))
        except ERRORS:
            violations = [traceback.format_exc()]
        if violations:
            heading = f'{move}: the law "{law}" is broken (violations: {len(violations)})'
            yield "\n    ".join([heading, *violations[:SHOWN_MAX]])

    if is_whole(world.situation):
        world.traffic.excuses.discard(Excuse.RIGHTS_OUT_OF_REACH)


def say(text: str) -> None:
    """Prints a line with the time in UTC, as the logs of the nodes have it."""
    print(time.strftime("%X", time.gmtime()), text, flush=True)


def namespace_cpu_s() -> float:
    """Returns the CPU time of all processes of the day, including those that have ended."""
    ticks = 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            # utime, stime, cutime and cstime.
            ticks += sum(map(int, stat.read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
