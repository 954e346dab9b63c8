"""Records all that a node of a release stores after use, and what the release answers from it."""

import base64
import contextlib
import http.client
import http.server
import json
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from launcher import WAIT_S, free_port
from record import HERE, PG_HOST, PG_PORT, Node, call, compress, dump, postgres

# tests/node/storage/releases/whole.rs has the same address.
PROVIDER = (PG_HOST, 15433)
ISSUER = f"http://{PROVIDER[0]}:{PROVIDER[1]}"
SETTINGS = {"region": "fra", "cluster_secret": "the secret of the samples of releases"}
DAY_S = 86_400
# A crash may lose the counts and the usage of the last 5 s.
SAVED_WITHIN_S = 8


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*words, text=""):
    return subprocess.run(["openssl", *words], input=text.encode(), check=True, capture_output=True).stdout


@contextlib.contextmanager
def provider(key):
    """Runs a provider of OpenID Connect, whose code is the nonce of a login."""
    openssl("genrsa", "-out", key, "2048")
    modulus = bytes.fromhex(openssl("rsa", "-in", key, "-noout", "-modulus").decode().split("=")[1])

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            keys = [{"kty": "RSA", "kid": "first", "alg": "RS256", "e": "AQAB", "n": encode(modulus)}]
            urls = {name: f"{ISSUER}/{name}" for name in ("jwks_uri", "authorization_endpoint", "token_endpoint")}
            self.answer({"keys": keys} if self.path == "/jwks_uri" else {"issuer": ISSUER} | urls)

        def do_POST(self):
            form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
            tokens = {"id_token": token(key, "JWT", nonce=form["code"]), "access_token": token(key, "at+jwt")}
            self.answer(tokens | {"token_type": "Bearer", "expires_in": DAY_S})

        def answer(self, document):
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n")
            self.wfile.write(json.dumps(document).encode())

    with http.server.ThreadingHTTPServer(PROVIDER, Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield
        server.shutdown()


def token(key, purpose, **claims):
    claims |= {"iss": ISSUER, "sub": "ann", "aud": "app", "iat": int(time.time()), "exp": int(time.time()) + DAY_S}
    header = {"alg": "RS256", "kid": "first", "typ": purpose}
    message = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
    return f"{message}.{encode(openssl('dgst', '-sha256', '-sign', key, text=message))}"


def browse(node, method, path, cookie=""):
    """Returns the arguments of the redirect, and the cookies that the response sets."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.proxy, timeout=WAIT_S)) as connection:
        connection.request(method, path, headers={"Cookie": cookie})
        response = connection.getresponse()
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

    def read(self, path, *members, needs_prefix=False):
        return self.ask("admin", f"GET {path}", 200, members=members, needs_prefix=needs_prefix)


def ask_about_usage(talk, has_crashed):
    assert sum(key["last_used_at"] is not None for key in talk.read("/key-auths", "data")["data"]) == 2
    rows = talk.read("/usage/report?by=credential,region,hour", "data")["data"]
    assert sum(row["units"] for row in rows) == 24, rows
    assert len(talk.read("/consumers/ann/usage/credits", "data")["data"]) == 1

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


def ask_about_rollouts(talk, has_crashed):
    talk.read("/rollouts/running", "id", "changes", "stages")
    # A crash aborts the running rollout, soon after the next start. So does a new node on a restored database.
    still_open = ["draft"] if has_crashed else ["running", "draft"]
    for name in ("committed", "aborted", *still_open):
        shown = talk.read(f"/rollouts/{name}", "id", "state", "changes", "stages", needs_prefix=name == "running")
        assert shown["state"] == name
    talk.ask("admin", "POST /rollouts/aborted/commit", 409)
    for name in still_open:
        talk.ask("admin", f"POST /rollouts/{name}/commit", 200, needs_prefix=name == "running")
        talk.read(f"/routes/{name}", "id", "paths", needs_prefix=name == "running")


def record(node, work, folder, save_database, *, crashes):
    key = work / "provider.key"
    with provider(key), node.serving():
        create_plans(node)
        use_plans(node)
        kept, ended = create_sessions(node)
        tokens = create_tokens(node)
        node.create("/services", name="orders", url="http://127.0.0.1:9", tags=["team"])
        assert call(node.admin, "PATCH", "/services/orders", {"port": 10}, tokens["team"])[0] == 200

    with node.serving() as process:
        use_plans(node)
        create_rollouts(node)
        time.sleep(SAVED_WITHIN_S)
        if crashes:
            process.kill()

    for file in node.prefix.rglob("*"):
        if file.is_file():
            below = folder / "prefix" / file.parent.relative_to(node.prefix)
            below.mkdir(parents=True, exist_ok=True)
            compress(file, below)
    save_database()

    talk = Conversation(node)
    with node.serving():
        ask_about_usage(talk, crashes)
        bearer = {"Authorization": f"Bearer {token(key, 'at+jwt')}"}
        for headers, status in [({"Cookie": kept}, 503), ({"Cookie": ended}, 302), (bearer, 503)]:
            talk.ask("proxy", "GET /app", status, headers=headers, needs_prefix=True)
        ask_about_changes(talk, tokens)
        ask_about_rollouts(talk, crashes)

    steps = ",\n".join(json.dumps(step, ensure_ascii=False) for step in talk.steps)
    head = f'"recorded_at": {int(time.time())}, "settings": {json.dumps(SETTINGS)}'
    (folder / "answers.json").write_text(f'{{{head}, "steps": [\n{steps}\n]}}\n')


def main():
    if len(sys.argv) != 3:
        sys.exit("usage: record_whole.py PROGRAM RELEASE")
    program = Path(sys.argv[1]).resolve()
    folder = HERE / sys.argv[2] / "whole"
    folder.mkdir()
    settings = SETTINGS | {"cluster_listen": f"127.0.0.1:{free_port()}"}

    with tempfile.TemporaryDirectory() as name, postgres(work := Path(name)) as programs:
        record(Node(program, work / "embedded", **settings), work, folder / "embedded", lambda: None, crashes=True)

        node = Node(program, work / "postgres", database="postgres", pg_host=PG_HOST, pg_port=PG_PORT, **settings)
        node.run("migrations", "bootstrap")
        record(node, work, folder / "postgres", lambda: dump(programs, work, folder / "postgres"), crashes=False)


if __name__ == "__main__":
    main()
