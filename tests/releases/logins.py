"""A provider of OpenID Connect, and the logins whose sessions record_whole.py records."""

import base64
import contextlib
import hmac
import json
import subprocess
import time
from urllib.parse import parse_qsl, urlsplit

from kit.calls import Endpoint
from kit.processes import WAIT_S
from kit.services.threaded import Server
from record import PG_HOST

# tests/node/storage/releases/whole.rs has the same address.
PROVIDER = (PG_HOST, 15433)
ISSUER = f"http://{PROVIDER[0]}:{PROVIDER[1]}"
DAY_S = 86_400


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*words, text=""):
    return subprocess.run(["openssl", *words], input=text.encode(), check=True, capture_output=True).stdout


@contextlib.contextmanager
def provider(key):
    """Runs a provider of OpenID Connect, whose code is the nonce of a login."""
    openssl("genrsa", "-out", key, "2048")
    modulus = bytes.fromhex(openssl("rsa", "-in", key, "-noout", "-modulus").decode().split("=")[1])

    def respond(visit):
        if visit.command == "POST":
            form = dict(parse_qsl(visit.body.decode()))
            tokens = {"id_token": token(key, "JWT", nonce=form["code"]), "access_token": token(key, "at+jwt")}
            visit.reply(tokens | {"token_type": "Bearer", "expires_in": DAY_S})
        elif visit.path == "/jwks_uri":
            visit.reply({"keys": [{"kty": "RSA", "kid": "first", "alg": "RS256", "e": "AQAB", "n": encode(modulus)}]})
        else:
            urls = {name: f"{ISSUER}/{name}" for name in ("jwks_uri", "authorization_endpoint", "token_endpoint")}
            visit.reply({"issuer": ISSUER} | urls)

    with contextlib.closing(Server(*PROVIDER, respond)):
        yield


def token(key, purpose, sub="ann", **claims):
    claims |= {"iss": ISSUER, "sub": sub, "aud": "app", "iat": int(time.time()), "exp": int(time.time()) + DAY_S}
    header = {"alg": "RS256", "kid": "first", "typ": purpose}
    message = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
    return f"{message}.{encode(openssl('dgst', '-sha256', '-sign', key, text=message))}"


def browse(node, method, path, cookie="", **headers):
    """Returns the arguments of the redirect, and the cookies that the response sets."""
    response = Endpoint("127.0.0.1", node.proxy, WAIT_S).call(method, path, {"Cookie": cookie} | headers)
    assert response.status < 400, (path, response.status)
    cookies = [line.split(";")[0] for line in response.headers.get_all("Set-Cookie", [])]
    arguments = dict(parse_qsl(urlsplit(response.headers.get("Location", "")).query))
    return arguments, "; ".join(cookie for cookie in cookies if not cookie.endswith("="))


def log_in(node):
    login, cookie = browse(node, "GET", "/app")
    return browse(node, "GET", f"/app/back?state={login['state']}&code={login['nonce']}", cookie)[1]


def create_sessions(node):
    """Returns the cookie of a session that the node keeps, and that of one after its logout."""
    node.create("/routes", name="app", paths=["/app"])
    client = {"issuer": ISSUER, "client_id": ["app"], "client_secret": ["secret"], "audience_required": ["app"]}
    login = {"redirect_uri": ["http://a.test/app/back"], "login_action": "redirect", "logout_uri_suffix": "/logout"}
    methods = {"auth_methods": ["authorization_code", "session", "bearer"], "session_storage": "memcached"}
    node.create("/routes/app/plugins", name="openid-connect", config=client | login | methods)

    ended = log_in(node)
    browse(node, "POST", "/app/logout", ended)
    return log_in(node), ended


def create_routes_with_sessions(node, plugins):
    """Creates routes that respond with 200. `plugins` has the further plugins of each route."""
    shared = {"session": {"secret": "secret"}, "request-termination": {"status_code": 200, "message": "ok"}}
    for route, own in plugins.items():
        node.create("/routes", name=route, paths=[f"/{route}"])
        for name, config in (own | shared).items():
            node.create(f"/routes/{route}/plugins", name=name, config=config)


def create_session_with_groups(node, key):
    """Returns a cookie of `session`. The route `staff` admits it only because of the group that its login had."""
    login = {"issuer": ISSUER, "auth_methods": ["bearer"], "audience_required": ["app"]}
    claims = {"consumer_claim": ["sub"], "authenticated_groups_claim": ["groups"]}
    plugins = {
        "login": {"openid-connect": login | claims},
        "staff": {"acl": {"allow": ["staff"], "always_use_authenticated_groups": True}},
    }
    create_routes_with_sessions(node, plugins)
    return browse(node, "GET", "/login", Authorization=f"Bearer {token(key, 'at+jwt', groups=['staff'])}")[1]


def create_sessions_with_users(node):
    """Returns two cookies of `session` for one consumer, and blocks the user of the second one."""
    node.create("/consumers/ann/jwt", key="app", secret="secret")
    create_routes_with_sessions(node, {"jwt": {"jwt": {}}, "users": {}})

    def log_in_as(user):
        parts = ({"alg": "HS256", "typ": "JWT"}, {"iss": "app", "sub": user})
        message = ".".join(encode(json.dumps(part).encode()) for part in parts)
        signature = encode(hmac.digest(b"secret", message.encode(), "sha256"))
        return browse(node, "GET", "/jwt", Authorization=f"Bearer {message}.{signature}")[1]

    cookies = log_in_as("alice"), log_in_as("mallory")
    node.create("/blocks", subject="mallory")
    return cookies
