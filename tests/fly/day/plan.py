"""Turns a seed, or a list of names, into the steps of a day. Pure."""

from dataclasses import dataclass, replace
from random import Random

from day.moves import MOVES, Move
from day.situation import FIRST_REGIONS, HEALTHY, Situation, State

# Factors for the weights of moves that end a fault, and of those that bring a small cluster back to its size.
MEND_FACTOR = 4
GROWTH_FACTOR = 12
AT_FIRST = Situation()


@dataclass(frozen=True)
class Step:
    move: Move
    region: str
    before: Situation

    def __str__(self) -> str:
        return f"{self.move.name}:{self.region}" if self.region else self.move.name

    @property
    def after(self) -> Situation:
        after = self.move.regions(self.before, self.region)
        if self.move.leads_to:
            return replace(after, state=self.move.leads_to, place=self.region, has_restarts=False)
        return replace(after, has_restarts=after.has_restarts or self.move.restarts)

    @property
    def is_mend(self) -> bool:
        return self.before.state != State.CALM and self.move.leads_to is not None

    @property
    def affects_nodes(self) -> bool:
        return self.move.restarts or self.move.leads_to is not None

    @property
    def costs_the_minute(self) -> bool:
        """Whether a strict limit per minute may lack rights until new shares apply."""
        if self.move.is_abrupt:
            return True
        if self.is_mend:
            return self.before.has_restarts
        is_alone = len(self.after.running) == 1
        return self.move.restarts and (is_alone or self.before.state not in HEALTHY)

    @property
    def weight(self) -> float:
        weight = self.move.weight / len(self.move.at(self.before))
        if self.is_mend:
            return weight * MEND_FACTOR
        if len(self.before.running) < len(self.after.running) <= len(FIRST_REGIONS):
            return weight * GROWTH_FACTOR
        return weight


def from_seed(seed: int, length: int, situation: Situation = AT_FIRST) -> list[Step]:
    """Returns `length` random steps, followed by the mends of a fault that is left."""
    random = Random(seed)
    steps: list[Step] = []
    while len(steps) < length or situation.state != State.CALM:
        choices = [step for step in possible(situation) if len(steps) < length or step.is_mend]
        steps += random.choices(choices, [step.weight for step in choices])
        situation = steps[-1].after
    return steps


def from_names(names: list[str], situation: Situation = AT_FIRST) -> list[Step]:
    """Returns the steps with names such as `crash:syd`. A name without a region gets the first that is possible."""
    steps: list[Step] = []
    for name in names:
        choices = possible(situation)
        matching = [step for step in choices if name in [str(step), step.move.name]]
        if not matching:
            raise ValueError(f"move {len(steps) + 1} cannot be {name}: choose from {', '.join(map(str, choices))}")
        steps.append(matching[0])
        situation = steps[-1].after
    return steps


def possible(situation: Situation) -> list[Step]:
    moves = [move for move in MOVES if situation.state in move.during]
    return [Step(move, region, situation) for move in moves for region in move.at(situation)]
