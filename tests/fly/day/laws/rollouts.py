"""A good rollout commits by itself. A bad one aborts in its first region, and no later move brings it back."""

from collections.abc import Iterator

from kit.fly.admin import read

from day.configuration import BUYER
from day.rollouts import entries_about
from day.world import World


def only_good_rollouts_spread(world: World) -> Iterator[str]:
    if not world.orders.rollouts:
        return

    for rollout in world.orders.rollouts:
        yield from rollout.violations
        rollout.violations.clear()

    for machine in world.machines:
        request = world.traffic.send(machine, BUYER, "orders")
        if request.body != {"port": world.orders.port}:
            yield f"not from the port {world.orders.port}: {request}"


def ends_are_reported(world: World) -> Iterator[str]:
    for rollout in world.orders.rollouts:
        expected = [f"{'rollout' if rollout.is_good else 'abort'} {rollout.name}"]
        for machine in world.machines:
            if (entries := entries_about(machine, rollout)) != expected:
                yield f"the history of {machine} has {entries} instead of {expected}"
            if notice := read(machine, "/cluster")["rollout"]:
                yield f"{machine} still reports: {notice['message']}"
