"""Compares the statements with the plans, the credits, and what the shop has received. A final row never changes."""

import csv
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from kit.clock import Month
from kit.fly.admin import read
from kit.fly.machines import Machine
from kit.processes import at_once

from day.configuration import PLANS, PRICE
from day.laws.numbers import AGREEMENT_S, Tally
from day.situation import HEALTHY, State
from day.world import World

# Seconds by which the clock of the cluster may differ from that of its Machines.
SKEW_S = 0.5
PAGE_ROWS = 1000


def statements_equal_what_was_sold(world: World) -> Iterator[str]:
    sales = world.sales
    has_ended = time.time() >= sales.ending_month.end
    months = [sales.ending_month] if sales.opened_at < sales.ending_month.end else []
    violations: list[str] = []

    def check(machine: Machine, month: Month) -> list[str]:
        """Returns the differences that may still pass. A change of a final row is a violation at once."""
        rows = rows_of(machine, month) if len(sales.plans) <= PAGE_ROWS else exported_rows_of(machine, month)
        violations.extend(f"{machine}: {text}" for text in compare_final(world, month, rows))
        return [f"{machine}: {text}" for text in compare(world, month, rows, has_ended and month in months)]

    def await_agreement(machine: Machine) -> None:
        deadline = time.time() + AGREEMENT_S * world.patience
        for month in months + [sales.next_month] * has_ended:
            while (differences := check(machine, month)) and time.time() < deadline:
                time.sleep(0.5)
            violations.extend(differences)

    if world.situation.state in HEALTHY:
        with world.traffic.paused():
            at_once(await_agreement, world.audited_machines())
    elif has_ended and world.situation.state != State.DISK_HANGING:
        check(world.any_machine(), sales.ending_month)
    yield from violations


def rows_of(machine: Machine, month: Month) -> list[dict[str, Any]]:
    rows = []
    path = f"/usage/statements?at={as_text(month.start)}&size={PAGE_ROWS}"
    while path:
        page = read(machine, path)
        # The reasons explain a row that should be final.
        rows += [row if row["final"] else row | {"pending": page["pending"]} for row in page["data"]]
        path = page["next"]
    return rows


def exported_rows_of(machine: Machine, month: Month) -> list[dict[str, Any]]:
    text = read(machine, f"/usage/statements?at={as_text(month.start)}&format=csv")
    rows: list[dict[str, Any]] = list(csv.DictReader(text.splitlines()))
    for row in rows:
        row["final"] = row["final"] == "true"
        row["earlier_plans"] = row["earlier_plans"].split(",") if row["earlier_plans"] else []
        for column in ["included", "credited", "used", "excess"]:
            row[column] = int(row[column])
    return rows


def compare_final(world: World, month: Month, rows: list[dict[str, Any]]) -> Iterator[str]:
    for row in rows:
        if row["final"] and time.time() + SKEW_S < month.end:
            yield f"a row of a running month is final: {row}"
        elif row["final"] and (first := world.sales.final_rows.setdefault(row["username"], row)) != row:
            yield f"a final row has changed from {first} to {row}"


def compare(world: World, month: Month, rows: list[dict[str, Any]], must_be_final: bool) -> Iterator[str]:
    starts_at = as_text(month.start)
    ends_at = as_text(month.end)
    sure, possible = world.sales.subscribers(month)
    listed = {row["username"] for row in rows}
    if len(listed) != len(rows) or not sure <= listed <= possible:
        yield f"{len(sure)} customers have {len(rows)} statements from {starts_at}"
        return

    # A request across the end of the month may count in either. One that has failed may have been sent to the shop.
    paid = [request for request in world.traffic.requests if request.route == "paid"]
    within = [it for it in paid if month.start + SKEW_S < it.sent_at and it.ended_at < month.end - SKEW_S]
    touching = [it for it in paid if month.start - SKEW_S < it.ended_at and it.sent_at < month.end + SKEW_S]
    least = Tally(world, within).least
    most = Tally(world, touching).most

    for row in rows:
        customer = row["username"]
        allowed = {
            "plan": world.sales.last_plans(customer, month),
            "starts_at": [starts_at],
            "ends_at": [ends_at],
            "included": [plan["limit"] for name, plan in PLANS.items() if name == row["plan"]],
            "credited": [world.sales.credited(customer, month)],
            "used": [PRICE * count for count in range(least[customer], most[customer] + 1)],
            "excess": [max(0, row["used"] - row["included"] - row["credited"])],
            "final": {True, must_be_final},
        }
        for member, values in allowed.items():
            if row[member] not in values:
                yield f"{member} is not one of {values}: {row}"


def as_text(unix_s: int) -> str:
    return datetime.fromtimestamp(unix_s, UTC).strftime("%FT%TZ")
