"""Makes the pictures of the console in the documentation, from the demo. It takes about two minutes."""

import argparse
import socket
import time
from pathlib import Path

import demo
from harness import chromium, serve_assets
from playwright.sync_api import Page

# File name, path, colour scheme and height.
PAGES = [
    ("limits", "/console/limits?consumer=acme", "light", 960),
    ("consumer", "/console/config/consumers/acme", "light", 1000),
    ("usage", "/console/usage", "light", 760),
    ("cluster", "/console", "light", 860),
    ("traffic", "/console/traffic?window=60", "dark", 900),
    ("upstreams", "/console/upstreams", "light", 600),
    ("requests", "/console/requests", "light", 760),
    ("route", "/console/config/routes/invoices", "light", 1420),
    ("explain", "/console/explain?url=localhost/shop/checkout/7", "light", 980),
    ("rollout", "/console/rollouts/login-for-all", "light", 1090),
    ("publish", "/console/config/publish", "light", 1180),
    ("tokens", "/console/tokens", "light", 760),
    ("form", "/console/config/plugins/new?plugin=rate-limiting", "dark", 780),
    ("history", "/console/history", "light", 760),
]
TOKENS = [
    {"name": "ann", "role": "admin"},
    {"name": "orders-ci", "role": "write", "ttl": 7776000, "scope": {"tags": ["team-orders"], "paths": ["/orders"]}},
    {"name": "support", "role": "consumers"},
]

# Pauses Live requests as soon as the failure is its first row.
PAUSE_AT_FAILURE = """() => new MutationObserver(() => {
  if (requests.firstElementChild.textContent.includes("/invoices/")) document.querySelector("[data-pause]").click();
}).observe(requests, { childList: true })"""


def open_failure(running: demo.Demo, page: Page, is_live: bool) -> None:
    """Sends a request to the service that is down, and opens its row."""
    row = page.locator(".requests tbody tr", has_text="/invoices/").first
    if is_live:
        page.evaluate(PAUSE_AT_FAILURE)
        demo.Api(running.regions["fra"].proxy_port).send("GET", "/invoices/1042")
    row.locator("summary").click()
    row.locator("summary").blur()


def make_and_revert_a_mistake(running: demo.Demo) -> None:
    port = running.regions["fra"].admin_port
    admin = demo.Api(port)
    job = demo.Api(port, admin("POST", "/admin_tokens", {"name": "billing-ci", "role": "write"})["token"])
    job("PATCH", "/services/billing", {"host": "billing.internal", "read_timeout": 500})
    job("DELETE", "/routes/invoices")
    admin("POST", f"/history/{admin('GET', '/history')['data'][0]['id']}/revert", {})


def add_service_that_is_down(running: demo.Demo, port: int) -> None:
    admin = demo.Api(running.regions["fra"].admin_port)
    admin("POST", "/services", {"name": "billing", "host": "127.0.0.1", "port": port})
    admin("POST", "/services/billing/plugins", {"name": "correlation-id"})
    admin("POST", "/services/billing/routes?wait=all", {"name": "invoices", "paths": ["/invoices"]})
    for number, region in enumerate(running.regions.values()):
        demo.Api(region.proxy_port).send("GET", f"/invoices/{1039 + number}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of tidegate")
    parser.add_argument(
        "--into", type=Path, default=Path(__file__).parents[3] / "docs/operate/console", help="target folder"
    )
    parser.add_argument("--assets", type=Path, help="folder with a style sheet and a script to use instead")
    parser.add_argument("--only", nargs="+", metavar="NAME", help="make only these pictures")
    options = parser.parse_args()
    with demo.running(options.program) as running, chromium() as browser, socket.socket() as closed:
        # A bound socket that does not listen refuses connections.
        closed.bind(("127.0.0.1", 0))
        context = browser.new_context(base_url=running.console_url, locale="en-GB", device_scale_factor=1.5)
        if options.assets:
            serve_assets(context, options.assets)
        for token in TOKENS:
            context.request.post("/admin_tokens", data=token)
        for name in ["website", "nightly export"]:
            context.request.post("/consumers/acme/key-auth", data={"name": name, "hash_key": True})
        page = context.new_page()
        # The charts need a minute of traffic, and the limits are fullest at the end of a minute of the clock.
        time.sleep(60 + (45 - time.time()) % 60)
        for name, path, scheme, height in PAGES:
            if name == "requests":
                add_service_that_is_down(running, closed.getsockname()[1])
            if options.only and name not in options.only:
                continue
            if name == "history":
                make_and_revert_a_mistake(running)
            page.emulate_media(color_scheme=scheme)
            page.set_viewport_size({"width": 1280, "height": height})
            page.goto(path)
            page.wait_for_timeout(2500)
            if name in ("requests", "route"):
                open_failure(running, page, is_live=name == "requests")
            page.screenshot(path=options.into / f"{name}.png")


if __name__ == "__main__":
    main()
