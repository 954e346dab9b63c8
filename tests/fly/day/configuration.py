"""The services, routes, limits and customers of the gateway. The path of a route is its name."""

from typing import Any

from kit import clock
from kit.customers import FIRST_PLAN, key_of
from kit.network import ON_THE_HOST
from shop import PORT

from day import library, orders

MINUTE_LIMIT = 30
# No customer reaches it.
SHARED_LIMIT = 100_000
# Long enough that a busy host causes no refusal.
STRICT_WAIT_MS = 5000
SHOP_ROUTES = ["shared", "minute", "month", "writes", "paid"]
# The units of a request to the route `paid`, and the monthly limits of its plans, which refuse nobody.
PRICE = 3
PLANS = {FIRST_PLAN: {"limit": 2, "mode": "soft"}, "pro": {"limit": SHARED_LIMIT, "mode": "hard"}}
MEDIA_PORT = 8081
HUNG_PORT = 8082
FEEDS_PORT = 8083
# The customers of the library. They are few, because each has stored responses of their own.
READERS = ["reader-0", "reader-1"]
# The customer of downloads, event streams, open responses and the hung service.
CROWD = "crowd"
# The customer of the service that rollouts change.
BUYER = "buyer"
CACHE = {"name": "proxy-cache", "config": {"strategy": "memory", "cache_control": True}}


def declarative(customers: list[str]) -> dict[str, Any]:
    """Returns all entities but the strict limits."""
    shared = {"name": "rate-limiting", "config": {"minute": SHARED_LIMIT, "month": SHARED_LIMIT, "policy": "cluster"}}
    paid = route("paid", *map(quota, PLANS)) | {"tags": [f"cost:{PRICE}"]}
    shop = {
        "name": "shop",
        "url": f"http://shop.internal:{PORT}",
        "tags": ["locality:nearest", "fly-replay:follow"],
        "routes": [route("shared", shared), route("minute"), route("month"), route("writes"), paid],
    }
    # Writes have a route of their own, without the cache.
    documents = [
        route("documents", CACHE) | {"methods": ["GET"]},
        route("documents") | {"name": "revisions", "methods": ["POST"]},
    ]
    services = [
        shop,
        {"name": "echo", "url": "http://echo.internal:8080", "routes": [route("echo")]},
        {"name": "library", "url": library.URL, "routes": documents},
        {"name": "files", "url": f"http://{ON_THE_HOST}:{MEDIA_PORT}", "routes": [route("files", CACHE)]},
        {"name": "events", "url": f"http://{ON_THE_HOST}:{MEDIA_PORT}", "routes": [route("events")]},
        {"name": "feeds", "url": f"http://{ON_THE_HOST}:{FEEDS_PORT}", "routes": [route("feeds")]},
        {"name": "hung", "url": f"http://{ON_THE_HOST}:{HUNG_PORT}", "routes": [route("hung")]},
        {"name": "orders", "url": f"http://{ON_THE_HOST}:{orders.GOOD_PORTS[0]}", "routes": [route("orders")]},
    ]
    names = [*customers, *READERS, CROWD, BUYER]
    return {
        "_format_version": "3.0",
        "services": services,
        "plugins": [{"name": "key-auth"}, {"name": "metering"}],
        "consumers": [{"username": name, "keyauth_credentials": [{"key": key_of(name)}]} for name in names],
        "consumer_groups": [{"name": plan} for plan in PLANS],
        "consumer_group_consumers": [{"consumer_group": FIRST_PLAN, "consumer": name} for name in customers],
    }


def quota(plan: str) -> dict[str, Any]:
    config = {"limits": [PLANS[plan] | {"period": "month"}], "time_zone": clock.TIME_ZONE}
    return {"name": "quota", "consumer_group": plan, "config": config}


def strict_limit(period: str, limit: int) -> dict[str, Any]:
    """Returns the plugin for the route that has the name of the period."""
    config = {period: limit, "policy": "cluster", "guarantee": "strict", "strict_wait_ms": STRICT_WAIT_MS}
    return {"name": "rate-limiting", "config": config}


def route(name: str, *plugins: dict[str, Any]) -> dict[str, Any]:
    return {"name": name, "paths": [f"/{name}"], "plugins": list(plugins)}
