"""The pages Live requests and Explain."""

import contextlib
import re
import time
import urllib.error
import urllib.request
from collections.abc import Iterator

from configuration import press, shown_as_text
from harness import HOSTILE_NAMES, Console
from playwright.sync_api import Page, expect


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
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with contextlib.suppress(urllib.error.HTTPError):
        opener.open(f"{console.proxy_url}/watched/{path}?apikey=hunter2").close()


def send_until_shown(console: Console, page: Page, path: str) -> None:
    deadline = time.monotonic() + 30
    while page.locator("#requests", has_text=f"/{path}").count() == 0:
        assert time.monotonic() < deadline, f"the request for {path} is not shown"
        send(console, path)
        page.wait_for_timeout(50)


def check_live_requests_are_filtered_paused_and_explained(console: Console) -> None:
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


def check_requests_are_recorded_without_scripts(console: Console) -> None:
    console.open("/console/requests")
    with console.without_scripts() as page:
        page.goto(console.page.url)
        press(page, "Record the requests of the next 3 s")
        expect(page.locator("#requests > tr").first).to_be_visible()
