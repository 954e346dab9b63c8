"""DNS with fixed names and those of Fly.io, whose answers depend on the Machines that run, and on who asks."""

import re
import socket
import struct
import threading
from collections.abc import Callable
from ipaddress import ip_address
from typing import NamedTuple

from kit.processes import family_of

TTL_S = 5
# From RFC 1035 and RFC 3596.
HEADER_BYTES = 12
A = 1
TXT = 16
AAAA = 28
AUTHORITATIVE_RESPONSE = 0x8580
NO_SUCH_NAME = 3
POINTER_TO_QUESTION = 0xC000 | HEADER_BYTES
INTERNET = 1


class Instance(NamedTuple):
    """A Machine that runs."""

    app: str
    id: str
    region: str


class Resolver:
    def __init__(self, address: str, round_trip_ms: Callable[[str, str], float] = lambda *_: 0):
        self.round_trip_ms = round_trip_ms
        # The addresses of servers that are no Machines, by name.
        self.hosts: dict[str, list[str]] = {}
        # By address.
        self.instances: dict[str, Instance] = {}

        self.socket = socket.socket(family_of(address), socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            query, asker = self.socket.recvfrom(1500)
            self.socket.sendto(self.respond(query, asker[0]), asker)

    def respond(self, query: bytes, asker: str) -> bytes:
        name, kind, question = parse_question(query)
        addresses = [ip_address(address) for address in self.addresses(name, asker)]
        records = {
            A: [address.packed for address in addresses if address.version == 4],
            AAAA: [address.packed for address in addresses if address.version == 6],
            TXT: [bytes([len(text)]) + text.encode() for text in self.texts(name)],
        }
        answers = records.get(kind, [])
        code = 0 if any(records.values()) else NO_SUCH_NAME

        response = query[:2] + struct.pack("!5H", AUTHORITATIVE_RESPONSE | code, 1, len(answers), 0, 0) + question
        for data in answers:
            response += struct.pack("!3HIH", POINTER_TO_QUESTION, kind, INTERNET, TTL_S, len(data)) + data
        return response

    def addresses(self, name: str, asker: str) -> list[str]:
        if name in self.hosts:
            return self.hosts[name]

        prefix, instances = self.find_app(name)
        if top := re.fullmatch(r"top(\d+)\.nearest\.of", prefix):
            nearest = sorted(instances, key=lambda address: self.round_trip_ms(asker, address))
            return nearest[: int(top[1])]
        return [address for address, vm in instances.items() if prefix in ["", "global", vm.region, f"{vm.id}.vm"]]

    def texts(self, name: str) -> list[str]:
        prefix, instances = self.find_app(name)
        lists = {
            "regions": {vm.region for vm in instances.values()},
            "vms": {f"{vm.id} {vm.region}" for vm in instances.values()},
        }
        items = lists.get(prefix)
        return [",".join(sorted(items))] if items else []

    def find_app(self, name: str) -> tuple[str, dict[str, Instance]]:
        """Returns PREFIX and the Machines of APP for the name PREFIX.APP.internal."""
        if not name.endswith(".internal"):
            return "", {}
        prefix, _, app = name.removesuffix(".internal").rpartition(".")
        # A copy, because other threads start and stop Machines.
        return prefix, {address: vm for address, vm in self.instances.copy().items() if vm.app == app}


def parse_question(query: bytes) -> tuple[str, int, bytes]:
    """Returns the name, the record type and the bytes of the question."""
    labels = []
    at = HEADER_BYTES
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode().lower())
        at += 1 + length
    (kind,) = struct.unpack_from("!H", query, at + 1)
    return ".".join(labels), kind, query[HEADER_BYTES : at + 5]
