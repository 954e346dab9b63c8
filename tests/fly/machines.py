"""An app and its Machines: what flyctl and Fly.io do with fly.toml and the Dockerfile."""

import http.client
import json
import shlex
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from fly_proxy import Proxy
from host import run, seconds, start, wait_for
from network import RESOLVER, Network

REPOSITORY = Path(__file__).resolve().parents[2]
# Seconds for which the proxy still sends requests to a Machine that got its stop signal.
PROXY_LAG = 2


class Image:
    """The last stage of the Dockerfile, with the programs and libraries of this machine in place of the base image."""

    def __init__(self, root: Path, program: Path, dockerfile: Path):
        self.root = root
        stage = dockerfile.read_text().rsplit("\nFROM ", 1)[1]
        instructions = [line.split(" ", 1) for line in stage.splitlines() if line[:1].isupper()]
        self.env = dict(value.split("=", 1) for name, value in instructions if name == "ENV")
        last = dict(instructions)
        self.user, self.folder = last["USER"], last["WORKDIR"]
        self.entrypoint, self.command = json.loads(last["ENTRYPOINT"]), json.loads(last["CMD"])

        run(REPOSITORY / "packaging/image/lay-out.sh", program, root)
        for name in ["bin", "sbin", "lib", "lib64"]:
            (root / name).symlink_to(f"usr/{name}")
        for name in ["usr/bin", "usr/sbin", "usr/lib", "usr/lib64", "etc/ssl", "dev", "proc"]:
            if Path("/", name).exists():
                (root / name).mkdir()
                run("mount", "--bind", "--read-only", Path("/", name), root / name)
        (root / "etc/resolv.conf").write_text(f"nameserver {RESOLVER}\n")
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")


class Machine:
    def __init__(self, app: "App", number: int, region: str):
        self.app, self.number, self.region = app, number, region
        self.id = f"{0x3D8D9FE0C60180 + number:x}"
        self.ipv4, self.ipv6 = app.network.add_machine(self.id, number, region)
        self.volume = app.folder / f"volume-{self.id}"
        run("install", "-d", "-o", app.image.user, "-g", app.image.user, self.volume)
        self.process: subprocess.Popen | None = None

    def enter(self, command: list[str], has_volume: bool = True, user: str | None = None) -> list[str]:
        """Returns the command line that runs a command in this Machine, by default as the image's user."""
        config, image = self.app.config, self.app.image
        user = user or image.user
        env = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": "/home/kong"} | image.env | config["env"]
        env |= self.app.secrets | {"FLY_APP_NAME": config["app"], "PRIMARY_REGION": config["primary_region"]}
        env |= {"FLY_MACHINE_ID": self.id, "FLY_REGION": self.region, "FLY_PRIVATE_IP": self.ipv6}
        (mount,) = config["mounts"]
        script = shlex.join(["mount", "--bind", str(self.volume), f"{image.root}{mount['destination']}"])
        return [
            *["nsenter", f"--net=/run/netns/{self.id}", "unshare", "--mount"],
            *["sh", "-ec", f'{script if has_volume else ":"}; exec "$@"', "-"],
            *["chroot", f"--userspec={user}:{user}", "--groups=", str(image.root)],
            *["env", "-i", "-C", image.folder, *(f"{name}={value}" for name, value in env.items()), *command],
        ]

    def console(self, command: str) -> str:
        """`fly ssh console -C COMMAND`, which runs as root."""
        return run(*self.enter(shlex.split(command), user="0"))

    def start(self) -> None:
        """Starts the Machine, and waits for its checks as flyctl does."""
        name, image = self.app.config["app"], self.app.image
        self.process = start(f"machine-{self.region}", *self.enter(image.entrypoint + image.command))
        self.app.network.publish_machine(self.ipv6, (name, self.id, self.region))
        self.app.proxy.route(self.number, True)
        wait_for(f"{self.region} passes its checks", self.passes_checks)

    def passes_checks(self) -> bool:
        assert self.process.poll() is None, f"{self.region} ended with status {self.process.returncode}"
        checks = self.app.config["checks"].values()
        assert all(check["type"] == "http" for check in checks), f"checks are not supported: {checks}"
        statuses = [self.probe(check, seconds(check["timeout"]))[0] for check in checks]
        return all(status == 200 for status in statuses) and self.app.proxy.is_routing_to(self.number)

    def probe(self, target: dict, timeout: float) -> tuple[int, str]:
        """Requests the `port` and `path` of a check or of the metrics, by IPv4."""
        connection = http.client.HTTPConnection(self.ipv4, target["port"], timeout=timeout)
        try:
            connection.request("GET", target["path"])
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def stop(self) -> None:
        """`fly machine stop`. The process must end by itself, and without an error."""
        assert self.process.poll() is None, f"{self.region} ended with status {self.process.returncode}"
        self.process.send_signal(signal.Signals[self.app.config["kill_signal"]])
        time.sleep(PROXY_LAG)
        self.app.proxy.route(self.number, False)
        status = self.process.wait(seconds(self.app.config["kill_timeout"]) - PROXY_LAG)
        assert status == 0, f"{self.region} stopped with status {status}"
        self.app.network.publish_machine(self.ipv6, None)


class App:
    def __init__(self, folder: Path, network: Network, config: dict, program: Path):
        self.folder, self.network, self.config = folder, network, config
        self.image = Image(folder / "image", program, REPOSITORY / config["build"]["dockerfile"])
        self.proxy = Proxy(folder)
        # Like staged secrets, changes apply to each Machine at its next start.
        self.secrets: dict[str, str] = {}
        self.machines: list[Machine] = []
        self.release_machine = Machine(self, 1, config["primary_region"])

    def deploy(self, after_each: Callable[[int], None] = lambda _: None) -> None:
        """`fly deploy`. `after_each` gets the number of Machines that are replaced so far."""
        deploy = self.config["deploy"]
        assert (deploy["strategy"], deploy["max_unavailable"]) == ("rolling", 1), f"not supported: {deploy}"
        release = self.image.entrypoint + shlex.split(deploy["release_command"])
        run(*self.release_machine.enter(release, has_volume=False), timeout=300)
        self.proxy.configure(self.config["services"])
        for count, machine in enumerate(self.machines, 1):
            machine.stop()
            machine.start()
            after_each(count)
        if not self.machines:
            self.add_machine(self.config["primary_region"])

    def add_machine(self, region: str) -> None:
        """`fly scale count`."""
        self.machines.append(Machine(self, len(self.machines) + 2, region))
        self.machines[-1].start()
