"""Judges the responses that customers have got."""

import time
from collections.abc import Iterator

from kit.calls import NO_RESPONSE

from day.traffic import Excuse, Purpose, Request
from day.world import World

# Seconds after a move in which a node that has started must have all its open responses.
OPENING_S = 15


def bystanders_are_served(world: World) -> Iterator[str]:
    with world.traffic.paused():
        requests = world.traffic.take_unjudged(Purpose.BYSTANDER)
    for request in requests:
        if request.status != 200 and not is_excused(world, request):
            yield str(request)


def downloads_and_streams_are_whole(world: World) -> Iterator[str]:
    yield from world.crowd.failures
    world.crowd.failures.clear()


def responses_are_open(world: World) -> Iterator[str]:
    while (missing := world.open_responses.missing()) and time.time() < world.deadline(OPENING_S):
        time.sleep(0.2)
    if missing:
        yield f"{missing} of the responses that should be open have not reached their service"


def revoked_keys_are_refused(world: World) -> Iterator[str]:
    """Each node also gets these keys as its first requests."""
    for machine in world.machines:
        world.traffic.try_revoked_keys(machine)
    for request in world.traffic.take_unjudged(Purpose.REVOKED):
        if request.status != 401:
            yield str(request)


def is_excused(world: World, request: Request) -> bool:
    if Excuse.NOT_IN_SERVICE in request.excuses:
        return True
    if Excuse.SERVICE_HANGS in request.excuses and request.route in world.shop_routes:
        return True
    if request.status == NO_RESPONSE:
        return any(crash.may_have_lost(request) for crash in world.crashes)
    if request.status != 429 or request.route not in world.strict_limits:
        return False
    return Excuse.RIGHTS_OUT_OF_REACH in request.excuses or (world.is_host_busy and request.route == "minute")
