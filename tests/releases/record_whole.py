"""Records all that a node of a release stores after use, and what the release answers from it."""

import contextlib
import http.client
import json
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from kit.processes import WAIT_S, Process, environment, free_port
from logins import (
    DAY_S,
    ISSUER,
    PROVIDER,
    create_session_with_groups,
    create_sessions,
    create_sessions_with_users,
    provider,
    token,
)
from record import HERE, NAMED_KEY, PG_HOST, PG_PORT, Node, call, compress, create_conditions, dump, postgres

SERVICE = (PG_HOST, 15434)
SETTINGS = {"region": "fra", "cluster_secret": "the secret of the samples of releases", "trusted_ips": "127.0.0.1"}
# A crash may lose the counts and the usage of the last 5 s.
SAVED_WITHIN_S = 8
ID = "6b1f1f6c-0c5e-4a0e-9d5e-2f6f0b7c9a01"
# The route has no service, so an admitted request gets status 503.
KONG_ROWS = f"""
INSERT INTO schema_meta VALUES ('schema_meta', 'core', NULL, '{{024_380_to_390}}', NULL);
INSERT INTO workspaces (id, name) VALUES ('{ID}', 'default');
INSERT INTO services (id, name, host, port, retries) VALUES ('{ID}', 'shop', '127.0.0.1', 9, 5);
INSERT INTO routes (id, name, paths, path_handling, regex_priority) VALUES ('{ID}', 'shop', '{{/shop}}', 'v0', 0);
INSERT INTO plugins (id, name, enabled, route_id, config)
    VALUES ('{ID}', 'rate-limiting', true, '{ID}', '{{"month": 10, "policy": "cluster", "limit_by": "ip"}}');
INSERT INTO ratelimiting_metrics
    VALUES ('127.0.0.1', 'month', date_trunc('month', now(), 'UTC'), '00000000-0000-0000-0000-000000000000', '{ID}', 5);
"""


def create_blocks_and_marks(node):
    """Blocks a user and a range, and marks a target as unhealthy."""
    node.create("/blocks", subject="eve", issuer=ISSUER)
    node.create("/blocks", ip="203.0.113.0/24", ttl=DAY_S)

    node.create("/upstreams", name="pool", healthchecks={"passive": {"unhealthy": {"tcp_failures": 1}}})
    node.create("/upstreams/pool/targets", target="127.0.0.1:9")
    assert call(node.admin, "PUT", "/upstreams/pool/targets/127.0.0.1:9/unhealthy")[0] == 204


def ask_about_blocks_and_marks(talk, key):
    talk.ask("proxy", "GET /hard", 403, headers={"X-Real-IP": "203.0.113.9"})
    blocked = {"Authorization": f"Bearer {token(key, 'at+jwt', sub='eve')}"}
    talk.ask("proxy", "GET /app", 403, headers=blocked, needs_prefix=True)

    health = talk.ask("admin", "GET /upstreams/pool/health", 200, members=["data"], needs_prefix=True)
    assert health["data"][0]["health"] == "UNHEALTHY", health


def ask_about_conditions(talk, requests):
    talk.ask("admin", "POST /api-keys/lookup", 200, body={"key": NAMED_KEY}, members=["id", "name", "key_hint"])
    for request in requests:
        talk.ask("proxy", f"GET {request['path']}", request["status"], headers=request["headers"])


def create_plans(node):
    """Creates metered routes with quotas. They have no service, so a plugin answers in its place."""
    for mode in ("hard", "strict"):
        node.create("/routes", name=mode, paths=[f"/{mode}"], tags=["cost:2"])
        limits = [{"name": mode, "limit": 20, "period": "month", "mode": mode}]
        plugins = {"key-auth": {}, "metering": {}, "quota": {"limits": limits}}
        for name, config in (plugins | {"request-termination": {"status_code": 200, "message": "ok"}}).items():
            node.create(f"/routes/{mode}/plugins", name=name, config=config)

    node.create("/consumers", username="ann", custom_id="zoë")
    node.create("/consumers/ann/key-auth", key="hashed", hash_key=True)
    for key in ("clear", "converted", "revoked"):
        node.create("/consumers/ann/key-auth", key=key)
    assert call(node.admin, "PATCH", "/key-auths/converted", {"hash_key": True})[0] == 200
    assert call(node.admin, "DELETE", "/key-auths/revoked")[0] == 204
    node.create("/consumers/ann/usage/credit", route="hard", unit="hard", amount=4)


def create_customer_records(node):
    """Changes a billing day, and erases a customer."""
    node.create("/consumers", username="bob", tags=["billing-day:5"])
    plan = {"limits": [{"name": "anchored", "limit": 7, "period": "month"}], "anchor": "consumer"}
    node.create("/consumers/bob/plugins", name="quota", config=plan)
    assert call(node.admin, "PATCH", "/consumers/bob", {"tags": ["billing-day:20"]})[0] == 200

    node.create("/consumers", username="erased")
    node.create("/erasures", consumer="erased")


def use_plans(node):
    for route in ("/hard", "/strict"):
        for key in ("hashed", "hashed", "clear"):
            assert call(node.proxy, "GET", route, headers={"apikey": key})[0] == 200


def create_tokens(node):
    """Returns the headers of named tokens, by their names."""
    rights = {
        "reader": {"role": "read", "ttl": DAY_S},
        "team": {"role": "write", "scope": {"tags": ["team"], "paths": ["/team"]}},
        "deleted": {"role": "admin"},
    }
    tokens = {name: node.create("/admin_tokens", name=name, **rights[name])["token"] for name in rights}
    assert call(node.admin, "DELETE", "/admin_tokens/deleted")[0] == 204
    return {name: {"Kong-Admin-Token": secret} for name, secret in tokens.items()}


def create_rollouts(node):
    """Creates a rollout in each state, which adds a route with the name of that state."""
    steps = {"draft": [], "committed": ["commit"], "aborted": ["start", "abort"], "running": ["start"]}
    for name, actions in steps.items():
        node.create("/rollouts", name=name)
        route = {"name": name, "paths": [f"/{name}"]}
        assert call(node.admin, "POST", "/routes", route, {"Tidegate-Rollout": name})[0] == 201
        for action in actions:
            stages = {"stages": [{"regions": ["fra"], "seconds": 3_600}]} if action == "start" else {}
            node.create(f"/rollouts/{name}/{action}", **stages)


class Conversation:
    """Requests to a node, with the statuses and those members of the answers that every later release must give."""

    def __init__(self, node):
        self.node = node
        self.steps = []

    def ask(self, port, line, status, *, headers=None, body=None, members=(), needs_prefix=False):
        method, path = line.split()
        found, answer = call(getattr(self.node, port), method, path, body, headers)
        assert found == status, (line, found, answer)
        request = {"port": port, "method": method, "path": path, "headers": headers or {}, "body": body}
        if path.startswith("/history?"):
            # This entry is not in the sample: the node writes it soon after a start that follows a crash.
            answer["data"] = [entry for entry in answer["data"] if entry["action"] != "abort running"]
        kept = {name: answer[name] for name in members}
        self.steps.append(request | {"status": status, "answer": kept, "needs_prefix": needs_prefix})
        return answer

    def read(self, path, *members):
        return self.ask("admin", f"GET {path}", 200, members=members)

    def save(self, folder, **more):
        steps = ",\n".join(json.dumps(step, ensure_ascii=False) for step in self.steps)
        head = json.dumps({"recorded_at": int(time.time()), "settings": SETTINGS} | more).removesuffix("}")
        (folder / "answers.json").write_text(f'{head}, "steps": [\n{steps}\n]}}\n')


def save_prefix(node, folder, *expected):
    """Saves all files of a node. Each pattern in `expected` must match one."""
    for pattern in expected:
        assert any(node.prefix.glob(pattern)), pattern
    for file in node.prefix.rglob("*"):
        if file.is_file():
            below = folder / "prefix" / file.parent.relative_to(node.prefix)
            below.mkdir(parents=True, exist_ok=True)
            compress(file, below)


def ask_about_usage(talk, has_crashed):
    assert sum(key["last_used_at"] is not None for key in talk.read("/key-auths", "data")["data"]) == 2
    rows = talk.read("/usage/report?by=credential,region,hour", "data")["data"]
    assert sum(row["units"] for row in rows) == 24, rows
    assert len(talk.read("/consumers/ann/usage/credits", "data")["data"]) == 1
    assert len(talk.read("/usage/report?by=route", "data")["data"]) == 2
    assert talk.read("/usage/statements?consumer=ann", "data")["data"]
    # The running period of this consumer has its earlier billing day.
    assert "-05T" in talk.read("/usage/statements?limit=anchored", "data")["data"][0]["starts_at"]
    talk.ask("admin", "POST /erasures", 404, body={"consumer": "erased"})

    talk.ask("proxy", "GET /hard", 401, headers={"apikey": "revoked"})
    for key in ("hashed", "clear", "converted") * 2:
        talk.ask("proxy", "GET /hard", 200, headers={"apikey": key})
    talk.ask("proxy", "GET /hard", 429, headers={"apikey": "clear"})
    # A crash costs a lease.
    for status in [200] * (3 if has_crashed else 4) + [429]:
        talk.ask("proxy", "GET /strict", status, headers={"apikey": "clear"}, needs_prefix=True)


def ask_about_changes(talk, tokens):
    talk.read("/history?size=1000", "data")
    entry = talk.read("/history?entity=orders", "data")["data"][0]["id"]
    talk.ask("admin", f"POST /history/{entry}/revert", 200)
    assert talk.read("/services/orders", "port")["port"] == 9

    for name in tokens:
        talk.ask("admin", "GET /services", 401 if name == "deleted" else 200, headers=tokens[name])
    for name, tag, status in [("reader", "team", 403), ("team", "other", 403), ("team", "team", 201)]:
        talk.ask("admin", "POST /services", status, headers=tokens[name], body={"host": "a.test", "tags": [tag]})


def ask_about_rollouts(talk):
    # Not the state: a crash aborts the running rollout soon after the next start, and so does a restored database.
    talk.read("/rollouts/running", "id", "changes", "stages")
    for name in ("committed", "aborted", "draft"):
        assert talk.read(f"/rollouts/{name}", "id", "state", "changes", "stages")["state"] == name
    talk.ask("admin", "POST /rollouts/aborted/commit", 409)
    talk.ask("admin", "POST /rollouts/draft/commit", 200)
    talk.read("/routes/draft", "id", "paths")


def record(node, work, folder, save_database, *, crashes):
    key = work / "provider.key"
    with provider(key), node.serving():
        create_plans(node)
        create_customer_records(node)
        use_plans(node)
        kept, ended = create_sessions(node)
        with_groups = create_session_with_groups(node, key)
        create_blocks_and_marks(node)
        of_user, of_blocked_user = create_sessions_with_users(node)
        conditional_requests = create_conditions(node)
        tokens = create_tokens(node)
        node.create("/services", name="orders", url="http://127.0.0.1:9", tags=["team"])
        assert call(node.admin, "PATCH", "/services/orders", {"port": 10}, tokens["team"])[0] == 200

    with node.serving() as process:
        use_plans(node)
        create_rollouts(node)
        time.sleep(SAVED_WITHIN_S)
        if crashes:
            process.kill()

    save_prefix(node, folder, "target-health.json", "peers.json")
    save_database()

    talk = Conversation(node)
    with node.serving():
        ask_about_usage(talk, crashes)
        bearer = {"Authorization": f"Bearer {token(key, 'at+jwt')}"}
        for headers, status in [({"Cookie": kept}, 503), ({"Cookie": ended}, 302), (bearer, 503)]:
            talk.ask("proxy", "GET /app", status, headers=headers, needs_prefix=True)
        talk.ask("proxy", "GET /staff", 200, headers={"Cookie": with_groups})
        talk.ask("proxy", "GET /users", 200, headers={"Cookie": of_user})
        talk.ask("proxy", "GET /users", 403, headers={"Cookie": of_blocked_user})
        ask_about_conditions(talk, conditional_requests)
        ask_about_blocks_and_marks(talk, key)
        ask_about_changes(talk, tokens)
        ask_about_rollouts(talk)

    talk.save(folder)


def plan_with_billing_day(day):
    """Returns a declarative configuration whose quota sends a message at the third request."""
    notify = {"url": ISSUER, "secret": "whsec_" + "a2V5" * 8, "at": [30]}
    quota = {"limits": [{"name": "calls", "limit": 10, "period": "month"}], "anchor": "consumer", "notify": notify}
    # With this option, the response decides about the price.
    quota["cost_header"] = "Cost"
    plugins = [{"name": "key-auth"}, {"name": "metering"}, {"name": "quota", "config": quota}]
    consumer = {"username": "ann", "created_at": 1_700_000_000, "tags": [f"billing-day:{day}"]}
    config = {
        "_format_version": "3.0",
        "services": [{"name": "shop", "url": f"http://{SERVICE[0]}:{SERVICE[1]}"}],
        "routes": [{"name": "shop", "paths": ["/shop"], "service": "shop", "plugins": plugins}],
        "consumers": [consumer | {"keyauth_credentials": [{"key": "ann"}]}],
    }
    return json.dumps(config)


@contextlib.contextmanager
def request_in_progress(node, service):
    """Sends a request, to which the service responds at the end of the block."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.proxy, timeout=WAIT_S)) as client:
        client.request("GET", "/shop", headers={"apikey": "ann"})
        with receive_request(service) as (connection, _):
            yield
            connection.sendall(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
        assert client.getresponse().status == 204


@contextlib.contextmanager
def receive_request(listener):
    """Yields the next connection, and the body of its request."""
    listener.settimeout(WAIT_S)
    with listener.accept()[0] as connection, connection.makefile("rb") as reader:
        reader.readline()
        yield connection, reader.read(int(http.client.parse_headers(reader).get("Content-Length", 0)))


def record_hand_over(node, folder):
    """Records a node without a database, whose successor crashes before the old process has finished a request."""
    with socket.create_server(SERVICE) as service, node.running() as old:
        node.create("/config", config=plan_with_billing_day(5))
        old.wait_for_port(node.proxy)
        node.create("/consumers/ann/usage/credit", amount=1)
        for _ in range(4):
            with request_in_progress(node, service):
                pass
        node.create("/config", config=plan_with_billing_day(20))
        old.wait_until((node.prefix / "quota-messages.json").exists, "the message is saved")

        restart = [node.program, "restart"]
        with request_in_progress(node, service), Process(restart, env=environment(node.settings)) as new:
            pid_file = node.prefix / "pids/tidegate.pid"
            new.wait_until(lambda: str(new.pid) in pid_file.read_text().split(), "the successor serves")
            time.sleep(SAVED_WITHIN_S)
            new.kill()
        old.wait(WAIT_S)
    save_prefix(node, folder, "late-counts/*", "billing-anchors.json", "quota-messages.json", "credits.json")

    talk = Conversation(node)
    with socket.create_server(PROVIDER) as receiver, node.serving():
        with receive_request(receiver) as (_, body):
            message = json.loads(body)
        assert talk.read("/usage/report?from=0&by=route", "data")["data"][0]["requests"] == 5
        assert "-05T" in talk.read("/usage/statements", "data")["data"][0]["starts_at"]
        talk.read("/consumers/ann/usage/credits", "data")
    talk.save(folder, message=message)


def record_outage(node, work, folder):
    """Records a node that has crashed with changes beside its snapshot, and starts without its database."""
    with postgres(work):
        node.run("migrations", "bootstrap")
        with node.serving():
            node.create("/consumers", username="deleted")
            node.create("/consumers", username="ann")
        with node.serving() as process:
            # The first save of a process writes all entities.
            node.create("/consumers", username="saved")
            time.sleep(SAVED_WITHIN_S)
            node.create("/consumers", username="bob")
            assert call(node.admin, "PATCH", "/consumers/ann", {"custom_id": "zoë"})[0] == 200
            assert call(node.admin, "DELETE", "/consumers/deleted")[0] == 204
            time.sleep(SAVED_WITHIN_S)
            process.kill()
    save_prefix(node, folder, "postgres.changes")

    talk = Conversation(node)
    with node.serving():
        assert {row["username"] for row in talk.read("/consumers", "data")["data"]} == {"ann", "bob", "saved"}
    talk.save(folder)


def record_eviction(node, work, folder):
    """Records a node that has only a stub of an earlier day of usage, and the database that has this day."""
    with postgres(work) as programs:
        node.run("migrations", "bootstrap")
        # Only a debug build has this clock. A node keeps the last four days in any case.
        last_week = environment(node.settings) | {"DEBUG_CLOCK_LAG_S": str(7 * DAY_S)}
        with Process([node.program, "start"], env=last_week) as process:
            process.wait_for_port(node.proxy)
            create_plans(node)
            use_plans(node)

        node.settings["usage_max_size"] = 1
        with node.serving() as process:
            process.wait_until(lambda: any(node.prefix.glob("usage/*.stub")), "the day is evicted")
        save_prefix(node, folder, "usage/*.stub")
        dump(programs, work, folder)

        talk = Conversation(node)
        with node.serving():
            rows = talk.read("/usage/report?from=0&by=consumer,route,hour", "data")["data"]
            assert sum(row["units"] for row in rows) == 12, rows
            assert talk.read(f"/usage/statements?at={int(time.time()) - 7 * DAY_S}", "data")["data"]
    talk.save(folder)


def record_import(node, work, folder):
    """Records a database after an import from Kong and changes on both sides, which the next import merges."""
    folder.mkdir()
    command = "migrations import-kong"
    with postgres(work) as programs:
        sql(programs, (HERE.parent / "node/kong_3_9.sql").read_text() + KONG_ROWS)
        node.run(*command.split())
        with node.serving():
            assert call(node.admin, "PATCH", "/services/shop", {"retries": 1})[0] == 200
        sql(programs, "UPDATE services SET port = 10; UPDATE ratelimiting_metrics SET value = value + 2")
        dump(programs, work, folder)

        node.run(*command.split())
        talk = Conversation(node)
        with node.serving():
            service = talk.read("/services/shop", "port", "retries")
            assert (service["port"], service["retries"]) == (10, 1)
            for status in [503] * 3 + [429]:
                talk.ask("proxy", "GET /shop", status)
    talk.save(folder, command=command)


def sql(programs, statements):
    psql = [programs / "psql", "-XqAt", "-h", PG_HOST, "-p", PG_PORT, "-U", "kong", "-c", statements]
    return subprocess.check_output(psql, text=True).strip()


def record_database(node, work, folder):
    with postgres(work) as programs:

        def save_database():
            for table in ("strict_deposits WHERE parcel IS NOT NULL", "cluster_members", "usage_erasures"):
                assert sql(programs, f"SELECT count(*) FROM {table}") != "0", table
            dump(programs, work, folder)

        node.run("migrations", "bootstrap")
        record(node, work, folder, save_database, crashes=False)


def main():
    if len(sys.argv) != 3:
        sys.exit("usage: record_whole.py PROGRAM RELEASE")
    program = Path(sys.argv[1]).resolve()
    folder = HERE / sys.argv[2] / "whole"
    folder.mkdir()
    settings = SETTINGS | {"cluster_listen": f"127.0.0.1:{free_port()}"}

    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        record(Node(program, work / "embedded", **settings), work, folder / "embedded", lambda: None, crashes=True)
        record_hand_over(Node(program, work / "off", database="off", drain_timeout=WAIT_S, **settings), folder / "off")

    settings |= {"database": "postgres", "pg_host": PG_HOST, "pg_port": PG_PORT}
    samples = {"postgres": record_database, "outage": record_outage, "evicted": record_eviction, "kong": record_import}
    for sample, record_sample in samples.items():
        with tempfile.TemporaryDirectory() as name:
            record_sample(Node(program, Path(name) / "prefix", **settings), Path(name), folder / sample)


if __name__ == "__main__":
    main()
