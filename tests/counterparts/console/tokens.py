"""The page Tokens, and the console of a token with a scope."""

from harness import Console
from playwright.sync_api import expect


def check_a_token_is_shown_once_and_its_session_ends_with_it(console: Console) -> None:
    page = console.page
    console.open("/console/tokens")
    page.get_by_label("Name").fill("orders-ci")
    page.get_by_label("Role").select_option("write")
    page.get_by_label("Tags").fill("team-orders")
    page.get_by_label("Paths").fill("orders")
    with console.expecting(400):
        page.get_by_role("button", name="Create token").click()
        expect(page.get_by_role("alert")).to_contain_text("should start with: /")
    page.get_by_label("Paths").fill("/orders, /carts")
    page.get_by_role("button", name="Create token").click()
    expect(page.get_by_role("button", name="Copy the token")).to_be_visible()
    token = page.locator("#new-token").inner_text()
    console.inspect()
    console.open("/console/tokens")
    assert token not in page.content()
    expect(page.get_by_role("row", name="orders-ci")).to_contain_text("/carts")

    with console.visitor() as team:
        team.goto("/console/sign-in")
        team.get_by_label("Admin token").fill(token)
        team.get_by_role("button", name="Sign in").click()
        team.wait_for_url("**/console/config")
        navigation = team.get_by_role("navigation", name="Console")
        expect(navigation.get_by_role("link", name="Cluster")).to_have_count(0)
        navigation.get_by_role("link", name="Traffic").click()
        expect(team.get_by_text("No requests in this period")).to_be_visible()
        team.goto("/console/config/services")
        expect(team.get_by_text("No services yet")).to_be_visible()
        team.goto("/console/config/services/new")
        expect(team.locator("[name=tags]")).to_have_value("team-orders")

        page.once("dialog", lambda dialog: dialog.accept())
        page.get_by_role("button", name="Delete orders-ci").click()
        expect(page.get_by_text("The token was deleted")).to_be_visible()
        team.goto("/console/config")
        expect(team.get_by_role("heading", name="Sign in")).to_be_visible()
