"""The record of the plans and credits that customers have got, and of the statements that were final."""

from typing import Any, NamedTuple

from kit import clock
from kit.clock import Month
from kit.customers import FIRST_PLAN

# Seconds in which a node records a confirmed change for the statements.
RECORDING_S = 1


class PlanChange(NamedTuple):
    plan: str
    began_at: float
    confirmed_at: float


class Credit(NamedTuple):
    customer: str
    amount: int
    # The start of its month, as the node has answered.
    window_start: int


class Sales:
    def __init__(self, subscribers: list[str]):
        self.ending_month = clock.month(0)
        self.next_month = clock.month(1)
        # When the first deployment was complete. On a busy host, the month may have ended before.
        self.opened_at = 0.0
        self.plans = {customer: [PlanChange(FIRST_PLAN, 0, 0)] for customer in subscribers}
        self.credits: list[Credit] = []
        # The rows of the ending month by customer, as a node has first shown them as final.
        self.final_rows: dict[str, dict[str, Any]] = {}

    def last_plans(self, customer: str, month: Month) -> set[str]:
        """Returns the plan at the end of a month, or both if it changed just then."""
        plans: set[str] = set()
        for change in self.plans[customer]:
            if change.confirmed_at + RECORDING_S < month.end:
                plans.clear()
            if change.began_at < month.end:
                plans.add(change.plan)
        return plans

    def subscribers(self, month: Month) -> tuple[set[str], set[str]]:
        """Returns the customers who must have a statement of a month, and those who may have one."""
        firsts = [(customer, changes[0]) for customer, changes in self.plans.items()]
        sure = {customer for customer, first in firsts if first.confirmed_at + RECORDING_S < month.end}
        return sure, {customer for customer, first in firsts if first.began_at < month.end}

    def credited(self, customer: str, month: Month) -> int:
        return sum(it.amount for it in self.credits if (it.customer, it.window_start) == (customer, month.start))
