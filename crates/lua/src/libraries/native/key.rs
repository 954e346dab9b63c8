//! Public and private keys as Lua holds them: the members of a JSON Web Key (RFC 7518 §6), as bytes instead of base64.

use std::collections::HashMap;

use aws_lc_rs::encoding::{AsBigEndian, AsDer, Curve25519SeedBin, EcPrivateKeyBin, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::rsa::{KeyPairComponents, KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm, Ed25519KeyPair, KeyPair, ParsedPublicKey,
    RsaKeyPair,
};
use mlua::{BString, FromLua, IntoLua, Lua, Value};
use tidegate_entity::syntax::pem;
use tidegate_entity::syntax::x509::{self, PublicKeyValue};
use x509_parser::der_parser::der::parse_der;

/// The numbers of an RSA private key in the order of PKCS #1.
const RSA_MEMBERS: [&str; 8] = ["n", "e", "d", "p", "q", "dp", "dq", "qi"];

/// The first byte of an uncompressed point of an elliptic curve.
const UNCOMPRESSED: u8 = 4;

/// An elliptic curve with the one digest that JOSE uses with it.
pub(super) struct EllipticCurve {
    pub name: &'static str,
    pub digest: &'static str,
    /// Signatures in ASN.1, as OpenSSL makes them.
    pub der: (&'static EcdsaSigningAlgorithm, &'static EcdsaVerificationAlgorithm),
    /// Signatures that are two numbers of fixed length, as in a JWT.
    pub raw: (&'static EcdsaSigningAlgorithm, &'static EcdsaVerificationAlgorithm),
}

static CURVES: [EllipticCurve; 4] = [
    EllipticCurve {
        name: "P-256",
        digest: "sha256",
        der: (&signature::ECDSA_P256_SHA256_ASN1_SIGNING, &signature::ECDSA_P256_SHA256_ASN1),
        raw: (&signature::ECDSA_P256_SHA256_FIXED_SIGNING, &signature::ECDSA_P256_SHA256_FIXED),
    },
    EllipticCurve {
        name: "P-384",
        digest: "sha384",
        der: (&signature::ECDSA_P384_SHA384_ASN1_SIGNING, &signature::ECDSA_P384_SHA384_ASN1),
        raw: (&signature::ECDSA_P384_SHA384_FIXED_SIGNING, &signature::ECDSA_P384_SHA384_FIXED),
    },
    EllipticCurve {
        name: "P-521",
        digest: "sha512",
        der: (&signature::ECDSA_P521_SHA512_ASN1_SIGNING, &signature::ECDSA_P521_SHA512_ASN1),
        raw: (&signature::ECDSA_P521_SHA512_FIXED_SIGNING, &signature::ECDSA_P521_SHA512_FIXED),
    },
    EllipticCurve {
        name: "secp256k1",
        digest: "sha256",
        der: (&signature::ECDSA_P256K1_SHA256_ASN1_SIGNING, &signature::ECDSA_P256K1_SHA256_ASN1),
        raw: (&signature::ECDSA_P256K1_SHA256_FIXED_SIGNING, &signature::ECDSA_P256K1_SHA256_FIXED),
    },
];

pub(super) enum KeyFamily {
    Rsa,
    Ecdsa(&'static EllipticCurve),
    Ed25519,
}

pub(super) struct Key(HashMap<String, BString>);

impl FromLua for Key {
    fn from_lua(value: Value, lua: &Lua) -> mlua::Result<Self> {
        HashMap::from_lua(value, lua).map(Self)
    }
}

impl IntoLua for Key {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        self.0.into_lua(lua)
    }
}

/// Reads the first private key of a PEM text, or else its first public key.
pub(super) fn read(text: BString) -> Result<Key, String> {
    let text = text.to_string();
    if text.contains("PRIVATE KEY-----") {
        Key::from_private_der(pem::private_key(text.as_bytes())?.secret_der())
    } else {
        Key::from_public(&x509::public_key(&text)?)
    }
}

/// Generates a key of a kind: `RSA-2048`, `Ed25519`, or the name of a curve.
pub(super) fn generate(kind: String) -> Result<Key, String> {
    let rsa = |size| {
        let der: Pkcs8V1Der<'_> = RsaKeyPair::generate(size)?.as_der()?;
        Ok(der.as_ref().to_vec())
    };
    let document = |document: aws_lc_rs::pkcs8::Document| document.as_ref().to_vec();
    let der = match (&*kind, CURVES.iter().find(|curve| curve.name == kind)) {
        ("RSA-2048", _) => rsa(KeySize::Rsa2048),
        ("RSA-3072", _) => rsa(KeySize::Rsa3072),
        ("RSA-4096", _) => rsa(KeySize::Rsa4096),
        ("Ed25519", _) => Ed25519KeyPair::generate().and_then(|pair| pair.to_pkcs8v1()).map(document),
        (_, Some(curve)) => EcdsaKeyPair::generate(curve.der.0).and_then(|pair| pair.to_pkcs8v1()).map(document),
        _ => return Err(unsupported(&kind)),
    };
    Key::from_private_der(&der.map_err(|_| format!("failed to generate a key {kind}"))?)
}

impl Key {
    pub(super) fn family(&self) -> Result<KeyFamily, String> {
        let name = |member: &str| self.0.get(member).map(BString::to_string).unwrap_or_default();
        let kind = name("kty");
        let curve_name = name("crv");
        match (&*kind, CURVES.iter().find(|curve| curve.name == curve_name)) {
            ("RSA", _) => Ok(KeyFamily::Rsa),
            ("EC", Some(curve)) => Ok(KeyFamily::Ecdsa(curve)),
            ("OKP", _) if curve_name == "Ed25519" => Ok(KeyFamily::Ed25519),
            _ => Err(unsupported(format!("{kind} {curve_name}").trim())),
        }
    }

    /// Returns the public key as a `SubjectPublicKeyInfo`.
    pub(super) fn public_der(&self) -> Result<Vec<u8>, String> {
        let der: Option<PublicKeyX509Der<'_>> = match self.family()? {
            KeyFamily::Rsa => self.rsa_public()?.as_der().ok(),
            KeyFamily::Ecdsa(curve) => {
                ParsedPublicKey::new(curve.der.1, self.point()?).ok().and_then(|key| key.as_der().ok())
            }
            KeyFamily::Ed25519 => {
                ParsedPublicKey::new(&signature::ED25519, self.member("x")?).ok().and_then(|key| key.as_der().ok())
            }
        };
        Ok(der.ok_or("invalid public key")?.as_ref().to_vec())
    }

    /// Returns the private key in the form PKCS #8.
    pub(super) fn private_der(&self) -> Result<Vec<u8>, String> {
        let der = match self.family()? {
            KeyFamily::Rsa => self.rsa_pair()?.as_der().map(|der: Pkcs8V1Der<'_>| der.as_ref().to_vec()),
            KeyFamily::Ecdsa(curve) => self.ecdsa_pair(curve.der.0)?.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
            KeyFamily::Ed25519 => self.ed25519_pair()?.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
        };
        der.map_err(|_| "invalid private key".to_owned())
    }

    pub(super) fn rsa_public(&self) -> Result<PublicKeyComponents<&[u8]>, String> {
        Ok(PublicKeyComponents { n: self.number("n")?, e: self.number("e")? })
    }

    pub(super) fn rsa_pair(&self) -> Result<RsaKeyPair, String> {
        let components = KeyPairComponents {
            public_key: self.rsa_public()?,
            d: self.number("d")?,
            p: self.number("p")?,
            q: self.number("q")?,
            dP: self.number("dp")?,
            dQ: self.number("dq")?,
            qInv: self.number("qi")?,
        };
        RsaKeyPair::from_components(&components)
            .map_err(|reason| format!("unusable RSA key ({reason}): use a valid key of 2048 to 8192 bits"))
    }

    pub(super) fn ecdsa_pair(&self, algorithm: &'static EcdsaSigningAlgorithm) -> Result<EcdsaKeyPair, String> {
        EcdsaKeyPair::from_private_key_and_public_key(algorithm, self.member("d")?, &self.point()?)
            .map_err(|reason| format!("invalid EC key: {reason}"))
    }

    pub(super) fn ed25519_pair(&self) -> Result<Ed25519KeyPair, String> {
        Ed25519KeyPair::from_seed_and_public_key(self.member("d")?, self.member("x")?)
            .map_err(|reason| format!("invalid Ed25519 key: {reason}"))
    }

    pub(super) fn point(&self) -> Result<Vec<u8>, String> {
        Ok([&[UNCOMPRESSED][..], self.member("x")?, self.member("y")?].concat())
    }

    pub(super) fn member(&self, name: &str) -> Result<&[u8], String> {
        let missing = || if name == "d" { "not a private key".to_owned() } else { format!("the key lacks \"{name}\"") };
        self.0.get(name).map(|value| &value[..]).ok_or_else(missing)
    }

    pub(super) fn number(&self, name: &str) -> Result<&[u8], String> {
        self.member(name).map(without_leading_zeros)
    }

    fn new(members: &[(&str, &[u8])]) -> Self {
        Self(members.iter().map(|(name, value)| ((*name).to_owned(), BString::from(*value))).collect())
    }

    fn with(mut self, name: &str, value: &[u8]) -> Self {
        self.0.insert(name.to_owned(), value.into());
        self
    }

    fn from_public(value: &PublicKeyValue) -> Result<Self, String> {
        match value {
            PublicKeyValue::Rsa { modulus, exponent } => {
                Ok(Self::new(&[("kty", b"RSA"), ("n", modulus), ("e", exponent)]))
            }
            PublicKeyValue::EllipticCurve(point) => {
                let curve = CURVES.iter().find(|curve| ParsedPublicKey::new(curve.der.1, point).is_ok());
                curve.and_then(|curve| Self::from_point(curve, point)).ok_or_else(|| unsupported("EC"))
            }
            PublicKeyValue::Ed25519(x) => Ok(Self::new(&[("kty", b"OKP"), ("crv", b"Ed25519"), ("x", x)])),
            PublicKeyValue::Other(_) => Err(unsupported("of another algorithm")),
        }
    }

    fn from_point(curve: &EllipticCurve, point: &[u8]) -> Option<Self> {
        let coordinates = point.strip_prefix(&[UNCOMPRESSED])?;
        let (x, y) = coordinates.split_at(coordinates.len() / 2);
        Some(Self::new(&[("kty", b"EC"), ("crv", curve.name.as_bytes()), ("x", x), ("y", y)]))
    }

    /// Reads a key in the form PKCS #8, PKCS #1 or SEC 1.
    fn from_private_der(der: &[u8]) -> Result<Self, String> {
        let ecdsa = |curve: &EllipticCurve| {
            let pair = EcdsaKeyPair::from_private_key_der(curve.der.0, der).ok()?;
            let scalar: EcPrivateKeyBin<'_> = pair.private_key().as_be_bytes().ok()?;
            Some(Self::from_point(curve, pair.public_key().as_ref())?.with("d", scalar.as_ref()))
        };
        let ed25519 = || {
            let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?;
            let seed: Curve25519SeedBin<'_> = pair.seed().ok()?.as_be_bytes().ok()?;
            let public = PublicKeyValue::Ed25519(pair.public_key().as_ref().to_vec());
            Some(Self::from_public(&public).ok()?.with("d", seed.as_ref()))
        };
        let rsa = || Self::from_pkcs1(der).or_else(|| Self::from_pkcs1(sequence(der)?.get(2)?));
        rsa().or_else(|| CURVES.iter().find_map(ecdsa)).or_else(ed25519).ok_or_else(|| unsupported("of this kind"))
    }

    fn from_pkcs1(der: &[u8]) -> Option<Self> {
        let numbers = sequence(der).filter(|members| members.len() == 1 + RSA_MEMBERS.len())?;
        let members = RSA_MEMBERS.iter().zip(numbers.into_iter().skip(1));
        Some(
            members.fold(Self::new(&[("kty", b"RSA")]), |key, (name, number)| {
                key.with(name, without_leading_zeros(number))
            }),
        )
    }
}

/// Returns the content of each member of a DER sequence. It is empty for a member that has members itself.
fn sequence(der: &[u8]) -> Option<Vec<&[u8]>> {
    let (_, object) = parse_der(der).ok()?;
    Some(object.as_sequence().ok()?.iter().map(|member| member.as_slice().unwrap_or_default()).collect())
}

fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

fn unsupported(kind: &str) -> String {
    format!("unsupported key {kind}: use RSA of 2048, 3072 or 4096 bits, P-256, P-384, P-521, secp256k1 or Ed25519")
}
