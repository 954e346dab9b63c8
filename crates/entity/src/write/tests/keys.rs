//! Validation of API keys (`keyauth_credentials`) and their `ttl`.

use crate::stored::checked::expired;
use crate::write::tests::*;

const KEYS: Kind = Kind::KEYAUTH_CREDENTIALS;

/// Adds the required consumer to `input`.
fn key(input: Value) -> Value {
    let mut input = doc(input);
    input.insert("consumer".to_owned(), json!({"id": ID}));
    Value::Object(input)
}

#[test]
fn a_key_is_generated_when_none_is_sent() {
    let generated = [json!({}), json!({"key": null})].map(|input| insert(KEYS, key(input)).unwrap());
    for stored in &generated {
        let text = stored["key"].as_str().unwrap();
        assert!(text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_alphanumeric()), "{text}");
        assert!(!stored.contains_key("updated_at"));
    }
    assert_ne!(generated[0]["key"], generated[1]["key"]);
}

#[test]
fn invalid_keys_are_rejected() {
    assert_rejected(
        KEYS,
        json!({"key": "k"}),
        "schema violation (consumer: required field missing)",
        json!({"consumer": "required field missing"}),
    );
    assert_invalid_field(KEYS, key(json!({"key": 5})), "key", json!("expected a string"));
    assert_rejected(
        KEYS,
        key(json!({"key": "", "colour": 1})),
        "2 schema violations (colour: unknown field; key: length must be at least 1)",
        json!({"colour": "unknown field", "key": "length must be at least 1"}),
    );
}

#[test]
fn the_ttl_is_the_remaining_time_until_the_key_expires() {
    let stored = insert(KEYS, key(json!({"ttl": 100, "key": "k"}))).unwrap();
    assert_eq!(stored["expires_at"], json!(NOW + 100));
    let shown = present(KEYS, stored.clone(), &plugins(), NOW + 1);
    assert_eq!((shown.get("ttl"), shown.get("expires_at")), (Some(&json!(98)), None));
    assert!(!expired(KEYS, &stored, NOW + 99));
    assert!(expired(KEYS, &stored, NOW + 100));

    let renamed = update(KEYS, &stored, json!({"key": "n"})).unwrap();
    assert_eq!(renamed["expires_at"], json!(NOW + 100));
    let longer = update(KEYS, &stored, json!({"ttl": 200})).unwrap();
    assert_eq!(longer["expires_at"], json!(NOW + 5 + 200));
    for never in [json!({"ttl": 0}), json!({"ttl": null})] {
        let kept = update(KEYS, &stored, never).unwrap();
        assert_eq!(present(KEYS, kept, &plugins(), NOW)["ttl"], json!(null));
    }
    let forever = insert(KEYS, key(json!({}))).unwrap();
    assert_eq!(present(KEYS, forever.clone(), &plugins(), NOW)["ttl"], json!(null));
    assert!(!expired(KEYS, &forever, i64::MAX));
}

#[test]
fn an_invalid_ttl_is_reported_before_other_errors() {
    for ttl in [json!(-1), json!(100_000_001), json!(1.5), json!("x"), json!([])] {
        let rejection = insert(KEYS, json!({"ttl": ttl, "colour": 1})).unwrap_err();
        assert_eq!(rejection.message(), "invalid option (ttl: must be an integer between 0 and 100000000)");
    }
}

#[test]
fn a_forwarded_write_of_a_hashed_key_contains_no_key_and_version_0_2_cannot_read_it() {
    use crate::catalog::Catalog;
    use crate::catalog::draft::Draft;

    let input = doc(key(json!({"key": "hunter2", "hash_key": true, "ttl": 5})));
    let mut checked = prepare_standalone(KEYS, input, Intent::Insert, &plugins(), NOW).unwrap();
    assert_eq!(checked.take_clear_key().as_deref(), Some("hunter2"));
    let stored = checked.doc();
    assert_eq!(stored["expires_at"], json!([NOW + 5]));
    assert_eq!([NOW + 4, NOW + 5].map(|now_s| expired(KEYS, &stored, now_s)), [false, true]);

    let (catalog, lookups) = (Catalog::default(), std::sync::Mutex::default());
    let mut draft = Draft::recording(&catalog, NOW, &lookups);
    assert!(draft.by_key(KEYS, "key", "hunter2").is_none());
    assert!(matches!(draft.insert(checked), Err(Rejection::DanglingReference { .. })));
    let sent = format!("{lookups:?} {stored:?}");
    assert!(sent.contains("key=sha256:") && !sent.contains("hunter2"), "{sent}");
}
