use serde_json::{Value, json};

use crate::plugins::request_validator::PLUGIN;
use crate::plugins::tests::calls::{JSON, TestedPlugin, assert_outcome};

fn of_body(version: &str, schema: &Value) -> Result<TestedPlugin, String> {
    TestedPlugin::new(&PLUGIN, json!({"version": version, "body_schema": schema.to_string()}))
}

#[test]
fn kongs_list_of_fields_is_a_schema() {
    let address = json!([{"zip": {"type": "string", "required": true, "match": "^%d%d%-[%a_]+$"}}]);
    let fields = json!([
        {"name": {"type": "string", "required": true}},
        {"age": {"type": "integer", "between": [0, 130]}},
        {"tags": {"type": "array", "len_max": 1, "elements": {"type": "string", "one_of": ["a", "b"]}}},
        {"address": {"type": "record", "fields": address}},
    ]);
    let plugin = of_body("kong", &fields).unwrap();
    for (body, expected) in [
        (r#"{"name": "a", "age": null, "tags": ["a"], "address": {"zip": "12-a_b"}}"#, ""),
        (r#"{"name": ""}"#, "/name must have at least 1 character"),
        (r#"{"name": "a", "other": 1}"#, "that the schema does not allow"),
        (r#"{"name": "a", "age": 131}"#, "/age must be at most 130"),
        (r#"{"name": "a", "tags": ["a", "b"]}"#, "/tags must have at most 1 item"),
        (r#"{"name": "a", "address": {"zip": "12a"}}"#, "/address/zip must match"),
    ] {
        assert_outcome(&plugin.post(body), expected, body);
    }
}

#[test]
fn a_route_has_parameters_and_needs_a_body_for_the_methods_that_have_one() {
    let parameter = json!({"in": "query", "name": "n", "required": false, "schema": r#"{"type": "integer"}"#});
    let config = json!({"version": "draft4", "body_schema": r#"{"type": "object"}"#, "parameter_schema": [parameter]});
    let plugin = TestedPlugin::new(&PLUGIN, config).unwrap();
    for (line, headers, body, expected) in [
        ("GET /?n=1", &[][..], "", ""),
        ("GET /?n=a", &[], "", "'n' must be an integer"),
        ("GET /", &[JSON], "1", "must be an object"),
        ("PUT /", &[], "", "the body is required"),
        ("PUT /", &["Content-Type: application/json; charset=utf-8"], "{}", ""),
        ("PUT /", &["Content-Type: application/json; v=2"], "{}", "Content-Type is not allowed"),
    ] {
        assert_outcome(&plugin.send(line, headers, body), expected, line);
    }
}

#[test]
fn a_write_names_the_place_of_each_mistake() {
    for (version, schema, expected) in [
        ("kong", json!({"type": "object"}), "set version to its draft"),
        (
            "kong",
            json!([{"a": {"type": "string", "is_regex": true}}]),
            "at #/0/a/is_regex: 'is_regex' is not supported",
        ),
        ("draft4", json!({"items": {"minimum": "1"}}), "at #/items"),
        ("draft7", json!({"items": {"$ref": "http://a.test/a"}}), "at #/items: 'http://a.test/a' is outside"),
        ("draft202012", json!({"not": {"$ref": "#"}}), "cycle"),
    ] {
        let error = of_body(version, &schema).err().unwrap_or_default();
        assert!(error.contains(expected), "{schema}: {error}");
    }
}
