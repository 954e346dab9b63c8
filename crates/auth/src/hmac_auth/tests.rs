//! Signed requests that are accepted and rejected, with Kong's error texts.

use std::sync::Arc;

use aws_lc_rs::hmac;
use proptest::prelude::*;
use serde_json::{Value, json};
use tidegate_core::plugin::Scope;
use tidegate_core::plugin::values::utf8_value::utf8_value;

use super::*;
use crate::testing::{ExchangeFixture, build, describe, directory_of, principal};

/// The time of the test requests, `NOW_S`, as an HTTP date.
const NOW: &str = "Mon, 24 Nov 2025 16:00:20 GMT";

/// Creates a request without a signature, dated `NOW`. The user `ann` has the secret `secret`.
fn fixture() -> ExchangeFixture {
    let (ann, anon) = (principal(1, Some("ann"), None), principal(2, Some("anon"), None));
    let credential = json!({"consumer": {"id": ann.id}, "username": "ann", "secret": "secret"});
    let directory = directory_of(&[&ann, &anon], &[(Kind::HMACAUTH_CREDENTIALS, credential)]);
    ExchangeFixture::get("/a?b=1").with_directory(&Arc::new(directory)).with_header("date", NOW)
}

fn run(fixture: &mut ExchangeFixture, config: Value) -> String {
    describe(&build("hmac-auth", config, Scope::default()).unwrap().access(&mut fixture.exchange()))
}

/// Returns the header value for a signature of `text` with the secret of `ann`.
fn authorization(user: &str, algorithm: &str, names: &str, text: &str) -> String {
    let hash = match algorithm {
        "hmac-sha1" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "hmac-sha384" => hmac::HMAC_SHA384,
        "hmac-sha512" => hmac::HMAC_SHA512,
        _ => hmac::HMAC_SHA256,
    };
    let signature = STANDARD.encode(hmac::sign(&hmac::Key::new(hash, b"secret"), text.as_bytes()));
    format!("hmac username=\"{user}\", algorithm=\"{algorithm}\", headers=\"{names}\", signature=\"{signature}\"")
}

const NOT_VERIFIABLE: &str = "401 HMAC signature cannot be verified";
const WRONG: &str = "401 HMAC signature does not match";

#[test]
fn the_signature_covers_headers_and_the_request_line() {
    let check = |names: &str, text: &str, expected: &str| {
        let value = authorization("ann", "hmac-sha256", names, text);
        let mut fixture = fixture().with_header("x-a", "1").with_header("authorization", &value);
        assert_eq!(run(&mut fixture, json!({})), expected, "{names}");
    };
    let date = format!("date: {NOW}");
    check("date", &date, "continue");
    check("date x-a", &format!("{date}\nx-a: 1"), "continue");
    check("Date X-A", &format!("Date: {NOW}\nX-A: 1"), "continue");
    check("date request-line", &format!("{date}\nGET /a?b=1 HTTP/1.1"), "continue");
    check("@request-target", "@request-target: get /a?b=1", "continue");
    check("x-missing", "x-missing:", "continue");
    check("x_a", "x_a: 1", WRONG);
    check("date", "date: Mon, 24 Nov 2025 16:00:21 GMT", WRONG);
    check("date x-a", &format!("{date}\nx-a: 2"), WRONG);
    check("request-line", "GET /a?b=2 HTTP/1.1", WRONG);
}

#[test]
fn algorithms_and_signed_headers_can_be_limited() {
    let check = |algorithm: &str, config: Value, expected: &str| {
        let value = authorization("ann", algorithm, "date", &format!("date: {NOW}"));
        assert_eq!(run(&mut fixture().with_header("authorization", &value), config), expected, "{algorithm}");
    };
    for algorithm in ["hmac-sha1", "hmac-sha256", "hmac-sha384", "hmac-sha512"] {
        check(algorithm, json!({}), "continue");
    }
    check("hmac-sha224", json!({}), NOT_VERIFIABLE);
    check("hmac-sha1", json!({"algorithms": ["hmac-sha256"]}), NOT_VERIFIABLE);
    check("hmac-sha256", json!({"enforce_headers": ["date"]}), "continue");
    check("hmac-sha256", json!({"enforce_headers": ["date", "request-line"]}), NOT_VERIFIABLE);
}

#[test]
fn a_request_needs_credentials_and_a_recent_date() {
    assert_eq!(run(&mut fixture(), json!({})), "401 Unauthorized");
    let check = |date: &str, config: Value, expected: &str| {
        let value = authorization("ann", "hmac-sha256", "x-date", &format!("x-date: {date}"));
        let mut fixture = fixture().with_header("x-date", date).with_header("authorization", &value);
        fixture.request.headers.remove("date");
        assert_eq!(run(&mut fixture, config), expected, "{date}");
    };
    let invalid = "401 HMAC signature cannot be verified, a valid date or x-date header is required for HMAC \
                   Authentication";
    check(NOW, json!({}), "continue");
    check("Monday, 24-Nov-25 16:00:20 GMT", json!({}), "continue");
    check("Mon, 24 Nov 2025 16:05:20 GMT", json!({}), "continue");
    check("Mon, 24 Nov 2025 16:00:20 +0000", json!({}), "continue");
    check("Mon, 24 Nov 2025 16:05:21 GMT", json!({}), invalid);
    check("Mon, 24 Nov 2025 15:55:19 GMT", json!({}), invalid);
    check("Mon, 24 Nov 2025 16:00:22 GMT", json!({"clock_skew": 1}), invalid);
    check("not a date", json!({}), invalid);
}

#[test]
fn malformed_headers_and_unknown_users_are_not_verifiable() {
    let good = authorization("ann", "hmac-sha256", "date", &format!("date: {NOW}"));
    let check = |value: &str, expected: &str| {
        assert_eq!(run(&mut fixture().with_header("authorization", value), json!({})), expected, "{value}");
    };
    check(&good, "continue");
    check(&good.replace("hmac ", "Hmac"), "continue");
    check(&good.replace("hmac ", "HMAC "), "continue");
    check(&format!("\"{good}"), "continue");
    check(&format!("hmac username=\"bob\", {good}"), NOT_VERIFIABLE);
    check(&good.replace("\"ann\"", "\"bob\""), NOT_VERIFIABLE);
    check(&good.replace("\"ann\"", "\"\""), NOT_VERIFIABLE);
    check(&good.replace(", algorithm=\"hmac-sha256\"", ""), NOT_VERIFIABLE);
    check(&good.replace("signature=\"", "signature=\"!"), WRONG);
    check("Basic YTpi", NOT_VERIFIABLE);
}

#[test]
fn a_user_name_may_have_quotation_marks() {
    let value = utf8_value(authorization("\"a\", b", "hmac-sha1", "date", "")).unwrap();
    assert_eq!(SignatureHeader::parse(&value).unwrap().username, "\"a\", b");
}

#[test]
fn the_digest_covers_the_body() {
    let value = authorization("ann", "hmac-sha256", "date", &format!("date: {NOW}"));
    let check = |body: Option<&str>, digest: Option<&str>, expected: &str| {
        let mut fixture = fixture().with_header("authorization", &value);
        fixture.body = body.map(|body| body.to_owned().into());
        if let Some(digest) = digest {
            fixture = fixture.with_header("digest", digest);
        }
        assert_eq!(run(&mut fixture, json!({"validate_request_body": true})), expected, "{body:?} {digest:?}");
    };
    let abc = "SHA-256=ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
    check(Some("abc"), Some(abc), "continue");
    check(Some("abd"), Some(abc), WRONG);
    check(Some("abc"), None, WRONG);
    check(Some(""), None, "continue");
    check(None, Some(abc), WRONG);
}

#[test]
fn credentials_are_hidden_and_the_anonymous_consumer_replaces_failures() {
    let good = authorization("ann", "hmac-sha256", "date", &format!("date: {NOW}"));
    let mut signed = fixture().with_header("authorization", &good);
    assert_eq!(run(&mut signed, json!({"hide_credentials": true})), "continue");
    assert_eq!(signed.header("authorization"), None);
    assert_eq!(signed.header("x-credential-identifier").as_deref(), Some("ann"));
    let mut proxy = fixture().with_header("proxy-authorization", &good).with_header("authorization", "Basic YTpi");
    assert_eq!(run(&mut proxy, json!({"hide_credentials": true})), "continue");
    assert_eq!((proxy.header("proxy-authorization"), proxy.header("authorization").is_some()), (None, true));
    let mut invalid = fixture().with_header("authorization", "hmac x");
    assert_eq!(run(&mut invalid, json!({"anonymous": "anon", "hide_credentials": true})), "continue");
    assert_eq!((invalid.header("authorization"), invalid.header("x-consumer-username")), (None, Some("anon".into())));
}

proptest! {
    #[test]
    fn a_changed_header_is_rejected(at in any::<prop::sample::Index>(), byte in "[ -~]") {
        let good = authorization("ann", "hmac-sha256", "date", &format!("date: {NOW}"));
        let mut changed = good.clone().into_bytes();
        // Changes of the scheme, of spaces and of the last characters, which have unused bits, may be without effect.
        let at = at.index(good.len() - 4);
        prop_assume!(at >= 5 && changed[at] != b' ' && changed[at] != byte.as_bytes()[0]);
        changed[at] = byte.as_bytes()[0];
        let changed = String::from_utf8(changed).unwrap();
        prop_assert_ne!(run(&mut fixture().with_header("authorization", &changed), json!({})), "continue");
    }

    #[test]
    fn the_signature_of_another_request_is_rejected(path in "/[a-z]?", value in "[0-9]{1,3}", second in 21..50) {
        let date = |second: i32| format!("Mon, 24 Nov 2025 16:00:{second} GMT");
        // At least one of the three differs from the signed request.
        let (path, value, second) = match second % 3 {
            0 => (format!("{path}/b"), "1".to_owned(), 20),
            1 => ("/a".to_owned(), value + "x", 20),
            _ => (path, value, second),
        };
        let text = format!("date: {}\nx-a: 1\nGET /a HTTP/1.1", date(20));
        let signature = authorization("ann", "hmac-sha256", "date x-a request-line", &text);
        let mut fixture = fixture().with_header("x-a", &value).with_header("authorization", &signature);
        fixture.request.headers.insert("date", date(second).parse().unwrap());
        fixture.request.target = ExchangeFixture::get(&path).request.target;
        prop_assert_eq!(run(&mut fixture, json!({})), WRONG);
    }

    #[test]
    fn arbitrary_headers_are_rejected(value in "([Hh]mac )?[ -~]{0,60}") {
        prop_assert_ne!(run(&mut fixture().with_header("authorization", &value), json!({})), "continue");
    }
}
