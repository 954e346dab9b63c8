"""Deployments for measurements: a copy of a generated database, and Machines whose memory is enforced."""

import contextlib
import http.client
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Self

from admin import read, secrets
from clients import create_certificate
from database import Database
from day.situation import FIRST_REGIONS
from day.world import at_once, member_states
from host import seconds, wait_for
from machines import App, Machine
from network import Network

from reference import configuration, customers, gauges
from reference.configuration import Document
from reference.gauges import MB, OPERATION_S
from reference.workplace import Workplace

POLL_INTERVAL_S = 0.1


class Host:
    """What all sites share. Only one site runs at a time."""

    def __init__(self, place: Workplace, program: Path):
        self.place = place
        self.app = App(place.folder, Network(), program, cgroup=place.cgroup)
        self.app.volumes = place.disk
        self.app.is_throttled = False
        # Nothing sends requests to a node that stops.
        self.app.config["env"]["TIDEGATE_DRAIN_DELAY"] = "0"
        self.peaks = gauges.Peaks(self.app)
        create_certificate(place.disk)
        configuration.start_api(place.folder)


class Site:
    def __init__(self, host: Host, count: int, document: Document, memory_mb: int, nodes: int = 1):
        """Creates the database with `count` customers, and stopped Machines."""
        self.app = host.app
        self.customers = [customers.name(number) for number in range(count)]
        self.memory_mb = memory_mb
        self.backup = customers.backup_with(count, document, host.place, self.app)
        self.database = Database(host.place.disk, self.app.network, next(self.app.numbers), "fra", self.backup)
        self.secrets = secrets(self.database.url)
        self.machines = [Machine(self.app, region) for region in FIRST_REGIONS[:nodes]]

    @contextlib.contextmanager
    def running(self, memory_mb: int | None = None, cpus: int = 2) -> Iterator[Machine]:
        """Keeps all nodes running, and yields the first when all have settled. After an error, they are killed."""
        self.app.secrets = self.secrets
        self.app.cpus = cpus
        memory_bytes = (memory_mb or self.memory_mb) * MB
        self.app.image.set_memory(memory_bytes)
        try:
            for machine in self.machines:
                gauges.cgroup_of(machine).limit_memory(memory_bytes)
            self.machines[0].start(OPERATION_S)
            at_once(lambda machine: machine.start(OPERATION_S), self.machines[1:])
            wait_for("the nodes form a cluster", self.is_cluster)
            at_once(gauges.settle, self.machines)

            yield self.machines[0]

            at_once(gauges.require_alive, self.machines)
            at_once(Machine.stop, self.machines)
        except Exception as error:
            for machine in self.machines:
                if gauges.cgroup_of(machine).kills():
                    error.add_note(f"a process of {machine} was killed for lack of memory")
            raise
        finally:
            for machine in self.machines:
                if machine.ipv6 in self.app.network.resolver.instances:
                    machine.kill()

    def is_cluster(self) -> bool:
        alive = {machine.id: "alive" for machine in self.machines}
        return all(member_states(machine) == alive for machine in self.machines)

    def problems(self) -> set[str]:
        """Returns the codes of the problems of all nodes."""
        return {problem["code"] for machine in self.machines for problem in read(machine, "/cluster")["problems"]}

    def remove(self) -> None:
        self.database.destroy()
        shutil.rmtree(self.database.folder)


@contextlib.contextmanager
def throttled(machine: Machine, quota_us: int) -> Iterator[None]:
    cgroup = gauges.cgroup_of(machine)
    cgroup.limit_cpu(quota_us)
    try:
        yield
    finally:
        cgroup.limit_cpu(None)


class Poller:
    """Repeats a request while its block runs."""

    def __init__(self, request: Callable[[], int]):
        """`request` returns a status."""
        self.request = request
        self.count = 0
        self.failures = 0
        self.slowest_s = 0.0
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.poll, daemon=True)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.thread.join()

    def poll(self) -> None:
        while not self.ended.wait(POLL_INTERVAL_S):
            began = time.monotonic()
            try:
                self.failures += self.request() != 200
            except (OSError, http.client.HTTPException):
                self.failures += 1
            self.count += 1
            self.slowest_s = max(self.slowest_s, time.monotonic() - began)


def health_checks(machine: Machine) -> Poller:
    """The check of fly.toml with its time limit, but far more often."""
    check = machine.app.config["checks"]["ready"]
    return Poller(lambda: machine.probe(check, seconds(check["timeout"]))[0])
