"""What operators, Fly.io and services do in each move."""

import time
from collections.abc import Iterable
from functools import partial

from kit.calls import HOST
from kit.customers import key_of
from kit.fly.admin import EVERYWHERE, admin, create, delete, member_states
from kit.fly.machines import Machine
from kit.processes import at_once, sleep_until, wait_for, wait_until
from shop import PRIMARY

from day.configuration import PLANS, READERS
from day.sales import Credit, PlanChange
from day.situation import HEALTHY, WITHOUT_DATABASE
from day.traffic import Change, Excuse, Purpose, Request
from day.world import UNREPORTED_S, World

# Seconds after a deployment in which the nodes divide the monthly rights equally again. A new node waits for 45.
REBALANCE_S = 55
# Seconds in which a change reaches a node through the database.
SPREAD_S = 15
# Seconds for which a target is stopped or hangs.
OUTAGE_S = 6
# Seconds in which the end of a connection reaches the farthest region.
CLOSE_S = 0.5
DOWNLOADS = 100


def rolling(world: World) -> None:
    release(world)
    for machine in world.in_order():
        restart(world, [machine], has_volumes=True)


def rolling_without_volumes(world: World) -> None:
    release(world)
    for machine in world.in_order():
        restart(world, [machine], has_volumes=False)


def immediate(world: World) -> None:
    release(world)
    restart(world, world.in_order(), has_volumes=True)


def immediate_without_volumes(world: World) -> None:
    release(world)
    restart(world, world.in_order(), has_volumes=False)


def bluegreen(world: World) -> None:
    """Like `canary`, this strategy is impossible with volumes."""
    release(world)
    blue = world.in_order()
    at_once(world.start, [Machine(world.app, machine.region) for machine in blue])
    at_once(world.stop, blue)


def canary(world: World) -> None:
    """flyctl tries a further Machine, destroys it by force, and then rolls. The operator cleans up after it."""
    machine = Machine(world.app, world.app.config["primary_region"])
    world.start(machine)
    world.await_state(machine, "alive")
    world.kill(machine)
    rolling_without_volumes(world)

    remove_dead(world)
    if not world.has_all_rights("month"):
        reclaim(world)
    world.absent.clear()


def restart_one(world: World, region: str) -> None:
    """`fly machine restart`. Unlike after a deployment, the other nodes keep what they have in memory."""
    restart(world, [world.machine_in(region)], has_volumes=True)


def add_region(world: World, region: str) -> None:
    world.start(Machine(world.app, region))


def leave_region(world: World, region: str) -> None:
    """Stops the Machine regularly. Its volume is never used again."""
    world.stop(world.machine_in(region))


def stop_all_wake_one(world: World, region: str) -> None:
    """As `auto_stop_machines` does. The Machine that wakes has stopped first, so its disk is the oldest."""
    first = world.machine_in(region)
    world.stop(first)
    world.absent = world.in_order()
    for machine in world.absent:
        world.stop(machine)
    world.start(first)


def wake_all(world: World) -> None:
    at_once(world.start, world.absent)
    world.absent.clear()


def crash(world: World, region: str) -> None:
    let_rights_settle(world)
    world.kill(world.machine_in(region))


def restart_crashed(world: World) -> None:
    world.start(world.absent.pop())


def scale_down(world: World, region: str) -> None:
    """`fly scale count 1` destroys the other Machines by force, and leaves their volumes."""
    let_rights_settle(world)
    for machine in world.in_order():
        if machine.region != region:
            world.kill(machine)


def remove_dead(world: World) -> None:
    machine = world.any_machine()

    def is_dead(member: Machine) -> bool:
        return member_states(machine).get(member.id, "dead") == "dead"

    for dead in world.absent:
        wait_for(f"{dead} is dead", partial(is_dead, dead), 1)
        machine.console(f"tidegate cluster remove {dead.id}")
        world.departures[dead.id] = time.time()


def scale_up(world: World) -> None:
    """`fly scale count` puts Machines with new ids on the volumes that are left."""
    at_once(world.start, [Machine(world.app, old.region, old.volume) for old in world.absent])
    world.absent.clear()


def reclaim(world: World) -> None:
    for machine in world.machines:
        world.await_state(machine, "alive")
    world.any_machine().console("tidegate limits reclaim")
    world.has_reclaimed = True
    world.absent.clear()


def stop_database(world: World) -> None:
    world.database.stop_pooler()


def start_database(world: World) -> None:
    world.database.start_pooler()


def silence_database(world: World) -> None:
    world.network.silence(world.database.address, True)


def reconnect_database(world: World) -> None:
    world.network.silence(world.database.address, False)


def cut_link(world: World, _: str) -> None:
    """Drops what one node sends to one peer."""
    world.cut({world.situation.link}, is_partition=False)


def partition(world: World, region: str) -> None:
    """Separates a node from all peers. It stays in DNS, and reaches the database."""
    let_rights_settle(world)
    others = world.situation.others(region)
    world.cut({link for other in others for link in [(region, other), (other, region)]}, is_partition=True)


def repair_network(world: World) -> None:
    world.network.cut_links = set()
    world.cuts[-1].ended_at = time.time()


def hang_disk(world: World, region: str) -> None:
    world.machine_in(region).hang_disk()


def repair_disk(world: World) -> None:
    with_hanging_disk(world).repair_disk()


def migrate(world: World) -> None:
    """Fly.io moves the Machine with its volume to a healthy host. The stopping node cannot record its leases."""
    machine = with_hanging_disk(world)
    world.stop(machine)
    world.lost_leases += 1
    machine.repair_disk()
    world.start(machine)


def stop_target(world: World, region: str) -> None:
    """A Machine of the shop finishes its requests, stops, and starts again."""
    with world.traffic.paused():
        world.shop[region].stop()
        time.sleep(CLOSE_S)
    time.sleep(OUTAGE_S - CLOSE_S)
    world.shop[region].start()


def restart_primary(world: World) -> None:
    stop_target(world, PRIMARY)


def hang_target(world: World, region: str) -> None:
    world.traffic.excuses.add(Excuse.SERVICE_HANGS)
    world.shop[region].responsive.clear()
    time.sleep(OUTAGE_S)
    world.shop[region].responsive.set()
    world.traffic.excuses.remove(Excuse.SERVICE_HANGS)


def hang_service(world: World, region: str) -> None:
    """More requests wait for a hung service than the node can hold. The clients of other services have no excuse."""
    machine = world.machine_in(region)
    with world.crowd.bystanders(machine), world.crowd.waiting_requests(machine):
        until = time.time() + OUTAGE_S
        while time.time() < until:
            world.traffic.send(machine, world.traffic.customers[0], "shared", Purpose.BYSTANDER)
            time.sleep(0.1)


def slow_downloads(world: World, region: str) -> None:
    """Slow clients read one stored file, and then a new file each. Both are more than the node's memory for clients."""
    machine = world.machine_in(region)
    stored = world.crowd.new_file()
    with world.crowd.bystanders(machine):
        world.crowd.download(machine, stored)
        world.crowd.download_all(machine, [stored] * DOWNLOADS)
        world.crowd.download_all(machine, [world.crowd.new_file() for _ in range(DOWNLOADS)])


def purge(world: World, region: str) -> None:
    """Changes three documents, and purges them by key, by URL and by prefix."""
    machine = world.machine_in(region)
    by_key, reads = store_new_document(world)
    revise(world, machine, by_key, {f"/{read.cache_key}" for read in reads})

    by_url, _ = store_new_document(world)
    revise(world, machine, by_url, [f"?url=http://{HOST}/documents{by_url}"])

    by_prefix, _ = store_new_document(world)
    revise(world, machine, by_prefix, [f"?prefix=/documents{by_prefix.removesuffix('page')}"])


def purge_everything(world: World, region: str) -> None:
    document, _ = store_new_document(world)
    revise(world, world.machine_in(region), document, [""])


def write_document(world: World, region: str) -> None:
    document, _ = store_new_document(world)
    world.traffic.write(world.machine_in(region), READERS[0], document)


def revoke_key(world: World, region: str) -> None:
    """Revokes the key of the most active customer."""
    with world.traffic.paused():
        customer = world.traffic.customers.pop(0)
    delete(world.machine_in(region), f"/consumers/{customer}/key-auth/{key_of(customer)}{confirmation(world)}")
    await_unconfirmed(world, customer, 401)
    world.traffic.revoked.append(customer)


def give_credit(world: World, region: str) -> None:
    machine = world.machine_in(region)
    customer = active_subscriber(world)
    amount = world.random.randint(1, 9)
    arguments = {"consumer": customer, "plugin": "quota", "amount": amount}
    response = admin(machine, "POST", f"/usage/credit{confirmation(world)}", arguments)
    assert response.status == 200, f"a credit for {customer} at {machine}: {response}"
    world.sales.credits.append(Credit(customer, amount, response.body["data"][0]["window_start"]))


def change_plan(world: World, region: str) -> None:
    """The customer joins the new group first, so that each request has a plan."""
    machine = world.machine_in(region)
    customer = active_subscriber(world)
    changes = world.sales.plans[customer]
    (plan,) = set(PLANS) - {changes[-1].plan}
    began_at = time.time()
    create(machine, f"/consumer_groups/{plan}/consumers", consumer=customer)
    delete(machine, f"/consumer_groups/{changes[-1].plan}/consumers/{customer}{confirmation(world)}")
    changes.append(PlanChange(plan, began_at, time.time()))


def add_customer(world: World, region: str) -> None:
    """Adds a customer, who becomes the most active one."""
    machine = world.machine_in(region)
    customer = f"newcomer-{world.random.getrandbits(32):x}"
    create(machine, "/consumers", username=customer)
    create(machine, f"/consumers/{customer}/key-auth{confirmation(world)}", key=key_of(customer))
    await_unconfirmed(world, customer, 200)

    world.traffic.customers.insert(0, customer)
    for machine in world.machines:
        world.traffic.send(machine, customer, "shared", Purpose.BYSTANDER)


def release(world: World) -> None:
    """Without the database, a deployment stands for `fly secrets set`, which runs no release command."""
    if world.situation.state not in WITHOUT_DATABASE:
        world.app.release()


def restart(world: World, machines: list[Machine], has_volumes: bool) -> None:
    def replace(machine: Machine) -> None:
        world.stop(machine)
        if not has_volumes:
            machine.reset_disk()
        world.start(machine)

    at_once(replace, machines)


def store_new_document(world: World) -> tuple[str, list[Request]]:
    """Lets all nodes store a document. It changes only once, so that no later change hides the loss of that one."""
    document = f"/{len(world.revised)}/page"
    world.revised.append(document)
    world.traffic.read_everywhere([document])

    reads = world.traffic.read_everywhere([document])
    for read in reads:
        assert read.cache_status == "Hit", f"a second read is a {read.cache_status}: {read}"
    return document, reads


def revise(world: World, machine: Machine, document: str, selections: Iterable[str]) -> None:
    """Changes a document in the library itself, and then purges."""
    version = world.library.revise(document)
    for selection in selections:
        delete(machine, f"/proxy-cache{selection}")
    world.traffic.changes.append(Change(document, version, machine, time.time(), is_write=False))


def let_rights_settle(world: World) -> None:
    """Gives the nodes the time in which they must report the last probes, and divide the rights equally."""
    time.sleep(UNREPORTED_S)
    sleep_until(world.disturbed_at + REBALANCE_S * world.patience)


def active_subscriber(world: World) -> str:
    """Returns one of the two most active customers who have a plan."""
    return world.random.choice([customer for customer in world.traffic.customers if customer in world.sales.plans][:2])


def with_hanging_disk(world: World) -> Machine:
    (machine,) = (machine for machine in world.machines if machine.disk_fault.exists())
    return machine


def confirmation(world: World) -> str:
    """Returns the query of a write. Only a healthy cluster can confirm that all nodes have it."""
    return EVERYWHERE if world.situation.state in HEALTHY else ""


def await_unconfirmed(world: World, customer: str, status: int) -> None:
    """Waits until the change of a key has reached all nodes, unless the write has confirmed that."""

    def has_spread() -> bool:
        return all(world.traffic.send(machine, customer, "shared").status == status for machine in world.machines)

    if not confirmation(world):
        description = f"all nodes respond {status} to {customer}"
        wait_until(has_spread, description, interval_s=1, limit_s=SPREAD_S * world.patience)
