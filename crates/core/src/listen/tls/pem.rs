//! Reads certificates and private keys from the value of a setting: a path, PEM text, or base64-encoded PEM.
//!
//! Errors may name a path, but never contain PEM or base64 text, because a private key must not appear in a log.

use std::path::Path;

use base64::Engine;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use tidegate_entity::syntax::pem::{certificates, is_pem, private_key};

use crate::listen::chain::signatures::parse;

/// Returns the PEM text that `value` contains or refers to.
pub(super) fn fetch(value: &str) -> Result<Vec<u8>, String> {
    if is_pem(value.as_bytes()) {
        return Ok(value.as_bytes().to_vec());
    }
    if Path::new(value).exists() {
        return std::fs::read(value).map_err(|error| error.to_string());
    }
    let packed: Vec<u8> = value.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    match base64::engine::general_purpose::STANDARD.decode(packed) {
        Ok(text) if is_pem(&text) => Ok(text),
        _ => Err("neither an existing file nor PEM text".to_owned()),
    }
}

/// Parses a certificate chain and its private key, both as PEM.
pub(super) fn parse_pair(cert: &[u8], key: &[u8]) -> Result<CertifiedKey, String> {
    certified_key(certificates(cert)?, private_key(key)?)
}

/// Combines a certificate chain with its private key. Fails if the key does not belong to the certificate.
pub(super) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let key = provider.key_provider.load_private_key(key).map_err(|error| error.to_string())?;
    // Not `CertifiedKey::from_der`, which refuses version 1 and critical policies.
    let first = parse(chain.first().map_or(&[][..], |der| der)).map_err(|error| error.to_string())?;
    if key.public_key().is_some_and(|own| *own != *first.public_key().raw) {
        return Err("the key does not belong to the certificate".to_owned());
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Returns `value` in a form that is safe for error messages: the path, or a placeholder for PEM and base64 text.
///
/// The base64 form of the shortest private keys has 64 characters or more without a dot. Paths of that length without a
/// file name extension are replaced too.
pub(super) fn redacted(value: &str) -> &str {
    let may_be_key = value.contains("-----BEGIN") || value.len() > 255 || value.len() >= 64 && !value.contains('.');
    if may_be_key { "the configured text" } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_paths_but_contain_no_keys() {
        for path in ["cert.pem", "/etc/tidegate/certificates/of/a/company/with/a/long/name/example.com/fullchain.pem"] {
            assert_eq!(redacted(path), path);
        }
        let key =
            base64::engine::general_purpose::STANDARD.encode("-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIA==");
        for text in [key.as_str(), "-----BEGIN PRIVATE KEY-----", &"a".repeat(300)] {
            assert_eq!(redacted(text), "the configured text");
        }
    }
}
