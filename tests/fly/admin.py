"""The secrets of the app, and its Admin API as an operator reaches it with `fly proxy`."""

import os
from typing import Any

from clients import Response, private
from machines import Machine

TOKEN = {"Kong-Admin-Token": "token of the look-alike"}


def secrets(database_url: str | None) -> dict[str, str]:
    return {
        **({"DATABASE_URL": database_url} if database_url else {}),
        "TIDEGATE_ADMIN_TOKEN": TOKEN["Kong-Admin-Token"],
        "TIDEGATE_CLUSTER_SECRET": os.urandom(32).hex(),
    }


def admin(machine: Machine, method: str, path: str, body: dict | None = None) -> Response:
    return private(machine.ipv6, 8001, method, path, TOKEN, body)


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
