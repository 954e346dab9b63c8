"""The table of moves: when each can happen, and what it changes. A move has the name of its function."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from day import actions, rollouts
from day.situation import WITH_DEAD_NODES, WITHOUT_DATABASE, Situation, State


@dataclass(frozen=True)
class Move:
    # Gets the `World`, and the region if the move has one.
    act: Callable[..., None]
    during: set[State]
    leads_to: State | None = None
    # Returns the regions in which the move can happen. The empty name stands for a move without a region.
    at: Callable[[Situation], Sequence[str]] = lambda _: [""]
    # Returns the situation with the regions that run after the move.
    regions: Callable[[Situation, str], Situation] = lambda situation, _: situation
    # Whether Machines stop or start.
    restarts: bool = False
    # Whether the move may cost rights of the current minute, even in a healthy cluster.
    is_abrupt: bool = False
    weight: float = 1

    @property
    def name(self) -> str:
        return self.act.__name__


def running(situation: Situation) -> Sequence[str]:
    return situation.running


def one_of_three(situation: Situation) -> Sequence[str]:
    return situation.running if len(situation.running) >= 3 else []


def unused(situation: Situation) -> Sequence[str]:
    return situation.unused


def replicas(_: Situation) -> Sequence[str]:
    return ["fra", "syd"]


ALWAYS = set(State)
CALM = {State.CALM}
BROKEN_NETWORK = {State.LINK_CUT, State.PARTITIONED}
# A node on an empty disk needs the database, and none starts on a hanging disk.
DEPLOYABLE = CALM | BROKEN_NETWORK | WITH_DEAD_NODES

MOVES = [
    # Deployments.
    Move(actions.rolling, DEPLOYABLE | WITHOUT_DATABASE, restarts=True, weight=1.5),
    Move(actions.rolling_without_volumes, DEPLOYABLE, restarts=True),
    Move(actions.immediate, DEPLOYABLE | WITHOUT_DATABASE, restarts=True, is_abrupt=True, weight=0.7),
    Move(actions.immediate_without_volumes, DEPLOYABLE, restarts=True, is_abrupt=True, weight=0.7),
    Move(actions.bluegreen, DEPLOYABLE, restarts=True, weight=1.5),
    Move(actions.canary, CALM, restarts=True, is_abrupt=True, weight=0.5),
    # Regular stops and starts.
    Move(actions.restart_one, DEPLOYABLE | WITHOUT_DATABASE, at=running, restarts=True, weight=0.7),
    Move(actions.add_region, CALM, at=unused, regions=Situation.with_region, restarts=True),
    Move(
        actions.leave_region, CALM | WITHOUT_DATABASE, at=one_of_three, regions=Situation.without_region, restarts=True
    ),
    Move(actions.stop_all_wake_one, CALM, State.ASLEEP, one_of_three, Situation.with_only, is_abrupt=True),
    Move(actions.wake_all, {State.ASLEEP}, State.CALM, regions=Situation.with_all_back, restarts=True),
    # Force, and its mends.
    Move(actions.crash, CALM, State.CRASHED, one_of_three, Situation.with_absent, is_abrupt=True, weight=1.5),
    Move(actions.scale_down, CALM, State.DESTROYED, one_of_three, Situation.with_only, is_abrupt=True),
    Move(actions.restart_crashed, {State.CRASHED}, State.CALM, regions=Situation.with_all_back, is_abrupt=True),
    Move(actions.remove_dead, WITH_DEAD_NODES, State.REMOVED, is_abrupt=True),
    Move(actions.scale_up, {State.REMOVED}, State.CALM, regions=Situation.with_all_back, restarts=True),
    Move(actions.reclaim, {State.REMOVED}, State.CALM, regions=Situation.without_absent),
    # Faults of the platform, and their mends.
    Move(actions.stop_database, CALM, State.DATABASE_STOPPED),
    Move(actions.start_database, {State.DATABASE_STOPPED}, State.CALM),
    Move(actions.silence_database, CALM, State.DATABASE_SILENT),
    Move(actions.reconnect_database, {State.DATABASE_SILENT}, State.CALM),
    Move(actions.cut_link, CALM, State.LINK_CUT, one_of_three),
    Move(actions.partition, CALM, State.PARTITIONED, one_of_three, weight=1.5),
    Move(actions.repair_network, BROKEN_NETWORK, State.CALM),
    Move(actions.hang_disk, CALM, State.DISK_HANGING, running),
    Move(actions.repair_disk, {State.DISK_HANGING}, State.CALM, is_abrupt=True),
    Move(actions.migrate, {State.DISK_HANGING}, State.CALM, is_abrupt=True),
    # Rollouts. Their stages need all nodes.
    Move(rollouts.roll_out_good, CALM, at=running),
    Move(rollouts.roll_out_closed_port, CALM, at=running, weight=0.6),
    Move(rollouts.roll_out_hanging, CALM, at=running, weight=0.6),
    Move(rollouts.roll_out_refusing, CALM, at=running, weight=0.6),
    # Services and customers.
    Move(actions.stop_target, ALWAYS, at=replicas, weight=0.5),
    Move(actions.hang_target, ALWAYS, at=replicas, weight=0.5),
    Move(actions.restart_primary, ALWAYS, weight=0.5),
    Move(actions.hang_service, ALWAYS, at=running, weight=0.5),
    Move(actions.slow_downloads, ALWAYS, at=running, weight=0.4),
    Move(actions.purge, ALWAYS, at=running),
    Move(actions.purge_everything, ALWAYS, at=running, weight=0.4),
    Move(actions.write_document, ALWAYS, at=running, weight=0.7),
    Move(actions.revoke_key, ALWAYS - WITHOUT_DATABASE, at=running),
    Move(actions.give_credit, ALWAYS - WITHOUT_DATABASE, at=running),
    Move(actions.change_plan, ALWAYS - WITHOUT_DATABASE, at=running),
    Move(actions.add_customer, ALWAYS - WITHOUT_DATABASE, at=running, weight=0.7),
]
