"""A node is killed while the cluster page is open."""

import os
import signal

from harness import Console
from playwright.sync_api import expect


def check_a_killed_node_is_seen_and_can_be_removed(console: Console) -> None:
    page, row = console.page, console.page.locator("#node-iad")
    console.open("/console")
    expect(row).to_contain_text("Alive")
    os.kill(console.demo.regions["iad"].pid, signal.SIGKILL)
    expect(row).to_contain_text("silent for")
    expect(page.locator(".map .mark.bad")).to_have_count(1)
    console.inspect()
    expect(page.locator(".notice.bad", has_text="The node iad is dead")).to_be_visible()
    page.once("dialog", lambda dialog: dialog.accept())
    row.get_by_role("button", name="Remove").click()
    expect(page.locator(".notice.good")).to_contain_text("was removed")
    expect(row).to_have_count(0)
