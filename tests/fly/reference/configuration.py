"""The entities of an ordinary day, and the service `api` with 200 routes, the plans and a limit for each address."""

from pathlib import Path
from typing import Any

from day import configuration as ordinary
from day.configuration import CACHE, PLANS, PRICE, quota, route
from kit.network import ON_THE_HOST
from kit.services.nginx import start_nginx

ROUTES = 200
PORT = 8100
# The size of each response of the route `catalog`.
PAGE_BYTES = 16 << 10
# No address reaches it.
BY_ADDRESS = {"minute": 1000, "month": 100_000, "limit_by": "ip", "policy": "cluster"}
METRICS = {"per_consumer": True, "status_code_metrics": True, "bandwidth_metrics": True, "latency_metrics": True}

Document = dict[str, Any]


def paid_routes(routes: int = ROUTES) -> list[str]:
    """Returns the names of the routes that customers call, the most used first."""
    return ["paid", *(f"api-{number:03}" for number in range(1, routes))]


def declarative(routes: int = ROUTES, has_cors: bool = False) -> Document:
    """Returns all entities but the customers. With `has_cors`, each paid route has a chain of plugins of its own."""
    plugins = [{"name": "cors"}] if has_cors else []
    paid = [route(name, *plugins) | {"tags": [f"cost:{PRICE}"]} for name in paid_routes(routes)]
    catalog = route("catalog", CACHE) | {"strip_path": False}
    # The node responds by itself, so that a million addresses take little time.
    welcome = route("welcome", {"name": "request-termination", "config": {"status_code": 200}})
    api: Document = {
        "name": "api",
        "url": f"http://{ON_THE_HOST}:{PORT}",
        "routes": [*paid, catalog, welcome],
        "plugins": [*map(quota, PLANS), {"name": "rate-limiting", "config": BY_ADDRESS}],
    }
    if has_cors:
        config = {"minute": ordinary.SHARED_LIMIT, "policy": "cluster"}
        api["plugins"] += [{"name": "rate-limiting", "consumer_group": plan, "config": config} for plan in PLANS]

    document: Document = ordinary.declarative([])
    for service in document["services"]:
        service["routes"] = [other for other in service["routes"] if other["name"] != "paid"]
    document["services"].append(api)
    document["plugins"].append({"name": "prometheus", "config": METRICS})
    return document


def start_api(folder: Path) -> None:
    """Starts the service on the host of the Machines, because so many packets would delay all others in the relay."""
    (folder / "page").write_bytes(b"x" * PAGE_BYTES)
    http = f"""
        access_log off;
        server {{
            listen {ON_THE_HOST}:{PORT} backlog=4096;
            root {folder};
            location / {{ return 200 ok; }}
            location /catalog/ {{ add_header Cache-Control max-age=7200; try_files /page =404; }}
        }}"""
    start_nginx("api", folder, "master_process off;", http).wait_for_port(PORT, ON_THE_HOST)
