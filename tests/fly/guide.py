"""Follows the examples in the manual's pages about Fly.io."""

import copy
import re
import tomllib
from typing import Any

from kit.calls import Response
from kit.fly.admin import TOKEN
from kit.fly.machines import Machine
from kit.fly.proxy import CLIENT_ADDRESS, PUBLIC_ADDRESS
from kit.manual import blocks, read_page, typed_steps
from kit.processes import run

GUIDE = "docs/start/fly.md"
VARIATIONS = "docs/start/fly-variations.md"
REFERENCE = "docs/reference/fly.md"


def suggested_sizes() -> list[dict[str, Any]]:
    """Returns each pair of `size` and `memory` in fly.toml, in its comments and in the pages, as a `[[vm]]` section."""
    text = "".join(map(read_page, ["fly.toml", GUIDE, VARIATIONS, REFERENCE]))
    pairs = re.findall(r'\bsize = "(.+?)",?\s+memory = "(.+?)"', text)
    assert len(pairs) == len(re.findall(r'\bsize = "', text)), "a size is suggested without its memory"
    return [{"size": size, "memory": memory} for size, memory in pairs]


def memory_bounds() -> list[tuple[str, str, str]]:
    """Returns the rows of the table of sizes: a size with its least and its most memory."""
    return re.findall(r"^\| `(\S+x)` \| `(\w+)` \| `(\w+)` \|", read_page(VARIATIONS, "Machine sizes"), re.MULTILINE)


def edit_fly_toml(config: dict[str, Any], text: str) -> None:
    """Makes the changes that the `toml` blocks of a text show."""
    for block in blocks(text, "toml"):
        for name, addition in tomllib.loads(block).items():
            if name == "services":
                config[name] = with_services(config[name], addition)
            elif isinstance(addition, dict):
                config[name] |= addition
            else:
                config[name] = addition


def with_services(
    services: list[dict[str, Any]], addition: list[dict[str, Any]] | dict[str, Any]
) -> list[dict[str, Any]]:
    # A copy, because the proxy compares the services with those that it has.
    services = copy.deepcopy(services)
    if isinstance(addition, list):
        return services + addition
    # Without a [[services]] of its own, a block replaces ports of the proxy's service.
    changed = {port["port"]: port for port in addition["ports"]}
    services[0]["ports"] = [changed.get(port["port"], port) for port in services[0]["ports"]]
    return services


def curl(command: str, machine: Machine, key: str = "") -> Response:
    """Runs a `curl -i` of the manual, and returns the status and the whole output.

    Port 8001 leads to `machine`, as with `fly proxy`. Port 443 of any domain leads to Fly's proxy.
    """
    to_admin_api = f"--connect-to ':8001:[{machine.ipv6}]:8001'"
    to_proxy = f"--connect-to :443:{PUBLIC_ADDRESS}:443 --interface {CLIENT_ADDRESS} --insecure"
    options = to_proxy if "https://" in command else to_admin_api
    env = {"PATH": "/usr/bin:/bin", "TOKEN": TOKEN["Kong-Admin-Token"], "KEY": key}
    output = run("sh", "-c", f"{command} --silent --show-error --max-time 30 {options}", env=env)
    return Response(int(output.split()[1]), output)


def shown_exchanges() -> list[tuple[str, int, list[str]]]:
    """Returns the guide's requests to the user's domain, each with the status and the header names that it shows."""
    exchanges = []
    for step in typed_steps(read_page(GUIDE)):
        if step.command.startswith("curl "):
            status_line, *lines = step.shown
            names = re.findall(r"^([\w-]+): ", "\n".join(lines), re.MULTILINE)
            exchanges.append((step.command, int(status_line.split()[1]), names))
    return exchanges
