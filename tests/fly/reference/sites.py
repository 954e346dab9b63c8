"""Deployments for measurements: a copy of a generated database, and Machines whose memory is enforced."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from day.situation import FIRST_REGIONS
from kit import customers
from kit.fly import gauges
from kit.fly.admin import read, secrets, start_cluster
from kit.fly.gauges import MB, OPERATION_S
from kit.fly.machines import Machine
from kit.processes import at_once
from kit.workplace import Workplace

from reference import configuration
from reference.configuration import Document


class Host:
    """What all sites share. Only one site runs at a time."""

    def __init__(self, place: Workplace, program: Path):
        self.place = place
        self.app = place.create_app(program)
        # Nothing sends requests to a node that stops.
        self.app.config["env"]["TIDEGATE_DRAIN_DELAY"] = "0"
        self.peaks = gauges.Peaks(self.app)
        configuration.start_api(place.folder)


class Site:
    def __init__(self, host: Host, count: int, document: Document, memory_mb: int, nodes: int = 1):
        """Creates the database with `count` customers, and stopped Machines."""
        self.app = host.app
        self.customers = customers.names(count)
        self.memory_mb = memory_mb
        self.backup = customers.backup_with(count, document, host.place, self.app)
        self.database = host.place.create_database(self.app, self.backup)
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
            start_cluster(self.machines, OPERATION_S)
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
                if machine.is_started:
                    machine.kill()

    def problems(self) -> set[str]:
        """Returns the codes of the problems of all nodes."""
        return {problem["code"] for machine in self.machines for problem in read(machine, "/cluster")["problems"]}
