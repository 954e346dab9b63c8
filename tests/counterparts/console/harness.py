"""Chromium in front of the console of a node that has joined the demo.

That node has tokens and an `admin_gui_listen`, which the demo's own nodes lack. It gets no requests, so all traffic and
all counts on its pages come from its peers.
"""

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from demo import Api, Demo
from kit.processes import WAIT_S, free_port
from playwright.sync_api import Browser, BrowserContext, ConsoleMessage, Page, expect, sync_playwright

TOKEN, READ_ONLY_TOKEN = "7c1e5a90d3b84f26a0c9e4b7f1d8a352", "e02b6f4c9a1d47d38b5c0f7e2a6d9c14"
HOSTILE_NAMES = ["<script>alert(1)</script>", "\u202egpj.exe\u200f\u05e9\u05dc\u05d5\u05dd", "x" * 1000]
ZONE = "Asia/Kathmandu"
WIDE, NARROW = (1280, 900), (390, 844)

# Chromium logs violations of the policy, too, but not all kinds.
REPORT_VIOLATIONS = """
    document.addEventListener("securitypolicyviolation", (event) =>
        console.error(`policy: ${event.violatedDirective} ${event.blockedURI}`))
"""
RUN_AXE = """async () => (await axe.run({ resultTypes: ["violations"] })).violations.map((violation) =>
    `${violation.id}: ${violation.nodes.map((node) => `${node.html} ${node.failureSummary}`).slice(0, 3).join("; ")}`)
"""


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    """Starts the installed browser. It resolves no names but localhost."""
    rules = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"
    with sync_playwright() as playwright:
        flags = ["--disable-gpu", "--disable-quic", "--no-proxy-server", rules]
        with playwright.chromium.launch(executable_path=shutil.which("chromium"), args=flags) as browser:
            yield browser


def serve_assets(context: BrowserContext, folder: Path) -> None:
    """Replaces the style sheet and the script of the program, so that a change of them needs no build."""
    for extension, media_type in [("css", "text/css"), ("js", "text/javascript")]:
        text = "".join(file.read_text() for file in sorted(folder.glob(f"*.{extension}")))
        answer = {"body": text, "content_type": f"{media_type}; charset=utf-8"}
        context.route(f"**/console.{extension}?*", lambda route, _, answer=answer: route.fulfill(**answer))


class Console:
    def __init__(self, demo: Demo, browser: Browser, axe: Path, assets: Path | None) -> None:
        self.demo, self.browser, self.axe, self.assets = demo, browser, axe.read_text(), assets
        console_port, status_port = free_port(), free_port()
        listeners = {"admin_gui_listen": f"127.0.0.1:{console_port}", "status_listen": f"127.0.0.1:{status_port}"}
        node = demo.join("desk", "office", admin_token=TOKEN, admin_token_readonly=READ_ONLY_TOKEN, **listeners)
        self.url, self.status_url = f"http://127.0.0.1:{console_port}", f"http://127.0.0.1:{status_port}"
        self.proxy_url = f"http://127.0.0.1:{demo.regions['fra'].proxy_port}"
        self.admin = Api(node.admin_port, TOKEN)
        self.errors: list[str] = []
        self.expected_statuses: list[int] = []
        expect.set_options(timeout=WAIT_S * 1000)
        self.page = self.new_page(timezone_id=ZONE)
        self.sign_in(self.page, TOKEN)

    def new_page(self, **options: Any) -> Page:
        """Opens a page in a browser context of its own, without a session."""
        size = {"width": WIDE[0], "height": WIDE[1]}
        context = self.browser.new_context(base_url=self.url, viewport=size, locale="en-GB", **options)
        context.set_default_timeout(WAIT_S * 1000)
        context.add_init_script(REPORT_VIOLATIONS)
        if self.assets:
            serve_assets(context, self.assets)
        page = context.new_page()
        page.on("console", self.record)
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        return page

    def record(self, message: ConsoleMessage) -> None:
        is_expected = any(f"status of {status}" in message.text for status in self.expected_statuses)
        if message.type in ("error", "warning") and not is_expected:
            self.errors.append(f"{message.location['url']}: {message.text}")

    def sign_in(self, page: Page, token: str) -> None:
        page.goto("/console/sign-in")
        page.get_by_label("Admin token").fill(token)
        page.get_by_role("button", name="Sign in").click()
        page.wait_for_url("**/console")

    def status(self, method: str, path: str, body: Any = None) -> int:
        return self.admin.send(method, path, body).status

    def open(self, path: str) -> None:
        response = self.page.goto(path)
        assert response and response.status == 200, f"{path}: {response and response.status}"

    def inspect(self, page: Page | None = None) -> None:
        """Asserts that axe-core finds nothing in light and dark, and that a phone need not scroll the page sideways."""
        page = page or self.page
        if page.evaluate("typeof axe") == "undefined":
            page.evaluate(self.axe)
        for scheme, (width, height) in [("dark", NARROW), ("light", WIDE)]:
            page.emulate_media(color_scheme=scheme)
            page.set_viewport_size({"width": width, "height": height})
            violations = page.evaluate(RUN_AXE)
            assert not violations, f"{page.url}, {scheme}: {violations}"
            used = page.evaluate("document.documentElement.scrollWidth")
            assert used <= width, f"{page.url} is {used} px wide in a window of {width} px"

    def assert_on_screen(self, selector: str) -> None:
        """Asserts that these elements, which could scroll sideways, need not do so on a phone."""
        self.page.set_viewport_size({"width": NARROW[0], "height": NARROW[1]})
        hidden = self.page.locator(selector).evaluate_all("(all) => all.map((it) => it.scrollWidth - it.clientWidth)")
        self.page.set_viewport_size({"width": WIDE[0], "height": WIDE[1]})
        assert hidden and not any(hidden), f"{self.page.url}: {hidden}"

    @contextlib.contextmanager
    def visitor(self, token: str | None = None, **options: Any) -> Iterator[Page]:
        page = self.new_page(**options)
        with page.context:
            if token:
                self.sign_in(page, token)
            yield page

    def reader(self) -> contextlib.AbstractContextManager[Page]:
        return self.visitor(READ_ONLY_TOKEN)

    def without_scripts(self) -> contextlib.AbstractContextManager[Page]:
        return self.visitor(TOKEN, java_script_enabled=False)

    @contextlib.contextmanager
    def expecting(self, status: int) -> Iterator[None]:
        """Permits the error that Chromium logs for a page with this status."""
        self.expected_statuses.append(status)
        try:
            yield
        finally:
            self.expected_statuses.remove(status)
