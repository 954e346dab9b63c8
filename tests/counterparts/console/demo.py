"""Runs `tidegate demo`, and further nodes in its cluster."""

import contextlib
import http.client
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

# Maximum time for each wait, in seconds. Only a failure takes this long.
WAIT_S = 90
# Ports that no other test uses, if a test runs this script.
SPARE_PORTS = [int(port) for port in os.environ.get("SPARE_PORTS", "").split()]


class Region(NamedTuple):
    proxy_port: int
    admin_port: int
    pid: int


class Api:
    """A client of the Admin API that keeps its connection."""

    def __init__(self, port: int, token: str | None = None) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_S)
        self.headers = {"Content-Type": "application/json"} | ({"Kong-Admin-Token": token} if token else {})

    def send(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        try:
            response = self.exchange(method, path, body)
        except ConnectionError:
            # The node closes a connection that was idle for a minute.
            self.connection.close()
            response = self.exchange(method, path, body)
        text = response.read()
        return response.status, json.loads(text) if text else None

    def exchange(self, method: str, path: str, body: Any) -> http.client.HTTPResponse:
        self.connection.request(method, path, None if body is None else json.dumps(body), self.headers)
        return self.connection.getresponse()

    def __call__(self, method: str, path: str, body: Any = None) -> Any:
        status, answer = self.send(method, path, body)
        assert 200 <= status < 300, f"{method} {path}: {status} {answer}"
        return answer


class Demo:
    def __init__(self, program: str, folder: Path, stack: contextlib.ExitStack) -> None:
        self.program, self.folder, self.stack = program, folder, stack
        process = self.spawn(["demo"], {"TMPDIR": str(folder)}, stdout=subprocess.PIPE)
        assert process.stdout
        guide = ""
        while "Ctrl-C ends all of it" not in guide:
            line = process.stdout.readline()
            assert line, f"the demo has ended:\n{guide}"
            guide += line
        rows = re.findall(r"(\w+) +proxy \S+:(\d+) +Admin API \S+:(\d+) +process (\d+)", guide)
        self.regions = {name: Region(*map(int, numbers)) for name, *numbers in rows}
        self.console_url = guide.split()[1]
        lines = next(folder.glob("*/fra/tidegate.conf")).read_text().splitlines()
        self.settings = dict(line.split(" = ") for line in lines)

    def join(self, node_id: str, region: str, **settings: str) -> Region:
        """Starts another node of the cluster, and waits until it serves requests."""
        proxy, admin, mesh = free_port(), free_port(), f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
        own = {"node_id": node_id, "region": region, "cluster_listen": mesh, "cluster_advertise": mesh}
        own |= {"proxy_listen": f"127.0.0.1:{proxy}", "admin_listen": f"127.0.0.1:{admin}"}
        file = self.folder / f"{node_id}.conf"
        file.write_text("".join(f"{name} = {value}\n" for name, value in (self.settings | own | settings).items()))
        with (self.folder / f"{node_id}.log").open("w") as log:
            arguments = ["start", "-c", str(file), "-p", str(self.folder / node_id)]
            process = self.spawn(arguments, {}, stdout=log, stderr=log)

        def serves() -> bool:
            assert process.poll() is None, Path(log.name).read_text()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", proxy)) == 0

        wait_until(serves)
        return Region(proxy, admin, process.pid)

    def spawn(self, arguments: list[str], variables: dict[str, str], **streams: Any) -> subprocess.Popen[str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("KONG_", "TIDEGATE_"))}
        process = subprocess.Popen([self.program, *arguments], env=inherited | variables, text=True, **streams)
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return process


@contextlib.contextmanager
def running(program: str) -> Iterator[Demo]:
    with TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        yield Demo(program, Path(folder), stack)


def free_port(kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    if SPARE_PORTS:
        return SPARE_PORTS.pop()
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < deadline, "the condition was not met in time"
        time.sleep(0.05)
