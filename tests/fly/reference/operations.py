"""What an operator does to all customers at once. Each operation fails unless its result is complete."""

from collections.abc import Sequence
from pathlib import Path

from kit import customers
from kit.calls import Endpoint
from kit.customers import FIRST_PLAN, key_of
from kit.database import Database
from kit.fly.admin import EVERYWHERE, TOKEN, admin, create, read
from kit.fly.gauges import OPERATION_S, cgroup_of, require_alive
from kit.fly.machines import Machine
from kit.processes import run, wait_for

# Occurs once in an export for each generated customer who has a key.
KEY_PREFIX = key_of(customers.name(""))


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
    with Endpoint(machine.ipv6, 8001, OPERATION_S).stream("GET", path, TOKEN) as response:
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
