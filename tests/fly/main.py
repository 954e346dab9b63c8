"""Follows the manual's pages about Fly.io in a look-alike of Fly.io, which reads fly.toml and the Dockerfile.

    python3 tests/fly/main.py PROGRAM

Needs root, /dev/net/tun, and the Debian packages bind9-dnsutils, curl, gcc, haproxy, iproute2, openssl, pgbouncer
and postgresql.

Everything runs in namespaces of its own, without a connection to other networks. After a failure, the ends of all logs
are printed. These Machines have no limits of CPU or memory, and are not restarted when their process ends.
"""

import contextlib
import re
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import guide
from guide import GUIDE, REFERENCE, VARIATIONS
from kit.calls import HOST, Endpoint, polling
from kit.database import Database
from kit.fly.admin import TOKEN, admin, create, delete, secrets
from kit.fly.machines import App, Machine, read_fly_toml
from kit.fly.proxy import CLIENT_ADDRESS, Proxy, public
from kit.fly.refusals import CPU_KINDS, RefusedError, machine_size, megabytes
from kit.host import isolate, print_ends_of_logs
from kit.manual import blocks, commands, read_page
from kit.network import RESOLVER, Network
from kit.processes import wait_for
from kit.services.threaded import Server, Visit, echo
from shop import PORT, PRIMARY, ShopMachine, machine_id

KEY = {"apikey": "key-of-ann"}
FORGED = {
    "Fly-Client-IP": "192.0.2.66",
    "X-Real-IP": "192.0.2.66",
    "X-Forwarded-Host": "forged.test",
    "X-Forwarded-Path": "/forged",
    "X-Forwarded-Prefix": "/forged",
    "X-Forwarded-Port": "1",
    "X-Forwarded-Proto": "forged",
}


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected}, but got {actual}"


def expect_refusal(action: Callable[[], object], message: str) -> None:
    try:
        action()
    except RefusedError as error:
        assert message in str(error), f"expected a refusal with {message}, but got {error}"
    else:
        raise AssertionError(f"expected a refusal with {message}")


def states(machine: Machine) -> dict[str, str]:
    return {node["region"]: node["state"] for node in admin(machine, "GET", "/cluster").body["nodes"]}


def counts(machine: Machine, limit: int) -> list[int]:
    counters = admin(machine, "GET", "/cluster/limits").body["data"]
    return [counter["own"] + counter["remote"] for counter in counters if counter["limit"] == limit]


def available_machines(machine: Machine) -> int:
    metrics = admin(machine, "GET", "/metrics").body
    return len(re.findall(r'^tidegate_upstream_address_available\{upstream="shop.* 1$', metrics, re.MULTILINE))


class Deployment:
    """The steps of the test. Each builds on those before it."""

    def __init__(self, folder: Path, program: Path):
        self.folder = folder
        self.network = Network()
        Server(self.network.add_server("echo.internal", "fra"), 8080, echo)
        self.shop = [ShopMachine(self.network, number, region) for number, region in enumerate(["fra", "iad", "syd"])]
        self.database = Database(folder, self.network, 1, "fra")
        self.app = App(folder, self.network, program, Proxy(folder))
        self.machines = self.app.machines

    def wait_for_cluster(self) -> None:
        alive = {machine.region: "alive" for machine in self.machines}
        self.wait_for_each("has all members", lambda machine: states(machine) == alive)
        self.wait_for_each("converges", lambda machine: admin(machine, "GET", "/cluster").body["converged"])

    def wait_for_each(self, description: str, condition: Callable[[Machine], object]) -> None:
        for machine in self.machines:
            wait_for(f"{machine} {description}", partial(condition, machine))

    def statuses(self, path: str, headers: dict[str, str]) -> list[int]:
        return [Endpoint(machine.ipv6, 8000).get(path, headers).status for machine in self.machines]

    def expect_everywhere(self, path: str, headers: dict[str, str], status: int) -> None:
        expect(self.statuses(path, headers), [status] * len(self.machines))

    @contextlib.contextmanager
    def traffic(self, path: str, status: int) -> Iterator[None]:
        """Sends public requests while its block runs. All must get this status."""
        with polling(lambda: public(path, KEY), interval_s=0.05, threads=6) as responses:
            yield
        assert responses
        expect([response for response in responses if response.status != status][:20], [])
        if status == 200:
            # The last address is that of the proxy on the host of the Machine.
            hosts = {response.body["x-forwarded-for"].split(", ")[-1] for response in responses}
            expect(len(hosts), len(self.machines))

    def expect_each_node_to_serve_its_database(self, moved: int) -> None:
        expected = [404] * moved + [200] * (len(self.machines) - moved)
        wait_for(f"the statuses are {expected}", lambda: self.statuses("/after-the-backup", KEY) == expected)
        for _ in range(20):
            time.sleep(0.2)
            expect(self.statuses("/after-the-backup", KEY), expected)

    def fly_accepts_the_suggested_sizes_and_no_invalid_one(self) -> None:
        for vm in guide.suggested_sizes():
            machine_size(vm)
        invalid = [
            ("performance-1x", "512mb", "not valid"),
            ("performance-1x", "1gb", "too low"),
            ("shared-cpu-2x", "256mb", "too low"),
            ("shared-cpu-2x", "600mb", "not valid"),
            ("shared-cpu-3x", "1gb", "invalid machine size"),
        ]
        assert guide.memory_bounds()
        for size, least, most in guide.memory_bounds():
            machine_size({"size": size, "memory": least})
            machine_size({"size": size, "memory": most})
            step_mb = CPU_KINDS[size.rpartition("-")[0]].step_mb
            invalid.append((size, f"{megabytes(least) - step_mb}mb", "too low"))
            invalid.append((size, f"{megabytes(most) + step_mb}mb", "too high"))

        for size, memory, message in invalid:
            self.app.config["vm"] = [{"size": size, "memory": memory}]
            expect_refusal(self.app.deploy, message)
        expect(self.machines, [])
        self.app.config = read_fly_toml()

    def nodes_form_a_cluster(self) -> None:
        self.app.secrets = secrets(self.database.url)
        self.app.deploy()
        self.app.add_machine("iad")
        self.app.add_machine("syd")
        self.wait_for_cluster()
        for machine in self.machines:
            expect(admin(machine, "GET", "/cluster").body["self"], machine.id)
            expect(Path(f"/proc/{machine.process.pid}").stat().st_uid, 1000)
            expect(Endpoint(machine.ipv6, 8001).get("/services").status, 401)
            for metrics in self.app.config["metrics"]:
                assert "tidegate_cluster_members" in machine.probe(metrics, 30).body
        print(self.machines[-1].console("tidegate cluster status"))

    def the_status_listener_answers_on_the_private_network(self) -> None:
        for machine in self.machines:
            expect(Endpoint(machine.ipv6, 8007).get("/cluster").body["self"], machine.id)

    def dns_has_the_names_of_fly(self) -> None:
        def dig(kind: str, prefix: str) -> list[str]:
            return self.machines[-1].console(f"dig +short {kind} {prefix}.shop.internal").splitlines()

        fra, iad, syd = (machine.address for machine in self.shop)
        expect(dig("AAAA", "global"), [fra, iad, syd])
        expect(dig("AAAA", "fra"), [fra])
        expect(dig("AAAA", f"{machine_id('iad')}.vm"), [iad])
        expect(dig("AAAA", "top2.nearest.of"), [syd, iad])
        expect(dig("TXT", "regions"), ['"fra,iad,syd"'])
        vms = ",".join(f"{machine_id(machine.region)} {machine.region}" for machine in self.shop)
        expect(dig("TXT", "vms"), [f'"{vms}"'])

    def a_far_node_writes(self) -> None:
        create(self.machines[-1], "/consumers", username="far")
        expect(self.database.sql("SELECT username FROM consumers"), "far")

    def changes_reach_all_nodes(self) -> None:
        fra, iad, syd = self.machines
        create(fra, "/services", name="echo", url="http://echo.internal:8080")
        create(iad, "/services/echo/routes?wait=all", paths=["/echo"])
        self.expect_everywhere("/echo", {}, 200)
        create(syd, "/services/echo/plugins?wait=all", name="key-auth")
        self.expect_everywhere("/echo", {}, 401)
        create(syd, "/consumers", username="ann")
        create(fra, "/consumers/ann/key-auth?wait=all", key=KEY["apikey"])
        self.expect_everywhere("/echo", KEY, 200)

    def forged_headers_do_not_reach_the_service(self) -> None:
        names = ["x-real-ip", *(f"x-forwarded-{name}" for name in ["host", "path", "prefix", "port", "proto"])]
        for headers in [KEY, KEY | FORGED] * len(self.machines):
            received = public("/echo/x", headers).body
            expect([received[name] for name in names], [CLIENT_ADDRESS, HOST, "/echo/x", "/echo", "443", "https"])
        as_fly = {"Host": HOST, "Fly-Forwarded-Port": "443", "Fly-Forwarded-Proto": "https"}
        received = Endpoint(self.machines[0].ipv6, 8000).get("/echo/x", KEY | FORGED | as_fly).body
        expect([received[name] for name in names], [RESOLVER, HOST, "/echo/x", "/echo", "8000", "http"])
        expect(public("/echo", KEY, port=80).status, 301)

    def a_route_to_the_admin_api_needs_the_token(self) -> None:
        create(self.machines[0], "/services", name="admin-api", url="http://localhost:8001")
        create(self.machines[0], "/services/admin-api/routes?wait=all", paths=["/admin-api"])
        expect([public("/admin-api/services", headers).status for headers in [{}, TOKEN]], [401, 200])

    def all_regions_share_a_limit(self) -> None:
        fra, limit = self.machines[0], {"year": 5, "policy": "cluster"}
        create(fra, "/services/echo/routes", name="limited", paths=["/limited"])
        create(fra, "/routes/limited/plugins?wait=all", name="rate-limiting", config=limit)
        wait_for("the limit is spent", lambda: Endpoint(fra.ipv6, 8000).get("/limited", KEY).status == 429)
        # Fewer tries than a node would need to spend a limit of its own.
        for _ in range(4):
            time.sleep(1)
            if set(self.statuses("/limited", KEY)) == {429}:
                break
        self.expect_everywhere("/limited", KEY, 429)

    def a_late_304_does_not_renew_a_purged_response(self) -> None:
        fra, _, syd = self.machines
        purged = threading.Event()

        def respond(visit: Visit) -> None:
            if visit.headers["If-None-Match"]:
                delete(fra, "/proxy-cache?url=/page")
                purged.set()
                visit.reply(b"", "Cache-Control: max-age=600", status=304)
            elif purged.is_set():
                visit.reply("new")
            else:
                visit.reply("old", "Cache-Control: max-age=5, stale-while-revalidate=600", "Age: 9", 'ETag: "old"')

        Server(self.network.add_server("pages.internal", "syd"), 8080, respond)
        cache = {"strategy": "memory", "cache_control": True}
        create(fra, "/services", name="pages", url="http://pages.internal:8080")
        create(fra, "/services/pages/plugins", name="proxy-cache", config=cache)
        create(fra, "/services/pages/routes?wait=all", paths=["/page"])

        proxy = Endpoint(syd.ipv6, 8000)
        expect([proxy.get("/page").body for _ in range(2)], ["old", "old"])
        wait_for("the node validates the stale response", purged.is_set)
        for _ in range(5):
            time.sleep(0.2)
            expect(proxy.get("/page").body, "new")

    def shop_regions(self) -> list[str]:
        return [Endpoint(machine.ipv6, 8000).get("/shop").body["region"] for machine in self.machines]

    def each_node_uses_the_app_in_its_own_region(self) -> None:
        tags = ["locality:nearest", "fly-replay:follow"]
        create(self.machines[0], "/services", name="shop", url=f"http://shop.internal:{PORT}", tags=tags)
        create(self.machines[0], "/services/shop/routes?wait=all", paths=["/shop"])
        for _ in range(20):
            expect(self.shop_regions(), ["fra", "iad", "syd"])

    def writes_reach_the_primary_once_and_count_once(self) -> None:
        fra, limit = self.machines[0], {"year": 5000, "limit_by": "service", "policy": "cluster"}
        create(fra, "/services/shop/routes", name="writes", paths=["/shop"], methods=["POST"])
        create(fra, "/routes/writes/plugins?wait=all", name="rate-limiting", config=limit)

        def write(number: int) -> None:
            machine = self.machines[number % len(self.machines)]
            response = Endpoint(machine.ipv6, 8000).call("POST", "/shop", {"fly-replay-src": "forged"}, number)
            expect((response.status, response.body["region"]), (200, PRIMARY))
            source = response.body["source"] and response.body["source"].split(";t=")[0]
            replica = f"instance={machine_id(machine.region)};region={machine.region}"
            expect(source, None if machine.region == PRIMARY else replica)

        with ThreadPoolExecutor(30) as pool:
            list(pool.map(write, range(1000)))
        expect([sorted(machine.rows) for machine in self.shop], [[], list(range(1000)), []])
        self.wait_for_each("counts each write once", lambda machine: counts(machine, 5000) == [1000])

    def expect_next_region(self, number: int, next_region: str, outage: Callable[[], None]) -> None:
        """Sends a request to one node every 50 ms, from before an outage of its region until 10 s after it."""
        machine = self.machines[number]

        def get() -> str:
            response = Endpoint(machine.ipv6, 8000).get("/shop")
            expect(response.status, 200)
            return str(response.body["region"])

        with ThreadPoolExecutor(200) as pool:
            requests = [pool.submit(get) for _ in range(10)]
            outage()
            began = time.monotonic()
            while time.monotonic() < began + 10:
                requests.append(pool.submit(get))
                time.sleep(0.05)
        expect({request.result() for request in requests[10:]}, {next_region})

    def the_next_region_takes_over_from_a_silent_or_stopped_one(self) -> None:
        for number, next_region in enumerate(["iad", "fra", "iad"]):
            app = self.shop[number]
            outages: list[Callable[[], None]] = [partial(self.network.silence, app.address, True), app.stop]
            for outage in outages:
                self.expect_next_region(number, next_region, outage)
                self.network.silence(app.address, False)
                if outage == app.stop:
                    app.start()
                wait_for("the region returns", lambda: self.shop_regions() == ["fra", "iad", "syd"])
                # Until then, the other nodes may not have measured it again.
                self.wait_for_each("uses the region", lambda machine: available_machines(machine) == 3)

    def a_rolling_deployment_loses_no_request_and_no_count(self) -> None:
        with self.traffic("/echo", 200), self.traffic("/limited", 429):
            self.app.deploy()
            self.wait_for_cluster()

    def a_move_to_a_restored_database_loses_no_request(self) -> None:
        backup, old = self.database.server.back_up(), self.database
        create(self.machines[0], "/services/echo/routes?wait=all", paths=["/after-the-backup"])
        self.expect_everywhere("/after-the-backup", KEY, 200)
        self.database = Database(self.folder, self.network, 2, "fra", backup)
        self.app.secrets["DATABASE_URL"] = self.database.url
        with self.traffic("/echo", 200):
            self.app.deploy(after_each=self.expect_each_node_to_serve_its_database)
            self.wait_for_cluster()
            old.destroy()
            create(self.machines[-1], "/services/echo/routes?wait=all", name="moved", paths=["/moved"])
        self.expect_everywhere("/after-the-backup", KEY, 404)
        self.expect_everywhere("/moved", KEY, 200)
        expect(self.database.sql("SELECT count(*) FROM routes WHERE name = 'moved'"), "1")

    def stopped_machines_leave_the_cluster(self) -> None:
        while len(self.machines) > 1:
            self.machines.pop().stop()
        expected = {"fra": "alive", "iad": "left", "syd": "left"}
        wait_for("the members have left", lambda: states(self.machines[0]) == expected)

    def the_documented_additions_to_fly_toml_work(self) -> None:
        for page in [GUIDE, REFERENCE]:
            guide.edit_fly_toml(self.app.config, read_page(page))
        self.app.deploy()
        expect(public("/moved", KEY).status, 200)
        expect([public("/services", headers, port=10001).status for headers in [{}, TOKEN]], [401, 200])
        expect(admin(self.machines[0], "GET", "/services").status, 200)

    def a_node_starts_from_its_volume_without_the_database(self) -> None:
        self.database.destroy()
        self.machines[0].stop()
        self.machines[0].start()
        expect(public("/moved", KEY).status, 200)

    def deploy_a_new_app(self, database_url: str | None, changes: str = "", **more_secrets: str) -> None:
        """Destroys all Machines, and deploys fly.toml with the `toml` blocks of the text `changes` in two regions."""
        while self.machines:
            self.machines.pop().kill()
        self.app.config = read_fly_toml()
        guide.edit_fly_toml(self.app.config, changes)
        self.app.secrets = secrets(database_url) | more_secrets
        self.app.deploy()
        self.app.add_machine("iad")
        self.wait_for_cluster()

    def configure_as_in_the_guide(self) -> str:
        """Returns the key of the guide's consumer."""
        for command in commands(read_page(GUIDE), "curl "):
            response = guide.curl(command, self.machines[0])
            expect(response.status, 201)
        key: str = re.findall(r'"key":"(.+?)"', response.body)[0]
        create(self.machines[0], "/consumers?wait=all", username="after-the-guide")
        return key

    def expect_the_responses_of_the_guide(self, key: str) -> None:
        exchanges = guide.shown_exchanges()
        expect([status for _, status, _ in exchanges], [401, 200, 429])
        for command, status, names in exchanges:
            # Enough to spend the limit, even if a new minute begins.
            for _ in range(20 if status == 429 else 1):
                response = guide.curl(command, self.machines[0], key)
                if response.status != 200:
                    break
            expect(response.status, status)
            expect([name for name in names if f"\n{name.lower()}: " not in response.body.lower()], [])

    def the_guide_leads_to_a_401_and_a_429(self) -> None:
        self.database = Database(self.folder, self.network, 3, "fra")
        self.deploy_a_new_app(self.database.url)
        self.expect_the_responses_of_the_guide(self.configure_as_in_the_guide())

    def machines_without_volumes_are_replaced_once_volumes_exist(self) -> None:
        """The running nodes stand for the Machines of a Kong. tests/node/commands/import_kong tests its import."""
        text = read_page(VARIATIONS, "Replace a Kong app")
        (command,) = commands(text, "fly volumes create ")
        name, region, count = re.findall(r"fly volumes create (\S+) --region (\S+) --count (\d+)", command)[0]
        self.machines.pop().kill()
        self.app.add_machine(region)
        kongs = list(self.machines)
        for machine in kongs:
            machine.has_mount = False

        (message,) = re.findall(r"`(needs\svolumes[^`]+)`", text)
        message = " ".join(message.split())
        expect_refusal(self.app.deploy, f"{message}: fra=2")
        self.app.create_volumes(name, "syd", 2)
        self.app.create_volumes("other", region, 2)
        expect_refusal(self.app.deploy, f"{message}: fra=2")
        expect([machine.process.poll() for machine in kongs], [None, None])

        self.app.create_volumes(name, region, int(count))
        self.app.deploy()
        expect([machine in kongs for machine in self.machines], [False, False])
        self.expect_everywhere("/", {}, 401)

    def the_guide_works_without_postgresql_on_a_larger_machine(self) -> None:
        self.database.destroy()
        changes = read_page(VARIATIONS, "Run without PostgreSQL") + read_page(VARIATIONS, "Machine sizes")
        self.deploy_a_new_app(None, changes)
        key = self.configure_as_in_the_guide()
        for command in commands(read_page(VARIATIONS, "Set up alerts"), "curl "):
            expect(guide.curl(command, self.machines[0]).status, 201)
        self.expect_the_responses_of_the_guide(key)
        metrics = self.app.config["metrics"][0]
        wait_for(
            "statuses are counted", lambda: "kong_http_requests_total{" in self.machines[0].probe(metrics, 30).body
        )

    def a_file_in_git_configures_all_nodes(self) -> None:
        text = read_page(VARIATIONS, "Deploy the configuration from a file in git")
        (file,) = blocks(text, "yaml")
        self.app.local_files["gateway.yml"] = file
        self.deploy_a_new_app(None, text, ANN_KEY=KEY["apikey"])
        self.expect_the_responses_of_the_guide(KEY["apikey"])

        self.app.local_files["gateway.yml"] = file.replace("paths:", "pathz:")
        processes = [machine.process for machine in self.machines]
        expect_refusal(self.app.deploy, "pathz")
        expect([process.poll() for process in processes], [None, None])

        self.app.local_files["gateway.yml"] = file.replace("{vault://env/ANN_KEY}", "another-key")
        self.app.deploy()
        self.expect_everywhere("/", KEY, 401)
        assert set(self.statuses("/", {"apikey": "another-key"})) <= {200, 429}


STEPS = [
    Deployment.fly_accepts_the_suggested_sizes_and_no_invalid_one,
    Deployment.nodes_form_a_cluster,
    Deployment.the_status_listener_answers_on_the_private_network,
    Deployment.dns_has_the_names_of_fly,
    Deployment.a_far_node_writes,
    Deployment.changes_reach_all_nodes,
    Deployment.forged_headers_do_not_reach_the_service,
    Deployment.a_route_to_the_admin_api_needs_the_token,
    Deployment.all_regions_share_a_limit,
    Deployment.a_late_304_does_not_renew_a_purged_response,
    Deployment.each_node_uses_the_app_in_its_own_region,
    Deployment.writes_reach_the_primary_once_and_count_once,
    Deployment.the_next_region_takes_over_from_a_silent_or_stopped_one,
    Deployment.a_rolling_deployment_loses_no_request_and_no_count,
    Deployment.a_move_to_a_restored_database_loses_no_request,
    Deployment.stopped_machines_leave_the_cluster,
    Deployment.the_documented_additions_to_fly_toml_work,
    Deployment.a_node_starts_from_its_volume_without_the_database,
    Deployment.the_guide_leads_to_a_401_and_a_429,
    Deployment.machines_without_volumes_are_replaced_once_volumes_exist,
    Deployment.the_guide_works_without_postgresql_on_a_larger_machine,
    Deployment.a_file_in_git_configures_all_nodes,
]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = isolate()
    try:
        deployment = Deployment(folder, Path(sys.argv[1]).resolve())
        for step in STEPS:
            print(time.strftime("%X"), step.__name__.replace("_", " "), flush=True)
            step(deployment)
    except Exception:
        print_ends_of_logs()
        raise
    print("all steps passed")


if __name__ == "__main__":
    main()
