//! Validation of credentials, and the hashes of their secrets.

use crate::syntax::x509::test_keys::OLD_PUBLIC_KEY;
use crate::write::tests::*;

const BASIC: Kind = Kind::BASICAUTH_CREDENTIALS;
const OTHER_ID: &str = "11111111-89ab-4cde-8f01-23456789abcd";

#[test]
fn a_password_is_hashed_with_the_consumer_id() {
    let input = json!({"id": ID, "username": "u", "password": "pw", "consumer": {"id": ID}});
    let stored = insert(BASIC, input.clone()).unwrap();
    // SHA-1 of `pw` and the id.
    assert_eq!(stored["password"], "8bbae5bb11fb5529f7ee040c6f91a8847c8afd5e");
    assert_eq!(update(BASIC, &stored, json!({"username": "v"})).unwrap()["password"], stored["password"]);
    let new = update(BASIC, &stored, json!({"password": "pw", "consumer": {"id": OTHER_ID}})).unwrap();
    assert_ne!(new["password"], stored["password"]);
    let exported = doc(input);
    let loaded =
        prepare_standalone(BASIC, exported, Intent::Document { hashes_secrets: false }, &plugins(), NOW).unwrap();
    assert_eq!(loaded.doc()["password"], "pw", "an export contains the hash already");
}

#[test]
fn a_new_password_needs_the_consumer() {
    let stored = insert(BASIC, json!({"id": ID, "username": "u", "password": "pw", "consumer": {"id": ID}})).unwrap();
    let text = "schema violation (all or none of these fields must be set: 'password', 'consumer.id')";
    for input in [json!({"password": "new"}), json!({"consumer": {"id": OTHER_ID}})] {
        assert_eq!(update(BASIC, &stored, input).unwrap_err().message(), text);
    }
    assert!(update(BASIC, &stored, json!({"consumer": {"id": ID}, "username": "v"})).is_ok());
}

#[test]
fn secrets_of_applications_are_hashed_on_request() {
    let application = |more: Value| {
        let mut input = doc(json!({"id": ID, "name": "app", "consumer": {"id": ID}, "client_secret": "s"}));
        input.extend(doc(more));
        insert(Kind::OAUTH2_CREDENTIALS, Value::Object(input))
    };
    let plain = application(json!({})).unwrap();
    assert_eq!((&plain["client_secret"], &plain["hash_secret"]), (&json!("s"), &json!(false)));
    let hashed = application(json!({"hash_secret": true})).unwrap();
    let hash = hashed["client_secret"].as_str().unwrap();
    assert!(hash.starts_with("$pbkdf2-sha512$i=10000,l=32$") && hash.len() == 28 + 22 + 1 + 43, "{hash}");
    let renamed = update(Kind::OAUTH2_CREDENTIALS, &hashed, json!({"name": "other"})).unwrap();
    assert_eq!(renamed["client_secret"], hashed["client_secret"]);
    let half = update(Kind::OAUTH2_CREDENTIALS, &hashed, json!({"client_secret": "t"})).unwrap_err();
    let text = "schema violation (all or none of these fields must be set: 'hash_secret', 'client_secret')";
    assert_eq!(half.message(), text);
    for (uri, error) in [
        ("not-a-url", "cannot parse 'not-a-url'"),
        ("http:///path", "cannot parse 'http:///path'"),
        ("http://a.test/#x", "fragment not allowed in 'http://a.test/#x'"),
    ] {
        let rejection = application(json!({"redirect_uris": ["http://a.test/cb", uri]})).unwrap_err();
        assert_eq!(rejection.body()["fields"], json!({"redirect_uris": [null, error]}));
    }
}

#[test]
fn algorithms_with_a_public_key_need_one() {
    let secret = |more: Value| {
        let mut input = doc(json!({"consumer": {"id": ID}}));
        input.extend(doc(more));
        Value::Object(input)
    };
    assert_accepted(Kind::JWT_SECRETS, secret(json!({"rsa_public_key": "bar"})), json!({"algorithm": "HS256"}));
    assert_accepted(Kind::JWT_SECRETS, secret(json!({"algorithm": "ES256"})), json!({"rsa_public_key": null}));
    let with_key = secret(json!({"algorithm": "RS256", "rsa_public_key": OLD_PUBLIC_KEY}));
    assert_accepted(Kind::JWT_SECRETS, with_key, json!({"algorithm": "RS256"}));
    let entity = "failed conditional validation given value of field 'algorithm'";
    for (key, error) in [(Value::Null, "required field missing"), (json!("bar"), "invalid key")] {
        assert_rejected(
            Kind::JWT_SECRETS,
            secret(json!({"algorithm": "PS512", "rsa_public_key": key})),
            &format!("2 schema violations ({entity}; rsa_public_key: {error})"),
            json!({"@entity": [entity], "rsa_public_key": error}),
        );
    }
}

#[test]
fn filter_chains_are_refused_with_the_reason() {
    let text = "filter chains are not supported: tidegate does not run WebAssembly";
    let message = format!("schema violation ({text})");
    assert_rejected(Kind::FILTER_CHAINS, json!({"filters": []}), &message, json!({"@entity": [text]}));
}
