"""Starts nginx, Varnish and tidegate. Each instance has a loopback address of its own, and all use the same ports."""

import http.client
import itertools
import json
import os
import shutil
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from launcher import Process, start_node
from link import FAR, NEAR

from caches import service
from caches.relay import NODE_PORT, RELAY_PORT

PATH = f"{os.environ.get('PATH', '')}:/usr/sbin"
PROXY_PORT = 8000
ADMIN_PORT = 8001
HTTP2_PORT = 8002
HOSTS = (f"127.0.0.{number}" for number in itertools.count(2))


@dataclass
class Instance:
    host: str
    process: Process

    def processes(self) -> list[Path]:
        """Returns the folders in /proc of the process and of its children."""
        pid = self.process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return [Path(f"/proc/{member}") for member in [pid, *children]]

    def threads(self) -> list[Path]:
        return [thread for process in self.processes() for thread in process.glob("task/*")]


@dataclass
class Programs:
    """Starts programs that end with `stack`, and have their files in `folder`."""

    tidegate: Path
    folder: Path
    stack: ExitStack

    def nginx(self, workers: int = 2) -> Instance:
        host = next(HOSTS)
        files = self.folder / host
        paths = "".join(f"{name}_temp_path {files};" for name in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
        Path(f"{files}.conf").write_text(f"""
            worker_processes {workers}; daemon off; user root; pid {files}.pid; error_log stderr;
            events {{ worker_connections 1000; }}
            http {{
              access_log off; keepalive_requests 1000000; {paths}
              proxy_cache_path {files}.cache keys_zone=responses:8m max_size=64m;
              upstream far {{ server {FAR}:{service.PORT}; keepalive 32; }}
              upstream near {{ server {NEAR}:{service.PORT}; keepalive 32; }}
              server {{
                listen {host}:{PROXY_PORT} reuseport; listen {host}:{HTTP2_PORT} reuseport http2;
                proxy_http_version 1.1; proxy_set_header Connection "";
                proxy_cache responses; proxy_cache_lock on; proxy_cache_revalidate on;
                location / {{ proxy_pass http://far; }}
                location /near {{ proxy_pass http://near; }}
              }}
            }}""")
        return self.start(host, ["nginx", "-e", "stderr", "-c", f"{files}.conf"])

    def varnish(self) -> Instance:
        host = next(HOSTS)
        files = self.folder / host
        Path(f"{files}.vcl").write_text(f"""vcl 4.1;
            backend far {{ .host = "{FAR}:{service.PORT}"; }}
            backend near {{ .host = "{NEAR}:{service.PORT}"; }}
            sub vcl_recv {{ if (req.url ~ "^/near") {{ set req.backend_hint = near; }} }}""")
        listeners = f"-a {host}:{PROXY_PORT} -a {host}:{HTTP2_PORT}"
        # With the default `nuke_limit`, a fill fails if it has to evict more than 50 responses.
        parameters = "-p default_keep=600 -p feature=+http2 -p nuke_limit=10000"
        options = f"-F -j none -T none -s malloc,64m -l 1m {parameters} {listeners}"
        return self.start(host, ["varnishd", *options.split(), "-n", str(files), "-f", f"{files}.vcl"])

    def lone_node(self) -> Instance:
        node = self.start_node(next(HOSTS), {"nginx_worker_processes": 1})
        configure(node.host)
        return node

    def cluster(self, hosts: list[str]) -> list[Instance]:
        """The relay between these hosts must be running."""
        secret = os.urandom(32).hex()
        nodes: list[Instance] = []
        for host in hosts:
            settings: dict[str, object] = {
                "cluster_secret": secret,
                "cluster_listen": f"{host}:{NODE_PORT}",
                "cluster_advertise": f"{host}:{RELAY_PORT}",
            }
            if nodes:
                settings["cluster_seeds"] = f"{hosts[0]}:{RELAY_PORT}"
            nodes.append(self.start_node(host, settings))

        await_connections(nodes)
        configure(hosts[0])
        return nodes

    def start_node(self, host: str, further_settings: dict[str, object]) -> Instance:
        """The node has the workers and the memory for clients that it would have on the Machine of fly.toml."""
        settings = {
            "prefix": self.folder / host,
            "proxy_listen": f"{host}:{PROXY_PORT} reuseport, {host}:{HTTP2_PORT} reuseport http2",
            "admin_listen": f"{host}:{ADMIN_PORT}",
            "nginx_worker_processes": 2,
            "client_memory_max": "64m",
            "proxy_cache_memory_max": "64m",
            "drain_timeout": 1,
        } | dict.fromkeys(["status_listen", "admin_gui_listen", "proxy_access_log", "admin_access_log"], "off")
        return self.keep(host, start_node(self.tidegate, settings | further_settings, log=self.folder / f"{host}.log"))

    def start(self, host: str, command: list[str]) -> Instance:
        return self.keep(host, Process(command, self.folder / f"{host}.log", env={"PATH": PATH}))

    def keep(self, host: str, process: Process) -> Instance:
        self.stack.enter_context(process).wait_for_port(PROXY_PORT, host)
        return Instance(host, process)


def require(*programs: str) -> None:
    for program in programs:
        if shutil.which(program, path=PATH) is None:
            raise SystemExit(
                f"{program} is not installed: see bench/README.md, or omit its rows with --skip or --alone"
            )


def await_connections(nodes: list[Instance]) -> None:
    def is_connected(node: Instance) -> bool:
        members = admin(node.host, "/cluster")["nodes"]
        return sum(member["state"] == "alive" and member["reachable"] != "indirect" for member in members) == len(nodes)

    nodes[0].process.wait_until(lambda: all(map(is_connected, nodes)), "all nodes are connected")


def configure(host: str) -> None:
    """Writes have a route of their own, without the plugin."""
    for name, address in [("far", FAR), ("near", NEAR)]:
        admin(host, "/services", name=name, url=f"http://{address}:{service.PORT}")
    admin(host, "/services/far/routes", methods=["POST"], paths=["/"], strip_path=False)

    config = {"strategy": "memory", "cache_control": True}
    for route, target, tags in [
        ("far", "far", []),
        ("near", "near", []),
        ("shared", "far", ["public-responses:shared"]),
    ]:
        matches = {"methods": ["GET", "HEAD"], "paths": [f"/{route}"]}
        admin(host, f"/services/{target}/routes", name=route, strip_path=False, **matches)
        admin(host, f"/routes/{route}/plugins?wait=all&timeout_ms=25000", name="proxy-cache", config=config, tags=tags)


def admin(host: str, path: str, /, **entity: object) -> Any:
    """Creates the entity, or reads the path if there is none."""
    with closing(http.client.HTTPConnection(host, ADMIN_PORT, timeout=60)) as connection:
        if entity:
            connection.request("POST", path, json.dumps(entity), {"Content-Type": "application/json"})
        else:
            connection.request("GET", path)
        response = connection.getresponse()
        assert response.status in [200, 201], f"{path} at {host}: {response.status} {response.read()!r}"
        return json.load(response)
