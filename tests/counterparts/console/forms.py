"""What the forms do beyond the fields of an entity: publishing a service, keeping entries, and finding a plugin."""

import re
import subprocess

from configuration import SECRET, control, press
from harness import TOKEN, Console
from kit.processes import wait_until
from playwright.sync_api import expect


def check_a_service_is_published_and_its_command_works(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    console.open("/console/config")
    press(page, "Publish a service")
    entries = {"name": "hello", "url": "hello", "path": "/published", "consumer": "first", "limit": "2"}
    for name, text in entries.items():
        control(page, name).fill(text)
    control(page, "period").select_option("year")
    with console.expecting(409):
        press(page, "Review")
    expect(control(page, "name")).to_have_accessible_description(re.compile("has this name already"))
    console.inspect()
    control(page, "name").fill("published")
    press(page, "Review")
    console.inspect()
    press(page, "Back to the form")
    press(page, "Review")
    press(page, "Publish")
    console.inspect()
    page.get_by_role("button", name="Copy the command").click()
    expect(page.get_by_role("button", name="Copied the command")).to_be_visible()
    command = page.evaluate("navigator.clipboard.readText()")
    statuses = [subprocess.run(["sh", "-c", command], capture_output=True, check=True).stdout[9:12] for _ in range(3)]
    assert statuses == [b"200", b"200", b"429"], (command, statuses)

    key = page.locator("#new-key").inner_text()
    page.reload()
    assert key not in page.content()
    wait_until(lambda: console.admin("GET", f"/key-auths/{key}")["last_used_at"])
    console.admin("POST", "/consumers/first/key-auth", {"ttl": 7300})
    console.open("/console/config/consumers/first")
    expect(main.get_by_role("row").filter(has_text="hashed")).to_contain_text(re.compile(r"…\w{4}.*(hour|ago)Never"))
    expect(main.get_by_role("row").filter(has_text="No use recorded")).to_contain_text("in 2 h")
    console.inspect()

    console.open("/console/config/consumers")
    page.get_by_label("Paste an API key to find its owner").fill(key)
    press(page, "Find key")
    assert key not in page.url and key not in page.content()
    expect(main.get_by_role("link", name="first").first).to_be_visible()
    console.inspect()
    press(page, "Rotate")
    console.inspect()
    press(page, "Rotate API key")
    assert console.admin("GET", f"/key-auths/{page.locator('#new-key').inner_text()}")["hash_key"]
    for path in ["/routes/published", "/services/published", "/consumers/first"]:
        console.admin("DELETE", path)


def slow_check_entries_outlast_the_button_back_and_the_session(console: Console) -> None:
    with console.visitor(TOKEN) as page:
        restored = page.get_by_text("Your entries are restored")
        page.goto("/console/config/routes/new")
        control(page, "name").fill("kept!")
        control(page, "paths").fill("/orders, /order")
        page.get_by_text("More options").click()
        press(page, "Add an entry to headers")
        control(page, "headers.0.key").fill("X-Kept")
        control(page, "headers.0.value").fill("yes")
        with console.expecting(400):
            press(page, "Review")
        control(page, "name").fill("kept")
        press(page, "Review")
        expect(page.locator(".notice.warn", has_text="/orders, /order is one value of paths")).to_be_visible()
        page.go_back()
        expect(restored).to_be_visible()
        expect(control(page, "headers.0.key")).to_have_value("X-Kept")

        control(page, "paths").fill("/kept")
        press(page, "Review")
        page.context.clear_cookies()
        with console.expecting(401):
            press(page, "Save")
        page.get_by_label("Admin token").fill(TOKEN)
        press(page, "Sign in")
        expect(restored).to_be_visible()
        press(page, "Review")
        press(page, "Save")
        route = console.admin("GET", "/routes/kept")
        assert (route["paths"], route["headers"]) == (["/kept"], {"X-Kept": ["yes"]}), route
        page.go_back()
        expect(control(page, "name")).to_have_value("")
        console.admin("DELETE", "/routes/kept")

        page.goto("/console/config/basicauth_credentials/new")
        control(page, "username").fill("kept")
        control(page, "password").fill(SECRET)
        stored = page.evaluate("JSON.stringify(sessionStorage)")
        assert "kept" in stored and SECRET not in stored, stored


def check_a_plugin_is_found_and_its_rare_fields_are_folded(console: Console) -> None:
    page, service = console.page, console.admin("GET", "/services/open")["id"]
    console.open(f"/console/config/plugins/new?service={service}")
    page.get_by_role("searchbox").fill("RATE limits")
    press(page, "Search")
    expect(page.locator("main h2").first).to_have_text("Limits and usage")
    expect(page.get_by_role("link", name="cors")).to_have_count(0)
    press(page, "rate-limiting")
    expect(control(page, "service")).to_have_value("open")
    expect(control(page, "config.minute")).to_be_visible()
    expect(control(page, "config.error_code")).to_be_hidden()
    page.get_by_text("more fields").click()
    expect(control(page, "config.error_code")).to_be_visible()
    expect(control(page, "config.sync_rate")).to_be_hidden()
    page.get_by_text("fields without effect").first.click()
    expect(control(page, "config.sync_rate")).to_be_visible()
