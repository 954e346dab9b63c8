"""The private network: IPv6 with the delays between regions, and its DNS.

Each Machine has a TUN device, as with WireGuard, and a relay passes the packets between these devices. The relay adds
the delays, because many kernels lack netem. Machines have IPv4 only to their host, where the proxy runs.
"""

import asyncio
import fcntl
import os
import socket
import struct
import subprocess
import threading
from pathlib import Path

from host import log_path, run, start, wait_for

MTU = 1420
RESOLVER = "fdaa::3"
ROUND_TRIPS_MS = {("fra", "iad"): 90, ("fra", "syd"): 280, ("iad", "syd"): 210}
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def ip(command: str) -> None:
    run("ip", *command.split())


class Network:
    def __init__(self, folder: Path):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        # The device and the region of each address, by its 16 bytes.
        self.routes: dict[bytes, tuple[int, str | None]] = {}
        ip("link set lo up")
        self.own_device = self.create_device("private")
        ip("link set private up")
        # Without a region, so the resolver and the requests of the test have no delay.
        self.add_address(RESOLVER, None)
        ip(f"route add fdaa::/16 dev private src {RESOLVER}")

        self.silent: set[bytes] = set()
        # The app, the id and the region of each Machine that runs, by its address.
        self.machines: dict[str, tuple[str, str, str]] = {}
        self.records: set[tuple[str, str]] = set()
        self.hosts = folder / "records"
        self.dns: subprocess.Popen | None = None
        self.restart_resolver()

    def add_address(self, address: str, region: str | None) -> None:
        """Adds an address for a server that runs outside of the Machines."""
        self.routes[socket.inet_pton(socket.AF_INET6, address)] = (self.own_device, region)
        ip(f"address add {address}/128 dev private nodad")

    def add_machine(self, name: str, number: int, region: str) -> tuple[str, str]:
        """Creates the network namespace `name`, and returns its IPv4 and IPv6 addresses."""
        host, ipv4, ipv6 = f"172.19.{number}.1", f"172.19.{number}.2", f"fdaa:0:1:a7b:{number}::2"
        ip(f"netns add {name}")
        ip(f"link add name host{number} mtu {MTU} type veth peer name eth0 mtu {MTU} netns {name}")
        ip(f"address add {host}/29 dev host{number}")
        ip(f"link set host{number} up")
        self.routes[socket.inet_pton(socket.AF_INET6, ipv6)] = (self.create_device(f"private{number}"), region)
        ip(f"link set private{number} netns {name}")
        for device in ["lo", "eth0", f"private{number}"]:
            ip(f"-n {name} link set {device} up")
        ip(f"-n {name} address add {ipv4}/29 dev eth0")
        ip(f"-n {name} address add {ipv6}/112 dev private{number} nodad")
        ip(f"-n {name} route add fdaa::/16 dev private{number}")
        return ipv4, ipv6

    def publish(self, address: str, names: list[str]) -> None:
        """Sets the names that have this address."""
        self.records = {record for record in self.records if record[0] != address} | {(address, n) for n in names}
        self.restart_resolver()

    def publish_machine(self, address: str, machine: tuple[str, str, str] | None) -> None:
        """Sets the records of a Machine from its app, id and region; None: it has stopped."""
        if machine is None:
            del self.machines[address]
            return self.publish(address, [])
        app, machine_id, region = self.machines[address] = machine
        return self.publish(address, [f"{prefix}{app}.internal" for prefix in ["", f"{region}.", f"{machine_id}.vm."]])

    def restart_resolver(self) -> None:
        """dnsmasq reads TXT records only at its start."""
        lists: dict[str, set[str]] = {}
        for app, machine_id, region in self.machines.values():
            lists.setdefault(f"regions.{app}.internal", set()).add(region)
            lists.setdefault(f"vms.{app}.internal", set()).add(f"{machine_id} {region}")
        texts = self.hosts.with_name("texts")
        texts.write_text("".join(f'txt-record={name},"{",".join(sorted(items))}"\n' for name, items in lists.items()))
        self.hosts.write_text("".join(f"{address} {name}\n" for address, name in sorted(self.records)))
        if self.dns:
            self.dns.terminate()
            self.dns.wait()
        log_path("dns").write_text("")
        options = f"--keep-in-foreground --conf-file={texts} --pid-file= --log-facility=- --no-resolv --no-hosts"
        options += f" --bind-interfaces --listen-address={RESOLVER} --local=/#/ --local-ttl=5 --user=root"
        self.dns = start("dns", "dnsmasq", *options.split(), f"--addn-hosts={self.hosts}")
        wait_for("the resolver starts", lambda: f"read {self.hosts}" in log_path("dns").read_text(), 0.01)

    def silence(self, address: str, is_silent: bool) -> None:
        """Sets whether the packets to an address are dropped."""
        (self.silent.add if is_silent else self.silent.discard)(socket.inet_pton(socket.AF_INET6, address))

    def create_device(self, name: str) -> int:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        ip(f"link set {name} mtu {MTU}")
        self.loop.call_soon_threadsafe(self.loop.add_reader, device, self.relay, device)
        return device

    def relay(self, device: int) -> None:
        packet = os.read(device, MTU)
        source, destination = self.routes.get(packet[8:24]), self.routes.get(packet[24:40])
        if source and destination and packet[24:40] not in self.silent:
            regions = (source[1], destination[1])
            round_trip_ms = ROUND_TRIPS_MS.get(regions) or ROUND_TRIPS_MS.get(regions[::-1], 0)
            self.loop.call_later(round_trip_ms / 2000, os.write, destination[0], packet)
