"""The pages Cluster, Limits, Usage, Traffic and Upstreams, with the traffic of the demo's shop."""

import re
from datetime import datetime
from urllib.parse import quote
from zoneinfo import ZoneInfo

from demo import Api
from harness import HOSTILE_NAMES, ZONE, Console
from kit.processes import wait_until
from playwright.sync_api import expect


def check_the_cluster_page_has_all_nodes_and_is_small(console: Console) -> None:
    page = console.page
    console.open("/console")
    expect(page.locator("#nodes .badge.good")).to_have_count(4)
    expect(page.locator(".map .mark")).to_have_count(3)
    expect(page.locator(".elsewhere")).to_contain_text("office")
    expect(page.locator("#node-fra")).to_contain_text(re.compile(r"Frankfurt[\d.]+/s[\d.]+ m?s"))
    files = page.evaluate("performance.getEntries().filter((file) => file.decodedBodySize).map((f) => f.toJSON())")
    assert any("world.svg" in file["name"] for file in files), files
    assert sum(file["decodedBodySize"] for file in files) <= 150_000, files
    console.inspect()


def check_the_navigation_works_by_keyboard(console: Console) -> None:
    console.open("/console")
    for key in ["Tab"] * 6 + ["Enter"]:
        console.page.keyboard.press(key)
    console.page.wait_for_url("**/console/limits")
    console.page.keyboard.type("/acme\n")
    expect(console.page.get_by_role("heading", name="Usage of acme")).to_be_visible()


def check_limits_are_split_by_region(console: Console) -> None:
    console.open("/console/limits?consumer=acme")
    page = console.page
    expect(page.locator("#fullest tr", has_text="acme").first).to_contain_text(
        re.compile(r"fra \d+.*iad \d+|iad \d+.*fra")
    )
    expect(page.locator("#refusals rect").first).to_be_attached()
    expect(page.locator("#shadow tr", has_text="initech")).to_contain_text("reviews-trial")
    console.inspect()


def check_usage_is_credited_and_reset(console: Console) -> None:
    console.admin("POST", "/consumers", {"username": "bob"})
    console.admin("POST", "/consumers/bob/key-auth", {"key": "key-of-bob"})
    quota = {"name": "rate-limiting", "instance_name": "bob-quota", "config": {"year": 20, "policy": "cluster"}}
    console.admin("POST", "/consumers/bob/plugins?wait=all", quota)
    proxy = Api(console.demo.regions["fra"].proxy_port)
    for _ in range(3):
        proxy("GET", "/?apikey=key-of-bob")
    console.open("/console/limits?q=bob")
    page, row = console.page, console.page.locator("#usage tr", has_text="bob-quota")
    expect(row).to_contain_text("3 of 20")
    row.get_by_label("Amount of the credit").fill("2")
    proxy("GET", "/?apikey=key-of-bob")
    # The update keeps the focus and the typed amount.
    expect(row).to_contain_text("4 of 20")
    page.keyboard.press("Enter")
    expect(page.locator(".notice.good")).to_contain_text("A credit of 2")
    expect(row).to_contain_text("4 of 22")
    credit = page.locator("#credits tr", has_text="bob")
    page.once("dialog", lambda dialog: dialog.accept())
    credit.get_by_role("button", name="Revoke").click()
    expect(credit).to_contain_text("revoked")
    expect(row).to_contain_text("4 of 20")
    console.inspect()
    with page.expect_event("dialog") as asked:
        page.once("dialog", lambda dialog: dialog.dismiss())
        row.get_by_role("button", name="Reset").click()
    assert "Give bob back the 4 that it has used" in asked.value.message
    assert console.admin("GET", "/usage?consumer=bob&plugin=bob-quota")["data"][0]["used"] == 4
    page.once("dialog", lambda dialog: dialog.accept())
    row.get_by_role("button", name="Reset").click()
    expect(row).to_contain_text("4 of 24")
    assert console.admin("GET", "/audit")["data"][0]["path"] == "/usage/reset"


def check_traffic_is_ranked_and_a_route_has_a_page(console: Console) -> None:
    page = console.page
    console.open("/console/traffic")
    page.get_by_role("link", name="p99").click()
    page.wait_for_url("**sort=p99")
    expect(page.locator("#routes tr", has_text="checkout")).to_be_visible()
    console.inspect()
    page.get_by_role("link", name="checkout").click()
    expect(page.locator("#distributions")).to_contain_text("200 OK")
    expect(page.locator("#regions")).to_contain_text("fra")
    console.inspect()
    page.get_by_label("Region", exact=True).select_option("iad")
    page.wait_for_url("**region=iad")
    expect(page.locator("#regions tbody th")).to_have_text(["iad"])


def check_updates_pause_and_times_are_local(console: Console) -> None:
    page = console.page
    console.open("/console/traffic?window=60")
    end = page.locator(".times time").last
    expect(end).not_to_have_attribute("datetime", end.get_attribute("datetime") or "")
    page.get_by_role("button", name="Pause").click()
    expect(page.locator("#connection")).to_have_text("Paused")
    shown = datetime.fromisoformat(end.get_attribute("datetime") or "").astimezone(ZoneInfo(ZONE))
    expect(end).to_contain_text(f"{shown:%H:%M}")


def check_usage_is_shown_and_exported(console: Console) -> None:
    console.open("/console/usage")
    page = console.page
    expect(page.locator(".chart rect").first).to_be_attached()
    console.inspect()
    with page.expect_download() as download:
        page.get_by_role("link", name="Download CSV").click()
    assert ',"=""globex""",' in download.value.path().read_text(encoding="utf-8-sig")
    page.get_by_role("link", name="acme").click()
    expect(page.get_by_role("rowheader", name="shop")).to_be_visible()
    console.open("/console/config/consumers/acme")
    expect(page.get_by_role("link", name="Services and earlier months")).to_be_visible()


def check_a_target_is_marked_on_all_nodes(console: Console) -> None:
    passive = {"passive": {"unhealthy": {"tcp_failures": 1}}}
    console.admin("POST", "/upstreams", {"name": "standby", "healthchecks": passive})
    target = console.proxy_url.removeprefix("http://")
    console.admin("POST", "/upstreams/standby/targets?wait=all", {"target": target})
    console.open("/console/upstreams")
    shop = console.page.locator("section", has=console.page.get_by_role("link", name="shop"))
    expect(shop.locator("tr", has_text="syd").locator(".badge.bad")).to_have_text("Unhealthy")
    console.inspect()
    console.assert_on_screen(".upstream .scroll")
    far = Api(console.demo.regions["syd"].admin_port)
    with console.without_scripts() as page:
        page.goto("/console/upstreams/standby")
        for health in ["unhealthy", "healthy"]:
            page.get_by_role("button", name=f"Mark {target} as {health}").click()
            expect(page.locator(".notice.good")).to_contain_text(f"is marked {health}")
            wait_until(lambda h=health: far("GET", "/upstreams/standby/health")["data"][0]["health"] == h.upper())


def check_hostile_names_are_text(console: Console) -> None:
    page, proxy = console.page, Api(console.demo.regions["fra"].proxy_port)
    for number, name in enumerate(HOSTILE_NAMES):
        consumer = console.admin("POST", "/consumers", {"username": f"{name}!"})["id"]
        quota = {"name": "rate-limiting", "config": {"year": 4, "policy": "cluster"}}
        console.admin("POST", f"/consumers/{consumer}/plugins", quota)
        console.admin("POST", f"/consumers/{consumer}/key-auth?wait=all", {"key": f"hostile-{number}"})
        # A counter gets its name when it has admitted a good part of its limit.
        for _ in range(4):
            proxy.send("GET", f"/?apikey=hostile-{number}")
        shown = name.replace("\u202e", "<U+202E>").replace("\u200f", "<U+200F>")
        console.open(f"/console/limits?q={quote(name)}!")
        expect(page.locator("#usage h2")).to_have_text(f"Usage of {shown}!")
        expect(page.locator("#fullest")).to_contain_text(name[1:8])
        assert page.locator("main script").count() == 0 and "\u202e" not in page.inner_text("main")
    console.inspect()
    console.open(f"/console/traffic?region={quote(''.join(HOSTILE_NAMES))}")
    assert page.locator("main script").count() == 0
    console.inspect()
