"""What the moves so far have done to the cluster. The plan selects moves by it, and the laws their expectations."""

from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Self

FIRST_REGIONS = ("fra", "iad", "syd")
REGIONS = (*FIRST_REGIONS, "ams")


class State(Enum):
    """The cluster has one fault at a time. Other moves go on meanwhile."""

    CALM = auto()
    # All Machines but one have stopped regularly.
    ASLEEP = auto()
    DATABASE_STOPPED = auto()
    DATABASE_SILENT = auto()
    LINK_CUT = auto()
    PARTITIONED = auto()
    DISK_HANGING = auto()
    # A Machine was killed, and can start again.
    CRASHED = auto()
    # Machines were destroyed by force, and their nodes are still members.
    DESTROYED = auto()
    # Dead nodes were removed, and their rights are still on their volumes.
    REMOVED = auto()


HEALTHY = {State.CALM, State.ASLEEP}
WITHOUT_DATABASE = {State.DATABASE_STOPPED, State.DATABASE_SILENT}
WITH_DEAD_NODES = {State.CRASHED, State.DESTROYED}


@dataclass(frozen=True)
class Situation:
    state: State = State.CALM
    # The regions in which a Machine runs.
    running: tuple[str, ...] = FIRST_REGIONS
    # The regions whose Machine is stopped or destroyed, and whose volume may be used again.
    absent: tuple[str, ...] = ()
    # The region of the move with which the state began.
    place: str = ""
    # Whether Machines have stopped or started since that move.
    has_restarts: bool = False

    @property
    def unused(self) -> tuple[str, ...]:
        return tuple(region for region in REGIONS if region not in self.running)

    @property
    def link(self) -> tuple[str, str]:
        """The ends of the link that is cut."""
        return self.place, self.running[self.running.index(self.place) - 1]

    def others(self, region: str) -> tuple[str, ...]:
        return tuple(other for other in self.running if other != region)

    def with_region(self, region: str) -> Self:
        return replace(self, running=(*self.running, region))

    def without_region(self, region: str) -> Self:
        return replace(self, running=self.others(region))

    def with_absent(self, region: str) -> Self:
        return replace(self, running=self.others(region), absent=(region,))

    def with_only(self, region: str) -> Self:
        return replace(self, running=(region,), absent=self.others(region))

    def with_all_back(self, _: str) -> Self:
        return replace(self, running=self.running + self.absent, absent=())

    def without_absent(self, _: str) -> Self:
        return replace(self, absent=())
