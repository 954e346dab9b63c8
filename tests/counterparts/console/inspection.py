"""The pages Live requests, Last failures and Explain, and the causes on the page of a route."""

import contextlib
import re
import socket
import time
from collections.abc import Iterator

from configuration import press, shown_as_text
from demo import Api
from harness import HOSTILE_NAMES, Console
from playwright.sync_api import Page, expect
from rollouts import wait_for_the_mistake_of_the_demo


@contextlib.contextmanager
def watched_route(console: Console) -> Iterator[None]:
    """Adds the route `watched`, which answers a consumer with a hostile name with status 418."""
    consumer = console.admin("POST", "/consumers", {"username": HOSTILE_NAMES[0]})["id"]
    console.admin("POST", f"/consumers/{consumer}/key-auth", {"key": "hunter2"})
    console.admin("POST", "/services", {"name": "watched", "host": "watched.test"})
    console.admin("POST", "/services/watched/routes", {"name": "watched", "paths": ["/watched"]})
    console.admin("POST", "/services/watched/routes", {"name": "posts", "paths": ["/watched"], "methods": ["POST"]})
    console.admin("POST", "/routes/watched/plugins", {"name": "key-auth"})
    teapot = {"name": "request-termination", "config": {"status_code": 418}}
    console.admin("POST", "/services/watched/plugins?wait=all", teapot)
    try:
        yield
    finally:
        for path in ["/routes/watched", "/routes/posts", "/services/watched", f"/consumers/{consumer}"]:
            console.admin("DELETE", path)


def send(console: Console, path: str) -> None:
    Api(console.demo.regions["fra"].proxy_port).send("GET", f"/watched/{path}?apikey=hunter2")


def send_until_shown(console: Console, page: Page, path: str) -> None:
    deadline = time.monotonic() + 30
    while page.locator("#requests", has_text=f"/{path}").count() == 0:
        assert time.monotonic() < deadline, f"the request for {path} is not shown"
        send(console, path)
        page.wait_for_timeout(50)


def check_live_requests_are_filtered_paused_and_explained(console: Console) -> None:
    wait_for_the_mistake_of_the_demo(console)
    page, rows = console.page, console.page.locator("#requests > tr")
    with watched_route(console):
        console.open("/console/requests")
        expect(rows.first).to_be_visible()
        page.get_by_label("Route", exact=True).fill("watched")
        page.get_by_label("Status", exact=True).fill("4xx")
        press(page, "Filter")
        send_until_shown(console, page, "first")
        page.get_by_role("button", name="Pause").click()
        send(console, "paused")
        expect(rows.filter(has_not_text="/watched/first?apikey=***")).to_have_count(0)
        assert "hunter2" not in page.content()
        shown_as_text(page, HOSTILE_NAMES[0])
        console.inspect()
        page.get_by_role("button", name="Resume").click()
        send_until_shown(console, page, "resumed")
        expect(rows.filter(has_text="/paused")).to_have_count(0)

        page.get_by_role("button", name="Pause").click()
        rows.first.locator("summary").click()
        press(page, "Explain this request")
        steps = page.locator(".chain > li")
        expect(steps.nth(1)).to_contain_text("Not posts: the request does not match its method")
        expect(steps.nth(2).get_by_role("link")).to_contain_text(["key-auth", "request-termination"])
        expect(steps.nth(3)).to_contain_text("watched receives /resumed")
        console.inspect()

        page.get_by_label("Consumer", exact=True).fill(HOSTILE_NAMES[1])
        with console.expecting(400):
            press(page, "Explain")
        expect(page.get_by_label("Consumer", exact=True)).to_have_accessible_description(re.compile("no consumer"))
        shown_as_text(page, HOSTILE_NAMES[1])


def check_a_failure_that_nobody_watched_shows_its_cause(console: Console) -> None:
    page = console.page
    # A bound socket that does not listen refuses connections.
    with socket.socket() as closed, watched_route(console):
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        proxy = console.proxy_url.removeprefix("http://")
        console.admin("PATCH", "/services/watched", {"host": "127.0.0.1", "port": port})
        teapot = console.admin("GET", "/services/watched/plugins")["data"][0]["id"]
        console.admin("DELETE", f"/plugins/{teapot}")
        console.admin("POST", "/services/watched/plugins", {"name": "correlation-id"})
        conditions = {"hosts": [proxy], "headers": {"accept-encoding": ["identity"]}}
        console.admin("PATCH", "/routes/watched?wait=all", conditions)
        send(console, "unwatched")
        deadline = time.monotonic() + 30
        while not console.admin("GET", "/cluster/failures?route=watched&status=502")["data"]:
            assert time.monotonic() < deadline, "the failure is not kept"

        console.open("/console/upstreams")
        expect(page.locator("#errors tr", has_text="watched")).to_contain_text("Connection refused")
        page.locator("#errors").get_by_role("link", name="watched").click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Last failures")
        console.inspect()

        console.open("/console/config/routes/watched")
        plugins = page.get_by_role("group", name="Plugins in their order")
        expect(plugins.locator("tr", has_text="correlation-id")).to_contain_text("service")
        row = page.locator(".requests tbody tr").first
        expect(row).to_contain_text("gateway")
        row.locator("summary").click()
        expect(row.locator(".facts")).to_contain_text(f"127.0.0.1:{port}: cannot connect")
        assert "hunter2" not in page.content()
        console.inspect()

        press(page, "Explain this request")
        expect(page.locator(".notice.warn").first).to_contain_text("That route matches on headers")
        page.get_by_label("Headers, one on each line").fill("Accept-Encoding: identity")
        press(page, "Explain")
        expect(page.locator(".chain > li").nth(1).locator("p")).to_have_text("watched")
        expect(page.get_by_text("The recorded request")).to_have_count(0)

        console.admin("PATCH", "/services/watched?wait=all", {"enabled": False})
        page.reload()
        route_step = page.locator(".chain > li").nth(1)
        expect(route_step).to_contain_text("Not watched: it matches, but its service is disabled")
        console.open("/console/config/routes/watched")
        expect(page.locator(".notice.warn")).to_contain_text("The service of this route is disabled")


def check_requests_are_recorded_without_scripts(console: Console) -> None:
    console.open("/console/requests")
    with console.without_scripts() as page:
        page.goto(console.page.url)
        press(page, "Record the requests of the next 3 s")
        expect(page.locator("#requests > tr").first).to_be_visible()
