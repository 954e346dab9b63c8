"""The page Configuration and the audit log, as a person uses them."""

import json
import re

from harness import HOSTILE_NAMES, Console
from kit.processes import free_port
from playwright.sync_api import Locator, Page, expect
from round_trip import fill_in, key_pair

SECRET = "hunter2-hunter2"


def press(page: Page, name: str) -> None:
    """Follows the link or button with this name."""
    main = page.locator("main")
    with page.expect_navigation():
        main.get_by_role("button", name=name, exact=True).or_(main.get_by_role("link", name=name, exact=True)).click()


def control(page: Page, name: str) -> Locator:
    return page.locator(f'[name="{name}"]')


def check_a_service_is_created_found_edited_and_deleted(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    console.open("/console/config")
    console.inspect()
    press(page, "New service")
    control(page, "name").fill("invoices")
    control(page, "port").fill("eighty")
    with console.expecting(400):
        press(page, "Review")
    expect(page.locator(".problems")).to_be_focused()
    expect(control(page, "port")).to_have_accessible_description("expected an integer")
    expect(control(page, "host")).to_have_accessible_description("required field missing")
    console.inspect()
    control(page, "port").fill("8080")
    control(page, "host").fill("invoices.test")
    control(page, "host").press("Enter")
    press(page, "Save")
    expect(main).to_contain_text(re.compile(r"Applied on (\d+) of \1 nodes"))
    console.admin("POST", "/services/invoices/plugins", {"name": "cors"})
    route = console.admin("POST", "/services/invoices/routes", {"name": "invoices-v1", "paths": ["/invoices"]})

    console.open("/console/config")
    page.get_by_role("searchbox").fill("INVOICES.test")
    page.keyboard.press("Enter")
    press(page, "invoices")
    expect(main.get_by_role("link", name="invoices-v1")).to_be_visible()
    console.inspect()
    press(page, "Edit")
    control(page, "port").fill("8081")
    press(page, "Review")
    expect(page.locator("del, ins")).to_have_text(["8080", "8081"])
    console.inspect()
    assert console.admin("GET", "/services/invoices")["port"] == 8080
    press(page, "Save")
    assert console.admin("GET", "/services/invoices")["port"] == 8081

    press(page, "Delete")
    expect(main).to_contain_text("routes still refer to it")
    console.admin("DELETE", f"/routes/{route['id']}")
    page.reload()
    expect(main.get_by_role("link", name="cors")).to_be_visible()
    press(page, "Delete service")
    assert console.status("GET", "/services/invoices") == 404

    console.open("/console/audit?q=PATCH+port")
    expect(page.locator("tbody tr").first).to_contain_text(re.compile("changed service.*port"))
    console.inspect()
    console.assert_on_screen(".audit .scroll")
    press(page, "Conflicts")
    expect(main).to_contain_text("No conflicts")


def check_a_grpc_route_needs_no_change_of_the_defaults_for_http(console: Console) -> None:
    console.open("/console/config")
    fill_in(console, "/console/config/routes/new", {"name": "calls", "protocols": ["grpc"], "paths": ["/calls"]})
    assert console.admin("GET", "/routes/calls")["strip_path"] is False
    console.admin("DELETE", "/routes/calls")


def check_open_routes_stand_out(console: Console) -> None:
    page = console.page
    route = {"name": "audited", "paths": ["/audited/" + "long" * 30], "strip_path": False}
    console.admin("POST", "/services/open/routes", route)
    console.open("/console/config/routes")
    page.get_by_role("link", name="Which routes are open?").click()
    row = page.locator("tbody tr", has_text="audited")
    expect(row.locator(".badge")).to_have_text("Open")
    console.inspect()
    console.assert_on_screen(".protection .scroll")

    console.admin("POST", "/routes/audited/plugins?wait=all", {"name": "key-auth"})
    console.open("/console/protection?q=audited")
    expect(row).to_contain_text("key-auth (route): API key in apikey")
    page.get_by_role("link", name="Open", exact=True).click()
    expect(page.get_by_text("Nothing found")).to_be_visible()
    console.admin("DELETE", "/routes/audited")


def check_a_change_by_somebody_else_is_not_overwritten(console: Console) -> None:
    page = console.page
    path = f"/services/{console.admin('POST', '/services', {'host': 'a.test'})['id']}"
    console.open(f"/console/config{path}/edit")
    control(page, "port").fill("81")
    press(page, "Review")
    console.admin("PATCH", path, {"host": "b.test", "port": 82})
    press(page, "Save")
    expect(page.locator("main")).to_contain_text("Somebody else has changed this")
    expect(page.locator("del, ins")).to_have_text(["82", "81"])
    assert console.admin("GET", path)["port"] == 82
    press(page, "Save")
    service = console.admin("GET", path)
    assert (service["host"], service["port"]) == ("b.test", 81)

    press(page, "Delete")
    console.admin("PATCH", path, {"port": 83})
    with console.expecting(412):
        press(page, "Delete service")
    assert console.admin("GET", path)["port"] == 83
    press(page, "Delete service")


def check_forms_work_by_keyboard_without_scripts(console: Console) -> None:
    consumer = console.admin("POST", "/consumers", {"username": "keyboard"})
    console.open(f"/console/config/plugins/new?consumer={consumer['id']}")
    console.inspect()
    with console.without_scripts() as page:
        page.goto(console.page.url)
        press(page, "http-log")
        control(page, "config.http_endpoint").fill("http://127.0.0.1:9/")
        with page.expect_navigation():
            page.get_by_role("button", name="Add an entry to config.custom_fields_by_lua").press("Enter")
        expect(control(page, "config.custom_fields_by_lua.0.key")).to_be_focused()
        page.keyboard.type("two")
        page.keyboard.press("Tab")
        page.keyboard.type("local a = 1\nreturn a + 1")
        page.keyboard.press("Shift+Tab")
        page.keyboard.press("Enter")
        page.get_by_role("button", name="Save").press("Enter")
        expect(page.locator("main")).to_contain_text("The plugin was created.")
    [plugin] = console.admin("GET", "/consumers/keyboard/plugins")["data"]
    assert plugin["config"]["custom_fields_by_lua"] == {"two": "local a = 1\nreturn a + 1"}
    console.open(f"/console/config/plugins/{plugin['id']}/edit")
    console.inspect()
    console.admin("DELETE", "/consumers/keyboard")


def check_secrets_are_masked_until_asked_for(console: Console) -> None:
    page = console.page
    owner = {"consumer": {"id": console.admin("POST", "/consumers", {"username": "secretive"})["id"]}}
    cert, key = key_pair()
    log = {"http_endpoint": "http://127.0.0.1:9", "headers": {"Authorization": SECRET}}
    entities = [
        ("keyauth_credentials", console.admin("PUT", f"/key-auths/{SECRET}", owner), SECRET),
        ("plugins", console.admin("POST", "/plugins", {**owner, "name": "http-log", "config": log}), SECRET),
        ("certificates", console.admin("POST", "/certificates", {"cert": cert, "key": key}), key.split("\n")[1]),
    ]
    for kind, entity, secret in entities:
        path = f"/console/config/{kind}/{entity['id']}"
        for masked in ["/console/audit", f"/console/config/{kind}", f"{path}/edit", path]:
            console.open(masked)
            assert secret not in page.content(), masked
        page.get_by_role("link", name="Show secrets").first.click()
        expect(page.locator("main")).to_contain_text(secret)
    expect(page.locator("main")).to_contain_text("expires in 19 d")
    console.inspect()

    with console.reader() as reader:
        for path in ["", "/consumers", "/consumers/secretive"]:
            reader.goto(page.url.split("/config")[0] + f"/config{path}")
            expect(reader.locator("main :is(a.button, form[method=post])")).to_have_count(0)
    console.admin("DELETE", "/consumers/secretive")
    console.admin("DELETE", f"/certificates/{entities[-1][1]['id']}")


def check_a_new_password_and_a_membership_are_saved(console: Console) -> None:
    page = console.page
    console.admin("POST", "/consumers", {"username": "member"})
    console.admin("POST", "/consumer_groups", {"name": "club"})
    first = console.admin("POST", "/consumers/member/basic-auth", {"username": "member", "password": "a"})
    console.open(f"/console/config/basicauth_credentials/{first['id']}/edit")
    control(page, "password").fill("b")
    press(page, "Review")
    press(page, "Save")
    tried = console.admin("PATCH", "/consumers/member/basic-auth/member?dry_run=1", {"password": "b"})
    assert console.admin("GET", "/basic-auths/member")["password"] == tried["password"] != first["password"]

    press(page, "member")
    press(page, "Add membership")
    control(page, "consumer_group").fill("club")
    press(page, "Review")
    press(page, "Save")
    assert [consumer["username"] for consumer in console.admin("GET", "/consumer_groups/club")["consumers"]] == [
        "member"
    ]
    page.get_by_role("row").filter(has_text="club").get_by_role("link").first.click()
    press(page, "Delete")
    press(page, "Delete membership")
    assert console.admin("GET", "/consumer_groups/club")["consumers"] == []
    console.admin("DELETE", "/consumers/member")
    console.admin("DELETE", "/consumer_groups/club")


def check_a_declarative_node_lists_its_routes_and_says_why_it_has_no_forms(console: Console) -> None:
    page, main, port = console.page, console.page.locator("main"), free_port()
    routes = [{"name": f"route-{number:03}", "paths": [f"/p{number}/"]} for number in range(120)]
    settings = {
        "database": "off",
        "declarative_config_string": json.dumps({"_format_version": "3.0", "routes": routes}),
        "admin_listen": f"127.0.0.1:{port}",
        "proxy_listen": f"127.0.0.1:{free_port()}",
    }
    node = console.demo.start("declarative", settings)
    node.wait_for_port(port)

    console.open(f"http://127.0.0.1:{port}/console/config/routes?q=route")
    expect(main).to_contain_text("declarative file")
    expect(main.locator("a.button:not([href*='/console/protection'])")).to_have_count(0)
    press(page, "Next")
    expect(main).to_contain_text("51 to 100 of 120")
    expect(main.locator("tbody th").first).to_have_text("route-050")
    page.get_by_role("searchbox").fill("/p117/")
    press(page, "Search")
    expect(main.locator("tbody th")).to_have_text(["route-117"])
    node.terminate()


def check_hostile_names_are_text_in_the_configuration(console: Console) -> None:
    page = console.page
    for name in HOSTILE_NAMES:
        consumer = console.admin("POST", "/consumers", {"username": name, "custom_id": name})["id"]
        config = {"limits": {name: {"second": 1}}, "header_name": name}
        plugin = console.admin(
            "POST", f"/consumers/{consumer}/plugins", {"name": "response-ratelimiting", "config": config}
        )
        console.admin("POST", f"/consumers/{consumer}/acls", {"group": name})
        of_consumer = [f"config/consumers/{consumer}{action}" for action in ["", "/delete"]]
        for path in [*of_consumer, f"config/plugins/{plugin['id']}", f"config?q={consumer}", "audit"]:
            console.open(f"/console/{path}")
            shown_as_text(page, name)
        console.open(f"/console/config/plugins/{plugin['id']}/edit")
        expect(control(page, "config.limits.0.key")).to_have_value(name)
        control(page, "config.limits.0.value.second").fill("2")
        press(page, "Review")
        shown_as_text(page, name)
        console.admin("DELETE", f"/consumers/{consumer}")


def shown_as_text(page: Page, name: str) -> None:
    """Requires that a page has the name, with its invisible characters spelt out, and that it does not widen the page."""
    spelt = "".join(letter if letter.isprintable() else f"<U+{ord(letter):04X}>" for letter in name)
    text = page.locator("main").text_content() or ""
    assert spelt in text and (spelt == name or name not in text), page.url
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), page.url
