"""The services, routes, limits and customers of the gateway. The path of a route is its name."""

from clients import Service
from shop import PORT

MINUTE_LIMIT = 30
# No customer reaches it.
SHARED_LIMIT = 100_000
# Long enough that a busy host causes no refusal.
STRICT_WAIT_MS = 5000


def key_of(customer: str) -> str:
    return f"key-of-{customer}"


def declarative(customers: list[str]) -> dict:
    """Returns all entities but the strict limits."""
    shared = {"name": "rate-limiting", "config": {"minute": SHARED_LIMIT, "month": SHARED_LIMIT, "policy": "cluster"}}
    shop = {
        "name": "shop",
        "url": f"http://shop.internal:{PORT}",
        "tags": ["locality:nearest", "fly-replay:follow"],
        "routes": [route("shared", shared), route("minute"), route("month"), route("writes")],
    }
    return {
        "_format_version": "3.0",
        "services": [shop, {"name": "echo", "url": Service.url, "routes": [route("echo")]}],
        "plugins": [{"name": "key-auth"}, {"name": "metering"}],
        "consumers": [{"username": name, "keyauth_credentials": [{"key": key_of(name)}]} for name in customers],
    }


def strict_limit(period: str, limit: int) -> dict:
    """Returns the plugin for the route that has the name of the period."""
    config = {period: limit, "policy": "cluster", "guarantee": "strict", "strict_wait_ms": STRICT_WAIT_MS}
    return {"name": "rate-limiting", "config": config}


def route(name: str, *plugins: dict) -> dict:
    return {"name": name, "paths": [f"/{name}"], "plugins": list(plugins)}
