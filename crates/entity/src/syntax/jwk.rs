//! Reads the public part of a JSON Web Key (RFC 7517, RFC 7518 §6, RFC 8037).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use crate::syntax::x509::{PublicKeyValue, unsigned};

/// First byte of an uncompressed point of an elliptic curve (SEC 1 §2.3.3).
const UNCOMPRESSED: u8 = 4;

/// Returns the public key in the JSON text of a key, or of a set with one key.
pub(crate) fn public_key(text: &str) -> Option<PublicKeyValue> {
    let json: Value = serde_json::from_str(text).ok()?;
    let key = match json["keys"].as_array().map(Vec::as_slice) {
        Some([only]) => only,
        _ => &json,
    };
    let bytes = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
    let point = |len: usize| {
        // Some libraries leave out the leading zeros of a coordinate.
        let coordinate = |name| bytes(name).and_then(|number| Some([vec![0; len.checked_sub(number.len())?], number]));
        Some(PublicKeyValue::EllipticCurve(
            [vec![UNCOMPRESSED], coordinate("x")?.concat(), coordinate("y")?.concat()].concat(),
        ))
    };
    match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _) => Some(PublicKeyValue::Rsa { modulus: unsigned(&bytes("n")?), exponent: unsigned(&bytes("e")?) }),
        ("EC", Some("P-256")) => point(32),
        ("EC", Some("P-384")) => point(48),
        ("EC", Some("P-521")) => point(66),
        ("OKP", Some("Ed25519")) => bytes("x").map(PublicKeyValue::Ed25519),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_sets_of_one_key_are_read() {
        let rsa = Some(PublicKeyValue::Rsa { modulus: vec![0xff], exponent: vec![1, 0, 1] });
        let key = r#"{"kty":"RSA","n":"AP8=","e":"AQAB"}"#;
        assert_eq!(public_key(key), rsa);
        assert_eq!(public_key(&format!(r#"{{"keys":[{key}]}}"#)), rsa);
        let point = [&[4][..], &[0; 31], &[1], &[0; 31], &[2]].concat();
        let short = r#"{"kty":"EC","crv":"P-256","x":"AQ","y":"Ag"}"#;
        assert_eq!(public_key(short), Some(PublicKeyValue::EllipticCurve(point)));
        for other in ["[]", r#"{"kty":"oct","k":"AQ"}"#, r#"{"kty":"RSA"}"#, &format!(r#"{{"keys":[{key},{key}]}}"#)] {
            assert_eq!(public_key(other), None, "{other}");
        }
    }
}
