"""Sends the requests of customers to each Machine in service, and records them for the laws."""

import contextlib
import itertools
import threading
import time
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from enum import Enum, auto
from random import Random
from typing import Any, NamedTuple

from kit.calls import CALL_ERRORS, HOST, NO_RESPONSE, Endpoint
from kit.customers import by_zipf, key_of
from kit.fly.machines import Machine

from day.configuration import READERS

# Seconds between two requests of the steady traffic, which uses these routes in turn.
INTERVAL_S = 0.4
ROUTES = ["shared", "minute", "writes", "paid", "month", "shared", "writes", "echo", "paid"]
# Each of these requests is followed by one for this cached document. This part of them are writes.
NEWS = "/news"
NEWS_WRITES = 0.05


class Purpose(Enum):
    # A customer below all limits.
    BYSTANDER = auto()
    # A key whose revocation is confirmed.
    REVOKED = auto()
    # The sender judges the response.
    PROBE = auto()


class Excuse(Enum):
    """A reason for which the request of a bystander may fail."""

    RIGHTS_OUT_OF_REACH = auto()
    SERVICE_HANGS = auto()
    # Fly's proxy would try another Machine.
    NOT_IN_SERVICE = auto()


@dataclass
class Request:
    number: int
    machine: Machine
    customer: str
    route: str
    purpose: Purpose
    # Those that applied when the request began or ended.
    excuses: set[Excuse]
    sent_at: float
    ended_at: float = 0
    status: int = NO_RESPONSE
    body: Any = None
    # The path below that of the route.
    document: str = ""
    cache_status: str | None = None
    cache_key: str | None = None

    def __str__(self) -> str:
        sent = time.strftime("%X", time.gmtime(self.sent_at))
        path = f"/{self.route}{self.document}"
        return f"{path} of {self.customer} at {self.machine}, sent at {sent}, got {self.status} {self.body}"


class Change(NamedTuple):
    """A new version of a document, whose purge or write a node has confirmed."""

    document: str
    version: int
    machine: Machine
    confirmed_at: float
    is_write: bool

    def __str__(self) -> str:
        return f"the {'write' if self.is_write else 'purge'} for version {self.version} at {self.machine}"


class Traffic:
    def __init__(self, seed: int, machines: list[Machine], customers: list[str], strict_limits: dict[str, int]):
        self.random = Random(seed)
        self.machines = machines
        # The most active first.
        self.customers = customers
        self.revoked: list[str] = []
        self.strict_limits = strict_limits
        self.strict_uses: Counter[tuple[str, str, int]] = Counter()
        self.excuses: set[Excuse] = set()

        self.numbers = itertools.count()
        # In the order in which they have ended.
        self.requests: list[Request] = []
        self.judged: Counter[Purpose] = Counter()
        self.unjudged_reads: deque[Request] = deque()
        self.changes: list[Change] = []

        self.senders = ThreadPoolExecutor(64)
        self.pending: list[Future[Any]] = []
        self.sending = threading.Lock()

    def begin(self) -> None:
        threading.Thread(target=self.flow, daemon=True).start()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """No request of the steady traffic is in progress while the block runs."""
        with self.sending:
            while self.pending:
                self.pending.pop().result()
            yield

    def send(
        self,
        machine: Machine,
        customer: str,
        route: str,
        purpose: Purpose = Purpose.PROBE,
        document: str = "",
        is_write: bool = False,
        timeout_s: float = 30,
    ) -> Request:
        request = Request(next(self.numbers), machine, customer, route, purpose, set(self.excuses), time.time())
        request.document = document
        headers = {"Host": HOST, "apikey": key_of(customer), "Request-Number": str(request.number)}
        method = "POST" if is_write or route == "writes" else "GET"
        row = request.number if route == "writes" else None
        try:
            response = Endpoint(machine.ipv4, 8000, timeout_s).call(method, f"/{route}{document}", headers, row)
            request.status = response.status
            request.body = response.body
            request.cache_status = response.headers["X-Cache-Status"]
            request.cache_key = response.headers["X-Cache-Key"]
        except CALL_ERRORS as error:
            request.body = repr(error)
            if isinstance(error, ConnectionRefusedError) and not machine.is_in_service:
                request.excuses.add(Excuse.NOT_IN_SERVICE)

        request.ended_at = time.time()
        request.excuses |= self.excuses
        self.requests.append(request)
        return request

    def read(self, machine: Machine, reader: str, document: str) -> Request:
        request = self.send(machine, reader, "documents", Purpose.BYSTANDER, document)
        if request.status == 200:
            self.unjudged_reads.append(request)
        return request

    def read_everywhere(self, documents: Iterable[str]) -> list[Request]:
        """Each reader reads each document at each node."""
        reads = itertools.product(self.machines, READERS, documents)
        return list(self.senders.map(lambda read: self.read(*read), reads))

    def write(self, machine: Machine, reader: str, document: str) -> None:
        request = self.send(machine, reader, "documents", Purpose.BYSTANDER, document, is_write=True)
        if request.status == 200:
            self.changes.append(Change(document, request.body["version"], machine, request.ended_at, is_write=True))

    def try_revoked_keys(self, machine: Machine) -> None:
        for customer in self.revoked:
            self.send(machine, customer, "shared", Purpose.REVOKED)

    def take_unjudged(self, purpose: Purpose) -> list[Request]:
        """Returns the requests that have ended since the last call for this purpose."""
        ended = self.requests[self.judged[purpose] :]
        self.judged[purpose] += len(ended)
        return [request for request in ended if request.purpose == purpose]

    def take_unjudged_reads(self) -> Iterator[Request]:
        while self.unjudged_reads:
            yield self.unjudged_reads.popleft()

    def flow(self) -> None:
        for route in itertools.cycle(ROUTES):
            time.sleep(INTERVAL_S)
            with self.sending:
                self.submit(route)

    def submit(self, route: str) -> None:
        machines = [machine for machine in self.machines if machine.is_in_service]
        if not machines:
            return
        machine = self.random.choice(machines)

        customer = by_zipf(self.random, self.customers)
        if route in self.strict_limits and not self.count_strict_use(customer, route):
            route = "shared"
        self.pending.append(self.senders.submit(self.send, machine, customer, route, Purpose.BYSTANDER))

        use = self.write if self.random.random() < NEWS_WRITES else self.read
        self.pending.append(self.senders.submit(use, machine, self.random.choice(READERS), NEWS))

    def count_strict_use(self, customer: str, period: str) -> bool:
        """Returns whether the customer stays within half of the limit, which leaves room for lost leases."""
        window = int(time.time() // 60) if period == "minute" else 0
        self.strict_uses[customer, period, window] += 1
        return self.strict_uses[customer, period, window] <= self.strict_limits[period] // 2
