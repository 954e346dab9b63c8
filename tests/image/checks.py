"""What the nodes of every set-up must do."""

import json
import re
import time
from collections.abc import Sequence

from kit.manual import read_page, typed_steps
from kit.processes import run, wait_for
from runtime import Container


def follow_tutorial(proxy: str, admin: str, options: str = "", enter: Sequence[str] = ()) -> None:
    """Runs the commands of the tutorial with these URLs and options of curl. `enter` is put before each.

    A command must get the statuses in its comment, or else a success.
    """
    commands = [step.command for step in typed_steps(read_page("docs/start/tutorial.md")) if "curl " in step.command]
    assert len(commands) >= 10, f"the tutorial has only these commands: {commands}"
    for line in commands:
        command, _, comment = line.partition(" # ")
        if "429" in comment:
            await_room_in_window(60)
        command = command.replace(" localhost:8000", f" {proxy}").replace(" localhost:8001", f" {admin}")
        output = run(*enter, "bash", "-ec", f'curl() {{ command curl -q --noproxy "*" {options} "$@"; }}; {command}')
        statuses = re.findall(r"^(?:HTTP/\S+ )?(\d{3})\b", output, re.MULTILINE)
        assert statuses in ([comment.split()] if comment else [["200"], ["201"]]), f"{line}\n{output}"


def await_room_in_window(seconds: int) -> None:
    """Waits until the requests that follow fit into one window of a limit."""
    wait_for("the next window begins", lambda: 1 < time.time() % seconds < seconds - 20)


def await_cluster(nodes: list[Container]) -> None:
    """Waits until each node sees exactly these nodes alive, and no problem."""

    def is_complete(node: Container) -> bool:
        done = node.execute(["tidegate", "cluster", "status", "--json"])
        view = json.loads(done.stdout) if done.returncode == 0 else {"nodes": [], "problems": []}
        alive = [
            member["address"].rpartition(":")[0].strip("[]") for member in view["nodes"] if member["state"] == "alive"
        ]
        is_listed = (other.host.ipv4 in alive or other.host.ipv6 in alive for other in nodes)
        return len(alive) == len(nodes) and all(is_listed) and not view["problems"]

    for node in nodes:
        wait_for(f"{node.name} is in a healthy cluster of {len(nodes)}", lambda node=node: is_complete(node))
