"""Fly's proxy, played by HAProxy: the ports, handlers and checks of the services in fly.toml, and Fly's headers.

It connects by IPv4 and pools its connections. It repeats a request only if it cannot connect, so a request that a
node drops is an error of the client. It passes on every X-Forwarded-* header of a client.
"""

import socket
from pathlib import Path
from typing import Any

from kit.calls import HOST, Endpoint, Response
from kit.host import create_certificate, seconds, start
from kit.network import ip
from kit.processes import Process, wait_for

PUBLIC_ADDRESS = "203.0.113.1"
CLIENT_ADDRESS = "198.51.100.7"
# Machines have the numbers from 1 to this one.
MACHINES_MAX = 16


def public(path: str, headers: dict[str, str], port: int = 443) -> Response:
    """Sends a request from the internet, through the proxy."""
    endpoint = Endpoint(PUBLIC_ADDRESS, port, has_tls=port != 80, source=CLIENT_ADDRESS)
    return endpoint.get(path, {"Host": HOST} | headers)


def frontend(folder: Path, port: dict[str, Any], backend: str) -> list[str]:
    assert port["handlers"] in (["http"], ["tls", "http"]), f"handlers are not supported: {port}"
    is_tls = "tls" in port["handlers"]
    lines = [
        f"frontend port{port['port']}",
        f"bind {PUBLIC_ADDRESS}:{port['port']}" + (f" ssl crt {folder}/both.pem" if is_tls else ""),
        "http-request redirect scheme https code 301" if port.get("force_https") else "",
        "http-request set-header Fly-Client-IP %[src]",
        "http-request set-header Fly-Request-Id %[uuid]",
        "http-request set-header Fly-Traceparent 00-%[uuid,regsub(-,,g)]-%[rand,hex,lower]-00",
        "http-request set-header Fly-Tracestate fly=%[rand]",
        f"http-request add-header X-Forwarded-For %[src],{PUBLIC_ADDRESS}",
        f"default_backend {backend}",
    ]
    own = {"Port": port["port"], "Proto": "https" if is_tls else "http", "Ssl": "on" if is_tls else "off"}
    for name, value in own.items():
        lines.append(f"http-request set-header Fly-Forwarded-{name} {value}")
        lines.append(
            f"http-request set-header X-Forwarded-{name} {value} unless {{ hdr(X-Forwarded-{name}) -m found }}"
        )
    return lines


def backend(service: dict[str, Any], name: str) -> list[str]:
    assert service["protocol"] == "tcp" and "http_checks" not in service, f"service is not supported: {service}"
    lines, options = [f"backend {name}", "balance roundrobin", "http-reuse always"], "disabled"
    for check in service.get("tcp_checks", []):
        lines.append(f"timeout check {seconds(check['timeout']):.0f}s")
        options += f" check inter {seconds(check['interval']):.0f}s rise 1 fall 1"
    if any(port.get("http_options", {}).get("h2_backend") for port in service["ports"]):
        options += " proto h2"
    for number in range(1, MACHINES_MAX + 1):
        lines.append(f"server machine{number} 172.19.{number}.2:{service['internal_port']} {options}")
    return lines


class Proxy:
    def __init__(self, folder: Path):
        self.folder = folder
        self.services: list[dict[str, Any]] = []
        self.process: Process | None = None
        create_certificate(folder)
        for address in [PUBLIC_ADDRESS, CLIENT_ADDRESS]:
            ip(f"address add {address}/32 dev lo")

    def configure(self, services: list[dict[str, Any]]) -> None:
        """Starts again with other services. No Machine gets requests until `route` is called."""
        if services == self.services:
            return
        if self.process:
            self.process.kill()
            self.process.wait()
        self.services = services
        lines = ["global", f"stats socket {self.folder}/proxy.socket level admin", "nbthread 1", "maxconn 200"]
        lines += ["defaults", "mode http", "retries 3", "retry-on conn-failure", "option redispatch 1"]
        lines += [f"timeout {name} 60s" for name in ["connect", "client", "server"]]
        for index, service in enumerate(services):
            lines += backend(service, f"service{index}")
            for port in service["ports"]:
                lines += frontend(self.folder, port, f"service{index}")
        (self.folder / "proxy.cfg").write_text("\n".join(lines) + "\n")
        self.process = start("proxy", "haproxy", "-db", "-f", self.folder / "proxy.cfg")
        wait_for("the proxy starts", lambda: self.command("show info"))

    def route(self, number: int, is_started: bool) -> None:
        """Sets whether the proxy takes a Machine for started."""
        for index in range(len(self.services)):
            state = "ready" if is_started else "maint"
            complaint = self.command(f"set server service{index}/machine{number} state {state}")
            assert not complaint, complaint

    def is_routing_to(self, number: int) -> bool:
        """Whether the Machine is started and passes the checks of all services."""
        rows = [line.split(",") for line in self.command("show stat").splitlines()]
        status, check = rows[0].index("status"), rows[0].index("check_status")
        rows = [row for row in rows if row[1] == f"machine{number}"]
        return all(row[status] == "no check" or (row[status] == "UP" and "L4OK" in row[check]) for row in rows)

    def command(self, line: str) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(f"{self.folder}/proxy.socket")
            connection.sendall(f"{line}\n".encode())
            return connection.makefile().read().strip()
