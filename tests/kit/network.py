"""The private network: IPv6 with the delays between regions.

Each Machine has a TUN device, as with WireGuard, and a relay passes the packets between these devices. The relay adds
the delays, because many kernels lack netem. Machines have IPv4 only to their host, where the proxy runs.
"""

import fcntl
import heapq
import os
import select
import socket
import struct
import threading
import time
from typing import NamedTuple

from kit.processes import run
from kit.resolver import Resolver

MTU = 1420
RESOLVER = "fdaa::3"
# An address that all Machines reach through their host, without the relay.
ON_THE_HOST = "172.20.0.1"
ROUND_TRIPS_MS = {
    ("ams", "fra"): 8,
    ("ams", "iad"): 85,
    ("ams", "syd"): 275,
    ("bom", "fra"): 120,
    ("bom", "gru"): 250,
    ("bom", "iad"): 200,
    ("bom", "nrt"): 130,
    ("fra", "gru"): 200,
    ("fra", "iad"): 90,
    ("fra", "nrt"): 250,
    ("fra", "syd"): 280,
    ("gru", "iad"): 120,
    ("gru", "nrt"): 250,
    ("iad", "nrt"): 160,
    ("iad", "syd"): 210,
}
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


class Route(NamedTuple):
    device: int
    # Without a region, there is no delay.
    region: str | None


def ip(*commands: str, namespace: str | None = None) -> None:
    enter = ["nsenter", f"--net=/run/netns/{namespace}"] if namespace else []
    run(*enter, "ip", "-batch", "-", input="\n".join(commands))


def packed(address: str) -> bytes:
    return socket.inet_pton(socket.AF_INET6, address)


def round_trip_ms(source: Route, destination: Route) -> int:
    if not source.region or not destination.region:
        return 0
    regions = (source.region, destination.region)
    return ROUND_TRIPS_MS.get(regions) or ROUND_TRIPS_MS.get(regions[::-1], 0)


class Network:
    def __init__(self) -> None:
        self.routes: dict[bytes, Route] = {}
        self.silent: set[bytes] = set()
        # Pairs of regions. Only TCP passes from the first to the second, so nodes still reach services and databases.
        self.cut_links: set[tuple[str, str]] = set()
        # A heap of the delayed packets, each after the time at which it is due and its device.
        self.in_flight: list[tuple[float, int, bytes]] = []
        self.devices = select.epoll()

        self.own_device = self.create_device("private")
        ip("link set lo up", f"address add {ON_THE_HOST}/32 dev lo", f"link set private mtu {MTU} up")
        # Also the source of the requests of the test.
        self.add_address(RESOLVER, None)
        ip(f"route add fdaa::/16 dev private src {RESOLVER}")
        self.devices.register(self.own_device, select.EPOLLIN)

        self.resolver = Resolver(RESOLVER, self.distance_ms)
        threading.Thread(target=self.relay, daemon=True).start()

    def add_address(self, address: str, region: str | None) -> None:
        """Adds an address of the script itself."""
        self.routes[packed(address)] = Route(self.own_device, region)
        ip(f"address add {address}/128 dev private nodad")

    def add_server(self, name: str, region: str) -> str:
        """Returns a new address with this name in DNS, for a server that runs outside of the Machines."""
        address = f"fdaa:0:1:0:1::{len(self.resolver.hosts) + 1}"
        self.add_address(address, region)
        self.resolver.hosts[name] = [address]
        return address

    def add_machine(self, name: str, number: int, region: str) -> tuple[str, str]:
        """Creates the network namespace `name`, and returns its IPv4 and IPv6 addresses."""
        ipv4 = f"172.19.{number}.2"
        ipv6 = f"fdaa:0:1:a7b:{number}::2"
        device = self.create_device(f"private{number}")

        ip(f"netns add {name}")
        ip(
            f"link add name host{number} mtu {MTU} type veth peer name eth0 mtu {MTU} netns {name}",
            f"address add 172.19.{number}.1/29 dev host{number}",
            f"link set host{number} up",
            f"link set private{number} netns {name}",
        )
        ip(
            "link set lo up",
            "link set eth0 up",
            f"link set private{number} mtu {MTU} up",
            f"address add {ipv4}/29 dev eth0",
            f"address add {ipv6}/112 dev private{number} nodad",
            f"route add fdaa::/16 dev private{number}",
            f"route add {ON_THE_HOST} via 172.19.{number}.1",
            namespace=name,
        )

        self.routes[packed(ipv6)] = Route(device, region)
        self.devices.register(device, select.EPOLLIN)
        return ipv4, ipv6

    def silence(self, address: str, is_silent: bool) -> None:
        """Sets whether the packets to an address are dropped."""
        (self.silent.add if is_silent else self.silent.discard)(packed(address))

    def distance_ms(self, source: str, destination: str) -> int:
        return round_trip_ms(self.routes[packed(source)], self.routes[packed(destination)])

    def create_device(self, name: str) -> int:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        return device

    def relay(self) -> None:
        while True:
            pause_s = self.deliver_due_packets()
            for device, _ in self.devices.poll(pause_s, 16):
                self.accept(os.read(device, MTU))

    def deliver_due_packets(self) -> float | None:
        """Returns the seconds until the next packet is due, if there is one."""
        now = time.monotonic()
        while self.in_flight and self.in_flight[0][0] <= now:
            _, device, packet = heapq.heappop(self.in_flight)
            os.write(device, packet)
        return self.in_flight[0][0] - now if self.in_flight else None

    def accept(self, packet: bytes) -> None:
        source = self.routes.get(packet[8:24])
        destination = self.routes.get(packet[24:40])
        if not source or not destination or packet[24:40] in self.silent:
            return
        if packet[6] != socket.IPPROTO_TCP and (source.region, destination.region) in self.cut_links:
            return

        due = time.monotonic() + round_trip_ms(source, destination) / 2000
        heapq.heappush(self.in_flight, (due, destination.device, packet))
