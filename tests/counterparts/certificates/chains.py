"""Compares the verdicts of a node about generated chains with those of `openssl verify`, in the current folder.

`write SEED COUNT` creates the files, of which the node must trust `trusted.pem`. `compare PROGRAM` prints the result.
"""

import contextlib
import json
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
from collections import Counter, defaultdict
from pathlib import Path

import gateway
import variations

NOT_STORED = "ca_certificates takes only current certificates with CA:TRUE"
LUA = """
local header = kong.request.get_header
if header("port") then
  local socket = ngx.socket.tcp()
  assert(socket:connect("127.0.0.1", tonumber(header("port"))))
  return kong.response.exit(socket:sslhandshake(nil, header("host"), true) and 200 or 502)
end
local certificate = require("resty.evp").Cert:new(require("pl.file").read(header("leaf")))
return kong.response.exit(certificate and certificate:verify_trust(header("bundle")) and 200 or 502)
"""


class Presenter(socketserver.BaseRequestHandler):
    """Presents the current chain as a server of HTTPS, or as PostgreSQL up to its first reply."""

    def handle(self):
        reply = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        with contextlib.suppress(OSError):
            if self.request.recv(1, socket.MSG_PEEK) == b"\0":
                self.request.recv(8, socket.MSG_WAITALL)
                self.request.sendall(b"S")
                error = b"SFATAL\0C28000\0Mthe login has arrived\0\0"
                reply = b"E" + (len(error) + 4).to_bytes(4) + error
            with self.server.context.wrap_socket(self.request, server_side=True) as stream:
                stream.recv(65536)
                stream.sendall(reply)


def write(seed, count):
    cases = []
    for number, (titles, chain) in enumerate(variations.generate(int(seed), int(count))):
        sent = "".join(certificate.pem for certificate in chain.sent)
        trusted = [certificate.pem for certificate in chain.trusted]
        Path(f"{number}.pem").write_text(chain.leaf.pem + sent + chain.leaf.key_pem)
        Path(f"{number}.leaf").write_text(chain.leaf.pem)
        Path(f"{number}.trusted").write_text("".join(trusted))
        Path(f"{number}.bundle").write_text("".join(trusted) + sent)
        cases.append({"titles": titles, "host": chain.host, "depth": chain.depth, "trusted": trusted})
    Path("trusted.pem").write_text("".join(pem for case in cases for pem in case["trusted"]))
    Path("cases.json").write_text(json.dumps(cases))


def openssl(number, trusted, *options):
    files = ["-trusted", f"{number}.{trusted}", "-untrusted", f"{number}.pem", f"{number}.pem"]
    # A chain ends at its first trusted certificate. If that is the leaf, OpenSSL would still check the issuers it finds.
    leaf = Path(f"{number}.leaf")
    if "-partial_chain" in options and leaf.read_text() in Path(f"{number}.{trusted}").read_text():
        files = ["-trusted", leaf, leaf]
    return subprocess.run(["openssl", "verify", *options, *files], capture_output=True, check=False).returncode == 0


def is_served(path, **headers):
    status, body = gateway.request("NODE_PROXY", path, headers)
    assert status in (200, 502), body
    return status == 200


def upstream(number, case, port, authorities):
    options = {"tls_verify": True, "tls_verify_depth": case["depth"], "ca_certificates": authorities}
    service = gateway.create("/services", url=f"https://127.0.0.1:{port}", retries=0, **options)
    gateway.create(f"/services/{service}/routes", paths=[f"/upstream/{number}/"], preserve_host=True)
    return is_served(f"/upstream/{number}/", host=case["host"])


def postgres(number, case, port, program):
    url = f"postgres://a@{case['host']}:{port}/a?hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={number}.trusted"
    settings = {
        "TIDEGATE_DATABASE": "postgres",
        "TIDEGATE_PREFIX": "prefix",
        "TIDEGATE_PG_TIMEOUT": "60000",
        "DATABASE_URL": url,
    }
    errors = subprocess.run([program, "migrations", "status"], env=settings, capture_output=True, check=False).stderr
    assert b"the login has arrived" in errors or b"invalid peer certificate" in errors, errors
    return b"the login has arrived" in errors


def admin(number):
    with contextlib.suppress(ssl.SSLError, ConnectionError):
        return gateway.request("NODE_ADMIN_TLS", "/consumers", identity=f"{number}.pem")[0] == 200
    return False


def mtls(number, authorities):
    if authorities:
        gateway.protect(f"/mtls/{number}/", authorities)
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            return gateway.is_admitted(f"/mtls/{number}/", f"{number}.pem")
    return False


def verdicts(number, case, port, program):
    """Yields each use with the verdicts of OpenSSL and of the node, and the reason that allows a refusal."""
    name_option = "-verify_ip" if case["host"][0].isdigit() else "-verify_hostname"
    as_server = openssl(number, "trusted", "-partial_chain", "-purpose", "sslserver", name_option, case["host"])
    as_client = openssl(number, "trusted", "-partial_chain", "-purpose", "sslclient")
    from_root = openssl(number, "trusted", "-purpose", "sslclient")
    reason = variations.stricter_reason(case["titles"])

    replies = [gateway.post("/ca_certificates", cert=pem) for pem in case["trusted"]]
    stored = [json.loads(body)["id"] for status, body in replies if status == 201]
    is_stored = len(stored) == len(replies)
    files = {"leaf": str(Path(f"{number}.pem").resolve()), "bundle": str(Path(f"{number}.bundle").resolve())}

    yield "upstream", as_server, upstream(number, case, port, stored if is_stored else None), reason
    yield "PostgreSQL", as_server, postgres(number, case, port, program), reason
    yield "Admin API", as_client, admin(number), reason
    yield "mtls-auth", from_root, mtls(number, stored), reason if is_stored else NOT_STORED
    yield "Lua sslhandshake", as_server, is_served("/lua", host=case["host"], port=port), reason
    yield "Lua verify_trust", openssl(number, "bundle", "-partial_chain"), is_served("/lua", **files), reason


def compare(program):
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Presenter)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    route = gateway.create("/routes", paths=["/lua"])
    gateway.create(f"/routes/{route}/plugins", name="pre-function", config={"access": [LUA]})

    counts = defaultdict(Counter)
    faults = []
    for number, case in enumerate(json.loads(Path("cases.json").read_text())):
        server.context = gateway.tls(ssl.PROTOCOL_TLS_SERVER, f"{number}.pem")
        for use, expected, found, reason in verdicts(number, case, server.server_address[1], program):
            if found == expected:
                outcome = "both accept" if found else "both refuse"
            elif expected and reason:
                outcome = f"stricter: {reason}"
            else:
                outcome = "wrongly accepted" if found else "wrongly refused"
                faults.append(f"{number} {case['titles']}: {outcome} by {use}")
            counts[use][outcome] += 1
    return {"counts": counts, "faults": faults}


print(json.dumps({"write": write, "compare": compare}[sys.argv[1]](*sys.argv[2:])))
