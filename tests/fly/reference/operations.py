"""What an operator does to all customers at once, and a sign-up. Each fails unless its result is complete."""

import contextlib
import http.client
from collections.abc import Sequence
from pathlib import Path

from admin import TOKEN, admin, create, read
from database import Database
from day.configuration import FIRST_PLAN, key_of
from day.world import EVERYWHERE
from host import run, wait_for
from machines import Machine

from reference import customers
from reference.gauges import OPERATION_S, cgroup_of, require_alive

# Occurs once in an export for each generated customer who has a key.
KEY_PREFIX = key_of(customers.name(""))


def sign_up(machine: Machine, customer: str, each_waits: bool = False) -> None:
    """The three writes of the guide "Sell an API". All nodes confirm the last, or each."""
    query = EVERYWHERE if each_waits else ""
    create(machine, f"/consumers{query}", username=customer)
    create(machine, f"/consumers/{customer}/consumer_groups{query}", group=FIRST_PLAN)
    create(machine, f"/consumers/{customer}/key-auth{EVERYWHERE}", key=key_of(customer), hash_key=True)


def lose_a_write(database: Database, backup: Path, machines: Sequence[Machine]) -> None:
    """Creates a consumer, restores a backup without it, and waits until all nodes have followed."""
    create(machines[0], f"/consumers{EVERYWHERE}", username="lost")
    database.restore(backup)

    def has_followed(machine: Machine) -> bool:
        require_alive(machine)
        return admin(machine, "GET", "/consumers/lost").status == 404

    wait_for("all nodes follow the restore", lambda: all(map(has_followed, machines)), 0.5, OPERATION_S)
    wait_for("the nodes agree", lambda: read(machines[0], "/cluster")["converged"], 0.5, OPERATION_S)


def export_by_api(machine: Machine, keys: int) -> None:
    require_count("GET /config", count_in_response(machine, "/config?export=true", KEY_PREFIX), keys)


def export_by_command(machine: Machine, keys: int) -> None:
    """As with `fly ssh console`, the command shares the memory and the CPU quota of the Machine with the node."""
    command = machine.enter(["tidegate", "config", "db_export", "/data/export.yml"], user="0")
    file = machine.volume / "export.yml"
    run(*cgroup_of(machine).enter(command), timeout=OPERATION_S)
    require_count("config db_export", int(run("grep", "--count", KEY_PREFIX, file)), keys)
    file.unlink()


def read_group(machine: Machine, members: int) -> None:
    path = f"/consumer_groups/{FIRST_PLAN}"
    require_count(f"GET {path}", count_in_response(machine, path, customers.name("")), members)


def dump(deck: Path, machine: Machine, keys: int) -> None:
    """Sends the requests of `deck gateway dump`, with decK's own time limit for each."""
    arguments = ["-address", f"http://[{machine.ipv6}]:8001", "-token", TOKEN["Kong-Admin-Token"], "count"]
    require_count("the dump", int(run(deck, *arguments, timeout=OPERATION_S)), keys)


def count_in_response(machine: Machine, path: str, text: str) -> int:
    """Reads a large response of the Admin API in pieces, and returns how often it contains a text."""
    sought = text.encode()
    with contextlib.closing(http.client.HTTPConnection(machine.ipv6, 8001, timeout=OPERATION_S)) as connection:
        connection.request("GET", path, headers=TOKEN)
        response = connection.getresponse()
        assert response.status == 200, f"GET {path} at {machine}: {response.status} {response.read(1000)!r}"

        count = 0
        tail = b""
        while piece := response.read(1 << 20):
            piece = tail + piece
            count += piece.count(sought)
            tail = piece[1 - len(sought) :]
        return count


def require_count(source: str, found: int, expected: int) -> None:
    assert found == expected, f"{source} has {found} customers instead of {expected}"
