"""A JSON API through which a customer lists, creates and revokes its own API keys, and reads its usage.

It runs behind a route with `key-auth`. docs/recipes/self-service-keys.md sets it up. Environment variables:

    ADMIN_TOKEN     a token with the role `consumers` and the scope `--tag self-service`
    GATEWAY_SECRET  the value that the gateway sends in `X-Gateway-Secret`
    ADMIN_URL       the Admin API, by default http://127.0.0.1:8001
"""

import hmac
import json
import os
import re
import threading
import urllib.error
import urllib.request
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]

ADMIN_URL = os.environ.get("ADMIN_URL", "http://127.0.0.1:8001")
ADMIN_TOKEN = os.environ["ADMIN_TOKEN"]
GATEWAY_SECRET = os.environ["GATEWAY_SECRET"]
LISTEN = ("127.0.0.1", 3001)

SCOPE_TAG = "self-service"
NAME_PREFIX = "name:"
MAX_KEYS = 5
MAX_BODY_BYTES = 1024
TIMEOUT_S = 5
# A new key expires this much earlier than the calling key, which covers the time between the read and the write.
EXPIRY_MARGIN_S = 2 * TIMEOUT_S

# A name becomes part of a tag, and tags cannot contain `,` or `/`.
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9 ._-]{0,63}")
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
USAGE_FIELDS = ("unit", "period", "limit", "credit", "counted", "used", "remaining", "window_end")

# Held from the count of a customer's keys until the write, so that parallel requests cannot exceed MAX_KEYS.
creation_lock = threading.Lock()
# Ignores `http_proxy`, so that the token goes only to the Admin API.
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Refusal(Exception):
    """An error whose message the customer may see."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass
class Caller:
    consumer_id: str
    key: Json
    """The key that authenticated the request."""


def admin(method: str, path: str, body: Json | None = None) -> Json:
    headers = {"Kong-Admin-Token": ADMIN_TOKEN, "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(ADMIN_URL + path, data, headers, method=method)
    with opener.open(request, timeout=TIMEOUT_S) as response:
        result: Json = json.loads(response.read() or "{}")
    return result


def find_key(consumer_id: str, key_id: str) -> Json | None:
    """Returns a key if it belongs to this consumer and is in the token's scope."""
    # Only IDs may enter the path: the Admin API would also accept a username or the key itself.
    if not (UUID.fullmatch(consumer_id) and UUID.fullmatch(key_id)):
        return None

    try:
        return admin("GET", f"/consumers/{consumer_id}/key-auth/{key_id}")
    except urllib.error.HTTPError as error:
        if error.code == HTTPStatus.NOT_FOUND:
            return None
        raise


def keys_of(caller: Caller) -> list[Json]:
    keys: list[Json] = admin("GET", f"/consumers/{caller.consumer_id}/key-auth?size=1000")["data"]
    return keys


def permissions(key: Json) -> set[str]:
    """Returns the tags of a key that a plugin's condition may test."""
    return {tag for tag in key["tags"] or [] if tag != SCOPE_TAG and not tag.startswith(NAME_PREFIX)}


def describe(key: Json) -> Json:
    """Leaves out the field `key`, which is the secret itself if the key is not hashed."""
    names = [tag.removeprefix(NAME_PREFIX) for tag in key["tags"] or [] if tag.startswith(NAME_PREFIX)]
    return {
        "id": key["id"],
        "name": names[0] if names else None,
        "permissions": sorted(permissions(key)),
        "key_hint": key.get("key_hint"),
        "ttl": key["ttl"],
        "created_at": key["created_at"],
        "last_used_at": key["last_used_at"],
    }


def create_key(caller: Caller, body: object) -> Json:
    name = body.get("name") if isinstance(body, dict) and len(body) == 1 else None
    if not isinstance(name, str) or not NAME.fullmatch(name):
        message = "send only a name, of up to 64 letters, digits, spaces, dots, hyphens and underscores"
        raise Refusal(HTTPStatus.BAD_REQUEST, message)

    # A tag can grant or restrict, so only an exact copy is sure to permit no more than the calling key.
    tags = [SCOPE_TAG, NAME_PREFIX + name, *sorted(permissions(caller.key))]
    fields: Json = {"hash_key": True, "tags": tags}
    if caller.key["ttl"] is not None:
        fields["ttl"] = caller.key["ttl"] - EXPIRY_MARGIN_S
        # The Admin API would read a `ttl` of 0 as "never expires".
        if fields["ttl"] <= 0:
            raise Refusal(HTTPStatus.FORBIDDEN, "this key is about to expire")

    with creation_lock:
        if len(keys_of(caller)) >= MAX_KEYS:
            raise Refusal(HTTPStatus.CONFLICT, f"you can have {MAX_KEYS} keys; revoke one first")
        key = admin("POST", f"/consumers/{caller.consumer_id}/key-auth", fields)
    return describe(key) | {"key": key["key"]}


def revoke_key(caller: Caller, key_id: str) -> None:
    key = find_key(caller.consumer_id, key_id)
    if key is None:
        raise Refusal(HTTPStatus.NOT_FOUND, "you have no key with this id")
    if key["id"] == caller.key["id"]:
        raise Refusal(HTTPStatus.CONFLICT, "a key cannot revoke itself; use another key")
    if not permissions(caller.key) <= permissions(key):
        raise Refusal(HTTPStatus.FORBIDDEN, "this key cannot revoke a key with other permissions")

    admin("DELETE", f"/consumers/{caller.consumer_id}/key-auth/{key['id']}")


def usage_of(caller: Caller) -> list[Json]:
    counters = admin("GET", f"/consumers/{caller.consumer_id}/usage")["data"]
    enforced = [counter for counter in counters if not counter["shadow"]]
    return [{field: counter[field] for field in USAGE_FIELDS} for counter in enforced]


class Handler(BaseHTTPRequestHandler):
    timeout = TIMEOUT_S

    def identify(self) -> Caller:
        secret = self.headers.get("X-Gateway-Secret", "")
        if not secret or not hmac.compare_digest(secret.encode(), GATEWAY_SECRET.encode()):
            raise Refusal(HTTPStatus.FORBIDDEN, "call this API through the gateway")

        consumer_id = self.headers.get("X-Consumer-ID", "")
        key = find_key(consumer_id, self.headers.get("X-Credential-Identifier", ""))
        if key is None:
            raise Refusal(HTTPStatus.FORBIDDEN, "this key cannot manage the account")
        return Caller(consumer_id, key)

    def read_json(self) -> object:
        try:
            length = int(self.headers.get("Content-Length", ""))
            if 0 <= length <= MAX_BODY_BYTES:
                return json.loads(self.rfile.read(length))
        except ValueError, RecursionError:
            pass
        raise Refusal(HTTPStatus.BAD_REQUEST, f"send JSON of up to {MAX_BODY_BYTES} bytes, with Content-Length")

    def dispatch(self) -> tuple[HTTPStatus, Json | None]:
        caller = self.identify()
        match self.command, self.path.partition("?")[0].split("/")[1:]:
            case "GET", ["account", "keys"]:
                return HTTPStatus.OK, {"data": [describe(key) for key in keys_of(caller)]}
            case "POST", ["account", "keys"]:
                return HTTPStatus.CREATED, create_key(caller, self.read_json())
            case "DELETE", ["account", "keys", key_id]:
                revoke_key(caller, key_id)
                return HTTPStatus.NO_CONTENT, None
            case "GET", ["account", "usage"]:
                return HTTPStatus.OK, {"data": usage_of(caller)}
        raise Refusal(HTTPStatus.NOT_FOUND, "no such operation")

    def respond(self) -> None:
        try:
            status, result = self.dispatch()
        except Refusal as refusal:
            status, result = refusal.status, {"message": str(refusal)}
        except OSError as error:
            self.log_error("request failed: %s", error)
            status, result = HTTPStatus.BAD_GATEWAY, {"message": "the account is unavailable; try again later"}

        self.send_response(status)
        self.send_header("Cache-Control", "no-store")
        body = b"" if result is None else json.dumps(result).encode() + b"\n"
        if body:
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_DELETE = respond


if __name__ == "__main__":
    ThreadingHTTPServer(LISTEN, Handler).serve_forever()
