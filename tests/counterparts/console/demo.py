"""Runs `tidegate demo`, and further nodes in its cluster."""

import contextlib
import os
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from kit.calls import Endpoint, Response
from kit.processes import WAIT_S, Process, free_port, start_node


class Region(NamedTuple):
    proxy_port: int
    admin_port: int
    pid: int


class Api:
    """A client of the Admin API or of the proxy."""

    def __init__(self, port: int, token: str | None = None) -> None:
        self.endpoint = Endpoint("127.0.0.1", port, WAIT_S)
        self.headers = {"Kong-Admin-Token": token} if token else {}

    def send(self, method: str, path: str, body: Any = None) -> Response:
        return self.endpoint.call(method, path, self.headers, body)

    def __call__(self, method: str, path: str, body: Any = None) -> Any:
        response = self.send(method, path, body)
        assert 200 <= response.status < 300, f"{method} {path}: {response}"
        return response.body


class Demo:
    def __init__(self, program: str, folder: Path, stack: contextlib.ExitStack) -> None:
        self.program, self.folder, self.stack = program, folder, stack
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("KONG_", "TIDEGATE_"))}
        process = Process([program, "demo"], env=inherited | {"TMPDIR": str(folder)}, stdout=subprocess.PIPE)
        stack.enter_context(process)

        assert process.stdout
        guide = ""
        while "Ctrl-C ends all of it" not in guide:
            line = process.stdout.readline().decode()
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

        node = self.start(node_id, {}, "-c", file)
        node.wait_for_port(proxy)
        return Region(proxy, admin, node.pid)

    def start(self, name: str, settings: dict[str, str], *words: object) -> Process:
        """Starts a node that has its files beside those of the demo, and ends with it."""
        node = start_node(self.program, settings, "-p", self.folder / name, *words, log=self.folder / f"{name}.log")
        return self.stack.enter_context(node)


@contextlib.contextmanager
def running(program: str) -> Iterator[Demo]:
    with TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        yield Demo(program, Path(folder), stack)
