"""The page History, as someone on call uses it."""

from configuration import SECRET, press
from harness import HOSTILE_NAMES, Console
from playwright.sync_api import expect


def check_a_change_is_found_and_taken_back(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    console.admin("PUT", "/services/ledger", {"host": "ledger.test"})
    console.admin("PATCH", "/services/ledger", {"port": 81})
    console.open("/console/history")
    page.get_by_label("Entity").fill("ledger")
    press(page, "Search")
    expect(page.locator("tbody tr")).to_have_count(2)
    expect(page.locator("tbody tr").first).to_contain_text("port: 80 → 81")
    console.inspect()
    with page.expect_navigation():
        page.locator("tbody a").first.click()
    entry = page.url
    expect(page.locator("del, ins")).to_have_text(["80", "81"])
    console.inspect()
    with console.reader() as reader:
        reader.goto(entry)
        expect(reader.locator("main").get_by_role("button", name="Revert")).to_have_count(0)

    press(page, "Revert")
    expect(page.locator("del, ins")).to_have_text(["81", "80"])
    console.inspect()
    assert console.admin("GET", "/services/ledger")["port"] == 81
    press(page, "Revert now")
    expect(main).to_contain_text("1 entity went back")
    assert console.admin("GET", "/services/ledger")["port"] == 80

    page.goto(entry)
    with console.expecting(409):
        press(page, "Revert")
    expect(main.get_by_role("link", name="History of the service ledger")).to_be_visible()
    console.admin("DELETE", "/services/ledger")


def check_a_deleted_key_comes_back_only_on_request(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    consumer = console.admin("POST", "/consumers", {"custom_id": "gone " + HOSTILE_NAMES[0]})["id"]
    key = console.admin("POST", f"/consumers/{consumer}/key-auth", {"key": SECRET + "-gone"})["id"]
    console.admin("DELETE", f"/consumers/{consumer}")
    console.open("/console/history/" + console.admin("GET", f"/history?entity={key}")["data"][0]["id"])
    press(page, "Revert")
    expect(main).to_contain_text("Left out: 1 entity")
    console.inspect()
    press(page, "Include the credentials")
    assert SECRET not in page.content()
    press(page, "Revert now")
    assert console.status("GET", f"/key-auths/{key}") == 200
    console.admin("DELETE", f"/consumers/{consumer}")


def check_a_restore_offers_to_leave_customers_out(console: Console) -> None:
    page, main = console.page, console.page.locator("main")
    console.admin("PUT", "/services/till", {"host": "till.test", "tags": ["shop"]})
    console.open("/console/history/" + console.admin("GET", "/history?entity=till")["data"][0]["id"])
    console.admin("PATCH", "/services/till", {"port": 81})
    console.admin("PUT", "/consumers/newcomer", {"tags": ["shop"]})
    press(page, "Restore to this point")
    page.get_by_label("Tags").fill("shop")
    press(page, "Select")
    console.inspect()
    press(page, "Leave customers out")
    expect(main).to_contain_text("newcomer: stays as it is")
    press(page, "Restore now")
    expect(main).to_contain_text("tag=shop without customers")
    assert console.admin("GET", "/services/till")["port"] == 80
    assert console.status("GET", "/consumers/newcomer") == 200
    console.admin("DELETE", "/consumers/newcomer")
    console.admin("DELETE", "/services/till")
