"""No node exceeds its Machine, and nothing piles up. The law about the status finds problems that stay."""

import time
from collections.abc import Iterator

from kit.fly.admin import member_states

from day.world import World

# Seconds for which a node that has left is listed, and in which the list must then follow.
LISTED_S = 300
REACTION_S = 30
# The files of one volume: a fixed number, and some for the usage of each process.
FILES_MAX = 25
FILES_PER_PROCESS = 2
# The same two numbers for the rows of each table to which nodes write by themselves. Nodes merge the counts at 5,000
# rows, and the pieces of a process at 500.
ROWS_MAX = {
    "counts": (5100, 0),
    "marks": (100, 10),
    "usage_erasures": (0, 0),
    "usage_finality": (1, 0),
    "usage_parts": (0, 2),
    "usage_pieces": (100, 500),
    "writes": (100, 10),
}
# These tables have a row for each write of the Admin API.
TABLES_OF_WRITES = ["marks", "writes"]


def nodes_fit_their_machines(world: World) -> Iterator[str]:
    for machine in world.machines:
        if machine.process.poll() is not None:
            yield f"{machine} has ended with status {machine.process.returncode}; -9 means that it lacked memory"
        elif machine.process.peak_bytes() > world.app.memory_bytes:
            yield f"{machine} has used {machine.process.peak_bytes():,} bytes of memory"


def departed_members_vanish(world: World) -> Iterator[str]:
    now = time.time()
    for machine in world.machines:
        for member, state in member_states(machine).items():
            age_s = now - world.departures.get(member, now)
            # A node that is cut off has missed the departure, and is right to list the member as dead.
            if state == "left" and age_s > LISTED_S + REACTION_S * world.patience:
                yield f"{machine} lists {member}, which left {age_s:.0f} s ago"


def files_and_rows_are_bounded(world: World) -> Iterator[str]:
    processes = len(world.starts)
    for machine in world.machines:
        files = [path.name for path in machine.volume.rglob("*") if path.is_file()]
        if len(files) > FILES_MAX + FILES_PER_PROCESS * processes:
            yield f"{machine} has {len(files)} files after {processes} starts: {sorted(files)}"

    columns = ", ".join(f"(SELECT count(*) FROM {table})" for table in ROWS_MAX)
    counts = world.database.sql(f"SELECT {columns}").split("|")
    for table, rows in zip(ROWS_MAX, counts, strict=True):
        fixed, per_process = ROWS_MAX[table]
        if table in TABLES_OF_WRITES:
            fixed += world.bulk_writes
        if int(rows) > fixed + per_process * processes:
            yield f"the table {table} has {rows} rows after {processes} starts"
