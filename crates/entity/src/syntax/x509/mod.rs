//! Reads certificates and keys in PEM text, as far as the validation of entities needs it.
//!
//! As in Kong, certificates of X.509 version 1, expired certificates and short RSA keys are accepted here. Whether TLS
//! supports them is only known when they are used.
//!
//! RSA keys are not read by rustls or aws-lc-rs, because both refuse keys of less than 2,048 bits.

pub mod name;

use aws_lc_rs::digest;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256K1_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING,
    ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair,
};
use rustls::pki_types::PrivateKeyDer;
use serde_json::Value;
use x509_parser::der_parser::ber::BerObject;
use x509_parser::der_parser::der::parse_der;
use x509_parser::oid_registry::{
    OID_KEY_TYPE_EC_PUBLIC_KEY, OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS, OID_SIG_ED25519,
};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::syntax::pem::{self, PemBlock};

// The path of earlier releases.
#[doc(hidden)]
pub use tidegate_base::hex::hex;

/// The elliptic curves whose private keys are supported.
const CURVES: [&EcdsaSigningAlgorithm; 4] = [
    &ECDSA_P256_SHA256_ASN1_SIGNING,
    &ECDSA_P384_SHA384_ASN1_SIGNING,
    &ECDSA_P521_SHA512_ASN1_SIGNING,
    &ECDSA_P256K1_SHA256_ASN1_SIGNING,
];

/// The public part of a key. Values are equal if and only if the keys are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublicKeyValue {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point on one of `CURVES`.
    EllipticCurve(Vec<u8>),
    Ed25519(Vec<u8>),
    /// The encoded key of any other algorithm.
    Other(Vec<u8>),
}

/// The properties of a certificate that rules about entities read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateSummary {
    pub public_key: PublicKeyValue,
    /// Whether the certificate has the basic constraint `CA`.
    pub is_ca: bool,
    /// End of the validity in Unix seconds.
    pub not_after_s: i64,
    /// SHA-256 of the DER encoding in lower-case hexadecimal.
    pub digest: String,
}

impl PublicKeyValue {
    pub fn has_same_type(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

/// Reads the first certificate in a text. The error is the reason.
pub fn certificate(text: &str) -> Result<CertificateSummary, String> {
    let block = pem::blocks(text).find(PemBlock::is_certificate).ok_or_else(|| pem::missing("certificate", text))?;
    let der = block.der()?;
    let (_, certificate) = X509Certificate::from_der(&der).map_err(|error| error.to_string())?;
    let constraints = certificate.basic_constraints().map_err(|error| error.to_string())?;
    let digest = digest::digest(&digest::SHA256, &der);
    Ok(CertificateSummary {
        public_key: public_key_of(certificate.public_key())?,
        is_ca: constraints.is_some_and(|constraints| constraints.value.ca),
        not_after_s: certificate.validity().not_after.timestamp(),
        digest: hex(digest.as_ref()),
    })
}

/// Returns the number of certificates in a text.
pub fn certificate_count(text: &str) -> usize {
    pem::blocks(text).filter(|block| block.is_certificate() && block.der().is_ok()).count()
}

/// Reads an unencrypted private key and returns its public part. The error is the reason.
pub fn private_key(text: &str) -> Result<PublicKeyValue, String> {
    match pem::private_key(text.as_bytes())? {
        PrivateKeyDer::Pkcs8(key) => pkcs8(key.secret_pkcs8_der()),
        PrivateKeyDer::Pkcs1(key) => rsa(key.secret_pkcs1_der()),
        key => elliptic_curve(key.secret_der()),
    }
}

/// Reads a public key, or the public part of a private key. The error is the reason.
pub fn public_key(text: &str) -> Result<PublicKeyValue, String> {
    match pem::blocks(text).find(|block| block.is_public_key() || block.is_private_key()) {
        Some(block) if block.is_public_key() => {
            let der = block.der()?;
            SubjectPublicKeyInfo::from_der(&der).map_or_else(|_| rsa_public_key(&der), |(_, key)| public_key_of(&key))
        }
        Some(_) => private_key(text),
        None => Err(pem::missing("public key", text)),
    }
}

/// Checks a field that holds a certificate.
pub fn check_certificate(value: &Value) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    certificate(text).map(drop).map_err(|reason| format!("invalid certificate: {reason}"))
}

/// Checks a field that holds a private key.
pub fn check_private_key(value: &Value) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    private_key(text).map(drop).map_err(|reason| format!("invalid key: {reason}"))
}

fn public_key_of(key: &SubjectPublicKeyInfo<'_>) -> Result<PublicKeyValue, String> {
    let algorithm = &key.algorithm.algorithm;
    let bits = &key.subject_public_key.data;
    if *algorithm == OID_PKCS1_RSAENCRYPTION || *algorithm == OID_PKCS1_RSASSAPSS {
        rsa_public_key(bits)
    } else if *algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY {
        Ok(PublicKeyValue::EllipticCurve(bits.to_vec()))
    } else if *algorithm == OID_SIG_ED25519 {
        Ok(PublicKeyValue::Ed25519(bits.to_vec()))
    } else {
        Ok(PublicKeyValue::Other(key.raw.to_vec()))
    }
}

fn rsa_public_key(der: &[u8]) -> Result<PublicKeyValue, String> {
    let (_, key) = RSAPublicKey::from_der(der).map_err(|error| error.to_string())?;
    Ok(PublicKeyValue::Rsa { modulus: unsigned(key.modulus), exponent: unsigned(key.exponent) })
}

/// Reads a private key in the form PKCS #8.
fn pkcs8(der: &[u8]) -> Result<PublicKeyValue, String> {
    let members = sequence(der)?;
    let algorithm = members.get(1).and_then(|algorithm| algorithm.as_sequence().ok()?.first()?.as_oid().ok());
    let (Some(algorithm), Some(Ok(key))) = (algorithm, members.get(2).map(BerObject::as_slice)) else {
        return Err("not a private key".to_owned());
    };
    if *algorithm == OID_PKCS1_RSAENCRYPTION || *algorithm == OID_PKCS1_RSASSAPSS {
        rsa(key)
    } else if *algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY {
        elliptic_curve(der)
    } else if *algorithm == OID_SIG_ED25519 {
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).map_err(|error| error.to_string())?;
        Ok(PublicKeyValue::Ed25519(pair.public_key().as_ref().to_vec()))
    } else {
        Err(format!("unsupported algorithm {algorithm}"))
    }
}

/// Reads an RSA private key in the form PKCS #1: version, modulus, public exponent, and six more numbers.
fn rsa(der: &[u8]) -> Result<PublicKeyValue, String> {
    let members = sequence(der)?;
    let numbers: Vec<&[u8]> = members.iter().take(9).filter_map(|number| number.as_slice().ok()).collect();
    match numbers[..] {
        [_, modulus, exponent, _, _, _, _, _, _] => {
            Ok(PublicKeyValue::Rsa { modulus: unsigned(modulus), exponent: unsigned(exponent) })
        }
        _ => Err("not an RSA private key".to_owned()),
    }
}

/// Reads a private key for an elliptic curve, in the form PKCS #8 or SEC 1.
fn elliptic_curve(der: &[u8]) -> Result<PublicKeyValue, String> {
    let pair = CURVES.iter().find_map(|curve| EcdsaKeyPair::from_private_key_der(curve, der).ok());
    let pair = pair.ok_or("invalid key, or a curve other than P-256, P-384, P-521 and secp256k1")?;
    Ok(PublicKeyValue::EllipticCurve(pair.public_key().as_ref().to_vec()))
}

/// Returns the elements of a DER sequence.
fn sequence(der: &[u8]) -> Result<Vec<BerObject<'_>>, String> {
    let (_, object) = parse_der(der).map_err(|error| error.to_string())?;
    object.as_sequence().cloned().map_err(|error| error.to_string())
}

/// Returns a DER integer without leading zeros.
pub(crate) fn unsigned(number: &[u8]) -> Vec<u8> {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number.get(zeros..).unwrap_or_default().to_vec()
}

#[cfg(any(test, feature = "testing"))]
pub mod test_keys;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
