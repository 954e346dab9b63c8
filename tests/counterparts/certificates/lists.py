"""Serves revocation lists to `mtls-auth`, and prints the wrong verdicts. `openssl verify` confirms those of STRICT."""

import http.server
import json
import ssl
import subprocess
import threading
from pathlib import Path

import gateway
from der import BASIC, CN, LISTS, NULL, TRUE, Certificate, bits, date, extension, integer, sequence, value

FRESHEST = "2.5.29.46"
ROOT = Certificate({CN: "root"}, "root", extensions={BASIC: sequence(TRUE)})
REVOKED, HELD, RELEASED = (
    sequence(integer(7), date(-9), sequence(extension("2.5.29.21", integer(reason, 10)))) for reason in (1, 6, 8)
)
ODD_ENTRY = sequence(integer(8), date(-9), sequence(extension("1.2.3", NULL, True)))

# The complete list, the delta list, who names the latter, and whether the client passes by default and with STRICT.
# OpenSSL ignores a delta list that it cannot use, so it is not asked where only STRICT refuses for such a list.
CASES = {
    "current": ({}, None, None, True, True),
    "ahead": ({"start": 2}, None, None, True, False),
    "ahead and revoked": ({"start": 2, "entries": [REVOKED]}, None, None, False, False),
    "critical entry": ({"entries": [ODD_ENTRY]}, None, None, True, False),
    "some reasons": ({"reasons": bits(1, tag=0x81)}, None, None, True, False),
    "empty delta": ({}, {}, "list", True, True),
    "revoked in the delta": ({}, {"entries": [REVOKED]}, "list", False, False),
    "revoked in the certificate's delta": ({}, {"entries": [REVOKED]}, "certificate", False, False),
    "revoked before the delta": ({"entries": [REVOKED]}, {}, "list", False, False),
    "released by the delta": ({"entries": [HELD]}, {"entries": [RELEASED]}, "list", True, True),
    "held after the delta": ({"entries": [HELD], "number": 9}, {"entries": [RELEASED]}, "list", False, False),
    "delta away": ({}, None, "list", True, False),
    "delta ahead": ({}, {"start": 2}, "list", True, False),
    "delta outdated": ({}, {"end": -1}, "list", True, False),
    "delta of a newer list": ({}, {"base": 6}, "list", True, False),
    "delta that is none": ({}, {"base": None}, "list", True, False),
}


def points(url, reasons=b""):
    return sequence(sequence(value(0xA0, value(0xA0, value(0x86, url.encode()))), reasons))


def write_list(file, number=5, start=-2, end=24, entries=(), base=None, delta=None):
    extensions = [extension("2.5.29.20", integer(number))]
    if base:
        extensions.append(extension("2.5.29.27", integer(base), True))
    if delta:
        extensions.append(extension(FRESHEST, delta))
    der = ROOT.revocation_list(date(start), date(end), entries, extensions)
    Path(file).write_text(ssl.DER_cert_to_PEM_cert(der).replace("CERTIFICATE", "X509 CRL"))
    return ["-CRLfile", file]


def faults():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    Path("root.pem").write_text(ROOT.pem)
    authorities = [gateway.create("/ca_certificates", cert=ROOT.pem)]
    gateway.protect("/default", authorities)
    gateway.protect("/strict", authorities, revocation_check_mode="STRICT")

    for number, (title, (whole, delta, named_by, by_default, if_strict)) in enumerate(CASES.items()):
        url = f"http://127.0.0.1:{server.server_port}/{number}"
        named = {named_by: points(f"{url}.delta")}
        extensions = {LISTS: points(f"{url}.crl", whole.pop("reasons", b"")), FRESHEST: named.get("certificate")}
        client = Certificate({CN: "ann"}, "ann", ROOT, extensions=extensions)
        Path("ann.pem").write_text(client.pem + client.key_pem)
        files = write_list(f"{number}.crl", delta=named.get("list"), **whole)
        if delta is not None:
            files += write_list(f"{number}.delta", **{"number": 7, "base": 5} | delta)

        if not named_by or by_default == if_strict:
            command = ["openssl", "verify", "-crl_check", "-use_deltas", "-trusted", "root.pem", *files, "ann.pem"]
            assert (subprocess.run(command, capture_output=True, check=False).returncode == 0) == if_strict, title
        for path, expected in [("/strict", if_strict), ("/default", by_default)]:
            if gateway.is_admitted(path, "ann.pem") != expected:
                yield f"{title}: {path}"


print(json.dumps(list(faults())))
