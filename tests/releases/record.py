"""Records what a release stores, and what its Admin API lists. README.md in this folder explains how to use it."""

import base64
import contextlib
import hmac
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from kit.calls import Endpoint
from kit.database import Postgres, postgres_programs
from kit.processes import WAIT_S, environment, free_port, start_node, wait_until

HERE = Path(__file__).resolve().parent
PKI = HERE.parent / "scenarios" / "pki"
# A local snapshot belongs to the address of its database. tests/node/storage/releases/mod.rs has the same address.
PG_HOST, PG_PORT = "127.0.9.9", "15432"
TTL_MAX_S = 100_000_000
SHORT_TTL_S = 8
# Long enough for a hint.
NAMED_KEY = "acme_the_named_key_of_the_samples_of_releases"
ODD = "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
# Texts that YAML reads as other types unless they are quoted.
LOOK_ALIKES = ["null", "true", "no", "~", "007", "1e3", "0x1F", "2001-12-14", "- a", " blank "]
DATE = "Thu, 01 Jan 2026 00:00:00 GMT"
# The fifth window of this length since 1970 ends in three years, which is the longest time for which a credit lasts.
WINDOW_S = (int(time.time()) + TTL_MAX_S) // 5 // 60 * 60
LIMITS = {"local": {"strategy": "local"}, "cluster": {"strategy": "cluster"}}
STRICT_LIMIT = {"strict": {"strategy": "cluster", "guarantee": "strict"}}
LISTS = [
    *("/services", "/routes", "/consumers", "/plugins", "/key-auths", "/strict_weights", "/certificates", "/snis"),
    *("/ca_certificates", "/upstreams", "/upstreams/pool/targets/all", "/vaults", "/key-sets", "/keys", "/acls"),
    *("/consumer_groups", "/consumers/ann/consumer_groups", "/basic-auths", "/hmac-auths", "/jwts", "/oauth2"),
    *("/oauth2_tokens", "/sessions", "/acme_storage", "/mtls-auths", "/blocks"),
]


class Node:
    """A node of the release, with a prefix and free ports."""

    def __init__(self, program, prefix, **settings):
        self.program, self.prefix = program, prefix
        self.admin, self.proxy = free_port(), free_port()
        self.settings = settings | {
            "prefix": prefix,
            "admin_listen": f"127.0.0.1:{self.admin}",
            "proxy_listen": f"127.0.0.1:{self.proxy}",
            "status_listen": "off",
            "trusted_ips": "127.0.0.1",
            "proxy_access_log": "off",
            "admin_access_log": "off",
            "log_level": "error",
            "api_key_prefix": "acme_",
        }

    def run(self, *words):
        subprocess.run([self.program, *words], env=environment(self.settings), check=True)

    @contextlib.contextmanager
    def running(self):
        with start_node(self.program, self.settings) as process:
            process.wait_until(lambda: call(self.admin, "GET", "/")[0] == 200, "the Admin API responds")
            yield process

    @contextlib.contextmanager
    def serving(self):
        """Like `running`, and also waits for the proxy."""
        with self.running() as process:
            process.wait_until(lambda: call(self.proxy, "GET", "/")[0] == 404, "the proxy responds")
            yield process

    def create(self, path, **entity):
        """Returns the new entity, or None if the release lacks its kind or plugin."""
        status, body = call(self.admin, "POST", path, entity)
        if status == 404 or "not enabled" in str(body):
            print(f"the release lacks {path} {entity.get('name', '')}")
            return None
        assert status in (200, 201), (path, status, body)
        return body


def call(port, method, path, body=None, headers=None):
    response = Endpoint("127.0.0.1", port, WAIT_S).call(method, path, headers, body or None)
    return response.status, None if response.body == "" else response.body


def pem(name):
    return (PKI / name).read_text()


def create_entities(node):
    """Creates entities of all kinds. No request reaches a service, and no plugin sends anything."""
    create = node.create
    certificate = create("/certificates", cert=pem("exact.pem"), key=pem("exact.key"), snis=["a.test", "*.b.test"])
    authority = create("/ca_certificates", cert=pem("ca.pem"))
    create("/upstreams", name="pool", hash_on="header", hash_on_header="x-user", healthchecks={"threshold": 12.5})
    create("/upstreams/pool/targets", target="127.0.0.1:9", weight=7, tags=["a"])
    create("/upstreams/pool/targets", target="[::1]:9", weight=0)
    create("/services", name="zoë", url="http://127.0.0.1:9/a%20b", tags=["日本", "a b", "null"], retries=0)
    tls = {"client_certificate": {"id": certificate["id"]}, "ca_certificates": [authority["id"]]} if certificate else {}
    create("/services", name="orders", url="https://127.0.0.1:9", tls_verify=True, enabled=False, **tls)
    matchers = {"hosts": ["*.a.test"], "methods": ["GET"], "headers": {"x-v": ["1", "~*^v\\d+$"]}}
    create("/services/orders/routes", name="orders", paths=["/orders", "~/o/(?<id>\\d+)$"], **matchers)
    create("/consumers", username="ann", custom_id=ODD, tags=["🌊"])
    for text in LOOK_ALIKES:
        create("/consumers", username=text)
    create("/consumer_groups", name="gold")
    create("/consumer_groups/gold/consumers", consumer="ann")
    create("/consumers/ann/acls", group="staff")
    create("/strict_weights", name="cluster", epoch=3, weights={"node-a": 0.1, "node-b": 0.7})
    create("/vaults", name="env", prefix="secrets", description=ODD, config={"prefix": "SAMPLE_"})
    create("/key-sets", name="set")
    create("/key-sets/set/keys", name="key", kid="k1", pem={"private_key": pem("exact.key")})
    create("/sessions", session_id="session", data=ODD, expires=4_000_000_000, ttl=TTL_MAX_S)
    create("/acme_storage", key="account", value=ODD)
    create("/blocks", subject="auth0|7", issuer="https://id.test", reason=ODD, tags=["spam"])
    create("/blocks", ip="203.0.113.0/24", ttl=TTL_MAX_S)
    create("/blocks", ip="2001:db8::/32")
    if authority:
        create("/consumers/ann/mtls-auth", subject_name="ann@a.test", ca_certificate={"id": authority["id"]})
        create("/consumers/ann/mtls-auth", subject_name="zoë")
        trust = {"ca_certificates": [authority["id"]], "revocation_check_mode": "SKIP"}
        create("/routes/orders/plugins", name="mtls-auth", config=trust)
    provider = {"issuer": "http://127.0.0.1:9", "client_id": ["a"], "consumer_claims": [["a", "b"], ["sub"]]}
    create("/routes/orders/plugins", name="openid-connect", config=provider, enabled=False)
    create("/consumers/ann/plugins", name="rate-limiting", config={"hour": 1000, "error_message": ODD})
    for name, config in {
        "rate-limiting": {"second": 2.5, "policy": "cluster", "limit_by": "header", "header_name": "x-user"},
        "cors": {"origins": ["https://a.test"], "max_age": 0.5},
        "ip-restriction": {"allow": ["192.0.2.0/24", "2001:db8::1"]},
        "request-transformer": {"add": {"headers": ["x-a:$(headers.host)"], "querystring": ["a:zoë"]}},
        "request-termination": {"status_code": 418, "body": ODD},
        "proxy-cache": {"strategy": "memory"},
        "pre-function": {"access": ['-- zoë\nkong.log.info("a\\n")\n']},
        "http-log": {"http_endpoint": "http://127.0.0.1:9/", "headers": {"x-token": "{vault://secrets/token}"}},
        "quota": {"limits": [{"name": "calls", "limit": 1000, "period": "month"}]},
        "metering": {},
        "forward-auth": {"url": "http://127.0.0.1:9/auth", "user_header": "X-User"},
        "prometheus": {"per_consumer": True},
        "oas-validation": {"api_spec": '{"openapi": "3.1.0", "paths": {"/orders": {"get": {"summary": "zoë"}}}}'},
        "request-validator": {"version": "draft7", "body_schema": '{"type": "object", "required": ["zoë"]}'},
    }.items():
        create(
            "/routes/orders/plugins", name=name, instance_name=f"{name}-1", config=config, enabled=name != "http-log"
        )
    call(node.admin, "DELETE", "/proxy-cache")
    # The stores also keep traces of updates and deletions.
    create("/consumers", username="deleted")
    assert call(node.admin, "DELETE", "/consumers/deleted")[0] == 204
    assert call(node.admin, "PATCH", "/services/orders", {"read_timeout": 1234})[0] == 200


def create_credentials(node):
    """Returns requests with their statuses. The routes have no service, so an accepted request gets status 503."""
    requests = []

    def protect(plugin, accepted, refused, **config):
        node.create("/routes", name=plugin, paths=[f"/{plugin}"])
        if node.create(f"/routes/{plugin}/plugins", name=plugin, config=config):
            requests.extend({"path": f"/{plugin}", "headers": headers, "status": 503} for headers in accepted)
            requests.extend({"path": f"/{plugin}", "headers": headers, "status": 401} for headers in refused)

    def encode(data):
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    def authorization(value):
        return [{"Authorization": value, "Date": DATE}]

    def basic(password):
        return authorization("Basic " + base64.b64encode(f"ann:{password}".encode()).decode())

    def signed(secret):
        signature = base64.b64encode(hmac.digest(secret, f"date: {DATE}".encode(), "sha256")).decode()
        return authorization(f'hmac username="ann", algorithm="hmac-sha256", headers="date", signature="{signature}"')

    def token(secret):
        message = encode(b'{"alg":"HS256","typ":"JWT"}') + "." + encode(b'{"iss":"ann"}')
        return authorization(f"Bearer {message}.{encode(hmac.digest(secret, message.encode(), 'sha256'))}")

    node.create("/consumers/ann/basic-auth", username="ann", password="pässword")
    protect("basic-auth", basic("pässword"), basic("wrong"))
    node.create("/consumers/ann/hmac-auth", username="ann", secret="secret")
    protect("hmac-auth", signed(b"secret"), signed(b"wrong"), clock_skew=4_000_000_000)
    node.create("/consumers/ann/jwt", key="ann", secret="secret")
    protect("jwt", token(b"secret"), token(b"wrong"))
    client = {"client_id": "app", "client_secret": "secret", "hash_secret": True, "redirect_uris": ["https://a.test/"]}
    oauth2 = {"enable_authorization_code": True, "accept_http_if_already_terminated": True, "provision_key": "p"}
    protect("oauth2", authorization("Bearer token"), authorization("Bearer wrong"), global_credentials=True, **oauth2)
    if credential := node.create("/consumers/ann/oauth2", name="app", **client):
        node.create("/oauth2_tokens", credential={"id": credential["id"]}, access_token="token", expires_in=0)
        ask = {"client_id": "app", "response_type": "code", "provision_key": "p", "authenticated_userid": "ann"}
        assert call(node.proxy, "POST", "/oauth2/oauth2/authorize", ask, {"X-Forwarded-Proto": "https"})[0] == 200
    protect(
        "key-auth", [{"apikey": "permanent"}, {"apikey": "long-lived"}, {"apikey": "hashed"}], [{"apikey": "expired"}]
    )
    node.create("/consumers/ann/key-auth", key="permanent")
    node.create("/consumers/ann/key-auth", key="hashed", hash_key=True)
    node.create("/consumers/ann/key-auth", key="long-lived", ttl=TTL_MAX_S)
    node.create("/consumers/ann/key-auth", key="expired", ttl=SHORT_TTL_S)
    node.create("/consumers", username="blocked")
    node.create("/consumers/blocked/key-auth", key="blocked")
    if node.create("/consumers/blocked/blocks", reason="unpaid"):
        requests.append({"path": "/key-auth", "headers": {"apikey": "blocked"}, "status": 403})
    return requests + create_conditions(node)


def create_conditions(node):
    """Creates a key with a name and a hint, and plugins with conditions. Returns requests with their statuses."""
    key = node.create("/consumers/ann/key-auth", key=NAMED_KEY, name="website", tags=["read"], hash_key=True)
    assert key["key_hint"], key
    node.create("/consumers/ann/key-auth", key="unnamed")

    node.create("/routes", name="conditions", paths=["/conditions"])
    node.create("/routes/conditions/plugins", name="key-auth", condition="http.path != '/conditions/open'")
    for_one_key = {"config": {"status_code": 418}, "condition": 'credential.name == "website"'}
    node.create("/routes/conditions/plugins", name="request-termination", **for_one_key)
    return [
        {"path": "/conditions/open", "headers": {}, "status": 503},
        {"path": "/conditions", "headers": {}, "status": 401},
        {"path": "/conditions", "headers": {"apikey": "unnamed"}, "status": 503},
        {"path": "/conditions", "headers": {"apikey": NAMED_KEY}, "status": 418},
    ]


def write_listing(node, requests, path):
    """Waits until the short-lived key has expired, and writes all lists and the requests, one item per line."""

    def has_status(request):
        return call(node.proxy, "GET", request["path"], headers=request["headers"])[0] == request["status"]

    def lines(items):
        return "[\n" + ",\n".join(json.dumps(item, ensure_ascii=False) for item in items) + "\n]"

    # Faster rounds would use up the consumer's limit of 1,000 requests an hour.
    pacing = {"tolerated": ConnectionError, "interval_s": 1}
    wait_until(lambda: all(map(has_status, requests)), "each request gets its status", **pacing)
    listed_at = int(time.time())
    pages = {name: call(node.admin, "GET", name) for name in LISTS}
    # The uses of keys are no part of the configuration; record_whole.py records them.
    for key in pages["/key-auths"][1]["data"]:
        key.pop("last_used_at", None)
    lists = ",\n".join(f'"{name}": {lines(page["data"])}' for name, (status, page) in pages.items() if status == 200)
    path.write_text(f'{{"listed_at": {listed_at},\n"requests": {lines(requests)},\n"lists": {{\n{lists}\n}}}}\n')


def compress(file, folder):
    subprocess.run(["zstd", "-q", "-19", "-f", file, "-o", folder / f"{file.name}.zst"], check=True)


@contextlib.contextmanager
def postgres(work):
    """Runs a new PostgreSQL server with the database `kong`, and yields the folder of its programs."""
    work.chmod(0o755)
    server = Postgres(work / "postgres", work / "postgres.log", PG_HOST, int(PG_PORT), host_auth="trust")
    try:
        server.add_database("kong", "kong", "unused")
        yield postgres_programs()
    finally:
        server.destroy()


def record_files(program, work, folder):
    """Records the embedded store, its export, and the snapshot of a node without a database."""
    node = Node(program, work / "embedded", database="embedded")
    with node.running():
        create_entities(node)
        requests = create_credentials(node)
    node.run("config", "db_export", work / "early.yml")
    declarative = Node(program, work / "declarative", database="off")
    with declarative.running():
        assert call(declarative.admin, "POST", "/config", {"config": (work / "early.yml").read_text()})[0] == 201
        write_listing(declarative, requests, folder / "declarative.json")
    shutil.copyfile(declarative.prefix / "declarative.snapshot", folder / "declarative.snapshot")
    with node.running():
        write_listing(node, requests, folder / "embedded.json")
    node.run("config", "db_export", folder / "export.yml")
    compress(node.prefix / "tidegate.redb", folder)


def record_postgres(program, work, folder):
    """Records a database, and the local snapshot of its node."""
    with postgres(work) as programs:
        node = Node(program, work / "postgres", database="postgres", pg_host=PG_HOST, pg_port=PG_PORT, pg_user="kong")
        node.run("migrations", "bootstrap")
        with node.running():
            create_entities(node)
            write_listing(node, create_credentials(node), folder / "postgres.json")
        dump(programs, work, folder)
    shutil.copyfile(node.prefix / "postgres.snapshot", folder / "postgres.snapshot")


def dump(programs, work, folder):
    command = [programs / "pg_dump", "-h", PG_HOST, "-p", PG_PORT, "-U", "kong", "--no-owner", "kong"]
    sql = subprocess.run(command, check=True, capture_output=True).stdout.splitlines(keepends=True)
    # The history names the host on which a command has run.
    sql = [line.replace(f"command@{socket.gethostname()}".encode(), b"command@host") for line in sql]
    # Older versions of psql lack these two commands.
    (work / "postgres.sql").write_bytes(b"".join(x for x in sql if not x.startswith((b"\\restrict", b"\\unrestrict"))))
    compress(work / "postgres.sql", folder)


def limited_routes(limits):
    """Returns a declarative configuration with a route for each limit, which admits 20 requests of each consumer."""
    window = {"limit": [20], "window_size": [WINDOW_S], "window_type": "fixed"}
    plugins = {name: [{"name": "rate-limiting-advanced", "config": window | config}] for name, config in limits.items()}
    return {
        "_format_version": "3.0",
        "routes": [{"name": name, "paths": [f"/{name}"], "plugins": plugins[name]} for name in limits],
        "consumers": [{"username": name, "keyauth_credentials": [{"key": name}]} for name in ("ann", "bob")],
        "plugins": [{"name": "key-auth"}],
    }


def configure(node, config):
    """Writes the result of `limited_routes`. Not by `db_import`, which puts the name of this host into the history."""
    with node.serving():
        for route in config["routes"]:
            node.create("/routes", name=route["name"], paths=route["paths"])
            node.create(f"/routes/{route['name']}/plugins", **route["plugins"][0])
        for consumer in config["consumers"]:
            node.create("/consumers", username=consumer["username"])
            node.create(f"/consumers/{consumer['username']}/key-auth", **consumer["keyauth_credentials"][0])
        node.create("/plugins", **config["plugins"][0])


def use_limits(node, limits, folder):
    """Uses and corrects the limits in two processes, and writes how many requests remain."""
    for corrects in (True, False):
        with node.serving():
            for route in limits:
                for consumer in ["ann"] * 7 + ["bob"] * 3:
                    assert call(node.proxy, "GET", f"/{route}", headers={"apikey": consumer})[0] == 503
                if corrects and route not in STRICT_LIMIT:
                    node.create("/consumers/ann/usage/credit", route=route, amount=5)
                    node.create("/consumers/bob/usage/reset", route=route)
    remaining = {route: {"ann": 6, "bob": 14} if route in STRICT_LIMIT else {"ann": 11, "bob": 17} for route in limits}
    folder.mkdir(parents=True)
    (folder / "remaining.json").write_text(json.dumps({"window_end": 5 * WINDOW_S, "routes": remaining}) + "\n")


def record_limits(program, work, folder):
    """Records the counts, credits and strict rights of each store."""
    work.mkdir()
    config = limited_routes(LIMITS | STRICT_LIMIT)
    for database in ("embedded", "off"):
        node = Node(program, work / database, database=database)
        if database == "off":
            with node.running():
                node.create("/config", config=json.dumps(config))
        else:
            configure(node, config)
        use_limits(node, LIMITS | STRICT_LIMIT, folder / database)
        for stored in node.prefix.iterdir():
            if stored.is_file():
                compress(stored, folder / database)
    with postgres(work) as programs:
        node = Node(program, work / "postgres", database="postgres", pg_host=PG_HOST, pg_port=PG_PORT, pg_user="kong")
        node.run("migrations", "bootstrap")
        configure(node, limited_routes(LIMITS))
        use_limits(node, LIMITS, folder / "postgres")
        dump(programs, work, folder / "postgres")


def main():
    if len(sys.argv) != 3:
        sys.exit("usage: record.py PROGRAM RELEASE")
    program, folder = Path(sys.argv[1]).resolve(), HERE / sys.argv[2]
    folder.mkdir(exist_ok=True)
    version = subprocess.run([program, "version"], check=True, capture_output=True, text=True).stdout
    (folder / "version").write_text(version.strip().split("+")[0] + "\n")
    with tempfile.TemporaryDirectory() as work:
        record_files(program, Path(work), folder)
        record_postgres(program, Path(work), folder)
        record_limits(program, Path(work) / "limits", folder / "limits")


if __name__ == "__main__":
    main()
