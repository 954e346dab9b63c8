"""Writes certificates and revocation lists field by field, because libraries refuse to write faulty ones."""

import functools
import ssl
import time
from dataclasses import dataclass, field

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, padding, rsa

NULL = b"\x05\x00"
TRUE = b"\x01\x01\xff"
CN, ORGANIZATION, EMAIL = "2.5.4.3", "2.5.4.10", "1.2.840.113549.1.9.1"
KEY_ID, USAGE, NAMES, BASIC, CONSTRAINTS, LISTS, ISSUER_ID, PURPOSES = (
    f"2.5.29.{number}" for number in (14, 15, 17, 19, 30, 31, 35, 37)
)
# The ends of the identifiers of signatures with ECDSA and with RSA.
HASHES = {"SHA1": ("1", 5), "SHA224": ("3.1", 14), "SHA256": ("3.2", 11), "SHA384": ("3.3", 12), "SHA512": ("3.4", 13)}


def value(tag, *parts):
    content = b"".join(parts)
    size = len(content)
    length = bytes([size]) if size < 128 else bytes([0x81, size]) if size < 256 else b"\x82" + size.to_bytes(2)
    return bytes([tag]) + length + content


def sequence(*parts):
    return value(0x30, *parts)


def integer(number, tag=2):
    return value(tag, number.to_bytes(number.bit_length() // 8 + 1, signed=True))


def oid(dotted):
    first, second, *rest = map(int, dotted.split("."))
    content = []
    for number in [40 * first + second, *rest]:
        content += [0x80 | (number >> shift) & 0x7F for shift in (21, 14, 7) if number >> shift] + [number & 0x7F]
    return value(6, bytes(content))


def bits(*positions, tag=3):
    return value(tag, bytes([7 - max(positions), sum(0x80 >> position for position in positions)]))


def date(hours, form="%y%m%d%H%M%SZ"):
    """Returns the time that is so many hours ahead."""
    return value(0x18 if "%Y" in form else 0x17, time.strftime(form, time.gmtime(time.time() + hours * 3600)).encode())


def name(attributes):
    """A value is a text, or already encoded."""
    values = {kind: value(12, text.encode()) if isinstance(text, str) else text for kind, text in attributes.items()}
    return sequence(*(value(0x31, sequence(oid(kind), text)) for kind, text in values.items()))


def extension(kind, content, is_critical=False):
    return sequence(oid(kind), TRUE if is_critical else b"", value(4, content))


@functools.cache
def key_of(kind, _owner):
    if kind.startswith("RSA"):
        return rsa.generate_private_key(65537, int(kind[3:]))
    if kind.startswith("SECP"):
        return ec.generate_private_key(getattr(ec, kind)())
    return {"Ed25519": ed25519.Ed25519PrivateKey, "Ed448": ed448.Ed448PrivateKey}[kind].generate()


@dataclass
class Certificate:
    subject: dict
    # Certificates with the same owner and kind of key have the same key.
    owner: str
    issuer: Certificate | None = None
    key_kind: str = "SECP256R1"
    version: int = 3
    serial: int = 7
    start: bytes = date(-48)
    end: bytes = date(48)
    # The content by identifier. None leaves out a key identifier.
    extensions: dict = field(default_factory=dict)
    critical: tuple = ()
    repeated: tuple = ()
    issuer_name: dict | None = None
    digest: str = "SHA256"
    # For RSA-PSS, the stated and the real length of the salt.
    salts: tuple | None = None
    is_forged: bool = False

    @property
    def key(self):
        return key_of(self.key_kind, self.owner)

    @property
    def key_pem(self):
        form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        return self.key.private_bytes(*form).decode()

    @functools.cached_property
    def pem(self):
        issuer = self.issuer or self
        ids = {KEY_ID: value(4, self.owner.encode()), ISSUER_ID: sequence(value(0x80, issuer.owner.encode()))}
        contents = ids | self.extensions
        kinds = [kind for kind in [*contents, *self.repeated] if contents.get(kind)]
        extensions = [extension(kind, contents[kind], kind in self.critical) for kind in kinds]
        form = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        algorithm, arguments = issuer.algorithm(self.digest, self.salts)
        content = sequence(
            value(0xA0, integer(2)) if self.version == 3 else b"",
            integer(self.serial),
            algorithm,
            name(self.issuer_name or issuer.subject),
            sequence(self.start, self.end),
            name(self.subject),
            self.key.public_key().public_bytes(*form),
            value(0xA3, sequence(*extensions)) if self.version == 3 and extensions else b"",
        )
        signature = issuer.key.sign(b"other" if self.is_forged else content, *arguments)
        return ssl.DER_cert_to_PEM_cert(sequence(content, algorithm, value(3, b"\0", signature)))

    def revocation_list(self, start, end, entries, extensions):
        algorithm, arguments = self.algorithm("SHA256", None)
        revoked = sequence(*entries) if entries else b""
        further = value(0xA0, sequence(*extensions))
        content = sequence(integer(1), algorithm, name(self.subject), start, end, revoked, further)
        return sequence(content, algorithm, value(3, b"\0", self.key.sign(content, *arguments)))

    def algorithm(self, digest, salts):
        """Returns the identifier of a signature with this certificate's key, and the arguments of `sign`."""
        if self.key_kind.startswith("Ed"):
            return sequence(oid("1.3.101.112" if self.key_kind == "Ed25519" else "1.3.101.113")), []
        function = getattr(hashes, digest)()
        if self.key_kind.startswith("SECP"):
            return sequence(oid(f"1.2.840.10045.4.{HASHES[digest][0]}")), [ec.ECDSA(function)]
        if not salts:
            return sequence(oid(f"1.2.840.113549.1.1.{HASHES[digest][1]}"), NULL), [padding.PKCS1v15(), function]
        sha256 = sequence(oid("2.16.840.1.101.3.4.2.1"), NULL)
        mask = sequence(oid("1.2.840.113549.1.1.8"), sha256)
        parameters = sequence(value(0xA0, sha256), value(0xA1, mask), value(0xA2, integer(salts[0])))
        arguments = [padding.PSS(padding.MGF1(hashes.SHA256()), salts[1]), hashes.SHA256()]
        return sequence(oid("1.2.840.113549.1.1.10"), parameters), arguments
