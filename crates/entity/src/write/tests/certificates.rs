//! Validation of certificates, keys and vaults.

use crate::syntax::x509::certificate;
use crate::syntax::x509::test_keys::*;
use crate::write::tests::*;

#[test]
fn old_and_expired_certificates_are_accepted() {
    for (cert, key) in [(OLD_CERTIFICATE, OLD_KEY), (EC_CERTIFICATE, EC_KEY), (ED25519_CERTIFICATE, ED25519_KEY)] {
        let input = json!({"cert": cert, "key": key});
        assert_accepted(Kind::CERTIFICATES, input, json!({"cert": cert, "key": key, "cert_alt": null}));
    }
    let both = json!({"cert": OLD_CERTIFICATE, "key": OLD_KEY, "cert_alt": EC_CERTIFICATE, "key_alt": EC_KEY});
    assert_accepted(Kind::CERTIFICATES, both, json!({"cert_alt": EC_CERTIFICATE}));
}

#[test]
fn pairs_of_certificate_and_key_are_checked() {
    let mismatch = "certificate does not match key";
    let alternative = "alternative certificate does not match key";
    let same_type = "certificate and alternative certificate need to have different type (e.g. RSA and ECDSA), \
                     the provided certificates were both of the same type";
    let half = "all or none of these fields must be set: 'cert_alt', 'key_alt'";
    let first = |rest: Value| {
        let mut input = doc(json!({"cert": EC_CERTIFICATE, "key": EC_KEY}));
        input.extend(doc(rest));
        Value::Object(input)
    };
    for (input, text) in [
        (first(json!({"key": CA_KEY})), mismatch),
        (first(json!({"cert_alt": OLD_CERTIFICATE, "key_alt": CA_KEY})), alternative),
        (first(json!({"cert_alt": CA_CERTIFICATE, "key_alt": CA_KEY})), same_type),
        (first(json!({"cert_alt": OLD_CERTIFICATE})), half),
    ] {
        let message = format!("schema violation ({text})");
        assert_rejected(Kind::CERTIFICATES, input, &message, json!({"@entity": [text]}));
    }
    let reference = json!({"cert": "{vault://env/cert}", "key": EC_KEY});
    assert_accepted(Kind::CERTIFICATES, reference, json!({"cert": "{vault://env/cert}"}));
}

#[test]
fn a_ca_certificate_gets_its_digest() {
    let digest = certificate(CA_CERTIFICATE).unwrap().digest;
    let input = json!({"id": ID, "cert": CA_CERTIFICATE, "cert_digest": "mine"});
    let stored = insert(Kind::CA_CERTIFICATES, input).unwrap();
    assert_eq!(stored["cert_digest"], json!(digest));
    let renamed = update(Kind::CA_CERTIFICATES, &stored, json!({"tags": ["t"], "cert_digest": "mine"})).unwrap();
    assert_eq!(renamed["cert_digest"], json!(digest));
    let replaced = update(Kind::CA_CERTIFICATES, &stored, json!({"cert": EXPIRED_CA_CERTIFICATE})).unwrap();
    assert_ne!(replaced["cert_digest"], json!(digest));
    for (cert, text) in [
        (
            OLD_CERTIFICATE.to_owned(),
            "certificate does not appear to be a CA because it is missing the \"CA\" basic constraint",
        ),
        (CA_CERTIFICATE.repeat(2), "please submit only one certificate at a time"),
    ] {
        let message = format!("schema violation ({text})");
        assert_rejected(Kind::CA_CERTIFICATES, json!({"cert": cert}), &message, json!({"@entity": [text]}));
    }
}

#[test]
fn an_expired_ca_certificate_is_rejected_unless_it_is_in_a_file() {
    let input = doc(json!({"cert": EXPIRED_CA_CERTIFICATE}));
    let catalog = Catalog::default();
    let write = |now_s| {
        prepare(Kind::CA_CERTIFICATES, input.clone(), Intent::Insert, &Draft::new(&catalog, now_s), &plugins(), now_s)
    };
    let expiry = certificate(EXPIRED_CA_CERTIFICATE).unwrap().not_after_s;
    assert!(write(expiry).is_ok());
    let rejection = write(expiry + 1).unwrap_err();
    assert_eq!(rejection.message(), "schema violation (certificate expired, \"Not After\" time is in the past)");
    assert!(prepare_standalone(Kind::CA_CERTIFICATES, input.clone(), Intent::Insert, &plugins(), expiry + 1).is_ok());
}

#[test]
fn a_key_is_either_a_jwk_or_pem() {
    let rsa = json!({"kty": "RSA", "kid": "k", "n": "AQAB", "e": "AQAB"}).to_string();
    assert_accepted(Kind::KEYS, json!({"kid": "k", "jwk": rsa}), json!({"jwk": rsa, "pem": null, "set": null}));
    let pem = json!({"public_key": OLD_PUBLIC_KEY, "private_key": OLD_KEY});
    assert_accepted(Kind::KEYS, json!({"kid": "k", "pem": pem}), json!({"pem": pem}));
    for (input, text) in [
        (json!({"jwk": rsa, "pem": pem}), "only one or none of these fields must be set: 'jwk', 'pem'"),
        (json!({}), "at least one of these fields must be non-empty: 'jwk', 'pem'"),
        (json!({"jwk": "{"}), "could not json decode jwk string"),
        (json!({"jwk": r#"{"kid":"other"}"#}), "kid in jwk.kid must be equal to keys.kid"),
        (json!({"jwk": r#"{"kid":"k","kty":"oct","k":"AA"}"#}), "could not load JWK, likely not a valid key"),
        (json!({"pem": {}}), "need to supply a PEM formatted public and/or private key."),
        (json!({"pem": {"public_key": "bar"}}), "could not load public key"),
        (
            json!({"pem": {"public_key": OLD_PUBLIC_KEY, "private_key": EC_KEY}}),
            "public key does not match private key",
        ),
    ] {
        let mut input = doc(input);
        input.insert("kid".to_owned(), json!("k"));
        let rejection = insert(Kind::KEYS, Value::Object(input)).unwrap_err();
        assert!(rejection.body()["fields"]["@entity"].as_array().unwrap().contains(&json!(text)), "{rejection:?}");
    }
}

#[test]
fn the_name_of_a_vault_determines_its_config() {
    let vault = |more: Value| {
        let mut input = doc(json!({"name": "env", "prefix": "my-env"}));
        input.extend(doc(more));
        Value::Object(input)
    };
    assert_accepted(Kind::VAULTS, vault(json!({"config": {"prefix": "APP_"}})), json!({"config": {"prefix": "APP_"}}));
    assert_invalid_field(
        Kind::VAULTS,
        vault(json!({"name": "hcv", "config": {"host": "h"}})),
        "name",
        json!("vault 'hcv' is not installed"),
    );
    assert_invalid_field(Kind::VAULTS, json!({}), "name", json!("required field missing"));
    assert_invalid_field(Kind::VAULTS, vault(json!({"prefix": "env"})), "prefix", json!("must not be one of: env"));
    for prefix in ["A", "a", "1a", "a-", "a_b"] {
        let text = format!("invalid value: {prefix}");
        assert_invalid_field(Kind::VAULTS, vault(json!({"prefix": prefix})), "prefix", json!(text));
    }
}
