"""Labels in the form of a plugin, and the question "in addition, or instead?"."""

from configuration import control, press
from harness import Console
from playwright.sync_api import expect


def check_a_second_limit_is_added_or_replaces_the_first(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    service = console.admin("POST", "/services", {"name": "twice", "host": "twice.test"})["id"]
    console.admin("POST", "/services/twice/plugins", {"name": "rate-limiting.api", "config": {"minute": 100}})

    for answer, minute, review in [("In addition", "5", "extra"), ("Instead", "50", "Review the changes")]:
        console.open(f"/console/config/plugins/new?plugin=rate-limiting&service={service}")
        control(page, "label").fill("api")
        control(page, "config.minute").fill(minute)
        press(page, "Review")
        expect(main).to_contain_text("In addition, or instead?")
        console.inspect()
        press(page, answer)
        expect(main).to_contain_text(review)
        press(page, "Save")

    plugins = console.admin("GET", "/services/twice/plugins")["data"]
    limits = {plugin["name"]: plugin["config"]["minute"] for plugin in plugins}
    assert limits == {"rate-limiting.api": 50, "rate-limiting.extra": 5}, limits
    console.admin("DELETE", "/services/twice")
