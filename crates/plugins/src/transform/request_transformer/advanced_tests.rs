//! What `request-transformer-advanced` adds: allow lists, paths and types.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::write::{Intent, prepare_standalone};

use super::*;
use crate::bundled::declarations;
use crate::testing::{ExchangeFixture, build_validated, describe};

const NAME: &str = "request-transformer-advanced";
const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";

/// Returns the body for the upstream, or the refusal.
fn forwarded(config: &Value, content_type: &str, body: &str) -> String {
    let mut fixture = ExchangeFixture::get("/?id=7").with_body(content_type, body);
    match build_validated(NAME, config.clone()).unwrap().access(&mut fixture.exchange()) {
        Step::Continue => {
            fixture.request_edits.body.map_or(body.to_owned(), |it| String::from_utf8(it.into()).unwrap())
        }
        refusal => describe(&refusal),
    }
}

#[test]
fn only_allowed_members_remain_after_all_changes() {
    let config = json!({"allow": {"body": ["id", "name"]}, "add": {"body": ["id:$(query_params.id)", "other:1"]}});
    assert_eq!(forwarded(&config, JSON, r#"{"name":"a","Name":1,"admin":true}"#), r#"{"name":"a","id":"7"}"#);
    let config = json!({"allow": {"body": ["name"]}});
    let part = |name: &str| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n1\r\n");
    for (content_type, body, expected) in [
        (FORM, "name=a&admin=1&name[x]=2", "name=a"),
        (FORM, "name=a;admin=1", "name=a%3Badmin%3D1"),
        (
            "multipart/form-data; boundary=b",
            &(part("name") + &part("admin") + "--b--\r\n"),
            &(part("name") + "--b--\r\n"),
        ),
        ("application/merge-patch+json", r#"{"admin":1}"#, "{}"),
        ("", r#"{"admin":1}"#, "{}"),
        (JSON, r#"[{"admin":1}]"#, "[]"),
        (JSON, "", ""),
    ] {
        assert_eq!(forwarded(&config, content_type, body), expected, "{body}");
    }
    assert!(forwarded(&config, JSON, "{admin:1}").contains("400"));
    assert_eq!(forwarded(&json!({"allow": {"body": []}}), JSON, r#"{"a":1}"#), r#"{"a":1}"#);
}

#[test]
fn names_are_paths_only_without_dots_in_keys() {
    let mut config = json!({
        "remove": {"body": ["a.b"]}, "rename": {"body": ["l[*].x:l[*].y"]}, "replace": {"body": ["l[2].y:r", "no.x:1"]},
        "add": {"body": ["n.m:1"]}, "append": {"body": ["a.c:2"]},
    });
    let body = r#"{"a.b":0,"a":{"b":1,"c":"1"},"l":[{"x":1},{"x":2}]}"#;
    let expected = r#"{"a":{"b":1,"c":"1"},"l":[{"x":1},{"x":2}],"n.m":"1","a.c":["2"]}"#;
    assert_eq!(forwarded(&config, JSON, body), expected);
    config["dots_in_keys"] = false.into();
    let expected = r#"{"a.b":0,"a":{"c":["1","2"]},"l":[{"y":1},{"y":"r"}],"n":{"m":"1"}}"#;
    assert_eq!(forwarded(&config, JSON, body), expected);
}

#[test]
fn a_body_that_may_hide_a_nested_member_is_refused() {
    let config = json!({"dots_in_keys": false, "remove": {"body": ["user.role"]}});
    for (content_type, body, status) in
        [(JSON, "{user:{role:1}}", "400"), (FORM, "user[role]=1", "415"), (FORM, "user.role=1", "415")]
    {
        assert!(forwarded(&config, content_type, body).contains(status), "{body}");
    }
    assert_eq!(forwarded(&config, FORM, "user=a&role=b"), "user=a&role=b");
}

#[test]
fn values_get_their_json_types() {
    let config = json!({
        "replace": {"body": ["a:$(query_params.none)"], "json_types": ["number"]},
        "add": {"body": ["n:$(query_params.id)", "b:true", "s:1"], "json_types": ["number", "boolean"]},
        "append": {"body": ["l:2.5"], "json_types": ["number"]},
    });
    assert_eq!(forwarded(&config, JSON, r#"{"a":1,"l":[1]}"#), r#"{"a":null,"l":[1,2.5],"n":7,"b":true,"s":"1"}"#);
}

#[test]
fn a_translator_must_accept_only_one_spelling_after_an_allow_list_or_a_path() {
    for (config, expected) in [
        (json!({"allow": {"body": ["a"]}}), true),
        (json!({"dots_in_keys": false, "remove": {"body": ["a[*].b"]}}), true),
        (json!({"remove": {"body": ["a"]}}), false),
    ] {
        let (plugin, mut fixture) = (build_validated(NAME, config).unwrap(), ExchangeFixture::get("/"));
        assert!(matches!(plugin.member_use(), MemberUse::RestrictsRequest(_)));
        plugin.access(&mut fixture.exchange());
        assert_eq!(fixture.exchange().extensions.find::<MembersRead>().is_some(), expected);
    }
}

#[test]
fn invalid_paths_are_refused_when_they_are_written() {
    for (operation, element, expected) in [
        ("remove", "a[0]", "config.remove: {\n  body = \"'a[0]' is not a path"),
        ("allow", "a..b", "'a..b' is not a path"),
        ("rename", "a[*].b:c", "'a[*].b' cannot move to 'c'"),
    ] {
        let plugin = json!({"name": NAME, "config": {"dots_in_keys": false, operation: {"body": [element]}}});
        let input = plugin.as_object().unwrap().clone();
        let message =
            prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &declarations(), 1).unwrap_err().message();
        assert!(message.contains(expected), "{message}");
    }
}
