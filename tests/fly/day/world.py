"""The deployment of one day, and the record of what has happened to it."""

import math
import time
from argparse import Namespace
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import NamedTuple

from kit.customers import names
from kit.database import Database
from kit.fly.admin import EVERYWHERE, create, member_states, read, secrets
from kit.fly.cgroups import Cgroup
from kit.fly.machines import App, Machine
from kit.network import Network
from kit.processes import at_once, wait_for
from kit.services.threaded import Server, echo
from shop import ShopMachine

from day import configuration
from day.crowd import Crowd
from day.library import Library
from day.open_responses import OpenResponses
from day.orders import Orders
from day.sales import Sales
from day.situation import FIRST_REGIONS, REGIONS, Situation
from day.traffic import Request, Traffic

# The counts of this many seconds before a crash may be lost.
UNREPORTED_S = 5
# Maximum number of customers whose strict limits the laws use up after one move.
PROBES_PER_MOVE = 5


class Crash(NamedTuple):
    machine: Machine
    at: float

    def may_have_lost(self, request: Request) -> bool:
        is_recent = request.sent_at <= self.at <= request.ended_at + UNREPORTED_S
        return request.machine is self.machine and is_recent


@dataclass
class Cut:
    """A time in which the network dropped the packets between these pairs of regions."""

    links: set[tuple[str, str]]
    # Whether there was no path through a third node either.
    is_partition: bool
    began_at: float
    ended_at: float = math.inf


class UsedCustomer(NamedTuple):
    """A customer who has spent a part of the strict monthly limit."""

    name: str
    spent: int
    earlier_lost_leases: int


class World:
    """All times are Unix times, because the windows of limits are."""

    # Whether open responses stay until a stopping node cuts them, which adds `drain_timeout` to each stop.
    responses_outlast_drain = False

    def __init__(self, folder: Path, options: Namespace, moves: int, cgroup: Cgroup | None):
        self.random = Random(options.seed)
        # On a busy host, a stopping node may run out of time to give up its share in the next minute.
        self.is_host_busy: bool = options.busy_host
        # Factor for the times in which nodes must react.
        self.patience = 4 if self.is_host_busy else 1
        self.strict_limits = {"minute": configuration.MINUTE_LIMIT, "month": int(options.monthly_limit)}

        self.network = Network()
        Server(self.network.add_server("echo.internal", "fra"), 8080, echo)
        self.shop = {region: ShopMachine(self.network, number, region) for number, region in enumerate(FIRST_REGIONS)}
        self.library = Library(self.network, "iad")
        # An open response takes a socket of its client, and one of its service.
        self.crowd = Crowd(reserved_files=2 * options.open_responses * len(REGIONS))
        self.open_responses = OpenResponses(options.open_responses, self.crowd.failures, self.responses_outlast_drain)
        self.orders = Orders()
        self.app = App(folder, self.network, options.program, cgroup=cgroup)
        self.database = self.create_database(folder)
        self.app.secrets = secrets(self.database.url)

        # The Machines that run, and those of `Situation.absent`.
        self.machines = self.app.machines
        self.absent: list[Machine] = []
        customers = names(options.customers)
        self.traffic = Traffic(options.seed, self.machines, customers, self.strict_limits)
        self.fresh_customers = [f"probe-{number}" for number in range(PROBES_PER_MOVE * (moves + 1))]
        self.used_customer: UsedCustomer | None = None
        self.sales = Sales(customers + self.fresh_customers)

        # During a move, this is the situation to which it leads.
        self.situation = Situation()
        self.moved_at = 0.0
        # The end of the last move that has affected the nodes, and whether strict limits were measured since.
        self.disturbed_at = 0.0
        self.are_rights_measured = False
        # The start of the first minute in which the latest shares apply.
        self.shares_apply_at = 0.0
        # When each node has left or was removed, by its id.
        self.departures: dict[str, float] = {}
        self.crashes: list[Crash] = []
        self.cuts: list[Cut] = []
        # The documents that moves have changed.
        self.revised: list[str] = []
        self.starts: list[Machine] = []
        self.lost_leases = 0
        self.has_reclaimed = False
        self.shop_routes = set(configuration.SHOP_ROUTES)
        # The writes of the Admin API beyond the few of each move.
        self.bulk_writes = 0

    def create_database(self, folder: Path) -> Database:
        return Database(folder, self.network, 1, "fra")

    def import_entities(self) -> None:
        self.app.import_entities(configuration.declarative(self.traffic.customers + self.fresh_customers))

    def open(self) -> None:
        """Deploys the gateway in three regions, and begins the traffic."""
        self.app.release()
        self.import_entities()

        first, *others = (Machine(self.app, region) for region in FIRST_REGIONS)
        self.start(first)
        at_once(self.start, others)
        for machine in self.machines:
            self.await_state(machine, "alive")

        for period, limit in self.strict_limits.items():
            create(first, f"/routes/{period}/plugins{EVERYWHERE}", **configuration.strict_limit(period, limit))
        wait_for("the strict limits have their rights", lambda: all(map(self.has_all_rights, self.strict_limits)), 1)
        self.sales.opened_at = time.time()
        self.traffic.begin()

    def machine_in(self, region: str) -> Machine:
        (machine,) = (machine for machine in self.machines if machine.region == region)
        return machine

    def in_order(self) -> list[Machine]:
        """Returns the running Machines in an order that does not depend on which has started faster."""
        return sorted(self.machines, key=lambda machine: machine.number)

    def any_machine(self) -> Machine:
        return self.random.choice(self.in_order())

    def audited_machines(self) -> list[Machine]:
        """Returns the Machines whose statements the laws read after a move."""
        return self.machines

    def start(self, machine: Machine) -> None:
        machine.start()
        self.traffic.try_revoked_keys(machine)
        self.open_responses.begin(machine)
        self.machines.append(machine)
        self.starts.append(machine)
        self.departures.pop(machine.id, None)

    def stop(self, machine: Machine) -> None:
        self.open_responses.excuse(machine)
        machine.stop()
        self.machines.remove(machine)
        self.departures[machine.id] = time.time()

    def kill(self, machine: Machine) -> None:
        self.open_responses.excuse(machine)
        machine.kill()
        self.machines.remove(machine)
        self.absent.append(machine)
        self.crashes.append(Crash(machine, time.time()))
        self.lost_leases += 1

    def cut(self, links: set[tuple[str, str]], is_partition: bool) -> None:
        self.cuts.append(Cut(links, is_partition, time.time()))
        self.network.cut_links = links

    def await_state(self, member: Machine, state: str) -> None:
        """Waits until all running nodes list a member with this state."""

        def holds() -> bool:
            return all(member_states(machine).get(member.id) == state for machine in self.machines)

        wait_for(f"all nodes list {member} as {state}", holds, 1)

    def has_all_rights(self, period: str) -> bool:
        """Whether the nodes report the whole of a strict limit for a customer who has used nothing."""
        (counter,) = read(self.machines[0], f"/consumers/{self.fresh_customers[0]}/usage?route={period}")["data"]
        return bool(counter["remaining"] == self.strict_limits[period])

    def deadline(self, seconds: float) -> float:
        """Returns the time by which the nodes must have reacted to the last move."""
        return self.moved_at + seconds * self.patience
