"""The secrets of the app, and its Admin API as an operator reaches it with `fly proxy`."""

import os
from collections.abc import Sequence
from typing import Any

from kit.calls import Endpoint, Response
from kit.fly.machines import Machine
from kit.processes import WAIT_S, at_once, wait_for

TOKEN = {"Kong-Admin-Token": "token of the look-alike"}
# The query of a write that all nodes must confirm.
EVERYWHERE = "?wait=all&timeout_ms=25000"


def secrets(database_url: str | None) -> dict[str, str]:
    return {
        **({"DATABASE_URL": database_url} if database_url else {}),
        "TIDEGATE_ADMIN_TOKEN": TOKEN["Kong-Admin-Token"],
        "TIDEGATE_CLUSTER_SECRET": os.urandom(32).hex(),
    }


def admin(machine: Machine, method: str, path: str, body: dict[str, Any] | None = None) -> Response:
    return Endpoint(machine.ipv6, 8001).call(method, path, TOKEN, body)


def read(machine: Machine, path: str) -> Any:
    response = admin(machine, "GET", path)
    assert response.status == 200, f"GET {path} at {machine}: {response}"
    return response.body


def create(machine: Machine, path: str, **entity: object) -> None:
    response = admin(machine, "POST", path, entity)
    assert response.status == 201, f"POST {path} at {machine}: {response}"


def delete(machine: Machine, path: str) -> None:
    response = admin(machine, "DELETE", path)
    assert response.status == 204, f"DELETE {path} at {machine}: {response}"


def member_states(machine: Machine) -> dict[str, str]:
    return {node["node_id"]: node["state"] for node in read(machine, "/cluster")["nodes"]}


def start_cluster(machines: Sequence[Machine], limit_s: float = WAIT_S) -> None:
    """Starts the first Machine and then the others, and waits until each lists all as alive."""
    machines[0].start(limit_s)
    at_once(lambda machine: machine.start(limit_s), machines[1:])
    alive = {machine.id: "alive" for machine in machines}
    wait_for("the nodes form a cluster", lambda: all(member_states(machine) == alive for machine in machines))
