"""Passes the datagrams between three nodes. The last node is in another region, and can be cut off."""

import asyncio
import contextlib
import socket
from collections.abc import Iterator

ROUND_TRIP_S = 0.15
FAR_NODE = 2
# A node listens on the first port, and advertises the second, which belongs to the relay.
NODE_PORT = 8005
RELAY_PORT = 8006


class Relay:
    def __init__(self, hosts: list[str]):
        self.hosts = hosts
        self.is_partitioned = False
        self.loop = asyncio.get_running_loop()
        self.sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in hosts]
        for node, host in enumerate(hosts):
            self.sockets[node].bind((host, RELAY_PORT))
            self.loop.add_reader(self.sockets[node], self.forward, node)

    @contextlib.contextmanager
    def partition(self) -> Iterator[None]:
        self.is_partitioned = True
        try:
            yield
        finally:
            self.is_partitioned = False

    def forward(self, receiver: int) -> None:
        datagram, (host, _) = self.sockets[receiver].recvfrom(65_536)
        # A starting node also probes the ports of its seeds, from another socket.
        if host not in self.hosts:
            return

        sender = self.hosts.index(host)
        is_far = FAR_NODE in [sender, receiver]
        if not (is_far and self.is_partitioned):
            delay_s = ROUND_TRIP_S / 2 if is_far else 0
            self.loop.call_later(delay_s, self.sockets[sender].sendto, datagram, (self.hosts[receiver], NODE_PORT))
