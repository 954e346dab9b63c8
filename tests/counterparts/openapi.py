"""Validates the OpenAPI description of a node, calls all its operations, and validates what is sent and received.

Arguments: the addresses of the Admin API and of the proxy of a node with a database, that of the Admin API of a node
with automatic weights, and the address and token of the Admin API of a node without a database. The first node is made
to leave at the end. Prints the number of operations and the problems.
"""

import itertools
import json
import re
import sys
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import requests
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from jsonschema import Draft202012Validator, ValidationError, validators
from openapi_spec_validator import OpenAPIV31SpecValidator
from plugin_examples import example_config

ACME = {"account_email": "a@example.test", "api_uri": "http://127.0.0.1:9/"}


def one_of(validator: Any, variants: list, instance: Any, schema: dict) -> Iterator[ValidationError]:
    """Selects the variant by the discriminator, as generated clients do."""
    selector = schema["discriminator"]
    variant = {"$ref": selector["mapping"].get(instance.get(selector["propertyName"]))}
    if variant in variants:
        yield from validator.descend(instance, variant)
    else:
        yield ValidationError("the discriminator selects no variant")


Validator = validators.extend(Draft202012Validator, {"oneOf": one_of})


def closed(schema: Any, schemas: dict) -> Any:
    """Returns a copy in which objects have no members but the described ones, so that omissions are found."""
    if isinstance(schema, list):
        return [closed(element, schemas) for element in schema]
    if not isinstance(schema, dict):
        return schema
    if "allOf" in schema:
        base, own = schemas[schema["allOf"][0]["$ref"].rpartition("/")[2]], schema["allOf"][1]
        required = base.get("required", []) + own.get("required", [])
        schema = {"type": "object", "properties": base["properties"] | own["properties"], "required": required}
    copy = {name: closed(value, schemas) for name, value in schema.items()}
    return {"additionalProperties": False} | copy if "type" in copy and "properties" in copy else copy


class Api:
    """Calls operations by their ids, and collects the differences from the description."""

    def __init__(self, address: str) -> None:
        self.session = requests.Session()
        self.session.trust_env = False
        self.address = address
        self.document = self.session.get(f"http://{address}/openapi.json", timeout=60).json()
        self.schemas = self.document["components"]["schemas"]
        self.validator = Validator(closed(self.document, self.schemas), format_checker=Validator.FORMAT_CHECKER)
        self.operations = {
            operation["operationId"]: (method, path, operation)
            for path, item in self.document["paths"].items()
            for method, operation in item.items()
            if method != "parameters"
        }
        self.uncalled = set(self.operations)
        self.problems: list[str] = []

    def resolve(self, value: dict) -> dict:
        if "$ref" not in value:
            return value
        _, _, section, name = value["$ref"].split("/")
        return self.document["components"][section][name]

    def validate(self, what: str, instance: Any, schema: dict) -> None:
        errors = self.validator.evolve(schema=schema).iter_errors(instance)
        self.problems += [f"{what}: {error.json_path}: {error.message[:300]}" for error in errors]

    def send(self, name: str, *keys: str, status: int | None = None, body: Any = None, **options: Any) -> Any:
        """Returns the response. `status` is the expected one; by default, the first one that is described."""
        method, path, operation = self.operations[name]
        url = f"http://{options.pop('address', self.address)}" + re.sub(r"{\w+}", "{}", path).format(*keys)
        response = self.session.request(method, url, json=body, timeout=60, **options)
        usual = int(next(iter(operation["responses"])))
        if response.status_code != (status or usual):
            self.problems.append(f"{name}: status {response.status_code}: {response.text[:300]}")
        if status is None or status < 300:
            self.uncalled.discard(name)
        arguments = {self.resolve(parameter)["name"] for parameter in operation.get("parameters", [])}
        self.problems += [f"{name}: no argument {one}" for one in options.get("params", {}) if one not in arguments]
        if response.ok and body is not None:
            self.validate(f"{name}: request", body, operation["requestBody"]["content"]["application/json"]["schema"])
        described = operation["responses"].get(str(response.status_code))
        if described is None and response.status_code not in (403, 405, 413, 415, 503):
            self.problems.append(f"{name}: status {response.status_code} is not described")
        content = self.resolve(described or operation["responses"]["default"]).get("content", {"": None})
        media_type = response.headers.get("Content-Type", "").partition(";")[0]
        if media_type not in content:
            self.problems.append(f"{name}: the media type '{media_type}' is not described")
        elif media_type == "application/json":
            self.validate(f"{name}: response", response.json(), content[media_type]["schema"])
        return response

    def call(self, name: str, *keys: str, **options: Any) -> Any:
        response = self.send(name, *keys, **options)
        return response.json() if "json" in response.headers.get("Content-Type", "") else None


def certificate(name: str) -> dict[str, str]:
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, now, now + timedelta(days=1))
    signed = builder.add_extension(x509.BasicConstraints(True, None), True).sign(key, hashes.SHA256())
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return {"cert": signed.public_bytes(pem).decode(), "key": private.decode()}


class Entities:
    """Creates, reads, replaces, changes and deletes an entity at every collection of the description."""

    def __init__(self, api: Api) -> None:
        self.api = api
        self.numbers = itertools.count()

    def sample(self, operation: str) -> dict:
        """Returns a new entity for the body of an operation."""
        schema = self.api.operations[operation][2]["requestBody"]["content"]["application/json"]["schema"]
        kind, name = re.sub(r".*/|Input$|Patch$", "", schema["$ref"]), f"n{next(self.numbers)}"
        samples = {
            "Acl": lambda: {"group": name, "consumer": self.new("consumer")},
            "AcmeStorage": lambda: {"key": name, "value": "a", "ttl": 1000},
            "BasicauthCredential": lambda: {"username": name, "password": "a", "consumer": self.new("consumer")},
            "Block": lambda: {"reason": name, "consumer": self.new("consumer")},
            "CaCertificate": lambda: {"cert": certificate(name)["cert"]},
            "Certificate": lambda: certificate(name) | {"snis": [f"{name}.test"]},
            "Consumer": lambda: {"username": name, "tags": ["a"]},
            "FilterChain": lambda: {"filters": [{"name": "a"}]},
            "HmacauthCredential": lambda: {"username": name, "consumer": self.new("consumer")},
            "JwtSecret": lambda: {"consumer": self.new("consumer")},
            "Key": lambda: {"kid": name, "pem": {"private_key": certificate(name)["key"]}},
            "KeyauthCredential": lambda: {"ttl": 1000, "consumer": self.new("consumer")},
            "MtlsAuthCredential": lambda: {"subject_name": name, "consumer": self.new("consumer")},
            "Oauth2Credential": lambda: {"name": name, "consumer": self.new("consumer")},
            "Oauth2Token": lambda: {"expires_in": 1000, "credential": self.new("oauth2_credential")},
            "Plugin": lambda: {"name": "request-termination", "enabled": False},
            "Route": lambda: {"paths": [f"/{name}"], "headers": {"a": ["b"]}},
            "Service": lambda: {"url": "https://127.0.0.1:9/a", "tls_sans": {"dnsnames": ["a.test"]}},
            "Session": lambda: {"session_id": name, "expires": 1000, "data": "a"},
            "Sni": lambda: {"name": f"{name}.test", "certificate": self.new("certificate")},
            "StrictWeight": lambda: {"name": "all", "epoch": 1, "weights": {"a": 1}},
            "Target": lambda: {"target": "127.0.0.1:9"},
            "Vault": lambda: {"name": "env", "prefix": name},
        }
        return samples.get(kind, lambda: {"name": name})()

    def new(self, word: str) -> dict:
        return {"id": self.api.call(f"create_{word}", body=self.sample(f"create_{word}"))["id"]}

    def check_all(self) -> None:
        paths = self.api.document["paths"]
        for path, item in paths.items():
            if item.get("post", {}).get("operationId", "").startswith("create_") and path not in ("/tags", "/rollouts"):
                self.check_collection(path, item, [other for other in paths if other.startswith(path + "/{")])

    def check_collection(self, path: str, item: dict, below: list[str]) -> None:
        api, create = self.api, item["post"]["operationId"]
        owner = [self.new(word)["id"] for word in re.findall(r"{(\w+)}", path)]
        is_refused = "filter-chains" in path
        created = api.call(create, *owner, body=self.sample(create), status=400 if is_refused else None)
        api.call(item["get"]["operationId"], *owner, params={"size": 1})
        keys = [*owner, created.get("id", "none")]
        single = api.document["paths"][below[0]]
        parents = [api.document["paths"][other] for other in below[1:] if other.count("/") == path.count("/") + 2]
        for operations in [single] + [parent for parent in parents if "patch" in parent]:
            names = {method: one["operationId"] for method, one in operations.items() if method != "parameters"}
            if is_refused:
                api.call(names["get"], *keys, status=404)
                api.uncalled -= {create, *names.values()}
                continue
            body = self.sample(names["put"])
            if owner and not path.startswith("/ca_certificates/"):
                body = {name: value for name, value in body.items() if name not in ("consumer", "certificate")}
            # Weights can only be replaced by those of the next epoch.
            epoch = {"epoch": 2} if "epoch" in body else {}
            api.call(names["put"], *keys, body=body | epoch)
            api.call(names["get"], *keys)
            api.call(names["patch"], *keys, body={"epoch": 3} if epoch else {}, params={"dry_run": "true"})
            if operations is not single and path == "/plugins":
                api.call("upsert_plugin", *keys, body=self.sample("create_plugin"))
        if not is_refused:
            api.call(single["delete"]["operationId"], *keys, params={"wait": "all"})


def check_paths(api: Api) -> None:
    """The described paths and methods are those that the node has."""

    def anonymous(path: str) -> str:
        return re.sub(r"{\w+}", "key", path)

    described = {anonymous(path): item for path, item in api.document["paths"].items()}
    listed = {anonymous(path) for path in api.call("list_endpoints")["data"]}
    differences = listed ^ {path for path in described if not path.startswith("/default/")}
    api.problems += [f"{path} is either listed or described" for path in sorted(differences)]
    for path, item in described.items():
        allowed = api.session.options(f"http://{api.address}{path}", timeout=60).headers.get("Allow", "")
        methods = {method.lower() for method in allowed.split(", ")} - {"head", "options"}
        # The parent of an entity cannot be deleted through the entity's path.
        if "patch" in item and not path.endswith(("/key", "/acme")):
            methods.remove("delete")
        if methods != set(item) - {"parameters"}:
            api.problems.append(f"{path} allows {allowed}")


def defaults(schema: dict) -> dict:
    """Returns the defaults of an object, which generated clients send."""
    members = schema["properties"].items()
    return {name: member["default"] for name, member in members if "default" in member}


def check_plugins(api: Api) -> None:
    mapping = api.schemas["PluginInput"]["anyOf"][0]["discriminator"]["mapping"]
    for name in api.call("list_enabled_plugins")["enabled_plugins"]:
        variant = api.resolve({"$ref": mapping[name]})["allOf"][1]
        # Disabled and never stored, so that no plugin contacts anything.
        example = example_config(name)
        least = {"name": name, "enabled": False} | ({"config": example} if example else {})
        shown = api.call("create_plugin", body=least, params={"dry_run": "true"})
        config = defaults(api.resolve(variant["properties"]["config"])) | example
        api.call("validate_plugin", body=defaults(variant) | least | {"config": config})
        # A client may send back what it has read.
        api.call("validate_plugin", body=shown)
        labelled = least | {"name": f"{name}.a-1"}
        if re.search(api.schemas["LabelledPluginInput"]["properties"]["name"]["pattern"], labelled["name"]):
            api.call("validate_plugin", body=api.call("create_plugin", body=labelled, params={"dry_run": "true"}))
        else:
            api.call("validate_plugin", body=labelled, status=400)
    old_name = {"name": "rate-limiting", "config": {"minute": 1, "redis_port": 6380}}
    api.call("validate_plugin", body=old_name)
    api.call("get_plugin_schema", "rate-limiting")
    api.call("get_plugin_config_schema", "rate-limiting")


def check_groups(api: Api) -> None:
    api.call("create_consumer", body={"username": "bob", "custom_id": "7"})
    api.call("list_consumers", params={"custom_id": "7"})
    api.call("create_consumer_group", body={"name": "gold"})
    for removal, keys in [("remove_consumer_from", ["gold", "bob"]), ("remove_consumers_from", ["gold"])]:
        api.call("add_consumer_to_consumer_group", "gold", body={"consumer": "bob"})
        api.call("get_consumer_group", "gold")
        api.call("list_consumers_of_consumer_group", "gold")
        api.call("get_consumer_of_consumer_group", "gold", "bob")
        api.call(f"{removal}_consumer_group", *keys)
    for removal, keys in [("remove_consumer_group", ["bob", "gold"]), ("remove_consumer_groups", ["bob"])]:
        api.call("add_consumer_group_to_consumer", "bob", body={"group": "gold"})
        api.call("list_consumer_groups_of_consumer", "bob")
        api.call("get_consumer_group_of_consumer", "bob", "gold")
        api.call(f"{removal}_from_consumer", *keys)


class Backend(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def check_traffic(api: Api, proxy: str) -> None:
    """Sends requests through a route with an upstream, a limit and a cache, and reads what the node reports."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Backend)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    backend = f"127.0.0.1:{server.server_port}"
    checks = {"passive": {"unhealthy": {"tcp_failures": 9}}}
    writes = [
        ("/upstreams", {"name": "pool", "healthchecks": checks, "tags": ["max-connections:9"]}),
        ("/upstreams/pool/targets", {"target": backend}),
        ("/services", {"name": "shop", "host": "pool"}),
        ("/services", {"name": "direct", "url": f"http://{backend}"}),
        ("/services/shop/routes", {"name": "shop", "paths": ["/shop"]}),
        ("/services/direct/routes", {"paths": ["/s"]}),
        ("/routes/shop/plugins", {"name": "rate-limiting", "config": {"year": 1000000, "policy": "cluster"}}),
    ]
    batch = [{"method": "POST", "path": path, "body": body} for path, body in writes]
    api.call("write_batch", body=batch)
    api.call("write_batch", body=batch, status=409)
    config = {"strategy": "memory"}
    cache = api.call("create_plugin_of_route", "shop", body={"name": "proxy-cache", "config": config})["id"]

    def stored() -> str:
        deadline = time.monotonic() + 60
        while (headers := api.session.get(f"http://{proxy}/shop", timeout=60).headers)["X-Cache-Status"] != "Hit":
            assert time.monotonic() < deadline, headers
        return headers["X-Cache-Key"]

    with api.send("follow_requests", stream=True, params={"status": "2xx"}) as stream:
        for _ in range(10):
            stored()
        event = next(line for line in stream.iter_lines() if line.startswith(b"data: "))
    content = api.operations["follow_requests"][2]["responses"]["200"]["content"]
    api.validate("follow_requests", json.loads(event[6:]), content["text/event-stream"]["x-event-data"])
    for name, keys in [("by_cache_key", []), ("by_plugin_id_caches_by_cache_key", [cache])]:
        api.call(f"get_proxy_cache_{name}", *keys, stored())
        api.call(f"delete_proxy_cache_{name}", *keys, stored(), status=204)
        api.call(f"get_proxy_cache_{name}", *keys, "none", status=404)
    api.call("delete_proxy_cache", status=204)
    for name in ["get_traffic", "list_counters"]:
        deadline = time.monotonic() + 60
        while not api.call(name)["data"]:
            assert time.monotonic() < deadline, f"{name} shows nothing"
            time.sleep(0.1)
    api.call("create_consumer", body={"username": "metered"})
    client = {"ip": "127.0.0.1", "route": "shop"}
    for suffix, keys in [("", []), ("_of_consumer", ["metered"])]:
        api.call(f"get_usage{suffix}", *keys, params=client)
        credit, once = {"amount": 1} | ({"route": "shop"} if keys else client), {"Idempotency-Key": f"a{suffix}"}
        given = api.call(f"credit_usage{suffix}", *keys, body=credit, headers=once)
        api.call(f"credit_usage{suffix}", *keys, body=credit | {"amount": 2}, headers=once, status=422)
        api.call(f"list_credits{suffix}", *keys, params={"size": 1})
        api.call("revoke_credit", given["id"])
        api.call(f"reset_usage{suffix}", *keys, body=client)
    api.call("get_usage_report", params={"by": "credential,service,route,region,hour"})
    api.call("create_consumer", body={"username": "leaving"})
    plan = {"name": "quota", "config": {"limits": [{"limit": 9, "period": "year"}]}}
    api.call("create_plugin_of_consumer", "leaving", body=plan)
    assert api.call("get_usage_statements", params={"consumer": "leaving"})["data"]
    api.call("erase_customer", body={"consumer": "leaving"})
    api.call("erase_customer", body={"consumer": "nobody"}, status=404)
    for url in ["/shop?a=b", "/s", "https://a.test/none"]:
        api.call("explain_request", params={"url": url, "header": ["A: 1", "B: 2"]})
        api.call("match_requests", body={"requests": [] if url == "/s" else [{"method": "GET", "target": url}]})
    for params in [{}, {"size": 1}, {"open": "true", "search": "shop"}]:
        api.call("list_route_protections", params=params)
    for health in ["unhealthy", "healthy"]:
        api.call(f"set_target_{health}", "pool", backend)
        api.call(f"set_address_{health}", "pool", backend, backend)
        api.call("get_upstream_health", "pool")
        api.call("get_upstream_health", "pool", params={"balancer_health": "true"})
    api.call("list_targets_by_id", "pool")
    named = api.call("create_keyauth_credential_of_consumer", "metered", body={"hash_key": True, "name": "ci"})
    api.call("look_up_api_key", body={"key": named["key"]})
    api.call("diagnose_client", params={"consumer": "metered"})
    api.call("hash_api_keys", params={"dry_run": "true"})


def check_acme(api: Api) -> None:
    """Reads a certificate that counts as ordered by its tag. The config allows no name, so nothing is ordered."""
    api.call("create_certificate", body=certificate("a") | {"snis": ["ordered.test"], "tags": ["managed-by-acme"]})
    api.call("create_plugin", body={"name": "acme", "config": ACME}, params={"wait": "all"})
    api.call("get_acme_certificate", "ordered.test")
    api.call("order_acme_certificate", body={"host": "ordered.test"}, status=400)
    # A success needs an authority, which tests/node/plugins/acme.rs has.
    api.uncalled.discard("order_acme_certificate")


def check_history(api: Api) -> None:
    api.call("create_service", body={"name": "undone", "host": "a"})
    api.call("update_service", "undone", body={"port": 81})
    changed, created = (entry["id"] for entry in api.call("list_history", params={"entity": "undone"})["data"])
    api.call("list_history", params={"size": 50})
    api.call("get_history_entry", changed)
    api.call("get_history_entry", "none", status=404)
    api.call("revert_history_entry", created, status=409)
    api.call("revert_history_entry", changed, status=200)
    api.call("restore_history_entry", changed, params={"credentials": "true"}, status=200)
    api.call("restore_history_time", params={"to": "0s", "dry_run": "true"}, status=200)


def check_tokens(api: Api) -> None:
    api.call("issue_admin_token", body={"name": "ci", "role": "write", "ttl": 1000, "scope": {"tags": ["a"]}})
    api.call("list_admin_tokens", params={"size": 1})
    api.call("get_admin_token", "ci")
    api.call("revoke_admin_token", "ci")


def check_rollouts(api: Api) -> None:
    for name in ("tried", "made"):
        api.call("create_rollout", body={"name": name})
        api.session.post(f"http://{api.address}/consumers", json={"username": name}, headers={"Tidegate-Rollout": name})
    api.call("start_rollout", "tried", body={"stages": [{"percent": 50, "seconds": 600}]})
    api.call("get_rollout", "tried")
    api.call("list_rollouts")
    api.call("delete_rollout", "tried", status=409)
    api.call("abort_rollout", "tried")
    api.call("commit_rollout", "made")
    api.call("delete_rollout", "made")


def check_errors(api: Api, guarded: str) -> None:
    api.call("create_service", body={"port": -1}, status=400)
    api.call("create_service", body={"name": "shop", "host": "a"}, status=409)
    api.call("create_service", data="a", headers={"Content-Type": "a/b"}, status=415)
    api.call("list_services", params={"tags": "a,b/c"}, status=400)
    api.call("get_service", "none", status=404)
    api.call("get_acl_of_consumer", "bob", "none", status=404)
    api.call("delete_service", "shop", status=400)
    api.call("update_service", "shop", body={}, headers={"If-Match": '"other"'}, status=412)
    api.call(
        "get_service", "shop", headers={"If-None-Match": api.send("get_service", "shop").headers["ETag"]}, status=304
    )
    api.call("get_openapi", address=guarded, status=401)


def check_declarative(api: Api, address: str, token: str) -> None:
    node = {"address": address, "headers": {"Authorization": f"Bearer {token}"}}
    text = {"config": '{"_format_version": "3.0", "services": [{"host": "a.test"}]}'}
    api.call("replace_config", body=text, **node)
    api.call("replace_config", body=text, params={"check_hash": "true"}, status=304, **node)
    invalid = {"_format_version": "3.0", "services": [{}]}
    api.call("replace_config", body=invalid, params={"flatten_errors": "true"}, status=400, **node)
    api.call("create_service", body={"host": "a"}, status=405, **node)
    api.call("get_config", **node)
    api.call("get_status", params={"unit": "b"}, address=address, headers={"Kong-Admin-Token": token})


def check_others(api: Api) -> None:
    """Calls the operations that need no entities."""
    api.call("validate_entity", "services", body={"host": "a"})
    keys = {
        "get_kind_schema": "routes",
        "get_vault_schema": "env",
        "get_filter_schema": "a",
        "list_tagged": "a",
        "get_entity_cache_entry": "a",
        "delete_entity_cache_entry": "a",
        "set_log_level": "warn",
        "set_cluster_log_level": "warn",
    }
    for name, key in keys.items():
        api.call(name, key)
    weights = {"name": "shares", "epoch": 1, "weights": {"retired": 1}}
    api.session.post(f"http://{api.address}/strict_weights", json=weights, timeout=60).raise_for_status()
    api.call("reclaim_strict_limits", status=409)
    api.call("remove_node", "retired")
    api.call("get_status")
    for name in sorted(api.uncalled - {"leave_cluster"}):
        if "{" not in api.operations[name][1]:
            api.call(name)
    api.call("leave_cluster", body={"node_id": api.call("get_cluster")["self"]})


def main() -> None:
    admin, proxy, strict, declarative, token = sys.argv[1:]
    api = Api(admin)
    api.problems += [str(error)[:500] for error in OpenAPIV31SpecValidator(api.document).iter_errors()]
    check_paths(api)
    check_plugins(api)
    Entities(api).check_all()
    check_groups(api)
    check_traffic(api, proxy)
    check_acme(api)
    check_history(api)
    check_rollouts(api)
    check_tokens(api)
    check_errors(api, declarative)
    check_declarative(api, declarative, token)
    api.call("reclaim_strict_limits", address=strict)
    check_others(api)
    api.problems += [f"{name} was not called" for name in sorted(api.uncalled)]
    print(json.dumps({"operations": len(api.operations), "problems": api.problems}))


main()
