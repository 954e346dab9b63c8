"""Reads the examples in the manual's pages about Fly.io, and follows them."""

import copy
import re
import tomllib

from admin import TOKEN
from clients import Response
from fly_proxy import CLIENT_ADDRESS, PUBLIC_ADDRESS
from host import run
from machines import REPOSITORY, Machine

GUIDE = "docs/start/fly.md"
VARIATIONS = "docs/start/fly-variations.md"
REFERENCE = "docs/reference/fly.md"


def read(page: str, heading: str | None = None) -> str:
    """Returns a page, or one of its sections of the second level."""
    text = (REPOSITORY / page).read_text()
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0] if heading else text


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def commands(text: str, beginning: str) -> list[str]:
    """Returns the commands in `sh` blocks that have this beginning. There must be one at least."""
    lines = "\n".join(blocks(text, "sh")).replace("\\\n", "").splitlines()
    found = [line for line in lines if line.startswith(beginning)]
    assert found, f"no command begins with {beginning}"
    return found


def suggested_sizes() -> list[dict]:
    """Returns each pair of `size` and `memory` in fly.toml, in its comments and in the pages, as a `[[vm]]` section."""
    text = "".join(map(read, ["fly.toml", GUIDE, VARIATIONS, REFERENCE]))
    pairs = re.findall(r'\bsize = "(.+?)",?\s+memory = "(.+?)"', text)
    assert len(pairs) == len(re.findall(r'\bsize = "', text)), "a size is suggested without its memory"
    return [{"size": size, "memory": memory} for size, memory in pairs]


def memory_bounds() -> list[tuple[str, str, str]]:
    """Returns the rows of the table of sizes: a size with its least and its most memory."""
    return re.findall(r"^\| `(\S+x)` \| `(\w+)` \| `(\w+)` \|", read(VARIATIONS, "Machine sizes"), re.MULTILINE)


def edit_fly_toml(config: dict, text: str) -> None:
    """Makes the changes that the `toml` blocks of a text show."""
    for block in blocks(text, "toml"):
        for name, addition in tomllib.loads(block).items():
            if name == "services":
                config[name] = with_services(config[name], addition)
            elif isinstance(addition, dict):
                config[name] |= addition
            else:
                config[name] = addition


def with_services(services: list[dict], addition: list | dict) -> list[dict]:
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
    shown = re.findall(r"^\$ (curl .*)\nHTTP/\S+ (\d+).*\n((?:[\w-]+: .*\n)*)", read(GUIDE), re.MULTILINE)
    return [(command, int(status), re.findall(r"^[\w-]+", head, re.MULTILINE)) for command, status, head in shown]
