"""An app and its Machines: what flyctl and Fly.io do with fly.toml and the Dockerfile."""

import itertools
import json
import os
import random
import shlex
import shutil
import signal
import time
import tomllib
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kit.calls import Endpoint, Response
from kit.fly.cgroups import SHARED_CPU_QUOTA_US, Cgroup
from kit.fly.proxy import Proxy
from kit.fly.refusals import RefusedError, machine_size, require_volumes
from kit.host import IS_ROOT, give, seconds, start
from kit.network import RESOLVER, Network
from kit.processes import REPOSITORY, WAIT_S, Process, run, wait_for
from kit.resolver import Instance

# Seconds for which the proxy still sends requests to a Machine that got its stop signal.
PROXY_LAG = 2
# In the image: the library that makes a disk hang, and a folder for each Machine that controls the library.
DISK_FAULTS = "disk-faults"


def read_fly_toml() -> dict[str, Any]:
    return tomllib.loads((REPOSITORY / "fly.toml").read_text())


class Image:
    """The last stage of the Dockerfile, with the programs and libraries of this machine in place of the base image."""

    def __init__(self, root: Path, program: Path, dockerfile: Path, memory_bytes: int):
        self.root = root
        stage = dockerfile.read_text().rsplit("\nFROM ", 1)[1]
        instructions = [line.split(" ", 1) for line in stage.splitlines() if line[:1].isupper()]
        self.env = dict(value.split("=", 1) for name, value in instructions if name == "ENV")
        last = dict(instructions)
        self.user, self.folder = last["USER"], last["WORKDIR"]
        self.entrypoint, self.command = json.loads(last["ENTRYPOINT"]), json.loads(last["CMD"])

        # The program is mounted over an empty file, because a copy of a debug build takes much memory.
        run(REPOSITORY / "packaging/image/lay-out.sh", "/dev/null", root)
        self.set_program(program)
        for name in ["bin", "sbin", "lib", "lib64"]:
            (root / name).symlink_to(f"usr/{name}")
        for name in ["usr/bin", "usr/sbin", "usr/lib", "usr/lib64", "etc/ssl", "dev", "proc"]:
            if Path("/", name).exists():
                (root / name).mkdir()
                run("mount", "--rbind", "--read-only", Path("/", name), root / name)
        (root / "etc/resolv.conf").write_text(f"nameserver {RESOLVER}\n")
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")

        self.set_memory(memory_bytes)
        run("mount", "--bind", root / "meminfo", root / "proc/meminfo")

        (root / DISK_FAULTS).mkdir()
        source = REPOSITORY / "tests/node/storage/disks/faults.c"
        run("cc", "-shared", "-fPIC", "-o", root / DISK_FAULTS / "library.so", source)

        # Machines have the same clock as this process, which a library may have set.
        self.env["LD_PRELOAD"] = os.environ.get("LD_PRELOAD", "")
        for library in map(Path, self.env["LD_PRELOAD"].split()):
            copy = root / library.relative_to("/")
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, copy)

    def set_program(self, program: Path) -> None:
        """Applies to the Machines that start afterwards."""
        run("mount", "--bind", "--read-only", program, self.root / "usr/local/bin/tidegate")

    def set_memory(self, memory_bytes: int) -> None:
        """A node derives the sizes of its tables from the memory that it finds when it starts."""
        (self.root / "meminfo").write_text(f"MemTotal: {memory_bytes >> 10} kB\n")


class Machine:
    # That of the latest start.
    process: Process

    def __init__(self, app: App, region: str, volume: Path | None = None):
        """Creates a stopped Machine, on a new volume or on that of a destroyed Machine."""
        self.app = app
        self.region = region
        self.number = next(app.numbers)
        self.id = f"{0x3D8D9FE0C60180 + self.number:x}"
        self.ipv4, self.ipv6 = app.network.add_machine(self.id, self.number, region)
        # They replace those of the app. Changes apply at the next start.
        self.variables: dict[str, str] = {}
        # Whether the Machine has passed its checks, and Fly's proxy sends requests to it.
        self.is_in_service = False
        # If not, the Machine stands for one that another fly.toml has created, and `volume` is part of its root disk.
        self.has_mount = True

        self.volume = volume or app.volumes / f"volume-{self.id}"
        if not volume:
            self.reset_disk()
        self.disk_fault = app.image.root / DISK_FAULTS / self.id / "fault"
        self.disk_fault.parent.mkdir()

        self.cgroup = app.cgroup.child(self.id) if app.cgroup else None
        if self.cgroup:
            self.cgroup.create()
            self.cgroup.limit_memory(app.memory_bytes)
            self.cgroup.limit_cpu(app.cpus * SHARED_CPU_QUOTA_US if app.is_throttled else None)

    def __str__(self) -> str:
        return f"{self.region}-{self.id}"

    @property
    def is_started(self) -> bool:
        return self.ipv6 in self.app.network.resolver.instances

    def reset_disk(self) -> None:
        """Empties the prefix, as each start of a Machine without a volume does."""
        shutil.rmtree(self.volume, ignore_errors=True)
        self.volume.mkdir()
        give(self.volume, f"{self.app.image.user}:{self.app.image.user}")

    def hang_disk(self) -> None:
        """Blocks the writes of the node to its volume."""
        (mount,) = self.app.config["mounts"]
        self.disk_fault.write_text(f"Hanging\n{mount['destination']}/*")

    def fill_disk(self) -> None:
        """Makes the writes of the node to its volume fail for lack of space."""
        (mount,) = self.app.config["mounts"]
        self.disk_fault.write_text(f"Full\n{mount['destination']}/*")

    def repair_disk(self) -> None:
        self.disk_fault.unlink()

    def enter(self, command: list[str], has_volume: bool = True, user: str | None = None) -> list[str]:
        """Returns the command line that runs a command in this Machine, by default as the image's user."""
        config, image = self.app.config, self.app.image
        user = user or image.user
        as_user = [f"--userspec={user}:{user}", "--groups="] if IS_ROOT else []
        env = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": "/home/kong"} | image.env | config["env"]
        env |= self.app.secrets | {"FLY_APP_NAME": config["app"], "PRIMARY_REGION": config["primary_region"]}
        env |= {"FLY_MACHINE_ID": self.id, "FLY_REGION": self.region, "FLY_PRIVATE_IP": self.ipv6}
        env |= self.variables
        (mount,) = config["mounts"]
        script = shlex.join(["mount", "--bind", str(self.volume), f"{image.root}{mount['destination']}"])
        return [
            *["nsenter", f"--net=/run/netns/{self.id}", "unshare", "--mount"],
            *["sh", "-ec", f'{script if has_volume else ":"}; exec "$@"', "-"],
            *["chroot", *as_user, str(image.root)],
            *["env", "-i", "-C", image.folder, *(f"{name}={value}" for name, value in env.items()), *command],
        ]

    def console(self, command: str) -> str:
        """`fly ssh console -C COMMAND`, which runs as root."""
        return run(*self.enter(shlex.split(command), user="0"))

    def start(self, limit_s: float = WAIT_S) -> None:
        """Starts the Machine, and waits for its checks as flyctl does."""
        app = self.app
        app.network.silence(self.ipv6, False)
        app.network.resolver.instances[self.ipv6] = Instance(app.config["app"], self.id, self.region)

        libraries = f"/{DISK_FAULTS}/library.so {app.image.env['LD_PRELOAD']}"
        faults = ["env", f"LD_PRELOAD={libraries}", f"DISK_FAULTS=/{DISK_FAULTS}/{self.id}"]
        self.process = start(f"machine-{self}", *self.enter(faults + app.image.entrypoint + app.image.command))
        self.confine()
        app.started.add(self)

        if app.proxy:
            app.proxy.route(self.number, True)
        wait_for(f"{self} passes its checks", self.passes_checks, limit_s=limit_s)
        self.is_in_service = True

    def confine(self) -> None:
        """Gives the process the size of its Machine. A node starts one worker for each CPU that it may use."""
        cpus = sorted(os.sched_getaffinity(0))
        os.sched_setaffinity(self.process.pid, random.sample(cpus, min(self.app.cpus, len(cpus))))
        if self.cgroup:
            self.cgroup.add(self.process.pid)

    def passes_checks(self) -> bool:
        assert self.process.poll() is None, f"{self} ended with status {self.process.returncode}"
        checks = self.app.config["checks"].values()
        assert all(check["type"] == "http" for check in checks), f"checks are not supported: {checks}"
        statuses = [self.probe(check, seconds(check["timeout"])).status for check in checks]
        is_routed = not self.app.proxy or self.app.proxy.is_routing_to(self.number)
        return is_routed and all(status == 200 for status in statuses)

    def probe(self, target: dict[str, Any], timeout_s: float) -> Response:
        """Requests the `port` and `path` of a check or of the metrics, by IPv4."""
        return Endpoint(self.ipv4, target["port"], timeout_s).get(target["path"])

    def stop(self) -> None:
        """`fly machine stop`. The process must end by itself, and on a healthy disk without an error."""
        assert self.process.poll() is None, f"{self} ended with status {self.process.returncode}"
        self.process.send_signal(signal.Signals[self.app.config["kill_signal"]])
        time.sleep(PROXY_LAG)
        self.leave_service()
        status = self.process.wait(seconds(self.app.config["kill_timeout"]) - PROXY_LAG)
        assert status == 0 or self.disk_fault.exists(), f"{self} stopped with status {status}"
        self.leave_network()

    def kill(self) -> None:
        """`fly machine kill`, `fly machine destroy --force`, or the failure of a host."""
        self.leave_service()
        self.process.kill()
        self.process.wait()
        self.leave_network()

    def leave_service(self) -> None:
        self.is_in_service = False
        if self.app.proxy:
            self.app.proxy.route(self.number, False)

    def leave_network(self) -> None:
        del self.app.network.resolver.instances[self.ipv6]
        self.app.network.silence(self.ipv6, True)


class App:
    def __init__(
        self, folder: Path, network: Network, program: Path, proxy: Proxy | None = None, cgroup: Cgroup | None = None
    ):
        """Without `proxy`, clients connect to the Machines. Without `cgroup`, nothing enforces their size."""
        self.network = network
        self.proxy = proxy
        self.cgroup = cgroup
        # For new Machines: the folder of their volumes, and whether their cgroups enforce the CPU quota.
        self.volumes = folder
        self.is_throttled = True

        self.config = read_fly_toml()
        self.read_size()
        dockerfile = REPOSITORY / self.config["build"]["dockerfile"]
        self.image = Image(folder / "image", program, dockerfile, self.memory_bytes)

        # Like staged secrets, changes apply to each Machine at its next start.
        self.secrets: dict[str, str] = {}
        self.numbers = itertools.count(1)
        self.machines: list[Machine] = []
        # Also those that have stopped or were destroyed.
        self.started: set[Machine] = set()
        self.release_machine = Machine(self, self.config["primary_region"])
        # By name and region.
        self.unattached_volumes: Counter[tuple[str, str]] = Counter()
        # The files beside fly.toml, by their paths.
        self.local_files: dict[str, str] = {}

    def read_size(self) -> None:
        (vm,) = self.config["vm"]
        size = machine_size(vm)
        self.cpus, self.memory_bytes = size.cpus, size.memory_mb << 20

    def create_volumes(self, name: str, region: str, count: int) -> None:
        """`fly volumes create`."""
        self.unattached_volumes[name, region] += count

    def release(self) -> None:
        """Runs the release command, with which each deployment begins."""
        command = self.image.entrypoint + shlex.split(self.config["deploy"]["release_command"])
        run(*self.release_machine.enter(command, has_volume=False), timeout=300)

    def import_entities(self, document: dict[str, Any]) -> None:
        """Imports a declarative configuration into the database."""
        run(*self.release_machine.enter(["tidegate", "config", "db_import", "-"]), input=json.dumps(document))

    def deploy(self, after_each: Callable[[int], None] = lambda _: None) -> None:
        """`fly deploy`. `after_each` gets the number of Machines that are replaced so far."""
        deploy = self.config["deploy"]
        assert (deploy["strategy"], deploy["max_unavailable"]) == ("rolling", 1), f"not supported: {deploy}"
        (mount,) = self.config["mounts"]
        without_mount = [machine.region for machine in self.machines if not machine.has_mount]
        require_volumes(mount["source"], without_mount, self.unattached_volumes)
        self.read_size()

        self.image.set_memory(self.memory_bytes)
        for file in self.config.get("files", []):
            (self.image.root / file["guest_path"].lstrip("/")).write_text(self.local_files[file["local_path"]])
        try:
            self.release()
        except AssertionError as error:
            raise RefusedError(f"the release command failed: {error}") from error
        if self.proxy:
            self.proxy.configure(self.config["services"])
        for index, machine in enumerate(self.machines):
            if machine.has_mount:
                machine.stop()
            else:
                # A Machine cannot get a volume later, so flyctl destroys it by force and creates another.
                machine.kill()
                self.unattached_volumes[mount["source"], machine.region] -= 1
                self.machines[index] = Machine(self, machine.region)
            self.machines[index].start()
            after_each(index + 1)
        if not self.machines:
            self.add_machine(self.config["primary_region"])

    def add_machine(self, region: str) -> None:
        """`fly scale count`."""
        self.machines.append(Machine(self, region))
        self.machines[-1].start()
