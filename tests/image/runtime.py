"""Runs containers of the built image with the isolation that Docker and Kubernetes give them."""

import itertools
import json
import os
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from kit.host import start
from kit.processes import WAIT_S, run, wait_for
from surroundings import Host

NUMBERS = itertools.count(1)


class Image:
    """The result of build.sh. `scratch` is a folder for the files of containers."""

    def __init__(self, built: Path, scratch: Path):
        self.root, self.scratch = built / "root", scratch
        self.config = json.loads((built / "image.json").read_text())["Docker"]["config"]
        self.env = dict(entry.split("=", 1) for entry in self.config["Env"])

    def volume(self, owner: str, mode: str) -> Path:
        path = self.scratch / f"volume{next(NUMBERS)}"
        run("install", "-d", "-o", owner, "-m", mode, path)
        return path

    def docker_volumes(self, paths: list[str]) -> dict[str, Path]:
        """Returns new volumes for these paths and those of the image. They begin as copies of the image's folders."""
        volumes = {path: self.scratch / f"volume{next(NUMBERS)}" for path in [*paths, *self.config["Volumes"]]}
        for path, volume in volumes.items():
            run("cp", "-a", f"{self.root}{path}", volume)
        return volumes


@dataclass
class Options:
    """What a platform sets for a container."""

    host: Host
    env: dict[str, str]
    volumes: dict[str, Path] = field(default_factory=dict)
    is_read_only: bool = False
    # Without capabilities, and unable to gain any.
    is_confined: bool = False
    # USER:GROUP; by default the user of the image.
    user: str | None = None


class Container:
    """A running container, whose command is process 1. `command` replaces CMD, and `entrypoint` replaces ENTRYPOINT."""

    def __init__(
        self, image: Image, options: Options, command: list[str] | None = None, entrypoint: list[str] | None = None
    ):
        self.image, self.options, self.host = image, options, options.host
        self.name = f"{options.host.name}-{next(NUMBERS)}"
        self.root = self.mount()
        if entrypoint is None:
            words = image.config["Entrypoint"] + (command or image.config["Cmd"])
        else:
            words = entrypoint + (command or [])
        unshare = ["unshare", "--pid", "--kill-child", "--mount-proc", f"--root={self.root}"]
        self.process = start(self.name, *self.host.enter, *unshare, *self.as_user(words))

    def mount(self) -> Path:
        folder = self.image.scratch / self.name
        root, upper, work = (folder / name for name in ["root", "upper", "work"])
        run("install", "-d", root, upper, work)
        run(
            "mount", "-t", "overlay", "-o", f"lowerdir={self.image.root},upperdir={upper},workdir={work}", "image", root
        )
        (root / "etc/resolv.conf").write_text(self.host.resolv_conf)
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")
        for path, source in {"/dev": Path("/dev"), **self.options.volumes}.items():
            Path(f"{root}{path}").mkdir(exist_ok=True)
            run("mount", "--bind", source, f"{root}{path}")
        if self.options.is_read_only:
            run("mount", "-o", "remount,bind,ro", root)
        return root

    def as_user(self, words: list[str]) -> list[str]:
        """Returns the command line that takes the user and the environment of the container, in its root."""
        name, _, group = (self.options.user or self.image.config["User"]).partition(":")
        users = [line.split(":") for line in (self.image.root / "etc/passwd").read_text().splitlines()]
        _, _, user, own_group, _, home, _ = next(fields for fields in users if name in (fields[0], fields[2]))
        setpriv = ["/usr/bin/setpriv", f"--reuid={user}", f"--regid={group or own_group}", "--clear-groups"]
        if self.options.is_confined:
            setpriv += ["--no-new-privs", "--bounding-set=-all"]
        env = {"HOME": home} | self.image.env | self.options.env
        variables = [f"{name}={value}" for name, value in env.items()]
        return [*setpriv, "/usr/bin/env", "-i", "-C", self.image.config["WorkingDir"], *variables, *words]

    def pid(self) -> int:
        """Returns the id of process 1 outside of the container."""
        assert self.process.poll() is None, f"{self.name} ended with status {self.process.returncode}"
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        wait_for(f"{self.name} has a process", children.read_text)
        return int(children.read_text())

    def execute(self, words: list[str]) -> subprocess.CompletedProcess:
        """Like `docker exec`: runs a command without the entrypoint."""
        enter = ["nsenter", f"--target={self.pid()}", "--net", "--mount", "--pid", "--root"]
        return subprocess.run(enter + self.as_user(words), check=False, capture_output=True, text=True, timeout=WAIT_S)

    def passes_probe(self, port: int, path: str) -> bool:
        self.pid()
        return self.host.status(port, path) == 200

    def await_health(self) -> None:
        """Waits until the health check of the image passes."""
        kind, *words = self.image.config["Healthcheck"]["Test"]
        assert kind == "CMD", f"not supported: {kind}"
        self.await_node()
        wait_for(f"{self.name} is healthy", lambda: self.execute(words).returncode == 0)

    def await_node(self) -> None:
        """Waits until process 1 is the node, which must run as user 1000."""
        wait_for(
            f"process 1 of {self.name} is the node",
            lambda: Path(f"/proc/{self.pid()}/exe").readlink().name == "tidegate",
        )
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.pid()}/status").read_text().splitlines())
        assert set(status["Uid"].split()) == {"1000"}, f"{self.name} runs as {status['Uid']}"
        assert status["NSpid"].split()[-1] == "1"

    def stop(self, seconds: float, signal_name: str | None = None) -> None:
        os.kill(self.pid(), signal.Signals[signal_name or self.image.config["StopSignal"]])
        self.await_end(seconds)

    def await_end(self, seconds: float = WAIT_S) -> None:
        """The container must end by itself, and without an error."""
        status = self.process.wait(seconds)
        assert status == 0, f"{self.name} ended with status {status}"
