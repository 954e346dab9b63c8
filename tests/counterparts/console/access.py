"""Signing in and out, what a read-only token and the status listener show, and forms of other sites."""

from harness import TOKEN, Console
from playwright.sync_api import expect


def check_sign_in_by_keyboard_leads_to_the_requested_page(console: Console) -> None:
    with console.visitor() as page:
        page.goto("/console/traffic?window=60")
        expect(page.get_by_label("Admin token")).to_be_focused()
        with console.expecting(401):
            page.keyboard.type("wrong\n")
            expect(page.get_by_text("The token is not valid")).to_be_visible()
            console.inspect(page)
        assert page.context.cookies() == []
        expect(page.get_by_label("Admin token")).to_be_focused()
        page.keyboard.type(f"{TOKEN}\n")
        page.wait_for_url("**/console/traffic?window=60")
        [cookie] = page.context.cookies()
        assert cookie["httpOnly"] and cookie["sameSite"] == "Strict" and TOKEN not in cookie["value"], cookie
        page.get_by_role("button", name="Sign out").press("Enter")
        expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
        assert page.context.cookies() == []


def check_a_read_only_token_sees_no_form_that_writes(console: Console) -> None:
    with console.reader() as page:
        for path, text in [("/console/limits?consumer=ann", "ann-limit"), ("/console/upstreams", "hello")]:
            page.goto(path)
            expect(page.get_by_role("link", name=text)).to_be_visible()
            assert page.locator("main form[method=post]").count() == 0, path


def check_a_form_of_another_origin_changes_nothing(console: Console) -> None:
    """The other page is on the same host, so the browser sends the cookie, and it even has the right token."""
    console.open("/console/limits?consumer=ann")
    csrf = console.page.locator("[name=csrf]").first.input_value()
    fields = {"csrf": csrf, "consumer": "ann", "plugin": "ann-limit", "amount": "5"}
    inputs = "".join(f'<input name="{name}" value="{value}">' for name, value in fields.items())
    form = f'<form method="post" action="{console.url}/console/limits/credit">{inputs}<button>Send</button></form>'
    with console.page.context.new_page() as page:
        page.route("**/other", lambda route: route.fulfill(body=form, content_type="text/html"))
        page.goto(f"{console.status_url}/other")
        with page.expect_response("**/credit") as answer:
            page.get_by_role("button").click()
        assert answer.value.status == 403
        expect(page.get_by_text("cross-site request rejected")).to_be_visible()
    assert console.admin("GET", "/usage?consumer=ann&plugin=ann-limit")["data"][0]["credit"] == 0


def check_the_status_listener_shows_the_cluster_without_addresses_or_buttons(console: Console) -> None:
    page = console.page
    console.open(f"{console.status_url}/cluster")
    expect(page.locator("#connection")).to_have_text("Live")
    expect(page.locator("#nodes tbody tr")).to_have_count(4)
    assert page.locator("a, button, form").count() == 0 and "127.0.0.1" not in page.content()
    console.inspect()
