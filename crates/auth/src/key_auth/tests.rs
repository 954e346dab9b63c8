//! Requests with API keys in headers, queries and bodies, the headers that the upstream receives, and the responses.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{PluginResponse, Scope};
use tidegate_entity::syntax::key_hash::hash;

use super::*;
use crate::testing::{ExchangeFixture, NOW_S, build, describe, directory, principal};

/// Creates a request without a key in its headers. The key `key` belongs to the consumer `ann`; `old` belongs to `bob`
/// and has expired; `anon` is the anonymous consumer.
fn fixture(target: &str) -> ExchangeFixture {
    let ann = principal(10, Some("ann"), Some("custom-ann"));
    let bob = principal(11, Some("bob"), None);
    let anon = principal(12, Some("anon"), None);
    let now_s = i64::try_from(NOW_S).unwrap();
    let keys = directory(&[(&ann, "key", Some(now_s + 1)), (&bob, "old", Some(now_s)), (&anon, "a", None)]);
    ExchangeFixture::get(target).with_directory(&keys)
}

/// Returns the result, and the query string and body for the upstream if the plugin changed them.
fn run_access(fixture: &mut ExchangeFixture, config: Value) -> (String, Option<String>, Option<Bytes>) {
    let plugin = build("key-auth", config, Scope::default()).unwrap();
    let mut exchange = fixture.exchange();
    let step = plugin.access(&mut exchange);
    (describe(&step), fixture.request_edits.query.take(), fixture.request_edits.body.take())
}

#[test]
fn a_hashed_key_is_accepted_while_its_credential_is_valid_and_its_stored_form_never() {
    let (ann, stored) = (principal(10, Some("ann"), None), hash("secret"));
    let result = |credential: &str, expires_at: Option<i64>, sent: &str| {
        let keys = directory(&[(&ann, credential, expires_at)]);
        let mut fixture = ExchangeFixture::get("/").with_directory(&keys).with_header("apikey", sent);
        let first = run_access(&mut fixture, json!({})).0;
        // The second request finds the key by its fingerprint.
        let mut fixture = ExchangeFixture::get("/").with_directory(&keys).with_header("apikey", sent);
        assert_eq!(run_access(&mut fixture, json!({})).0, first);
        first == "continue"
    };
    assert!(result(&stored, None, "secret"));
    assert!(!result(&stored, None, &stored) && !result("secret", None, &stored) && !result(&stored, None, "secreT"));
    assert!(!result(&stored, Some(1), "secret") && !result(&hash("next"), None, "secret"));
    assert!(result(&stored[..71], None, &stored[..71]) && !result(&stored[..71], None, "secret"));
}

#[test]
fn the_first_key_found_decides() {
    let check = |config: Value, fixture: ExchangeFixture, expected: &str| {
        let mut fixture = fixture;
        let (found, ..) = run_access(&mut fixture, config.clone());
        assert_eq!(found, expected, "{config} {:?} {:?}", fixture.request.target, fixture.request.headers);
    };
    let (none, twice, unknown) = ("401 No API key found in request", "401 Duplicate API key found", "401 Unauthorized");
    check(json!({}), fixture("/"), none);
    check(json!({}), fixture("/").with_header("apikey", ""), none);
    check(json!({}), fixture("/?apikey="), none);
    check(json!({}), fixture("/?apikey"), none);
    check(json!({}), fixture("/").with_header("apikey", "").with_header("x", "y"), none);
    check(json!({}), fixture("/?apikey=key").with_header("apikey", ""), none);
    check(json!({}), fixture("/?apikey=nope"), unknown);
    check(json!({}), fixture("/?apikey=%ff"), unknown);
    check(json!({}), fixture("/?apikey=old"), unknown);
    check(json!({}), fixture("/").with_header("apikey", "nope"), unknown);
    check(json!({}), fixture("/?apikey=key").with_header("apikey", "nope"), unknown);
    check(json!({}), fixture("/?apikey=key&apikey=key"), twice);
    check(json!({}), fixture("/").with_header("apikey", "key").with_header("apikey", "key"), twice);
    check(json!({}), fixture("/?apikey=key"), "continue");
    check(json!({}), fixture("/?apikey=%6bey"), "continue");
    check(json!({}), fixture("/").with_header("apikey", "key"), "continue");
    check(json!({"key_in_header": false}), fixture("/").with_header("apikey", "key"), none);
    check(json!({"key_in_header": false}), fixture("/?apikey=key").with_header("apikey", "nope"), "continue");
    check(json!({"key_in_query": false}), fixture("/?apikey=key"), none);
    let names = json!({"key_names": ["X-Api-Key", "token"]});
    check(names.clone(), fixture("/").with_header("apikey", "key"), none);
    check(names.clone(), fixture("/?token=key"), "continue");
    check(names.clone(), fixture("/?X-Api-Key&token=key"), "continue");
    check(names, fixture("/").with_header("x-api-key", "bad").with_header("token", "key"), unknown);
    check(json!({"key_names": ["api_key"]}), fixture("/").with_header("api-key", "key"), "continue");
}

/// Sends `Authorization`. `ann` has the key `stored("key")`; `bob` has `stored("Bearer both")`, and `ann` its token.
fn with_authorization(stored: fn(&str) -> String, target: &str, value: &str) -> ExchangeFixture {
    let [ann, bob, anon] = [(10, "ann"), (11, "bob"), (12, "anon")].map(|(id, name)| principal(id, Some(name), None));
    let [key, both, prefixed, old] = ["key", "both", "Bearer both", "old"].map(stored);
    let keys = directory(&[
        (&ann, &*key, None),
        (&ann, &*both, None),
        (&bob, &*prefixed, None),
        (&bob, &*old, Some(1)),
        (&anon, "a", None),
    ]);
    ExchangeFixture::get(target).with_directory(&keys).with_header("authorization", value)
}

#[test]
fn authorization_may_have_the_scheme_bearer() {
    let forms: [fn(&str) -> String; 2] = [str::to_owned, |key| hash(key)];
    for (stored, name) in forms.into_iter().flat_map(|form| ["Authorization", "AUTHORIZATION"].map(|name| (form, name)))
    {
        for (target, value, expected) in [
            ("/", "key", Some("ann")),
            ("/", "Bearer key", Some("ann")),
            ("/", "bEARER   key", Some("ann")),
            ("/", "Bearer both", Some("bob")),
            ("/", "both", Some("ann")),
            ("/", "Bearer old", None),
            ("/", "Bearer KEY", None),
            ("/", "Bearerkey", None),
            ("/", "Bearer\tkey", None),
            ("/", "Bearer Bearer key", None),
            ("/", "Bearer", None),
            ("/", "Basic key", None),
            ("/", &format!("Bearer {}", hash("key")), None),
            (&format!("/?{name}=key"), "Bearer key", Some("ann")),
            (&format!("/?{name}=both"), "Bearer key", None),
        ] {
            let mut fixture = with_authorization(stored, target, value);
            let (found, ..) = run_access(&mut fixture, json!({"key_names": [name]}));
            assert_eq!(found == "continue", expected.is_some(), "{target} {value}: {found}");
            assert_eq!(fixture.header("x-consumer-username").as_deref(), expected, "{target} {value}");
        }
    }
}

#[test]
fn no_other_place_may_have_a_scheme() {
    let names = json!({"key_names": ["Authorization", "apikey"], "key_in_body": true});
    for (config, mut fixture) in [
        (&names, fixture("/").with_header("apikey", "Bearer key")),
        (&names, fixture("/?Authorization=Bearer%20key")),
        (&names, fixture("/").with_body("application/json", r#"{"Authorization":"Bearer key"}"#)),
        (
            &json!({"key_names": ["Authorization"], "key_in_header": false}),
            fixture("/?Authorization=nope").with_header("authorization", "Bearer key"),
        ),
    ] {
        assert_eq!(run_access(&mut fixture, config.clone()).0, "401 Unauthorized", "{:?}", fixture.request.target);
    }
}

#[test]
fn a_bearer_key_is_forwarded_in_one_spelling_or_hidden() {
    let jwt = "Bearer eyJhbGciOiJIUzI1NiJ9.e30.c2ln";
    let hiding = json!({"key_names": ["Authorization"], "hide_credentials": true, "anonymous": "anon"});
    let as_second = json!({"key_names": ["apikey", "Authorization"], "hide_credentials": true});
    for (config, value, expected) in [
        (&json!({"key_names": ["Authorization"]}), "bearer   key", Some("Bearer key")),
        (&hiding, "bearer   key", None),
        (&hiding, "Bearer old", None),
        (&hiding, jwt, None),
        (&as_second, "Bearer key", None),
        (&as_second, jwt, Some(jwt)),
    ] {
        let mut fixture = with_authorization(str::to_owned, "/?apikey=key", value);
        assert_eq!(run_access(&mut fixture, config.clone()).0, "continue", "{config} {value}");
        assert_eq!(fixture.header("authorization").as_deref(), expected, "{config} {value}");
    }
}

#[test]
fn bodies_are_searched_if_configured() {
    let check = |content_type: &str, body: &str, expected: &str| {
        let mut fixture = fixture("/").with_body(content_type, body);
        assert_eq!(run_access(&mut fixture, json!({"key_in_body": true})).0, expected, "{body}");
        assert_eq!(run_access(&mut fixture, json!({})).0, "401 No API key found in request", "{body}");
    };
    let none = "401 No API key found in request";
    check("application/x-www-form-urlencoded", "apikey=key&x=1", "continue");
    check("application/x-www-form-urlencoded", "apikey=key&apikey=1", "401 Duplicate API key found");
    check("application/json", r#"{"apikey":"key","n":1}"#, "continue");
    check("application/json", r#"{"apikey":["key"]}"#, "401 Duplicate API key found");
    check("application/json", r#"{"apikey":1}"#, none);
    check("application/json", "{broken", none);
    check("text/plain", "apikey=key", none);
}

#[test]
fn identity_headers_are_set_and_forged_ones_replaced() {
    let mut fixture = fixture("/")
        .with_header("apikey", "key")
        .with_header("x-consumer-username", "root")
        .with_header("x-consumer-username", "root")
        .with_header("x-anonymous-consumer", "true")
        .with_header("x-credential-identifier", "forged");
    run_access(&mut fixture, json!({}));
    assert_eq!(fixture.header("x-consumer-id").as_deref(), Some("00000000-0000-0000-0000-00000000000a"));
    assert_eq!(fixture.header("x-consumer-custom-id").as_deref(), Some("custom-ann"));
    assert_eq!(fixture.header("x-credential-identifier").as_deref(), Some("00000000-0000-0000-0000-000000000064"));
    assert_eq!(fixture.header("x-anonymous-consumer").as_deref(), None);
    assert_eq!(fixture.header_values("x-consumer-username"), ["ann"]);
}

#[test]
fn hidden_keys_are_removed_from_header_query_and_body() {
    let check = |target: &str, header: bool, expected: Option<&str>| {
        let mut fixture = fixture(target);
        if header {
            fixture = fixture.with_header("apikey", "key");
        }
        let (found, query, _) = run_access(&mut fixture, json!({"hide_credentials": true}));
        assert_eq!(found, "continue", "{target}");
        assert_eq!(query.as_deref(), expected, "{target}");
        assert_eq!(fixture.header("apikey").as_deref(), None, "{target}");
    };
    check("/", true, None);
    check("/?a=%20b&apikey=key&c", false, Some("a=+b&c="));
    check("/?a=%20b&apikey=other&c", true, Some("a=+b&c="));
    check("/?apikey=key", false, Some(""));
    check("/?x", true, Some("x="));

    let mut fixture = fixture("/").with_body("application/json", r#"{"n":1,"apikey":"key"}"#);
    let (found, _, body) = run_access(&mut fixture, json!({"hide_credentials": true, "key_in_body": true}));
    assert_eq!((found.as_str(), body), ("continue", Some(r#"{"n":1}"#.into())));
}

#[test]
fn the_anonymous_consumer_replaces_every_failed_authentication() {
    for anonymous in ["anon", "00000000-0000-0000-0000-00000000000c"] {
        for target in ["/", "/?apikey=nope", "/?apikey=key&apikey=key"] {
            let mut fixture = fixture(target).with_header("x-credential-identifier", "forged");
            assert_eq!(run_access(&mut fixture, json!({"anonymous": anonymous})).0, "continue", "{target}");
            assert_eq!(fixture.header("x-anonymous-consumer").as_deref(), Some("true"));
            assert_eq!(fixture.header("x-consumer-username").as_deref(), Some("anon"));
            assert_eq!(fixture.header("x-consumer-custom-id").as_deref(), None);
            assert_eq!(fixture.header("x-credential-identifier").as_deref(), None);
        }
    }
    assert_eq!(run_access(&mut fixture("/"), json!({"anonymous": "custom-ann"})).0, "fail");
    assert_eq!(run_access(&mut fixture("/?apikey=key"), json!({"anonymous": "nobody"})).0, "continue");
}

/// `found_before`: whether an authentication plugin that ran before has found a credential.
#[test]
fn with_anonymous_a_credential_of_another_plugin_is_enough() {
    let check = |config: Value, found_before: bool, expected: &str, expected_consumer: &str| {
        let mut fixture = fixture("/");
        let keys = Arc::clone(&fixture.directory);
        let plugin = build("key-auth", config.clone(), Scope::default()).unwrap();
        let mut exchange = fixture.exchange();
        exchange.consumer = keys.consumer("bob");
        exchange.credential =
            found_before.then_some(tidegate_core::plugin::directory::CredentialRef { id: uuid::Uuid::nil() });
        let step = plugin.access(&mut exchange);
        assert_eq!(describe(&step), expected, "{config} {found_before}");
        assert_eq!(exchange.consumer.unwrap().username.as_deref(), Some(expected_consumer), "{config} {found_before}");
    };
    check(json!({"anonymous": "anon"}), true, "continue", "bob");
    check(json!({"anonymous": "anon"}), false, "continue", "anon");
    check(json!({}), true, "401 No API key found in request", "bob");
}

#[test]
fn preflight_requests_can_be_exempt() {
    let mut fixture = fixture("/");
    fixture.request.method = Method::OPTIONS;
    assert_eq!(run_access(&mut fixture, json!({"run_on_preflight": false})).0, "continue");
    assert_eq!(run_access(&mut fixture, json!({})).0, "401 No API key found in request");
}

#[test]
fn the_challenge_contains_the_realm() {
    let check = |config: Value, expected: &str| {
        let plugin = build("key-auth", config, Scope::default()).unwrap();
        let mut fixture = fixture("/");
        let Step::Respond(PluginResponse::Error { headers, .. }) = plugin.access(&mut fixture.exchange()) else {
            panic!()
        };
        assert_eq!(headers, [(http::header::WWW_AUTHENTICATE, utf8_value(expected).unwrap())]);
    };
    check(json!({}), "Key");
    check(json!({"realm": "my api"}), "Key realm=\"my api\"");
}

#[test]
fn invalid_configs_are_rejected() {
    assert!(build("key-auth", json!({"key_names": ["not ok"]}), Scope::default()).is_err());
    assert!(build("key-auth", json!({"realm": "a\nb"}), Scope::default()).is_err());
    assert!(build("key-auth", json!({"hide_credentials": null}), Scope::default()).is_err());
}

proptest! {
    #[test]
    fn other_keys_are_rejected(start in "(key|KEY|ke|old|a)?", rest in "[ -~]{0,4}") {
        let key = start + &rest;
        prop_assume!(!["key", "a"].contains(&key.as_str()));
        let query: String = form_urlencoded::byte_serialize(key.as_bytes()).collect();
        for mut fixture in [fixture("/").with_header("apikey", &key), fixture(&format!("/?apikey={query}"))] {
            let (found, ..) = run_access(&mut fixture, json!({}));
            prop_assert!(found.starts_with("401 "), "{found}");
        }
    }
}
