//! What `response-transformer-advanced` adds: conditions, allow lists, paths, values of headers, and a new body.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_plugin_kit::decode::content_coding::gzip;

use super::*;
use crate::bundled::declarations;
use crate::testing::{ExchangeFixture, build_validated};
use crate::transform::response_transformer::json::JSON_BYTES_MAX;
use crate::transform::response_transformer::tests::{JSON, head};

const NAME: &str = "response-transformer-advanced";

/// Passes a response through plugins as the proxy does. Returns `None` if its body is withheld.
fn respond(plugins: &[(&str, Value)], head: &mut ResponseHead, body: &[u8]) -> Option<String> {
    let plugins: Vec<_> = plugins.iter().map(|(name, config)| build_validated(name, config.clone()).unwrap()).collect();
    let mut fixture = ExchangeFixture::get("/");
    plugins.iter().for_each(|plugin| plugin.header_filter(&mut fixture.exchange(), head));
    let mut body = match fixture.exchange().extensions.remove() {
        Some(ResponseOverride::Body(replaced)) => replaced.into(),
        Some(ResponseOverride::Abort) | None => body.to_vec(),
    };
    for mut filter in plugins.iter().filter_map(|plugin| plugin.body_filter(&mut fixture.exchange(), head)) {
        filter.filter(&std::mem::take(&mut body), true, &mut body);
        filter.failure().is_none().then_some(())?;
    }
    Some(String::from_utf8(body).unwrap())
}

fn json_body(config: &Value, status: u16, body: &str) -> Option<String> {
    let mut response = head(&[JSON]);
    response.status = status.try_into().unwrap();
    respond(&[(NAME, config.clone())], &mut response, body.as_bytes())
}

#[test]
fn each_operation_applies_to_its_statuses() {
    let config = json!({
        "remove": {"json": ["a"], "headers": ["x-a"], "if_status": ["200-299", "404"]},
        "rename": {"headers": ["x-b:x-c"], "if_status": ["500"]},
        "add": {"json": ["code:-1"], "json_types": ["number"], "if_status": ["500"]},
    });
    for (status, headers, expected) in [
        (299, &[JSON, ("x-b", "2")][..], "{}"),
        (404, &[JSON, ("x-b", "2")], "{}"),
        (500, &[JSON, ("x-a", "1"), ("x-c", "2")], r#"{"a":1,"code":-1}"#),
        (300, &[JSON, ("x-a", "1"), ("x-b", "2")], r#"{ "a": 1 }"#),
    ] {
        let mut response = head(&[JSON, ("x-a", "1"), ("x-b", "2")]);
        response.status = status.try_into().unwrap();
        assert_eq!(respond(&[(NAME, config.clone())], &mut response, br#"{ "a": 1 }"#).unwrap(), expected);
        assert_eq!(response.headers, head(headers).headers, "{status}");
    }
}

#[test]
fn a_removal_also_applies_to_the_status_that_a_later_plugin_sets() {
    let plugin = build_validated(NAME, json!({"remove": {"json": ["a"], "if_status": ["200"]}})).unwrap();
    for (first, last) in [(StatusCode::OK, StatusCode::GONE), (StatusCode::GONE, StatusCode::OK)] {
        let (mut fixture, mut response, mut out) = (ExchangeFixture::get("/"), head(&[JSON]), Vec::new());
        response.status = first;
        plugin.header_filter(&mut fixture.exchange(), &mut response);
        response.status = last;
        plugin.body_filter(&mut fixture.exchange(), &response).unwrap().filter(br#"{"a":1}"#, true, &mut out);
        assert_eq!(out, b"{}");
    }
}

#[test]
fn the_whole_body_is_replaced_in_any_coding_and_type() {
    let config = json!({"replace": {"body": "sorry", "if_status": ["500"]}});
    assert_eq!(json_body(&config, 200, "{}").unwrap(), "{}");
    let mut response = head(&[("content-type", "text/html"), ("content-encoding", "br")]);
    response.status = StatusCode::INTERNAL_SERVER_ERROR;
    assert_eq!(respond(&[(NAME, config)], &mut response, b"stack trace").unwrap(), "sorry");
    assert_eq!(response.headers, head(&[("content-type", "text/html")]).headers);
}

#[test]
fn a_later_plugin_does_not_displace_the_new_body() {
    let plugin = build_validated(NAME, json!({"replace": {"body": "sorry"}})).unwrap();
    let (mut fixture, mut response) = (ExchangeFixture::get("/"), head(&[JSON]));
    plugin.header_filter(&mut fixture.exchange(), &mut response);
    fixture.exchange().extensions.insert(ResponseOverride::Body("the error of a provider".into()));
    assert!(plugin.phases().body_filter && plugin.body_filter(&mut fixture.exchange(), &response).is_none());
    assert!(matches!(fixture.exchange().extensions.find(), Some(ResponseOverride::Body(body)) if body == "sorry"));
}

#[test]
fn a_later_plugin_can_replace_a_compressed_body_in_its_coding_or_in_none() {
    let plugin = build_validated(NAME, json!({"remove": {"json": ["a"]}})).unwrap();
    let plain = br#"{"a":1}"#.to_vec();
    let deflated = b"\x78\x9c\xab\x56\x4a\x54\xb2\x32\xac\x05\x00\x08\x2a\x02\x09".to_vec();
    for (coding, body) in [("gzip", &plain), ("gzip", &gzip(&plain)), ("deflate", &plain), ("deflate", &deflated)] {
        let (mut fixture, mut out) = (ExchangeFixture::get("/"), Vec::new());
        let mut response = head(&[JSON, ("content-encoding", coding)]);
        plugin.header_filter(&mut fixture.exchange(), &mut response);
        fixture.exchange().extensions.insert(ResponseOverride::Body(body.clone().into()));
        plugin.body_filter(&mut fixture.exchange(), &response).unwrap().filter(body, true, &mut out);
        assert_eq!(out, b"{}", "{coding}: {body:?}");
    }
}

#[test]
fn paths_and_allow_lists_reach_nested_members() {
    let body = r#"{"customers":[{"info":{"phone":1,"city":2}}],"x":1}"#;
    for (mut config, expected) in [
        (json!({"remove": {"json": ["customers[*].info.phone"]}}), r#"{"customers":[{"info":{"city":2}}],"x":1}"#),
        (json!({"allow": {"json": ["customers[*].info.city"]}}), r#"{"customers":[{"info":{"city":2}}]}"#),
        (json!({"allow": {"json": ["x", "y"]}, "add": {"json": ["y.z:1", "w:2"]}}), r#"{"x":1,"y":{"z":"1"}}"#),
    ] {
        config["dots_in_keys"] = false.into();
        assert_eq!(json_body(&config, 200, body).unwrap(), expected);
    }
    assert_eq!(json_body(&json!({"remove": {"json": ["customers[*].info"]}}), 200, body).unwrap(), body);
}

#[test]
fn a_body_that_cannot_be_restricted_is_withheld() {
    let long_list = format!(r#"[{{"a":1}}{}]"#, " ".repeat(JSON_BYTES_MAX));
    for config in [json!({"allow": {"json": ["b"]}}), json!({"dots_in_keys": false, "remove": {"json": ["[*].a"]}})] {
        assert_eq!(json_body(&config, 200, &long_list), None, "{config}");
        assert_eq!(json_body(&config, 200, "[{a:1}]"), None, "{config}");
    }
}

#[test]
fn values_are_removed_from_headers() {
    let config = json!({"remove": {"headers": ["a:v1", "a:v3", "b:/^id=/", "c:Mon, 1", "set-cookie:/^sid=/", "d"]}});
    let (sid, other) = (("set-cookie", "sid=1; Expires=Mon, 1"), ("set-cookie", "x=1; Expires=Mon, 1"));
    let mut response =
        head(&[("a", "v1, v2,v3"), ("a", "v1"), ("b", "id=7,path=/"), ("c", "Mon, 1"), sid, other, ("d", "1")]);
    respond(&[(NAME, config)], &mut response, b"");
    assert_eq!(response.headers, head(&[("a", "v2"), ("b", "path=/"), other]).headers);
}

#[test]
fn both_plugins_edit_one_compressed_body() {
    let plain = ("response-transformer", json!({"remove": {"json": ["a"]}}));
    for (config, expected) in
        [(json!({"remove": {"json": ["b"]}}), "{}"), (json!({"add": {"json": ["c:3"]}}), r#"{"b":2,"c":"3"}"#)]
    {
        let mut response = head(&[("content-type", "application/hal+json"), ("content-encoding", "gzip")]);
        assert_eq!(
            respond(&[(NAME, config), plain.clone()], &mut response, &gzip(br#"{"a":1,"b":2}"#)).unwrap(),
            expected
        );
        assert!(!response.headers.contains_key("content-encoding"));
    }
}

#[test]
fn invalid_and_unsupported_values_are_refused_when_they_are_written() {
    let write = |config: &Value, enabled: bool| {
        let input = json!({"name": NAME, "enabled": enabled, "config": config}).as_object().unwrap().clone();
        prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &declarations(), 1)
            .map(drop)
            .map_err(|it| it.message())
    };
    let functions = json!({"transform": {"functions": ["return function(data) return data end"]}});
    assert_eq!(write(&functions, false), Ok(()));
    for (config, expected) in [
        (functions, "edit the body in body_filter of the plugin post-function"),
        (json!({"add": {"if_status": ["5xx"]}}), "'5xx' is neither a status"),
        (json!({"add": {"if_status": ["500-400"]}}), "'500-400' is neither a status"),
        (json!({"remove": {"headers": ["a:/(/"]}}), "not a valid regex: ("),
        (json!({"dots_in_keys": false, "add": {"json": ["a[:1"]}}), "'a[' is not a path"),
    ] {
        let message = write(&config, true).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}
