"""What surrounds the containers: a network without a way out, DNS, PostgreSQL and the service of the tutorial."""

from pathlib import Path

from kit.calls import Endpoint
from kit.database import Postgres
from kit.host import log_path
from kit.network import ip
from kit.processes import run
from kit.resolver import Resolver
from kit.services.threaded import Server

# The address of the test, and of the servers that it starts.
SERVERS = "10.88.0.1"


class Host:
    """A network namespace with an IPv4 and an IPv6 address, for a container or for those of a pod."""

    def __init__(self, name: str, number: int, resolver_options: str):
        self.name, self.ipv4, self.ipv6 = name, f"10.88.0.{number}", f"fdaa::{number}"
        self.enter = ["nsenter", f"--net=/run/netns/{name}"]
        self.resolv_conf = f"nameserver {SERVERS}\n{resolver_options}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", f"to{number}", "up", "master", "switch", "type", "veth", "peer", "eth0", "netns", name)
        addresses = [f"address add {self.ipv4}/24 dev eth0", f"address add {self.ipv6}/64 dev eth0 nodad"]
        ip("link set lo up", "link set eth0 up", *addresses, namespace=name)

    def status(self, port: int, path: str) -> int:
        return Endpoint(self.ipv4, port).get(path).status


class Surroundings:
    def __init__(self, folder: Path):
        self.hosts = 1
        ip(
            "link set lo up",
            # Otherwise the bridge takes the address of one of its ports, which changes.
            "link add switch up address 02:00:00:00:00:01 type bridge",
            f"address add {SERVERS}/24 dev switch",
            "address add fdaa::1/64 dev switch nodad",
        )
        self.resolver = Resolver(SERVERS)
        self.resolver.hosts = {"httpbin.org": [SERVERS], "postgres": [SERVERS]}
        self.postgres = Postgres(folder / "postgres", log_path("postgres"), SERVERS)
        Server(SERVERS, 80, lambda visit: visit.reply(status=200 if visit.path == "/get" else 404))

    def publish(self, name: str, address: str) -> None:
        """Adds an address to a name."""
        self.resolver.hosts.setdefault(name, []).append(address)

    def add_database(self, name: str, password: str) -> None:
        """Creates a user and a database of this name, at the host `postgres`."""
        self.postgres.add_database(name, name, password)

    def sql(self, name: str, statements: str) -> str:
        """Runs statements as the user of a database that `add_database` has created."""
        return self.postgres.sql(statements, name, user=name)

    def add_host(self, name: str, resolver_options: str = "") -> Host:
        self.hosts += 1
        return Host(name, self.hosts, resolver_options)
