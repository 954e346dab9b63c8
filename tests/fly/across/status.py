"""The row `status`: any node reports the fault of another."""

import asyncio
import itertools
import re
from collections.abc import Iterator

from day.laws.status import CHECK_FAILED, run_check
from kit.fly.admin import create, delete
from kit.host import log_path
from kit.processes import wait_for
from kit.table import Figure

from across.clusters import CUSTOMERS, Bench, Cluster, Node, plugin, spread

SECRET = "APP_HEADER"
REFERENCE = "{vault://env/app-header}"


def status(bench: Bench) -> Iterator[Figure]:
    """One node has a full disk, then lacks a secret, and then has a wrong database user."""
    return bench.measure(cause_faults)


async def cause_faults(cluster: Cluster) -> list[Figure]:
    await cluster.publish("api", plugin("rate-limiting", month=1_000_000, policy="cluster"), plugin("metering"))
    # A node notices its disk and its database only when it has something to store.
    traffic = asyncio.create_task(send_traffic(cluster))

    figures = []
    for fault in [fill_disk, omit_secret, change_user]:
        await await_health(cluster)
        figures.append(await fault(cluster, cluster.nodes[-1]))

    traffic.cancel()
    return figures


async def send_traffic(cluster: Cluster) -> None:
    for node in itertools.cycle(cluster.nodes):
        await node.send("api", CUSTOMERS[0])
        await asyncio.sleep(0.2)


async def fill_disk(cluster: Cluster, faulty: Node) -> Figure:
    faulty.fill_disk()
    figure = await await_reports(cluster, faulty, "a full disk", r"disk|space")
    faulty.repair_disk()
    return figure


async def omit_secret(cluster: Cluster, faulty: Node) -> Figure:
    for node in cluster.nodes:
        if node is not faulty:
            node.variables[SECRET] = "X-Secret:value"
            await asyncio.to_thread(node.restart)
    await await_health(cluster)

    first = cluster.nodes[0]
    transformer = plugin("request-transformer-advanced", add={"headers": [REFERENCE]})
    await asyncio.to_thread(create, first, "/services/api/plugins", instance_name="secret", **transformer)
    figure = await await_reports(cluster, faulty, "a missing secret", r"build|plugin")
    await asyncio.to_thread(delete, first, "/plugins/secret")
    return figure


async def change_user(cluster: Cluster, faulty: Node) -> Figure:
    faulty.variables["DATABASE_URL"] = cluster.app.secrets["DATABASE_URL"].replace("fly-user", "wrong-user")
    await asyncio.to_thread(faulty.restart)
    return await await_reports(cluster, faulty, "a wrong database user", r"database|PostgreSQL")


async def await_health(cluster: Cluster) -> None:
    def passes() -> bool:
        return all(run_check(node).returncode == 0 for node in cluster.nodes)

    await asyncio.to_thread(wait_for, "--check passes on all nodes", passes, 1)


async def await_reports(cluster: Cluster, faulty: Node, fault: str, cause: str) -> Figure:
    """A problem must name the node, and match the pattern `cause`. The table of members names all nodes anyway."""

    def is_reported(node: Node) -> bool:
        check = run_check(node)
        with log_path(f"check-{node}").open("a") as log:
            log.write(f"{fault}: status {check.returncode}\n{check.stdout}{check.stderr}\n")

        problems = [line for line in check.stdout.splitlines() if line.startswith("problem")]
        is_named = any(faulty.id in problem and re.search(cause, problem) for problem in problems)
        return check.returncode == CHECK_FAILED and is_named

    return await spread(f"{fault} in {faulty.region}: --check fails and names the node", cluster.nodes, is_reported)
