"""A node and nginx, each on a Machine of its own, with the same routes."""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from bulk.client import Protocol
from cgroups import Cgroup
from host import give, log_path, run, start
from launcher import environment
from machines import App, Machine
from network import ON_THE_HOST
from reference import configuration, gauges
from reference.configuration import METRICS, Document
from reference.sites import Host, Site

TIDEGATE, NGINX = "tidegate", "nginx"
# The ports of the services. The path of a route is the name of its service.
PORTS = {"healthy": 8101, "troubled": 8102, "api": configuration.PORT}
KEY = "key-of-the-benchmark"
# On a busy host, opening all streams may take longer than the default of a minute.
READ_TIMEOUT_S = 600
# nginx must not be killed, because its figures are the bounds. 10,000 of its connections with TLS fill 512 MB.
NGINX_MEMORY_BYTES = 4 << 30
# With larger buffers, the kernel would hold the bodies in place of the gateway.
SMALL_SOCKET_BUFFERS = "for file in /proc/sys/net/ipv4/tcp_[rw]mem; do echo 4096 65536 131072 >$file; done"


class Setup(NamedTuple):
    gateway: str
    protocol: Protocol
    # The limit of open files; by default, that of the host.
    files: int | None = None
    client_memory_max: str | None = None

    def __str__(self) -> str:
        files = f", {self.files:,} files" if self.files else ""
        memory = f", client_memory_max {self.client_memory_max}" if self.client_memory_max else ""
        return f"{self.gateway}, {self.protocol}{files}{memory}"


class Target(NamedTuple):
    """A running gateway, as the process of a trial gets it."""

    address: str
    protocol: Protocol
    cgroup: Cgroup
    # The host's end of the link to the Machine.
    device: str
    log: Path

    def listener(self, service: str) -> socket.socket:
        """Only this gateway reaches the socket, so that trials can run at once with the same configuration."""
        listener = socket.socket()
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self.device.encode())
        listener.bind((ON_THE_HOST, PORTS[service]))
        listener.listen()
        return listener


class Gateway(Machine):
    def __init__(self, app: App, setup: Setup):
        super().__init__(app, app.config["primary_region"])
        self.setup = setup
        self.limits = ["prlimit", f"--nofile={setup.files}"] if setup.files else []
        self.in_network = ["nsenter", f"--net=/run/netns/{self.id}"]
        run(*self.in_network, "sh", "-ec", SMALL_SOCKET_BUFFERS)

    @property
    def log(self) -> Path:
        return log_path(f"machine-{self}")

    def end(self) -> None:
        self.kill()


class Node(Gateway):
    def enter(self, command: list[str], has_volume: bool = True, user: str | None = None) -> list[str]:
        listeners = f"{self.app.config['env']['TIDEGATE_PROXY_LISTEN']}, 0.0.0.0:8080 http2, 0.0.0.0:8443 http2 ssl"
        settings = {"proxy_listen": listeners}
        if self.setup.client_memory_max:
            settings["client_memory_max"] = self.setup.client_memory_max
        variables = [f"{name}={value}" for name, value in environment(settings).items()]
        return [*self.limits, *super().enter(["env", *variables, *command], has_volume, user)]


class Nginx(Gateway):
    def start(self, limit_s: float = 0) -> None:
        cgroup = gauges.cgroup_of(self)
        cgroup.limit_memory(NGINX_MEMORY_BYTES)
        give(self.volume, "nobody:")
        file = self.volume / "nginx.conf"
        file.write_text(nginx_configuration(self.volume, self.app))
        command = [*self.limits, *self.in_network, "nginx", "-e", "stderr", "-c", str(file)]
        self.process = start(self.log.name, *cgroup.enter(command))
        self.process.wait_for_port(Protocol().port, self.ipv4)

    def end(self) -> None:
        """Not with SIGKILL, which would leave the workers running."""
        assert self.process
        self.process.terminate()
        self.process.wait()


class Gateways:
    def __init__(self, host: Host):
        self.app = host.app
        self.app.secrets = Site(host, 1, declarative(), self.app.memory_bytes // gauges.MB, nodes=0).secrets
        # The nodes share the database, but form no cluster.
        del self.app.secrets["TIDEGATE_CLUSTER_SECRET"]
        run("sh", "-ec", SMALL_SOCKET_BUFFERS)

    def create(self, setup: Setup) -> Gateway:
        return Nginx(self.app, setup) if setup.gateway == NGINX else Node(self.app, setup)

    @contextlib.contextmanager
    def running(self, gateway: Gateway) -> Iterator[Target]:
        gateway.start()
        try:
            cgroup = gauges.cgroup_of(gateway)
            yield Target(gateway.ipv4, gateway.setup.protocol, cgroup, f"host{gateway.number}", gateway.log)
            gauges.require_alive(gateway)
        finally:
            gateway.end()
            self.app.created.remove(gateway)
            run("find", gateway.volume, "-delete")


def declarative() -> Document:
    """Only `api` has plugins: those of a paid API, with a limit that nobody reaches."""
    by_address = {"minute": 100_000_000, "limit_by": "ip", "policy": "local"}
    paid: list[Document] = [
        {"name": "key-auth"},
        {"name": "metering"},
        {"name": "rate-limiting", "config": by_address},
        {"name": "prometheus", "config": METRICS},
    ]
    services = [
        {
            "name": name,
            "url": f"http://{ON_THE_HOST}:{port}",
            "read_timeout": READ_TIMEOUT_S * 1000,
            "routes": [{"paths": [f"/{name}"]}],
            "plugins": paid if name == "api" else [],
        }
        for name, port in PORTS.items()
    ]
    return {
        "_format_version": "3.0",
        "services": services,
        "consumers": [{"username": "benchmark", "keyauth_credentials": [{"key": KEY}]}],
        "consumer_groups": configuration.declarative()["consumer_groups"],
    }


def nginx_configuration(folder: Path, app: App) -> str:
    """Changes a default only where nginx could not serve the requests, or would have fewer workers or connections."""
    upstreams = [f"upstream {name} {{ server {ON_THE_HOST}:{port}; keepalive 512; }}" for name, port in PORTS.items()]
    locations = [f"location /{name} {{ proxy_pass http://{name}; }}" for name in PORTS]
    return f"""
daemon off;
pid {folder}/nginx.pid;
error_log stderr;
worker_processes {app.cpus};
events {{ worker_connections 32768; }}
http {{
    access_log {folder}/access.log;
    {configuration.temporary_paths(folder)}
    client_max_body_size 0;
    keepalive_requests 10000;
    map $http_upgrade $upgrading {{ "" ""; default upgrade; }}
    {" ".join(upstreams)}
    server {{
        listen 8000;
        listen 8080 http2;
        listen 8443 http2 ssl;
        ssl_protocols TLSv1.3;
        ssl_certificate {app.volumes}/certificate.pem;
        ssl_certificate_key {app.volumes}/key.pem;
        proxy_http_version 1.1;
        proxy_read_timeout {READ_TIMEOUT_S};
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $upgrading;
        {" ".join(locations)}
    }}
}}
"""
