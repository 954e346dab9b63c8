"""Measures which requests reach the service, and what clients get: misses, stale responses and validators."""

import asyncio

from caches.client import request
from caches.fleet import NODES, Cell, Fleet, await_requests, count, forwarded, send, slowest_s

# A response with this lifetime is fresh on arrival, and stale after the time below, also for a cache that counts in
# whole seconds.
SHORT_LIFE = "max-age=3"
EXPIRY_S = 4.2


async def misses(fleet: Fleet) -> Cell:
    resource = fleet.service.add()
    return forwarded(resource, await send(200, lambda number: fleet.get(number, resource)), NODES)


async def cookies(fleet: Fleet) -> Cell:
    resource = fleet.service.add("public, max-age=600", route="shared")
    responses = await send(200, lambda number: fleet.get(number, resource, {"cookie": f"session={number}"}))
    return forwarded(resource, responses, NODES)


async def after_error(fleet: Fleet) -> Cell:
    resource = fleet.service.add()
    resource.status = 503
    await fleet.get_everywhere(resource)

    resource.status = 200
    resource.requests = 0
    return forwarded(resource, await send(200, lambda number: fleet.get(number, resource)), NODES)


async def slow_service(fleet: Fleet) -> Cell:
    """A similar response is stored first. Without one, tidegate lets requests wait only briefly."""
    await fleet.fill(fleet.service.add())
    resource = fleet.service.add()
    resource.delay_s = 6
    responses = await send(200, lambda number: fleet.get(number, resource))
    cell = forwarded(resource, responses, NODES)
    return Cell(f"{cell.text}, {slowest_s(responses):.0f} s", cell.holds)


async def expiry(fleet: Fleet) -> Cell:
    """The service takes a second, so that a pause of this machine does not look like a wait for the service."""
    resource = fleet.service.add(f"{SHORT_LIFE}, stale-while-revalidate=60")
    await fleet.fill(resource)

    resource.delay_s = 1
    resource.version += 1
    responses = await send(600, lambda number: fleet.get(number, resource), over_s=8)
    if any(response.version != resource.version for response in responses[-NODES:]):
        return Cell("never renewed", False)
    waited = sum(response.seconds > 0.5 or response.status != 200 for response in responses)
    return Cell(f"{waited} wait", waited == 0)


async def outage(fleet: Fleet) -> Cell:
    resource = fleet.service.add(f"{SHORT_LIFE}, stale-if-error=600")
    await fleet.fill(resource)
    await asyncio.sleep(EXPIRY_S)

    resource.drops_connections = True
    responses = await send(30, lambda number: fleet.get(number, resource))
    # Fills may go on without a client.
    await asyncio.sleep(3)
    served = count(responses, 200)
    text = f"{served} served, {slowest_s(responses):.1f} s; {resource.requests}"
    return Cell(text, served == 30 and resource.requests <= 2 * NODES)


async def unchanged(fleet: Fleet) -> Cell:
    resource = fleet.service.add(SHORT_LIFE, size=1_000_000)
    await fleet.get(0, resource)
    await asyncio.sleep(EXPIRY_S)

    response = await fleet.get(0, resource)
    await await_requests(resource, 2)
    if response.body != resource.body:
        return Cell("wrong body", False)
    return Cell("validated", True) if resource.bodies == 1 else Cell("whole body", False)


async def conditional_hit(fleet: Fleet) -> Cell:
    resource = fleet.service.add()
    await fleet.fill(resource)
    response = await fleet.get(0, resource, {"if-none-match": resource.etag})
    return Cell(f"status {response.status}", response.status == 304 and resource.requests == 0)


async def conditional_misses(fleet: Fleet) -> Cell:
    resource = fleet.service.add()
    responses = await send(200, lambda number: fleet.get(number, resource, {"if-none-match": resource.etag}), over_s=2)
    return forwarded(resource, responses, NODES)


async def heads(fleet: Fleet) -> Cell:
    resource = fleet.service.add()
    await fleet.fill(resource)
    responses = [await request(fleet.address(0), resource.path, method="HEAD") for _ in range(10)]
    return forwarded(resource, responses, 0)


async def slow_first(fleet: Fleet) -> Cell:
    """The others come when the body has had the time to cross the link, so their time is not that of TCP's slow start."""
    resource = fleet.service.add(size=1_500_000)
    first = asyncio.create_task(request(fleet.address(0), resource.path, bytes_per_s=60_000))
    await asyncio.sleep(3)

    responses = await send(10, lambda _: fleet.get(0, resource))
    first.cancel()
    cell = forwarded(resource, responses, 1)
    # The first client needs 25 s.
    return Cell(f"{cell.text}, {slowest_s(responses):.1f} s", cell.holds and slowest_s(responses) < 1.5)


async def impatient(fleet: Fleet) -> Cell:
    """The first fill of an instance ends after 1.9 s, which is too late for its first three or four clients."""
    resource = fleet.service.add()
    resource.delay_s = 1.5
    responses = await send(100, lambda number: request(fleet.address(number), resource.path, timeout_s=1), over_s=10)
    served = count(responses, 200)
    return Cell(f"{served} served", served >= 100 - 4 * NODES)


async def set_cookie(fleet: Fleet) -> Cell:
    resource = fleet.service.add("public, max-age=600", route="shared")
    resource.headers["set-cookie"] = "session=new"
    for _ in range(2):
        await send(3, lambda _: fleet.get(0, resource))
    return Cell("not shared", True) if resource.requests >= 6 else Cell("shared", False)


async def after_post(fleet: Fleet) -> Cell:
    resource = fleet.service.add()
    await fleet.fill(resource)
    await request(fleet.address(0), resource.path, method="POST")

    here = await fleet.get(0, resource)
    await asyncio.sleep(1)
    there = await fleet.get(NODES - 1, resource)
    are_new = [response.version == 2 for response in [here, there]]
    return Cell(", ".join("yes" if is_new else "no" for is_new in are_new), all(are_new))
