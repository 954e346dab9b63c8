"""A node is killed while the cluster page is open."""

import os
import signal
import time

from harness import Console
from playwright.sync_api import expect

# The page has to show a killed node within this time.
SEEN_S = 10


def check_a_killed_node_is_seen_and_can_be_removed(console: Console) -> None:
    page, row = console.page, console.page.locator("#node-iad")
    console.open("/console")
    expect(row).to_contain_text("Alive")
    os.kill(console.demo.regions["iad"].pid, signal.SIGKILL)
    start = time.monotonic()
    expect(row).to_contain_text("silent for")
    seen_s = time.monotonic() - start
    print(f"       the killed node was shown after {seen_s:.1f} s")
    # Each of the busy processes for one core stretches the time.
    assert seen_s <= SEEN_S * max(1, os.getloadavg()[0] / len(os.sched_getaffinity(0))), seen_s
    expect(page.locator(".map .mark.bad")).to_have_count(1)
    console.inspect()
    expect(page.locator(".notice.bad", has_text="The node iad is dead")).to_be_visible()
    page.once("dialog", lambda dialog: dialog.accept())
    row.get_by_role("button", name="Remove").click()
    expect(page.locator(".notice.good")).to_contain_text("was removed")
    expect(row).to_have_count(0)
