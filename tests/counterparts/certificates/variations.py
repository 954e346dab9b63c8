"""Generates chains: a valid one of leaf, middle and root, with faults and with oddities that are valid."""

import random
from dataclasses import replace

from der import (
    BASIC,
    CN,
    CONSTRAINTS,
    EMAIL,
    ISSUER_ID,
    KEY_ID,
    LISTS,
    NAMES,
    NULL,
    ORGANIZATION,
    PURPOSES,
    TRUE,
    USAGE,
    Certificate,
    bits,
    date,
    integer,
    name,
    oid,
    sequence,
    value,
)

HOST = "api.corp.test"
NETSCAPE = "2.16.840.1.113730.1.1"
SERVER, CLIENT = oid("1.3.6.1.5.5.7.3.1"), oid("1.3.6.1.5.5.7.3.2")

# Why tidegate may refuse a chain that OpenSSL accepts, with the variations that cause it.
STRICTER = {
    "a weak or rare algorithm": ["SHA1", "SHA224", "RSA1024", "SECP256K1", "Ed448", "PSS with a long salt"],
    "more than nine intermediate certificates": ["ten authorities"],
    "an extension twice": ["an unknown extension twice"],
    "the obsolete purpose Server Gated Crypto in place of serverAuth": ["for gated servers"],
    "a wildcard that reaches beyond a name constraint": ["wildcard over an exclusion", "wildcard in the common name"],
    "a wildcard that is only part of a label": ["partial wildcard"],
}


class Chain:
    def __init__(self, number):
        # All subjects have it, so that the chains can share one file of trusted certificates.
        self.organization = {ORGANIZATION: f"c{number}"}
        self.host = HOST
        self.root = self.authority("root", None)
        self.middle = self.authority("middle", self.root)
        names = {NAMES: sequence(host(HOST))}
        self.leaf = Certificate(self.organization | {CN: "leaf"}, "leaf", self.middle, extensions=names)
        self.sent = [self.middle]
        self.trusted = [self.root]
        # None stands for the default of `tls_verify_depth`.
        self.depth = None

    def authority(self, owner, issuer):
        return Certificate(self.organization | {CN: owner}, owner, issuer, extensions={BASIC: sequence(TRUE)})


def host(text):
    return value(0x82, text.encode("latin-1"))


def address(*numbers):
    return value(0x87, bytes(numbers))


def fields(**values):
    return lambda certificate: vars(certificate).update(values)


def has(kind, content, is_critical=False):
    def change(certificate):
        certificate.extensions = certificate.extensions | {kind: content}
        certificate.critical += (kind,) * is_critical

    return change


def subject(kind, text):
    return lambda certificate: fields(subject=certificate.subject | {kind: text})(certificate)


def named(*names):
    return has(NAMES, sequence(*names))


def permits(base):
    return has(CONSTRAINTS, sequence(value(0xA0, sequence(base))), True)


def excludes(base):
    return has(CONSTRAINTS, sequence(value(0xA1, sequence(base))), True)


def both(*changes):
    def change(target):
        for each in changes:
            each(target)

    return change


def at(**changes):
    def change(chain):
        for role, each in changes.items():
            each(getattr(chain, role))

    return change


def lists(**roles):
    """Sets the certificates in `sent` or `trusted`."""

    def change(chain):
        for kind, names in roles.items():
            setattr(chain, kind, [getattr(chain, role) for role in names.split()])

    return change


def common_name(text):
    return both(has(NAMES, None), subject(CN, text))


def issuer_in_capitals(certificate):
    attributes = (certificate.issuer or certificate).subject
    certificate.issuer_name = attributes | {ORGANIZATION: value(19, f" {attributes[ORGANIZATION].upper()} ".encode())}


def direct(chain):
    chain.leaf.issuer = chain.root
    chain.sent = []


def self_signed(chain):
    chain.leaf.issuer = None
    chain.sent = []


def longer(count):
    def change(chain):
        chain.depth = 20
        for number in range(count):
            chain.leaf.issuer = chain.authority(f"lower {number}", chain.leaf.issuer)
            chain.sent.append(chain.leaf.issuer)

    return change


def new_key(chain):
    chain.leaf.issuer = replace(chain.middle, owner="new key", issuer=chain.middle)
    chain.sent.insert(0, chain.leaf.issuer)


def cross_signed(chain):
    old = replace(chain.authority("old root", None), end=date(-24))
    chain.sent.append(replace(chain.root, issuer=old))
    chain.trusted.append(old)


def only_cross_signed(chain):
    chain.trusted = [chain.authority("other root", None)]
    chain.sent.append(replace(chain.root, issuer=chain.trusted[0]))
    chain.depth = 2


def circle(chain):
    chain.sent.append(replace(chain.root, issuer=chain.middle))
    chain.trusted = [chain.authority("other root", None)]


def full_issuer_id(chain):
    parts = value(0x80, b"middle"), value(0xA1, value(0xA4, name(chain.root.subject))), integer(7, 0x82)
    has(ISSUER_ID, sequence(*parts))(chain.leaf)


PINNED = both(self_signed, lists(trusted="leaf"))
BY_ADDRESS = both(fields(host="127.0.0.1"), at(leaf=named(address(127, 0, 0, 1))))
CORP, PARTNER = permits(host("corp.test")), permits(host("partner.test"))
POLICY = has("2.5.29.32", sequence(sequence(oid("1.2.3"))), True)
PROXY = has("1.3.6.1.5.5.7.1.14", sequence(sequence(oid("1.3.6.1.5.5.7.21.1"))))
WITH_RSA = fields(key_kind="RSA2048")

# A chain has one of these shapes.
SHAPES = {
    "plain": both(),
    "direct": direct,
    "pinned": PINNED,
    "pinned authority": both(PINNED, at(leaf=has(BASIC, sequence(TRUE), True))),
    "leaf twice": lists(sent="leaf middle"),
    "root first": lists(sent="root middle"),
    "new key": new_key,
    "new key at path length 0": both(at(middle=has(BASIC, sequence(TRUE, integer(0)))), new_key),
    "cross-signed by an expired root": cross_signed,
    "only cross-signed": only_cross_signed,
    "expired middle first": lambda chain: chain.sent.insert(0, replace(chain.middle, end=date(-24))),
    "expired root first": lambda chain: chain.trusted.insert(0, replace(chain.root, end=date(-24))),
    "stranger first": lambda chain: chain.sent.insert(0, chain.authority("stranger", None)),
    "namesake of the root first": lambda chain: chain.trusted.insert(0, replace(chain.root, owner="namesake")),
    "middle and root trusted": lists(sent="", trusted="middle root"),
    "three authorities": longer(2),
}

OF_CHAINS = {
    "common name outside": at(middle=PARTNER, leaf=common_name(HOST)),
    "issued by a pinned server": both(direct, at(root=has(BASIC, sequence()))),
    "only the middle trusted": lists(trusted="middle"),
    "only the leaf trusted": lists(trusted="leaf"),
    "subject of the issuer": both(direct, at(leaf=both(subject(CN, "root"), has(ISSUER_ID, None)))),
    "wildcard": at(leaf=named(host("*.corp.test"))),
    "address": BY_ADDRESS,
    "version 1 for the host": at(leaf=both(common_name(HOST), fields(version=1))),
    "subject of the issuer, with key ids": both(direct, at(leaf=subject(CN, "root"))),
    "middle missing": lists(sent=""),
    "self-signed": self_signed,
    "circle": circle,
    "nine authorities": longer(8),
    "ten authorities": longer(9),
    "full issuer id": full_issuer_id,
    "other host": at(leaf=both(named(host("www.corp.test")), subject(CN, HOST))),
    "host in capitals": at(leaf=named(host(HOST.upper()))),
    "host with NUL": at(leaf=named(host(HOST + "\0.partner.test"))),
    "malformed host beside the common name": at(leaf=both(named(host("\xff.test")), subject(CN, HOST))),
    "other address": both(BY_ADDRESS, at(leaf=named(address(127, 0, 0, 2)))),
    "address as a host": both(BY_ADDRESS, at(leaf=named(host("127.0.0.1")))),
    "wildcard too high": at(leaf=named(host("*.test"))),
    "wildcard of a top-level domain": both(fields(host="corp.test"), at(leaf=both(named(host("*.test")), POLICY))),
    "partial wildcard": at(leaf=named(host("a*.corp.test"))),
    "wildcard over an exclusion": at(middle=excludes(host(HOST)), leaf=named(host("*.corp.test"))),
    "wildcard in the common name": at(middle=PARTNER, leaf=common_name("*.corp.test")),
    "common name inside": at(root=CORP, leaf=common_name(HOST)),
    "common name with NUL": at(root=CORP, leaf=common_name("a\0" + HOST)),
    "second host outside": at(root=CORP, leaf=named(host(HOST), host("partner.test"))),
    "middle outside": at(root=CORP, middle=named(host("partner.test"))),
    "address inside": both(BY_ADDRESS, at(middle=permits(address(127, 0, 0, 0, 255, 0, 0, 0)))),
    "address outside": both(BY_ADDRESS, at(middle=permits(address(10, 0, 0, 0, 255, 0, 0, 0)))),
    "mail inside": at(middle=permits(value(0x81, b"a.test")), leaf=subject(EMAIL, value(22, b"a@a.test"))),
    "mail outside": at(middle=permits(value(0x81, b"a.test")), leaf=subject(EMAIL, value(22, b"a@b.test"))),
    "mail in UTF-8": at(middle=CORP, leaf=subject(EMAIL, "a@a.test")),
    "URI inside": at(root=permits(value(0x86, b"a.test")), leaf=named(host(HOST), value(0x86, b"spiffe://a.test/c"))),
    "URI outside": at(root=permits(value(0x86, b"a.test")), leaf=named(host(HOST), value(0x86, b"spiffe://b.test/c"))),
    "directory inside": lambda chain: permits(value(0xA4, name(chain.organization)))(chain.root),
    "directory excluded": lambda chain: excludes(value(0xA4, name(chain.organization)))(chain.middle),
    "address blocks": at(leaf=has("1.3.6.1.5.5.7.1.7", sequence(sequence(value(4, b"\0\1"), sequence(bits(7)))))),
    "PSS": at(middle=WITH_RSA, leaf=fields(salts=(32, 32))),
    "PSS with a long salt": at(middle=WITH_RSA, leaf=fields(salts=(64, 64))),
    "PSS with a misstated salt": at(middle=WITH_RSA, leaf=fields(salts=(64, 32))),
    "root signed with SHA-1": at(root=both(WITH_RSA, fields(digest="SHA1"))),
}

# Each applies to the leaf, the middle or the root.
OF_CERTIFICATES = {
    "expired": fields(end=date(-24)),
    "not valid yet": fields(start=date(24)),
    "valid for a century": fields(end=date(876_000, "%Y%m%d%H%M%SZ")),
    "date without seconds": fields(end=date(48, "%y%m%d%H%MZ")),
    "forged": fields(is_forged=True),
    "version 1": fields(version=1),
    "serial 0": fields(serial=0),
    "negative serial": fields(serial=-5),
    "long serial": fields(serial=1 << 200),
    "issuer in capitals": issuer_in_capitals,
    "other issuer": fields(issuer_name={CN: "nobody"}),
    "no key ids": both(has(KEY_ID, None), has(ISSUER_ID, None)),
    "other issuer key": has(ISSUER_ID, sequence(value(0x80, b"other"))),
    "other issuer serial": has(ISSUER_ID, sequence(integer(8, 0x82))),
    "other issuer of the issuer": has(ISSUER_ID, sequence(value(0xA1, value(0xA4, name({CN: "nobody"}))))),
    "no authority": has(BASIC, sequence()),
    "no basic constraints": has(BASIC, None),
    "authority by key usage": both(has(BASIC, None), has(USAGE, bits(0, 5))),
    "authority by nsCertType": both(has(BASIC, None), has(NETSCAPE, bits(5))),
    **{f"path length {length}": has(BASIC, sequence(TRUE, integer(length))) for length in (0, 1)},
    "only signs": has(USAGE, bits(0), True),
    "only enciphers": has(USAGE, bits(2), True),
    "only certifies": has(USAGE, bits(5, 6), True),
    "for servers": has(PURPOSES, sequence(SERVER)),
    "for clients": has(PURPOSES, sequence(CLIENT)),
    "for both": has(PURPOSES, sequence(SERVER, CLIENT), True),
    "for any purpose": has(PURPOSES, sequence(oid("2.5.29.37.0"))),
    "for gated servers": has(PURPOSES, sequence(oid("2.16.840.1.113730.4.1"))),
    "nsCertType of servers": has(NETSCAPE, bits(1)),
    "permits the domain": CORP,
    "permits another domain": PARTNER,
    "excludes the domain": excludes(host(".corp.test")),
    "critical policy": POLICY,
    "requires a policy": has("2.5.29.36", sequence(integer(0, 0x80)), True),
    "unknown extension": has("1.2.3.4", NULL),
    "unknown critical extension": has("1.2.3.4", NULL, True),
    "critical key id": fields(critical=(KEY_ID,)),
    "an unknown extension twice": both(has("1.2.3.5", NULL), fields(repeated=("1.2.3.5",))),
    **{digest: fields(digest=digest) for digest in ("SHA1", "SHA224", "SHA384", "SHA512")},
    **{kind: fields(key_kind=kind) for kind in ("RSA1024", "RSA2048", "SECP384R1", "SECP521R1", "Ed25519")},
}
# Only for authorities, because OpenSSL presents no such certificate as its own.
OF_AUTHORITIES = {
    "negative path length": has(BASIC, sequence(TRUE, integer(-1))),
    "key id twice": fields(repeated=(KEY_ID,)),
    "empty distribution point": has(LISTS, sequence(sequence())),
    **{
        f"damaged {kind}": has(kind, sequence(NULL))
        for kind in (KEY_ID, USAGE, NAMES, BASIC, CONSTRAINTS, LISTS, ISSUER_ID, PURPOSES, NETSCAPE, "2.5.29.32")
    },
    **{kind: fields(key_kind=kind) for kind in ("SECP256K1", "Ed448")},
}

PLACED = {
    f"{role}: {title}": at(**{role: change})
    for role, more in [("leaf", {}), ("middle", OF_AUTHORITIES), ("root", OF_AUTHORITIES)]
    for title, change in (OF_CERTIFICATES | more).items()
}
# Only alone, because OpenSSL cannot present it with most other extensions.
ALONE = {"proxy": at(leaf=both(common_name(HOST), PROXY))}
VARIATIONS = SHAPES | OF_CHAINS | PLACED | ALONE

# The chains that also a short run has.
FIRST = [
    *SHAPES,
    *list(OF_CHAINS)[:8],
    "root signed with SHA-1",
    "root: expired",
    "root: path length 0",
    "root: authority by key usage",
    "middle: authority by key usage",
    "middle: only signs",
    "middle: critical policy",
    "leaf: other issuer key",
    "leaf: only certifies",
    "leaf: for clients",
    f"middle: damaged {LISTS}",
]


def generate(seed, count):
    """Yields the titles of variations with their chain: each variation alone, and then random combinations."""
    chance = random.Random(seed)
    others = [title for title in VARIATIONS if title not in FIRST]
    plans = [[title] for title in FIRST + chance.sample(others, len(others))]
    while len(plans) < count:
        shape = chance.choice(list(chance.choice([SHAPES, SHAPES, OF_CHAINS])))
        plans.append([shape, *chance.sample(list(PLACED), chance.choice([1, 1, 2]))])

    for number, titles in enumerate(plans[:count]):
        chain = Chain(number)
        for title in titles:
            VARIATIONS[title](chain)
        yield titles, chain


def stricter_reason(titles):
    causes = {title.split(": ")[-1] for title in titles}
    return next((reason for reason, listed in STRICTER.items() if causes.intersection(listed)), None)
