//! Tests of certificates and keys in all supported forms.

use crate::syntax::x509::test_keys::*;
use crate::syntax::x509::*;

#[test]
fn a_key_matches_its_certificate_only() {
    let pairs = [
        (OLD_CERTIFICATE, OLD_KEY),
        (EC_CERTIFICATE, EC_KEY),
        (ED25519_CERTIFICATE, ED25519_KEY),
        (CA_CERTIFICATE, CA_KEY),
    ];
    for (at, (cert, _)) in pairs.iter().enumerate() {
        let public_key = certificate(cert).unwrap().public_key;
        for (other, (_, key)) in pairs.iter().enumerate() {
            assert_eq!(private_key(key).unwrap() == public_key, at == other, "{cert}{key}");
        }
    }
    assert_eq!(private_key(OLD_KEY), private_key(OLD_KEY_PKCS8));
    assert_eq!(public_key(OLD_PUBLIC_KEY), private_key(OLD_KEY));
    assert_eq!(public_key(EC_KEY), private_key(EC_KEY));
}

#[test]
fn keys_of_different_curves_have_the_same_type() {
    let [rsa, p256, p384, ed25519] = [OLD_KEY, EC_KEY, CA_KEY, ED25519_KEY].map(|key| private_key(key).unwrap());
    assert!(p256.has_same_type(&p384));
    assert!(!p256.has_same_type(&rsa) && !p256.has_same_type(&ed25519));
}

#[test]
fn a_summary_has_the_digest_the_end_of_validity_and_the_ca_constraint() {
    let authority = certificate(CA_CERTIFICATE).unwrap();
    assert!(authority.is_ca && authority.not_after_s > 4_000_000_000);
    assert_eq!(authority.digest, "4ddeff9b4efa168b2443f985cac22c938fa594ba6b80f63a033509f47a1bcacb");
    assert!(!certificate(OLD_CERTIFICATE).unwrap().is_ca);
    assert_eq!(certificate_count(&format!("{CA_CERTIFICATE}{CA_KEY}\n{EC_CERTIFICATE}")), 2);
}

#[test]
fn invalid_text_has_a_reason() {
    let broken = CA_CERTIFICATE.replace("MII", "!II");
    let cut = &CA_CERTIFICATE[..100];
    let swapped = CA_CERTIFICATE.replace("CERTIFICATE", "PRIVATE KEY");
    for text in ["", "nope", &broken, cut, CA_KEY, &CA_KEY.replace("PRIVATE KEY", "CERTIFICATE")] {
        assert!(!certificate(text).unwrap_err().is_empty(), "{text}");
    }
    let encrypted = CA_KEY.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for text in ["", "nope", cut, &swapped, CA_CERTIFICATE, OLD_PUBLIC_KEY, &encrypted] {
        assert!(!private_key(text).unwrap_err().is_empty(), "{text}");
    }
    assert!(public_key("bar").is_err());
}

proptest::proptest! {
    #[test]
    fn no_bytes_cause_a_panic(der in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..200)) {
        use base64::Engine;
        let body = base64::engine::general_purpose::STANDARD.encode(&der);
        for label in ["CERTIFICATE", "PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "PUBLIC KEY", "RSA PUBLIC KEY"] {
            let text = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
            let _ = (certificate(&text), private_key(&text), public_key(&text));
        }
    }
}
