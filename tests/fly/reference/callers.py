"""Makes up the calls of many customers and visitors, and sends them as fast as the nodes respond."""

import contextlib
import itertools
import time
from collections.abc import Iterable, Sequence
from random import Random
from typing import NamedTuple

from day.configuration import CROWD
from kit.calls import NO_RESPONSE, TIMEOUT_S
from kit.customers import by_zipf, key_of
from kit.fly.machines import Machine
from kit.load.client import Client, from_address
from kit.load.exchange import Request
from kit.load.pace import closed_load, in_background, joined

from reference.configuration import PAGE_BYTES, paid_routes

CLIENTS_PER_MACHINE = 4
# So many pages exceed the cache of any Machine of up to 512 MB.
PAGES = (40 << 20) // PAGE_BYTES
PAID_ROUTES = paid_routes()


class Call(NamedTuple):
    customer: str
    path: str
    # The number of the client's address in 10.0.0.0/8.
    address: int

    @property
    def fields(self) -> tuple[tuple[str, str], ...]:
        return ("apikey", key_of(self.customer)), from_address(self.address)


class Answer(NamedTuple):
    call: Call
    machine: Machine
    status: int
    sent_at: float
    ended_at: float


class Callers:
    """Makes up calls, each from a new address."""

    def __init__(self, seed: int):
        self.random = Random(seed)
        self.addresses = 0

    def call(self, customer: str, path: str) -> Call:
        self.addresses += 1
        return Call(customer, path, self.addresses)

    def paid(self, customer: str) -> Call:
        return self.call(customer, f"/{by_zipf(self.random, PAID_ROUTES)}")

    def paid_by_one_of(self, ranked: Sequence[str]) -> Call:
        return self.paid(by_zipf(self.random, ranked))

    def page(self) -> Call:
        return self.call(CROWD, f"/catalog/{self.addresses}")

    def visit(self) -> Call:
        return self.call(CROWD, "/welcome")


def send_all(machines: Sequence[Machine], calls: Sequence[Call]) -> list[Answer]:
    """Divides the calls equally among the Machines."""
    parts = [send(machine, calls[index :: len(machines)]) for index, machine in enumerate(machines)]
    return in_background(joined(parts)).result()


async def send(machine: Machine, calls: Iterable[Call], clients: int = CLIENTS_PER_MACHINE) -> list[Answer]:
    """Ends after the first call that gets no whole response, because a hung node would let each time out."""
    is_responding = True

    async def send_one(call: Call) -> Answer:
        nonlocal is_responding
        sent_at = time.time()
        outcome = await client.send(Request(call.path, call.fields, timeout_s=TIMEOUT_S))
        if outcome.failure and outcome.status < 300:
            is_responding = False
            return Answer(call, machine, NO_RESPONSE, sent_at, time.time())
        return Answer(call, machine, outcome.status, sent_at, time.time())

    with contextlib.closing(Client(machine.ipv4)) as client:
        return await closed_load(send_one, itertools.takewhile(lambda _: is_responding, calls), clients)


def require_served(answers: Sequence[Answer]) -> None:
    if failed := [answer for answer in answers if answer.status != 200]:
        first = failed[0]
        raise AssertionError(f"{len(failed)} requests failed; {first.call} at {first.machine} got {first.status}")
