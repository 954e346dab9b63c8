"""Makes keys, and tokens with PyJWT.

Arguments: the form of public keys (see KEY_FORMS), then algorithms. Prints for each algorithm a credential for the Admin
API and tokens for it.
"""

import json
import secrets
import sys
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

CURVES = {"ES256": ec.SECP256R1(), "ES384": ec.SECP384R1(), "ES512": ec.SECP521R1()}


def as_pem(key: Any, _algorithm: str) -> str:
    return str(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode())


def as_jwk(key: Any, algorithm: str) -> str:
    return str(jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key()))


def as_certificate(key: Any, algorithm: str) -> str:
    name, now = x509.Name.from_rfc4514_string("CN=issuer.test"), datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now)
    return builder.sign(key, None if algorithm == "EdDSA" else hashes.SHA256()).public_bytes(Encoding.PEM).decode()


# Each function gets a private key and its algorithm, and returns the text for `rsa_public_key`.
KEY_FORMS: dict[str, Callable[[Any, str], str]] = {"pem": as_pem, "jwk": as_jwk, "certificate": as_certificate}


def new_key(algorithm: str) -> Any:
    if algorithm.startswith("HS"):
        return secrets.token_hex(32)
    if algorithm in CURVES:
        return ec.generate_private_key(CURVES[algorithm])
    if algorithm == "EdDSA":
        return ed25519.Ed25519PrivateKey.generate()
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def case(form: str, algorithm: str) -> dict[str, Any]:
    key, issuer, now = new_key(algorithm), f"{form}-{algorithm}", int(time.time())
    material = {"secret": key} if isinstance(key, str) else {"rsa_public_key": KEY_FORMS[form](key, algorithm)}
    claims = {"iss": issuer, "name": "Zo\u00eb", "nbf": now - 60, "exp": now + 3600}
    return {
        "credential": {"key": issuer, "algorithm": algorithm, **material},
        "valid": jwt.encode(claims, key, algorithm, headers={"kid": "1"}),
        "expired": jwt.encode({**claims, "exp": now - 30}, key, algorithm),
        "other key": jwt.encode(claims, new_key(algorithm), algorithm),
        "unsigned": jwt.encode(claims, "", "none"),
    }


print(json.dumps([case(sys.argv[1], algorithm) for algorithm in sys.argv[2:]]))
