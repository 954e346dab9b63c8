"""The page Rollouts, with the mistakes of the demo."""

import re

from configuration import press
from demo import Api
from harness import Console
from kit.processes import wait_until
from playwright.sync_api import expect


def wait_for_the_mistake_of_the_demo(console: Console) -> None:
    wait_until(lambda: console.admin("GET", "/rollouts/login-for-all")["state"] == "aborted")


def check_the_mistake_of_the_demo_is_shown(console: Console) -> None:
    page = console.page
    wait_for_the_mistake_of_the_demo(console)
    console.open("/console/rollouts")
    expect(page.get_by_role("row").filter(has_text="login-for-all")).to_contain_text(re.compile("Aborted.*401"))
    console.inspect()
    console.assert_on_screen("main .scroll")
    press(page, "login-for-all")
    expect(page.locator(".map text")).to_have_text(["frataken back", "iadunchanged", "sydunchanged"])
    expect(page.locator("#guard tr", has_text="401").locator(".badge")).to_be_visible()
    expect(page.locator("#changes")).to_contain_text(re.compile("created plugin key-auth of route news"))
    console.inspect()
    console.assert_on_screen("#figures .scroll")
    with console.reader() as reader:
        reader.goto("/console/rollouts/rename-header")
        expect(reader.locator("ins")).to_contain_text(["x-api-key"])
        expect(reader.locator("main form")).to_have_count(0)


def slow_check_a_rollout_is_started_watched_and_ended(console: Console) -> None:
    page, proxy = console.page, Api(console.demo.regions["fra"].proxy_port)
    wait_for_the_mistake_of_the_demo(console)
    for button, state, retries in [("Abort", "Aborted", 5), ("Commit now", "Committed", 4)]:
        console.admin("POST", "/rollouts", {"name": "fewer-retries"})
        console.admin.headers["Tidegate-Rollout"] = "fewer-retries"
        console.admin("PATCH", "/services/open", {"retries": 4})
        del console.admin.headers["Tidegate-Rollout"]
        console.open("/console/rollouts/fewer-retries")
        page.get_by_label("Stage 1: regions").fill("fra, nowhere")
        page.get_by_label("Seconds").first.fill("3600")
        with console.expecting(400):
            press(page, "Start")
        expect(page.get_by_role("alert")).to_contain_text("nowhere")
        console.inspect()
        page.get_by_label("Stage 1: regions").fill("fra")
        press(page, "Start")
        expect(page.locator("#stages tbody tr")).to_contain_text(["min left", "To come"])
        proxy("GET", "/news")
        expect(page.locator(".map text").first).to_contain_text(re.compile(r"100 % of clients · \d+ of [1-9]"))
        console.inspect()

        if button != "Abort":
            page.once("dialog", lambda dialog: dialog.accept())
        press(page, button)
        expect(page.locator("#state .badge")).to_have_text(state)
        assert console.admin("GET", "/services/open")["retries"] == retries
        page.once("dialog", lambda dialog: dialog.accept())
        press(page, "Delete")
        assert console.status("GET", "/rollouts/fewer-retries") == 404
