"""The pages that name a running rollout, and its abort in the history."""

from configuration import press
from demo import Api
from harness import Console
from kit.processes import free_port
from playwright.sync_api import expect
from rollouts import wait_for_the_mistake_of_the_demo

PAGES = [
    "/console/requests",
    "/console/explain?url=/tickets",
    "/console/requests/failures?route=tickets",
    "/console/history",
    "/console",
]


def slow_check_a_running_rollout_is_named_where_its_failures_show(console: Console) -> None:
    page = console.page
    wait_for_the_mistake_of_the_demo(console)
    console.admin("POST", "/services/open/routes", {"name": "tickets", "paths": ["/tickets"]})
    token = console.admin("POST", "/admin_tokens", {"name": "tickets-ci", "role": "write"})["token"]
    job = Api(console.admin.endpoint.port, token)
    job("POST", "/rollouts", {"name": "new-tickets"})
    job.headers["Tidegate-Rollout"] = "new-tickets"
    service = job("POST", "/services", {"name": "tickets-v2", "host": "127.0.0.1", "port": free_port()})
    job("PATCH", "/routes/tickets", {"service": {"id": service["id"]}})

    console.open("/console")
    job("POST", "/rollouts/new-tickets/start?wait=all", {"stages": [{"regions": ["fra"], "seconds": 3600}]})
    expect(page.locator("#figures")).to_contain_text("In a rollout")
    Api(console.demo.regions["fra"].proxy_port).send("GET", "/tickets")
    for path in PAGES:
        console.open(path)
        expect(page.locator("#running-rollout")).to_contain_text("tidegate rollout abort new-tickets")
        console.inspect()

    press(page, "Open the rollout")
    press(page, "Abort")
    for path in ["/console/history", f"/console/history/{console.admin('GET', '/history')['data'][0]['id']}"]:
        console.open(path)
        expect(page.locator("main")).to_contain_text("aborted by admin_token", ignore_case=True)
        expect(page.locator("#running-rollout")).to_have_count(0)
        console.inspect()

    for path in ["/rollouts/new-tickets", "/routes/tickets", "/admin_tokens/tickets-ci"]:
        console.admin("DELETE", path)
