"""A node and nginx, each on a Machine of its own, with the same routes."""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from kit.fly import gauges, volumes
from kit.fly.cgroups import Cgroup
from kit.fly.machines import App, Machine
from kit.host import create_certificate, give, log_path
from kit.load.client import Protocol
from kit.network import ON_THE_HOST
from kit.processes import run
from kit.services.nginx import start_nginx
from reference import configuration
from reference.configuration import METRICS, Document
from reference.sites import Host, Site

TIDEGATE, NGINX = "tidegate", "nginx"
# The ports of the services. The path of a route is the name of its service.
PORTS = {"healthy": 8101, "troubled": 8102, "api": configuration.PORT}
KEY = "key-of-the-benchmark"
# On a busy host, opening all streams may take longer than the default of a minute.
READ_TIMEOUT_S = 600
# 10,000 of nginx's connections with TLS would fill 512 MB.
NGINX_MEMORY_BYTES = 4 << 30
# With larger buffers, the kernel would hold the bodies in place of the gateway.
SMALL_SOCKET_BUFFERS = "for file in /proc/sys/net/ipv4/tcp_[rw]mem; do echo 4096 65536 131072 >$file; done"


class Setup(NamedTuple):
    gateway: str
    protocol: Protocol
    # The limit of open files; by default, that of the host.
    files: int | None = None
    client_memory_max: str | None = None
    # If set, the volume is a folder on the disk of the host.
    has_host_disk: bool = False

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
        self.in_network = ["nsenter", f"--net=/run/netns/{self.id}"]
        run(*self.in_network, "sh", "-ec", SMALL_SOCKET_BUFFERS)

    @property
    def log(self) -> Path:
        return log_path(f"machine-{self}")

    def end(self) -> None:
        self.kill()


class Node(Gateway):
    def __init__(self, app: App, setup: Setup):
        super().__init__(app, setup)
        listeners = f"{app.config['env']['TIDEGATE_PROXY_LISTEN']}, 0.0.0.0:8080 http2, 0.0.0.0:8443 http2 ssl"
        self.variables["TIDEGATE_PROXY_LISTEN"] = listeners
        if setup.client_memory_max:
            self.variables["TIDEGATE_CLIENT_MEMORY_MAX"] = setup.client_memory_max

    def enter(self, command: list[str], has_volume: bool = True, user: str | None = None) -> list[str]:
        limits = ["prlimit", f"--nofile={self.setup.files}"] if self.setup.files else []
        return [*limits, *super().enter(command, has_volume, user)]


class Nginx(Gateway):
    def start(self, limit_s: float = 0) -> None:
        cgroup = gauges.cgroup_of(self)
        cgroup.limit_memory(NGINX_MEMORY_BYTES)
        give(self.volume, "nobody:")
        create_certificate(self.volume)
        workers = f"worker_processes {self.app.cpus};"
        http = nginx_directives(self.volume)
        self.process = start_nginx(self.log.name, self.volume, workers, http, cgroup.enter(self.in_network))
        self.process.wait_for_port(Protocol().port, self.ipv4)

    def end(self) -> None:
        """Not with SIGKILL, which would leave the workers running."""
        self.process.stop()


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
        with contextlib.nullcontext() if gateway.setup.has_host_disk else volumes.limited(gateway):
            gateway.start()
            try:
                cgroup = gauges.cgroup_of(gateway)
                yield Target(gateway.ipv4, gateway.setup.protocol, cgroup, f"host{gateway.number}", gateway.log)
                gauges.require_alive(gateway)
            finally:
                gateway.end()
                self.app.started.discard(gateway)
                run("find", gateway.volume, "-mindepth", 1, "-delete")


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


def nginx_directives(folder: Path) -> str:
    """Changes a default only where nginx could not serve the requests, or would keep fewer connections."""
    upstreams = [f"upstream {name} {{ server {ON_THE_HOST}:{port}; keepalive 512; }}" for name, port in PORTS.items()]
    locations = [f"location /{name} {{ proxy_pass http://{name}; }}" for name in PORTS]
    return f"""
    access_log {folder}/access.log;
    client_max_body_size 0;
    keepalive_requests 10000;
    map $http_upgrade $upgrading {{ "" ""; default upgrade; }}
    {" ".join(upstreams)}
    server {{
        listen 8000;
        listen 8080 http2;
        listen 8443 http2 ssl;
        ssl_protocols TLSv1.3;
        ssl_certificate {folder}/certificate.pem;
        ssl_certificate_key {folder}/key.pem;
        proxy_http_version 1.1;
        proxy_read_timeout {READ_TIMEOUT_S};
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $upgrading;
        {" ".join(locations)}
    }}"""
