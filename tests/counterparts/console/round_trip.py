"""Each form, saved with valid values and opened again, gives the same configuration.

The values come from `/schemas`: a field gets the first of some awkward candidates that the node accepts.
"""

import copy
import itertools
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Console
from plugin_examples import example_config

TEXTS = [
    ' a, "b" <c> & ü ',
    "X-Round-Trip",
    "X-Round-Trip:a, b",
    "http://127.0.0.1:9/a?b=c",
    "/round/trip",
    "10.1.0.0/16",
    "round.test",
    "200-299",
    "PATCH",
    "return 1",
]
NUMBERS = [0, 2.5, 7, 418, 4096]
LUA = '\n-- a, "b"\nlocal a = 1\n\n\tif a < 2 then return end\n'
MODEL = {
    "route_type": "llm/v1/chat",
    "model": {"provider": "openai", "options": {"upstream_url": "http://127.0.0.1:9"}},
    "auth": {"header_name": "a", "header_value": "b"},
}
LIMITS = {"limit": [5], "window_size": [60]}
SERVER = {"host": "127.0.0.1", "port": 9}

# Awkward values of required fields, and what only works together. Another plugin with such fields gets its example.
CONFIGS: dict[str, dict[str, Any]] = {
    "acl": {"allow": ["a, b", " c"]},
    "acme": {"api_uri": "http://127.0.0.1:9", "account_email": "a@round.test", "account_key": {"key_id": "a"}},
    "ai-prompt-decorator": {"prompts": {"prepend": [{"role": "user", "content": LUA}]}},
    "ai-prompt-guard": {"allow_patterns": ["a, b"]},
    "ai-prompt-template": {"templates": [{"name": "a", "template": LUA}]},
    "ai-proxy": MODEL,
    "ai-proxy-advanced": {"targets": [MODEL]},
    "ai-rate-limiting-advanced": {"policies": [{"limits": [{"limit": 5, "window_size": 60}]}]},
    "ai-request-transformer": {"prompt": LUA, "llm": MODEL},
    "ai-response-transformer": {"prompt": LUA, "llm": MODEL},
    "azure-functions": {"appname": "a", "functionname": "b"},
    "concurrency-limiting": {"limit": 1},
    "connection-limiting": {"open": 1},
    "file-log": {"path": "/dev/null"},
    "http-log": {"http_endpoint": "http://127.0.0.1:9", "custom_fields_by_lua": {"a.b": LUA}},
    "ip-restriction": {"allow": ["10.0.0.1"]},
    "ldap-auth": {"ldap_host": "127.0.0.1", "base_dn": "dc=a, dc=b", "attribute": "cn"},
    "loggly": {"key": "a"},
    "mtls-auth": {"ca_certificates": ["5b7c1f0e-3a52-4d6b-9c1e-0f2a8d4e6b71"]},
    "oauth2": {"enable_password_grant": True},
    "oidc": {"client_id": "a", "client_secret": "b"},
    "openid-connect": {"issuer": "http://round.test", "cache_tokens_salt": "a"},
    "opentelemetry": {"traces_endpoint": "http://127.0.0.1:9", "propagation": {"default_format": "aws"}},
    "post-function": {"access": [LUA, "return 1"]},
    "pre-function": {"access": [LUA, "return 1"]},
    "proxy-cache": {"strategy": "memory"},
    "quota": {"limits": [{"name": "calls", "limit": 5, "period": "month"}]},
    "rate-limiting": {"second": 1},
    "rate-limiting-advanced": LIMITS,
    "redirect": {"location": "http://round.test"},
    "request-termination": {"body": LUA},
    "oas-validation": {"api_spec": "openapi: 3.1.0\npaths: {/a: {get: {}}}\n"},
    "request-validator": {"body_schema": '[{"a": {"type": "string"}}]'},
    "response-ratelimiting": {"limits": {"a.0": {"second": 1}, "b c": {"year": 2}}},
    "service-protection": LIMITS,
    "standard-webhooks": {"secret_v1": "a"},
    "tcp-log": SERVER,
    "udp-log": SERVER,
    "zipkin": {"propagation": {"default_format": "aws"}},
}

# Members that the node sets.
GENERATED = {"id", "created_at", "updated_at", "cert_digest"}


def key_pair() -> tuple[str, str]:
    """Returns a certificate that is valid for 20 days, and its key."""
    with tempfile.TemporaryDirectory() as folder:
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 20 -out cert -keyout key"
        subprocess.run([*command.split(), "-subj", "/CN=round.test"], cwd=folder, check=True, capture_output=True)
        return Path(folder, "cert").read_text(), Path(folder, "key").read_text()


def members(schema: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    return [next(iter(field.items())) for field in schema["fields"]]


def candidates(field: dict[str, Any]) -> list[Any]:
    """Returns values of a field's type that are not its default."""
    match field["type"]:
        case _ if "one_of" in field:
            values = field["one_of"][::-1]
        case "string":
            values = TEXTS
        case "integer" | "number":
            values = NUMBERS
        case "boolean":
            values = [False, True]
        case "array" | "set":
            elements = candidates(field["elements"])
            # A set has no order, and its form has that of the declaration.
            values = [elements[1::-1]] + [[element] for element in elements]
        case "map":
            values = [{"X-B": value, "X-A": value} for value in candidates(field["values"])]
        case "record":
            required = [(name, member) for name, member in members(field) if member.get("required")]
            choices = [candidates(member)[:4] for _, member in required or members(field)[-1:]]
            names = [name for name, _ in required or members(field)[-1:]]
            values = [
                dict(zip(names, choice, strict=True)) for choice in itertools.islice(itertools.product(*choices), 16)
            ]
        case _:
            values = []
    return [value for value in values if value != field.get("default")]


def leaves(schema: dict[str, Any], path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], dict[str, Any]]]:
    for name, field in members(schema):
        if field["type"] == "record":
            yield from leaves(field, (*path, name))
        elif name not in GENERATED:
            yield (*path, name), field


def enriched(console: Console, kind: str, entity: dict[str, Any], schema: dict[str, Any]) -> dict[str, Any]:
    """Returns the entity with a value in each further field for which a candidate is valid."""
    console.admin("POST", f"/schemas/{kind}/validate", entity)
    for (*records, name), field in leaves(schema):
        for value in candidates(field):
            tried = record = copy.deepcopy(entity)
            for step in records:
                record = record.setdefault(step, {})
            if name in record:
                break
            record[name] = value
            if console.status("POST", f"/schemas/{kind}/validate", tried) == 200:
                entity = tried
                break
    return entity


def fill_in(console: Console, path: str, values: dict[str, Any]) -> str:
    source = Path(__file__).with_name("fill_in.js").read_text().replace("export ", "")
    return console.page.evaluate(f"([path, values]) => {{ {source}; return fillIn(path, values); }}", [path, values])


def settings(entity: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in entity.items() if name not in GENERATED}


def round_trip(console: Console, kind: str, collection: str, entity: dict[str, Any]) -> dict[str, str]:
    """Creates an entity with its form, edits its form, and compares it with what the Admin API makes of the values."""
    expected = settings(console.admin("POST", f"{collection}?dry_run=1", entity))
    values = dict(entity)
    query = f"?plugin={values.pop('name')}" if kind == "plugins" else ""
    page = fill_in(console, f"/console/config/{kind}/new{query}", values)
    assert page.startswith(f"/console/config/{kind}/") and not page.endswith("/new"), (entity, page)
    created = page.rsplit("/", 1)[1]

    def stored() -> dict[str, Any]:
        answer = console.admin("GET", f"{collection}/{created}")
        return settings(answer.get("consumer_group", answer) if kind == "consumer_groups" else answer)

    assert stored() == expected, (stored(), expected)
    assert "No changes" in fill_in(console, f"{page}/edit", {}), entity
    if "tags" in expected:
        assert fill_in(console, f"{page}/edit", {"tags": ["edited"]}) == page, entity
        assert stored() == {**expected, "tags": ["edited"]}, (stored(), expected)
    return {"id": created}


def check_the_form_of_each_plugin_keeps_its_values(console: Console) -> None:
    console.open("/console/config")
    service = {"id": console.admin("POST", "/services", {"name": "all-plugins", "host": "round.test"})["id"]}
    for name in console.admin("GET", "/plugins/enabled")["enabled_plugins"]:
        fields = dict(members(console.admin("GET", f"/schemas/plugins/{name}")))
        # Disabled, so that no plugin contacts anything.
        plugin = {"name": name, "enabled": False, "config": CONFIGS.get(name, {})}
        if "service" not in fields:
            plugin["service"] = service
        if name not in CONFIGS and console.status("POST", "/schemas/plugins/validate", plugin) != 200:
            plugin["config"] = example_config(name)
        plugin = enriched(console, "plugins", plugin, {"fields": [{"config": fields["config"]}]})
        console.admin("DELETE", f"/plugins/{round_trip(console, 'plugins', '/plugins', plugin)['id']}")
    console.admin("DELETE", f"/services/{service['id']}")


def check_the_form_of_each_kind_keeps_its_values(console: Console) -> None:
    console.open("/console/config")
    created: list[str] = []

    def check(kind: str, entity: dict[str, Any], collection: str = "") -> dict[str, str]:
        collection = collection or f"/{kind}"
        entity = enriched(console, kind, entity, console.admin("GET", f"/schemas/{kind}"))
        key = round_trip(console, kind, collection, entity)
        created.append(f"{collection}/{key['id']}")
        return key

    cert, key = key_pair()
    certificate = check("certificates", {"cert": cert, "key": key, "snis": ["a.round.test", "b.round.test"]})
    authority = check("ca_certificates", {"cert": cert})
    tls = {"protocol": "https", "client_certificate": certificate, "ca_certificates": [authority["id"]]}
    service = check("services", {"host": "round.test", **tls})
    check("snis", {"name": "c.round.test", "certificate": certificate})
    check("routes", {"service": service, "hosts": ["round.test"], "protocols": ["https"]})
    check("routes", {"name": "round-tcp", "protocols": ["tcp"], "sources": [{"port": 1}, {"ip": "10.0.0.1"}]})
    upstream = check("upstreams", {"name": "round.test", "algorithm": "consistent-hashing", "hash_on": "ip"})
    check("targets", {"target": "127.0.0.1:9", "upstream": upstream}, f"/upstreams/{upstream['id']}/targets")
    check("vaults", {"name": "env", "prefix": "round"})
    check("keys", {"kid": "a", "pem": {"private_key": key}, "set": check("key_sets", {}, "/key-sets")})
    check("consumer_groups", {"name": "round trip"})
    owned = {"consumer": check("consumers", {"username": "round trip"})}
    check("acls", {**owned, "group": "a, b"})
    check("blocks", {**owned, "reason": "a, b"})
    check("keyauth_credentials", owned, "/key-auths")
    check("basicauth_credentials", {**owned, "username": "a", "password": " b "}, "/basic-auths")
    check("hmacauth_credentials", {**owned, "username": "a"}, "/hmac-auths")
    check("jwt_secrets", owned, "/jwts")
    check("mtls_auth_credentials", {**owned, "subject_name": "a", "ca_certificate": authority}, "/mtls-auths")
    client = check("oauth2_credentials", {**owned, "name": "a", "hash_secret": False}, "/oauth2")
    check("oauth2_tokens", {"credential": client, "expires_in": 0})
    check("sessions", {"session_id": "a"})
    check("acme_storage", {"key": "a", "value": "b"})
    for path in reversed(created):
        console.admin("DELETE", path)
