"""After a confirmed purge or write, no node serves an older version of the document."""

import math
import time
from collections.abc import Iterator

from kit.fly.machines import Machine

from day.traffic import Change, Request
from day.world import World

# Seconds in which a change reaches a connected node, which may have spent its CPU quota.
DELIVERY_S = 2
# Seconds in which it reaches a node after the repair of the network, or through a third node.
CATCH_UP_S = 15


def purged_stays_purged(world: World) -> Iterator[str]:
    """Reads the documents that moves have changed at all nodes, and judges all reads since the last move."""
    while any(is_on_its_way(world, read) for read in world.traffic.read_everywhere(world.revised)):
        time.sleep(1)

    for read in world.traffic.take_unjudged_reads():
        if (read.body["document"], read.body["reader"]) != (read.document, read.customer):
            yield f"the response belongs to another request: {read}"
        overdue = [change for change in missed(world, read) if read.sent_at > due_at(world, change, read.machine)]
        if overdue:
            yield f"{read}, {read.sent_at - overdue[0].confirmed_at:.1f} s after {overdue[0]}"


def is_on_its_way(world: World, read: Request) -> bool:
    """Whether the read lacks a change for which the node still had time."""
    return any(read.sent_at <= due_at(world, change, read.machine) < math.inf for change in missed(world, read))


def missed(world: World, read: Request) -> list[Change]:
    if read.status != 200:
        return []
    of_document = [change for change in world.traffic.changes if change.document == read.document]
    return [change for change in of_document if change.version > read.body["version"]]


def due_at(world: World, change: Change, machine: Machine) -> float:
    """Returns the time from which a node must have applied a change. It is infinite while the node is cut off."""
    if machine is change.machine:
        return change.confirmed_at

    due = change.confirmed_at + DELIVERY_S * world.patience
    catch_up_s = CATCH_UP_S * world.patience
    regions = {machine.region, change.machine.region}
    for cut in world.cuts:
        if cut.began_at <= due and any(set(link) == regions for link in cut.links):
            reachable_at = cut.ended_at if cut.is_partition else min(cut.ended_at, change.confirmed_at)
            due = max(due, reachable_at + catch_up_s)

    # A write is confirmed before it is sent to the peers.
    crashes = [crash for crash in world.crashes if crash.machine is change.machine]
    if change.is_write and any(change.confirmed_at - DELIVERY_S <= crash.at <= due for crash in crashes):
        return math.inf
    return due
