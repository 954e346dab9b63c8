"""Sends many requests at little cost: on lasting connections, and several at once on each."""

import re
import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from random import Random
from typing import NamedTuple, TypeVar

from clients import HOST
from day.configuration import CROWD, key_of
from day.traffic import NO_RESPONSE
from machines import Machine

from reference.configuration import PAGE_BYTES, paid_routes

# Fewer requests than a node allows on one connection.
CONNECTION_REQUESTS = 2000
PIPELINE_DEPTH = 25
CONNECTIONS_PER_MACHINE = 2
TIMEOUT_S = 30
# So many pages exceed the cache of any Machine of up to 512 MB.
PAGES = (40 << 20) // PAGE_BYTES
PAID_ROUTES = paid_routes()
CONTENT_LENGTH = re.compile(rb"\ncontent-length: (\d+)", re.IGNORECASE)

Item = TypeVar("Item")


class Call(NamedTuple):
    customer: str
    path: str
    # The number of the client's address in 10.0.0.0/8.
    address: int

    def encode(self) -> bytes:
        address = socket.inet_ntoa((10 << 24 | self.address).to_bytes(4))
        fields = f"Host: {HOST}\r\napikey: {key_of(self.customer)}\r\nFly-Client-IP: {address}"
        return f"GET {self.path} HTTP/1.1\r\n{fields}\r\n\r\n".encode()


class Outcome(NamedTuple):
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
        return self.call(customer, f"/{self.by_zipf(PAID_ROUTES)}")

    def page(self) -> Call:
        return self.call(CROWD, f"/catalog/{self.addresses}")

    def visit(self) -> Call:
        return self.call(CROWD, "/welcome")

    def by_zipf(self, ranked: Sequence[Item]) -> Item:
        """The logarithm of the rank is uniform."""
        rank: float = (len(ranked) + 1) ** self.random.random()
        return ranked[int(rank) - 1]


def send_all(machines: Sequence[Machine], calls: Sequence[Call]) -> list[Outcome]:
    """Divides the calls equally among the Machines, and sends them as fast as these respond."""

    def send_part(index: int) -> list[Outcome]:
        return list(send(machines[index % len(machines)], calls[index::parts], PIPELINE_DEPTH))

    parts = len(machines) * CONNECTIONS_PER_MACHINE
    with ThreadPoolExecutor(parts) as pool:
        return [outcome for part in pool.map(send_part, range(parts)) for outcome in part]


def send(machine: Machine, calls: Iterable[Call], depth: int) -> Iterator[Outcome]:
    """Sends `depth` calls at a time. Ends after the first call that gets no response."""
    remaining = iter(calls)
    batch = list(islice(remaining, depth))
    while batch:
        sent_at = time.time()
        try:
            with socket.create_connection((machine.ipv4, 8000), TIMEOUT_S) as connection:
                responses = statuses(connection)
                for _ in range(CONNECTION_REQUESTS // depth):
                    sent_at = time.time()
                    connection.sendall(b"".join(map(Call.encode, batch)))
                    for call in batch:
                        yield Outcome(call, machine, next(responses), sent_at, time.time())
                    if not (batch := list(islice(remaining, depth))):
                        return
        except OSError:
            yield Outcome(batch[0], machine, NO_RESPONSE, sent_at, time.time())
            return


def statuses(connection: socket.socket) -> Iterator[int]:
    """Reads responses, which must have the field Content-Length."""
    received = bytearray()

    def receive() -> None:
        piece = connection.recv(1 << 16)
        if not piece:
            raise ConnectionError("the node has closed the connection")
        received.extend(piece)

    while True:
        while (head_len := received.find(b"\r\n\r\n")) < 0:
            receive()
        length = CONTENT_LENGTH.search(received, 0, head_len)
        assert length, f"a response has no length: {received[:head_len]!r}"
        end = head_len + 4 + int(length[1])
        while len(received) < end:
            receive()
        yield int(received[9:12])
        del received[:end]


def require_served(outcomes: Sequence[Outcome]) -> None:
    if failed := [outcome for outcome in outcomes if outcome.status != 200]:
        first = failed[0]
        raise AssertionError(f"{len(failed)} requests failed; {first.call} at {first.machine} got {first.status}")
