"""The condition of a plugin: in its form, and on the pages that say what applies."""

import re

from configuration import control, press
from harness import Console
from playwright.sync_api import expect

CONDITION = 'http.path != "/spared/<b>" // probes\n  || http.method != "GET"'
CONSUMER = "o'neil\\' || true"


def check_exceptions_are_added_to_a_condition_and_shown(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    console.admin("POST", "/services", {"name": "spared", "host": "spared.test"})
    for name in ["spared", "probe"]:
        console.admin("POST", "/services/spared/routes", {"name": name, "paths": [f"/{name}"], "strip_path": False})
    login = "/plugins/" + console.admin("POST", "/services/spared/plugins", {"name": "key-auth"})["id"]

    console.open(f"/console/config{login}/edit")
    expect(control(page, "except_consumer")).to_have_count(0)
    control(page, "condition").fill("http.path ^= '/a'")
    with console.expecting(400):
        press(page, "Review")
    expect(control(page, "condition")).to_have_accessible_description(re.compile("startsWith"))
    control(page, "condition").fill(CONDITION)
    control(page, "except_route").fill("probe")
    control(page, "except_addresses").fill("10.0.0.0/33")
    with console.expecting(400):
        press(page, "Review")
    expect(control(page, "except_addresses")).to_have_accessible_description(re.compile("no IP address or network"))
    console.inspect()
    control(page, "except_addresses").fill("10.0.0.0/8\n192.0.2.7")
    press(page, "Review")
    press(page, "Back to the form")
    press(page, "Review")
    expect(main).to_contain_text("The plugin is then skipped if")
    console.inspect()
    press(page, "Save")
    addresses = "!cidr('10.0.0.0/8').containsIP(net.src.ip) && !(net.src.ip in ['192.0.2.7'])"
    press(page, "Edit")
    control(page, "config.key_names").fill("x-key")
    press(page, "Review")
    press(page, "Save")
    assert console.admin("GET", login)["condition"] == f"({CONDITION}) && route.name != 'probe' && {addresses}"

    for path, text in [
        ("protection?q=spared", "Protected, except (http.path == '/spared/<b>' && http.method == 'GET') || cidr("),
        ("config/routes/probe", "Value: false"),
        ("explain?url=/spared", "Value: true"),
    ]:
        console.open(f"/console/{path}")
        expect(main).to_contain_text(text)
        console.inspect()

    console.open(f"/console/config{login}/edit")
    control(page, "condition").fill("")
    press(page, "Review")
    press(page, "Save")
    assert console.admin("GET", login).get("condition") is None

    consumer = console.admin("POST", "/consumers", {"username": CONSUMER})["id"]
    console.open("/console/config/plugins/new?plugin=rate-limiting.spared")
    for name, text in {"config.minute": "5", "service": "spared", "except_consumer": CONSUMER}.items():
        control(page, name).fill(text)
    press(page, "Review")
    press(page, "Save")
    console.open(f"/console/explain?url=/spared&consumer={consumer}")
    expect(page.get_by_role("group", name="Skipped plugins")).to_contain_text("rate-limiting")
    console.open("/console/limits?consumer=ann")
    expect(page.locator("#usage")).to_contain_text("only if consumer.username")
    console.inspect()
    for path in ["/routes/spared", "/routes/probe", "/services/spared", f"/consumers/{consumer}"]:
        console.admin("DELETE", path)
