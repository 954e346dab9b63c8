"""What surrounds the containers: a network without a way out, DNS, PostgreSQL and the service of the tutorial."""

import http.client
import signal
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from database import AS_POSTGRES, program
from host import run, start, wait_for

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
        for command in [
            "link set lo up",
            "link set eth0 up",
            f"address add {self.ipv4}/24 dev eth0",
            f"address add {self.ipv6}/64 dev eth0 nodad",
        ]:
            run("ip", "-n", name, *command.split())

    def status(self, port: int, path: str) -> int:
        return self.get(port, path)[0]

    def get(self, port: int, path: str) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection(self.ipv4, port, timeout=30)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()


class Service(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/get" else 404)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class Surroundings:
    def __init__(self, folder: Path):
        self.folder, self.hosts = folder, 1
        for command in [
            "link set lo up",
            # Otherwise the bridge takes the address of one of its ports, which changes.
            "link add switch up address 02:00:00:00:00:01 type bridge",
            f"address add {SERVERS}/24 dev switch",
            "address add fdaa::1/64 dev switch nodad",
        ]:
            run("ip", *command.split())
        self.start_dns()
        self.start_postgres()
        service = ThreadingHTTPServer((SERVERS, 80), Service)
        threading.Thread(target=service.serve_forever, daemon=True).start()

    def start_dns(self) -> None:
        self.names = self.folder / "names"
        self.names.write_text(f"{SERVERS} httpbin.org postgres\n")
        options = [
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
            "--user=root",
            "--log-facility=-",
            "--pid-file=",
        ]
        # All other names do not exist.
        records = [f"--addn-hosts={self.names}", "--address=/#/", "--local-ttl=1"]
        self.dns = start("dnsmasq", "dnsmasq", "--keep-in-foreground", *options, *records)
        wait_for("DNS starts", lambda: self.resolves("postgres", SERVERS))

    def resolves(self, name: str, address: str) -> bool:
        kind = "AAAA" if ":" in address else "A"
        return address in run("sh", "-c", f"dig +short +tries=1 @{SERVERS} {name} {kind} || true").split()

    def publish(self, name: str, address: str) -> None:
        """Adds an address to a name."""
        with self.names.open("a") as names:
            names.write(f"{address} {name}\n")
        self.dns.send_signal(signal.SIGHUP)
        wait_for(f"DNS has {name}", lambda: self.resolves(name, address))

    def start_postgres(self) -> None:
        self.data = self.folder / "postgres"
        run("install", "-d", "-o", "postgres", self.data)
        run(program("initdb"), "--no-sync", "--auth=trust", "--encoding=UTF8", "--locale=C", self.data, **AS_POSTGRES)
        (self.data / "pg_hba.conf").write_text("local all all trust\nhost all all all scram-sha-256\n")
        options = [f"--listen_addresses={SERVERS}", "--fsync=off", "--shared_buffers=32MB"]
        start("postgres", program("postgres"), "-D", self.data, "-k", self.data, *options, **AS_POSTGRES)
        wait_for("PostgreSQL starts", lambda: "ready" in (self.data / "postmaster.pid").read_text())

    def add_database(self, name: str, password: str) -> None:
        """Creates a user and a database of this name, at the host `postgres`."""
        statements = [
            "-c",
            f"CREATE ROLE {name} LOGIN PASSWORD '{password}'",
            "-c",
            f"CREATE DATABASE {name} OWNER {name}",
        ]
        run(program("psql"), "-X", "-h", self.data, *statements, **AS_POSTGRES)

    def sql(self, name: str, statements: str) -> str:
        """Runs statements as the user of a database that `add_database` has created."""
        return run(program("psql"), "-XAt", "-h", self.data, "-U", name, "-c", statements, **AS_POSTGRES)

    def add_host(self, name: str, resolver_options: str = "") -> Host:
        self.hosts += 1
        return Host(name, self.hosts, resolver_options)
