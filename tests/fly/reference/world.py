"""The deployment of an ordinary day at the reference size, and the moves that concern many customers."""

import contextlib
import shutil
import threading
import time
from argparse import Namespace
from pathlib import Path

from day.sales import PlanChange, Sales
from day.traffic import Purpose, Request
from day.world import World
from kit import customers
from kit.customers import FIRST_PLAN
from kit.database import Database
from kit.fly.machines import Machine
from kit.workplace import Workplace

from reference import configuration, operations
from reference.callers import PAGES, Callers, require_served, send_all

SIGN_UPS = 10
# New addresses per second in all regions together, so that those of a month arrive within minutes.
ADDRESSES_PER_S = 2_500
# Seconds between two scrapes of the metrics, as on Fly.io.
SCRAPE_INTERVAL_S = 15


class ReferenceWorld(World):
    responses_outlast_drain = True

    def __init__(self, place: Workplace, options: Namespace, moves: int):
        self.place = place
        self.options = options
        super().__init__(place.folder, options, moves, place.cgroup)
        self.app.volumes = place.disk
        self.app.is_throttled = options.throttle
        self.shop_routes.remove("paid")
        configuration.start_api(place.folder)

        # The least active customers serve the laws as probes.
        self.sales = Sales(self.traffic.customers)
        probes = len(self.fresh_customers)
        self.fresh_customers = self.traffic.customers[-probes:]
        del self.traffic.customers[-probes:]

        self.callers = Callers(options.seed)
        # The number of the present day, from 0.
        self.day = 0

    def create_database(self, folder: Path) -> Database:
        backup = customers.backup_with(self.options.customers, configuration.declarative(), self.place, self.app)
        return self.place.create_database(self.app, backup)

    def import_entities(self) -> None:
        """The database has them already."""

    def open(self) -> None:
        super().open()
        threading.Thread(target=self.scrape, daemon=True).start()

    def audited_machines(self) -> list[Machine]:
        """Only one, because comparing all statements takes seconds."""
        return [self.machine_of_the_day()]

    def machine_of_the_day(self) -> Machine:
        return self.in_order()[self.day % len(self.machines)]

    def scrape(self) -> None:
        (metrics,) = self.app.config["metrics"]
        while True:
            time.sleep(SCRAPE_INTERVAL_S)
            for machine in self.in_order():
                # The Machine may be stopping.
                with contextlib.suppress(OSError):
                    machine.probe(metrics, SCRAPE_INTERVAL_S)

    def generated_keys(self) -> int:
        return int(self.options.customers) - sum(name.startswith(customers.name("")) for name in self.traffic.revoked)


def customers_call(world: ReferenceWorld) -> None:
    """Each customer calls on one of the days. Half as many calls follow Zipf's law. New pages fill the caches."""
    callers = world.callers
    ranked = world.traffic.customers
    in_turn = ranked[world.day :: world.options.days]
    calls = [callers.paid(customer) for customer in in_turn] + [callers.paid_by_one_of(ranked) for _ in in_turn[::2]]
    for answer in send_all(world.machines, calls):
        number = next(world.traffic.numbers)
        request = Request(
            number, answer.machine, answer.call.customer, "paid", Purpose.BYSTANDER, set(), answer.sent_at
        )
        request.ended_at = answer.ended_at
        request.status = answer.status
        world.traffic.requests.append(request)

    pages = [callers.page() for _ in range(PAGES * len(world.machines))]
    require_served(send_all(world.machines, pages))


def visitors_come(world: ReferenceWorld) -> None:
    """Completes the day's part of the addresses."""
    due = world.options.addresses * (world.day + 1) // world.options.days
    visits = [world.callers.visit() for _ in range(due - world.callers.addresses)]
    for first in range(0, len(visits), ADDRESSES_PER_S):
        next_at = time.monotonic() + 1
        require_served(send_all(world.machines, visits[first : first + ADDRESSES_PER_S]))
        time.sleep(max(0, next_at - time.monotonic()))


def customers_sign_up(world: ReferenceWorld) -> None:
    """Each key must work on all nodes once its write is confirmed."""
    machine = world.in_order()[0]
    for number in range(SIGN_UPS):
        customer = f"newcomer-{world.day}-{number}"
        began_at = time.time()
        customers.sign_up(machine, customer)
        world.bulk_writes += 3
        world.sales.plans[customer] = [PlanChange(FIRST_PLAN, began_at, time.time())]
        world.traffic.customers.append(customer)
        for other in world.machines:
            world.traffic.send(other, customer, "paid", Purpose.BYSTANDER)


def restore(world: ReferenceWorld) -> None:
    backup = world.database.server.back_up()
    operations.lose_a_write(world.database, backup, world.in_order())
    shutil.rmtree(backup)


def export(world: ReferenceWorld) -> None:
    operations.export_by_api(world.machine_of_the_day(), world.generated_keys())
    operations.export_by_command(world.in_order()[0], world.generated_keys())


def dump(world: ReferenceWorld) -> None:
    keys = int(world.database.sql("SELECT count(*) FROM keyauth_credentials"))
    operations.dump(world.options.deck, world.machine_of_the_day(), keys)
