"""The moves that roll out another port of the service `orders`: first to one region, and then to all."""

import time
from concurrent.futures import Future, ThreadPoolExecutor

from kit.calls import Endpoint
from kit.fly.admin import EVERYWHERE, TOKEN, admin, read
from kit.fly.machines import Machine
from kit.processes import wait_until

from day.configuration import BUYER
from day.orders import CLOSED_PORT, GOOD_PORTS, HANGING_PORT, REFUSING_PORT, Rollout
from day.traffic import Request
from day.world import World

STAGE_S = 3
# Requests per second to `orders` in the region of the first stage. Each other region gets one.
RATE = 15
# Seconds after which a buyer leaves: long before the `read_timeout` of the service.
BUYER_WAITS_S = 5
# Seconds in which a rollout must end by itself, and in which all nodes must then have its end.
END_S = 60
SPREAD_S = 10


def roll_out_good(world: World, region: str) -> None:
    (port,) = set(GOOD_PORTS) - {world.orders.port}
    roll_out(world, region, port)
    world.orders.port = port


def roll_out_closed_port(world: World, region: str) -> None:
    roll_out(world, region, CLOSED_PORT)


def roll_out_hanging(world: World, region: str) -> None:
    roll_out(world, region, HANGING_PORT)


def roll_out_refusing(world: World, region: str) -> None:
    roll_out(world, region, REFUSING_PORT)


def roll_out(world: World, region: str, port: int) -> None:
    rollout = Rollout(f"orders-{len(world.orders.rollouts) + 1}", region, port)
    world.orders.rollouts.append(rollout)
    operated = world.any_machine()
    start(operated, rollout)

    # No stage ends before the buyers come.
    for machine in world.machines:
        status = machine.console("tidegate cluster status")
        if f"tidegate rollout abort {rollout.name}" not in status:
            rollout.violations.append(f"the status of {machine} does not name {rollout.name}:\n{status}")

    # These streams of other services begin within the stage, and must outlast its end.
    with world.crowd.bystanders(world.machine_in(region)):
        requests = buy_until_the_end(world, rollout)
        time.sleep(STAGE_S)
    for request in requests:
        may_fail = not rollout.is_good and request.machine.region == region
        if request.status != 200 and not may_fail:
            rollout.violations.append(f"during {rollout.name} in {region}: {request}")

    def has_spread() -> bool:
        return all(entries_about(machine, rollout) for machine in world.machines)

    wait_until(has_spread, f"all histories have {rollout.name}", interval_s=1, limit_s=SPREAD_S * world.patience)


def entries_about(machine: Machine, rollout: Rollout) -> list[str]:
    """Returns the actions of the entries of the history that name the rollout."""
    actions = [entry["action"] or "" for entry in read(machine, "/history?size=1000")["data"]]
    return [action for action in actions if rollout.name in action.split()]


def start(machine: Machine, rollout: Rollout) -> None:
    machine.console(f"tidegate rollout create {rollout.name}")
    headers = TOKEN | {"Tidegate-Rollout": rollout.name}
    response = Endpoint(machine.ipv6, 8001).call("PATCH", "/services/orders", headers, {"port": rollout.port})
    assert response.status == 200, f"the change of {rollout.name} at {machine}: {response}"

    stages = [{"regions": [rollout.region], "seconds": STAGE_S}, {"seconds": STAGE_S}]
    response = admin(machine, "POST", f"/rollouts/{rollout.name}/start{EVERYWHERE}", {"stages": stages})
    assert response.status == 200, f"the start of {rollout.name} at {machine}: {response}"


def buy_until_the_end(world: World, rollout: Rollout) -> list[Request]:
    """Sends requests at a fixed rate, however long they take."""
    staged = world.machine_in(rollout.region)
    deadline = time.time() + END_S * world.patience
    waits_s = BUYER_WAITS_S * world.patience
    each_second = [*world.machines, *[staged] * (RATE - 1)]
    sent: list[Future[Request]] = []
    with ThreadPoolExecutor(len(each_second) * waits_s) as buyers:
        while read(staged, "/cluster")["rollout"]:
            assert time.time() < deadline, f"no end: {read(staged, f'/rollouts/{rollout.name}?changes=false')}"
            for machine in each_second:
                sent.append(buyers.submit(world.traffic.send, machine, BUYER, "orders", timeout_s=waits_s))
                time.sleep(1 / len(each_second))
    return [request.result() for request in sent]
