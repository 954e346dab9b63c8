"""Compares what the shop has received with the responses, the shared counters and the report of usage."""

import csv
import time
from collections import Counter
from collections.abc import Iterator

from kit.fly.admin import read
from kit.fly.machines import Machine
from shop import PRIMARY

from day.configuration import CROWD
from day.situation import HEALTHY
from day.traffic import Request
from day.world import World

# Seconds after the end of a fault in which every node must show all requests.
AGREEMENT_S = 15
REFUSALS = [401, 429]


class Tally:
    """The least and the greatest right count of each customer. They differ by failed requests and by crashes."""

    def __init__(self, world: World, requests: list[Request]):
        served = [request for request in requests if request.status == 200]
        kept = [request for request in served if not any(crash.may_have_lost(request) for crash in world.crashes)]
        self.least = Counter(request.customer for request in kept)
        self.most = Counter(request.customer for request in requests if request.status not in REFUSALS)

    def compare(self, source: str, customer: str, count: int) -> Iterator[str]:
        if not self.least[customer] <= count <= self.most[customer]:
            yield f"{source} has {count} for {customer} instead of {self.least[customer]} to {self.most[customer]}"


def counts_equal_what_was_served(world: World) -> Iterator[str]:
    if world.situation.state not in HEALTHY:
        return

    with world.traffic.paused():
        yield from compare_shop(world)

        requests = world.traffic.requests
        metered = Tally(world, requests)
        shared = Tally(world, [request for request in requests if request.route == "shared"])
        deadline = time.time() + AGREEMENT_S * world.patience
        for machine in world.machines:
            while (differences := list(compare_node(machine, metered, shared))) and time.time() < deadline:
                time.sleep(2)
            yield from differences


def compare_shop(world: World) -> Iterator[str]:
    received = set().union(*(machine.received for machine in world.shop.values()))
    rows = Counter(world.shop[PRIMARY].rows)
    for request in world.traffic.requests:
        is_received = str(request.number) in received
        if request.status in REFUSALS and is_received:
            yield f"the shop has received a refused request: {request}"
        if request.status == 200 and request.route in world.shop_routes and not is_received:
            yield f"the shop has not received a request: {request}"

        least = int(request.status == 200 and request.route == "writes")
        if not least <= rows[request.number] <= 1:
            yield f"the primary has stored a write {rows[request.number]} times: {request}"


def compare_node(machine: Machine, metered: Tally, shared: Tally) -> Iterator[str]:
    """Compares the usage of all customers, and the counters of the two most active ones."""
    rows = csv.DictReader(read(machine, "/usage/report?format=csv").splitlines())
    reported = {row["username"]: int(row["requests"]) for row in rows}
    # The requests of the crowd are not recorded.
    for customer in sorted({*reported, *metered.most} - {CROWD}):
        yield from metered.compare(f"the report of {machine}", customer, reported.get(customer, 0))

    for customer, _ in shared.most.most_common(2):
        (counter,) = read(machine, f"/consumers/{customer}/usage?route=shared&period=month")["data"]
        yield from shared.compare(f"the shared counter of {machine}", customer, counter["counted"])
