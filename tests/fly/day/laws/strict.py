"""Uses up strict limits: they admit all rights within reach, and never more than their number."""

import math
import time
from collections.abc import Iterator
from typing import NamedTuple

from kit.fly.machines import Machine
from kit.processes import sleep_until

from day.situation import HEALTHY, WITH_DEAD_NODES, WITHOUT_DATABASE, Situation, State
from day.world import UsedCustomer, World

# The states in which each node reaches all rights, at least through a third node.
CONNECTED = HEALTHY | WITHOUT_DATABASE | {State.LINK_CUT}
# A node has at least this much of an equal part of the monthly rights.
BALANCE = 0.75
LEASE = 0.01
RECLAIM_LOSS = 0.02
# A measurement of the limit per minute begins only if the window has this many seconds left.
MEASUREMENT_S = 6


class Demand(NamedTuple):
    """A node must admit at least this many requests before its first refusal."""

    machine: Machine
    least: int


def limits_admit_their_number(world: World) -> Iterator[str]:
    # On a hanging disk, no number is promised, and each refusal takes the whole time of waiting.
    if world.are_rights_measured or world.situation.state == State.DISK_HANGING:
        return
    world.are_rights_measured = True

    yield from check_minute(world)
    yield from use_up(world, world.fresh_customers.pop(), "month", monthly_demands(world))
    if world.situation.state in CONNECTED:
        yield from check_used_customer(world)
        yield from prepare_used_customer(world)


def is_whole(situation: Situation) -> bool:
    """Whether each node reaches all rights of all periods. Shares cannot follow the restarts during a fault."""
    return situation.state in HEALTHY or (situation.state in CONNECTED and not situation.has_restarts)


def check_minute(world: World) -> Iterator[str]:
    least = 0 if world.is_host_busy else least_per_minute(world)
    if least:
        sleep_until(world.shares_apply_at + 1)

    # A measurement that spans two windows proves nothing. The second one has most of a minute.
    machine = entrance(world)
    for _ in range(2):
        window = (time.time() + MEASUREMENT_S) // 60
        sleep_until(window * 60 + 1)
        violations = list(use_up(world, world.fresh_customers.pop(), "minute", [Demand(machine, least)]))
        if (time.time() + 1) // 60 == window:
            yield from violations
            return
    yield f"{machine} takes more than a window to admit the limit per minute"


def least_per_minute(world: World) -> int:
    situation = world.situation
    limit = world.strict_limits["minute"]
    if is_whole(situation) or situation.state == State.REMOVED:
        return limit
    if situation.state in WITH_DEAD_NODES:
        # The share of each dead node may be rounded up.
        return math.ceil(limit * running_part(situation)) - len(situation.absent)
    return 0


def monthly_demands(world: World) -> list[Demand]:
    situation = world.situation
    limit = world.strict_limits["month"]
    if situation.state in CONNECTED:
        return [Demand(entrance(world), limit - monthly_loss(world, 0))]
    if situation.state != State.PARTITIONED:
        return [Demand(entrance(world), int(limit * running_part(situation) * BALANCE))]
    if situation.has_restarts:
        # Either side may have claimed the rights that a node has left in the database.
        return []

    part = int(limit / len(situation.running) * BALANCE)
    others = situation.others(situation.place)
    return [Demand(world.machine_in(situation.place), part), Demand(world.machine_in(others[0]), part * len(others))]


def check_used_customer(world: World) -> Iterator[str]:
    if used := world.used_customer:
        loss = monthly_loss(world, world.lost_leases - used.earlier_lost_leases)
        rest = world.strict_limits["month"] - used.spent
        yield from use_up(world, used.name, "month", [Demand(entrance(world), rest - loss)], used.spent)


def prepare_used_customer(world: World) -> Iterator[str]:
    """Lets a customer spend a few rights on each node. The rest is measured after the next moves."""
    customer = world.fresh_customers.pop()
    requests = [world.traffic.send(machine, customer, "month") for machine in world.in_order() * 5]
    failed = [request for request in requests if request.status != 200]
    world.used_customer = UsedCustomer(customer, len(requests) - len(failed), world.lost_leases)
    yield from map(str, failed[:1])


def use_up(world: World, customer: str, period: str, demands: list[Demand], spent: int = 0) -> Iterator[str]:
    """Sends requests to one node after the other, until each refuses. The nodes with demands come first."""
    limit = world.strict_limits[period]
    others = [Demand(machine, 0) for machine in world.in_order() if machine not in dict(demands)]
    for machine, least in demands + others:
        before = spent
        while (request := world.traffic.send(machine, customer, period)).status == 200:
            spent += 1
            if spent > limit:
                yield f"the strict limit of {limit} per {period} is exceeded: {request}"
                return

        if request.status != 429:
            yield str(request)
        elif spent - before < least:
            admitted = f"{machine} admits {spent - before} instead of at least {least}"
            yield f"strict limit of {limit} per {period}: {admitted} to {customer}, who had used {before}"


def entrance(world: World) -> Machine:
    """Returns the node that has to collect the rights."""
    if world.situation.state == State.LINK_CUT:
        return world.machine_in(world.random.choice(world.situation.link))
    return world.any_machine()


def running_part(situation: Situation) -> float:
    return len(situation.running) / len(situation.running + situation.absent)


def monthly_loss(world: World, leases: int) -> int:
    """Returns the number of monthly rights that a customer may have lost for good."""
    limit = world.strict_limits["month"]
    by_reclaim = math.ceil(limit * RECLAIM_LOSS) if world.has_reclaimed else 0
    return max(by_reclaim, leases * math.ceil(limit * LEASE))
