"""`cluster status --check` fails on every node while something needs an operator, and passes soon after the mend.

The checks poll `GET /cluster`, which is cheap, and run the command when the answer is as expected.
"""

import re
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from kit.fly.admin import read
from kit.fly.machines import Machine

from day.situation import HEALTHY, State
from day.world import World

# Seconds in which the status follows a fault or its mend.
REACTION_S = 30
# Seconds for which a fault is watched after each move, once all nodes report it.
WATCH_S = 8
POLL_S = 2
CHECK_FAILED = 2

# A finding with such a code must report the fault. Missing rights do not count for a missing node: a cluster without
# strict limits would look healthy.
ABOUT_MEMBERS = r"(?!strict_|not_converged|node_full).*"
CAUSES = {
    State.DATABASE_STOPPED: r".*database.*",
    State.DATABASE_SILENT: r".*database.*",
    State.LINK_CUT: ABOUT_MEMBERS,
    State.PARTITIONED: ABOUT_MEMBERS,
    State.DISK_HANGING: r".*_disk",
    State.CRASHED: ABOUT_MEMBERS,
    State.DESTROYED: ABOUT_MEMBERS,
    State.REMOVED: r"strict_rights_missing",
}


def status_is_true(world: World) -> Iterator[str]:
    return health_is_reported(world) if world.situation.state in HEALTHY else fault_is_reported(world)


def health_is_reported(world: World) -> Iterator[str]:
    asked = world.any_machine()
    while True:
        now = time.time()
        found = [(machine, *finding) for machine in world.machines for finding in flaws(world, machine).items()]
        if not found:
            check = run_check(asked)
            if check.returncode == 0:
                return
            found = [(asked, "--check", check.stdout + check.stderr)]

        overdue = [f"{machine} still has {code}: {text}" for machine, code, text in found if now > end_of(world, code)]
        if overdue:
            yield from overdue
            return
        time.sleep(POLL_S)


def fault_is_reported(world: World) -> Iterator[str]:
    while unaware_nodes(world) and time.time() < world.deadline(REACTION_S):
        time.sleep(POLL_S)

    for _ in range(WATCH_S // POLL_S):
        time.sleep(POLL_S)
        if unaware := unaware_nodes(world):
            yield from unaware
            return

    for machine in world.machines:
        check = run_check(machine)
        if check.returncode != CHECK_FAILED:
            yield f"--check exits with {check.returncode} at {machine}:\n{check.stdout}{check.stderr}"


def end_of(world: World, code: str) -> float:
    """Returns the time by which a finding must have ended in a healthy cluster."""
    if code == "strict_timed_out":
        # This problem is about the last minute.
        return world.deadline(REACTION_S) + 60
    if code == "strict_rights_missing":
        return max(world.deadline(REACTION_S), world.shares_apply_at + WATCH_S * world.patience)
    return world.deadline(REACTION_S)


def unaware_nodes(world: World) -> list[str]:
    """Every node must report the current fault, and name the node whose disk hangs."""
    situation = world.situation
    unaware = []
    for machine in world.machines:
        found = findings(read(machine, "/cluster"))
        reports = [text for code, text in found.items() if re.fullmatch(CAUSES[situation.state], code)]
        if situation.state == State.DISK_HANGING:
            reports = [text for text in reports if world.machine_in(situation.place).id in text]
        if not reports:
            unaware.append(f"{machine} does not report the fault {situation.state.name}; it has {found}")
    return unaware


def flaws(world: World, machine: Machine) -> dict[str, str]:
    """Returns the findings of a node, and one more if its members are not the Machines that run."""
    report = read(machine, "/cluster")
    found = findings(report)
    alive = {node["node_id"] for node in report["nodes"] if node["state"] == "alive"}
    if alive != {running.id for running in world.machines}:
        found["wrong_members"] = ", ".join(sorted(alive))
    return found


def findings(report: dict[str, Any]) -> dict[str, str]:
    """Returns all that an answer to `GET /cluster` shows to be wrong, by code."""
    found = {problem["code"]: problem["message"] for problem in report["problems"]}
    for node in report["nodes"]:
        if node["state"] not in ["alive", "left"]:
            found[f"member_{node['state']}"] = node["node_id"]
        if node["state"] == "alive" and node["reachable"] == "indirect":
            found["member_indirect"] = node["node_id"]
    if not report["converged"]:
        found["not_converged"] = str(report["revision"])
    return found


def run_check(machine: Machine) -> subprocess.CompletedProcess[str]:
    command = machine.enter(["tidegate", "cluster", "status", "--check"], user="0")
    return subprocess.run(command, capture_output=True, text=True, check=False)
