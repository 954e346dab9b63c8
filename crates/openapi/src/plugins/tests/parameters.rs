use serde_json::json;

use crate::plugins::oas_validation::PLUGIN;
use crate::plugins::tests::calls::{TestedPlugin, assert_outcome};

const NUMBER: &str = "{type: integer, maximum: 9}";
const LIST: &str = "{type: array, minItems: 2, items: {type: integer, maximum: 9}}";
const OBJECT: &str =
    "{type: object, required: [a, b], properties: {a: {type: integer, maximum: 9}, b: {type: boolean}}}";

fn with_parameter(fields: &str) -> TestedPlugin {
    let path = if fields.contains("in: path") { "/{p}" } else { "/" };
    let rest = format!("paths: {{'{path}': {{get: {{parameters: [{{name: p, required: true, {fields}}}]}}}}}}");
    TestedPlugin::of_document("3.2.0", &rest).unwrap()
}

/// `sent`: a target, or a header.
fn get(plugin: &TestedPlugin, sent: &str) -> String {
    if sent.starts_with('/') { plugin.send(&format!("GET {sent}"), &[], "") } else { plugin.send("GET /", &[sent], "") }
}

#[test]
fn each_style_is_read_as_the_specification_writes_it() {
    for (place, style, explode, [number, list, object]) in [
        ("path", "simple", false, ["/7", "/1,7", "/a,7,b,true"]),
        ("path", "simple", true, ["/7", "/1,7", "/a=7,b=true"]),
        ("path", "label", false, ["/.7", "/.1,7", "/.a,7,b,true"]),
        ("path", "label", true, ["/.7", "/.1.7", "/.a=7.b=true"]),
        ("path", "matrix", false, ["/;p=7", "/;p=1,7", "/;p=a,7,b,true"]),
        ("path", "matrix", true, ["/;p=7", "/;p=1;p=7", "/;a=7;b=true"]),
        ("query", "form", false, ["/?p=7", "/?p=1%2C7", "/?p=a,7,b,true"]),
        ("query", "form", true, ["/?%70=7", "/?p=1&p[]=7", "/?a=7&other=x&b=True"]),
        ("query", "spaceDelimited", false, ["/?p=7", "/?p=1%207", "/?p=a+7+b+true"]),
        ("query", "pipeDelimited", false, ["/?p=7", "/?p=1%7C7", "/?p=a%7C7%7Cb%7Ctrue"]),
        ("query", "deepObject", true, ["/?p=7", "/?p[0]=1&p[1]=7", "/?p%5Ba%5D=7&p[b]=true"]),
        ("header", "simple", false, ["P: 7", "P: 1, 7", "P: a,7,b,true"]),
        ("header", "simple", true, ["P: 7", "P: 1,7", "P: a=7,b=true"]),
        ("cookie", "form", false, ["Cookie: x=y; p=7", "Cookie: p=1,7", "Cookie: p=a,7,b,true"]),
        ("cookie", "cookie", true, ["Cookie: p=\"7\"", "Cookie: p=1; p=7", "Cookie: a=7; b=true"]),
    ] {
        for (schema, valid) in [(NUMBER, number), (LIST, list), (OBJECT, object)] {
            let plugin = with_parameter(&format!("in: {place}, style: {style}, explode: {explode}, schema: {schema}"));
            assert_outcome(&get(&plugin, valid), "", valid);
            let at = valid.replace("%7", "%_").rfind('7').unwrap();
            let invalid = format!("{}1{}", &valid[..at], &valid[at..]);
            assert_outcome(&get(&plugin, &invalid), "must be at most 9", &invalid);
        }
    }
}

#[test]
fn a_text_has_the_types_of_its_schema_and_one_meaning() {
    let either = "{anyOf: [{type: integer, minimum: 100}, {type: string, maxLength: 1}]}";
    for (schema, sent, expected) in [
        (NUMBER, "/", "400 request param doesn't conform to schema: the query parameter 'p' is required"),
        (NUMBER, "/?p=07", ""),
        (NUMBER, "/?p=", "must be an integer"),
        (NUMBER, "/?p=1,2", "must be an integer"),
        (NUMBER, "/?p=1&p=2", "may occur only once"),
        (NUMBER, "/?p[$gt]=1", "must be an integer"),
        (NUMBER, "/?p=1&p[a]=1", "both with and without brackets"),
        ("{type: integer}, allowEmptyValue: true", "/?p=", ""),
        ("{type: [integer, 'null']}", "/?p=null", ""),
        ("{type: [string, 'null'], maxLength: 2}", "/?p=null", "at most 2 characters"),
        ("{type: string, maxLength: 2}", "/?p=123", "at most 2 characters"),
        ("{maxLength: 2}", "/?p=1&p=123", "may occur only once"),
        ("{minimum: 5}", "/?p=3", "at least 5"),
        (either, "/?p=7", ""),
        (either, "/?p=100", ""),
        (either, "/?p=10", "400"),
        (OBJECT, "/?p=%7B%22a%22:1,%22b%22:true%7D", ""),
    ] {
        assert_outcome(&get(&with_parameter(&format!("in: query, schema: {schema}")), sent), expected, sent);
    }

    let json = with_parameter(&format!("in: query, content: {{application/json: {{schema: {LIST}}}}}"));
    assert_outcome(&get(&json, "/?p=[1,2]"), "", "JSON");
    assert_outcome(&get(&json, "/?p=[1,20]"), "'p' at /1 must be at most 9", "JSON");
    let form = format!("in: querystring, content: {{application/x-www-form-urlencoded: {{schema: {OBJECT}}}}}");
    assert_outcome(&get(&with_parameter(&form), "/?a=1"), "the query at /b is required", "whole query");
}

#[test]
fn each_value_that_a_service_may_take_is_checked() {
    let parameters = format!(
        "[{{name: X-A, in: header, required: true, schema: {NUMBER}}}, {{name: c, in: cookie, schema: {NUMBER}}}]"
    );
    let plugin =
        TestedPlugin::of_document("3.1.0", &format!("paths: {{/: {{get: {{parameters: {parameters}}}}}}}")).unwrap();
    for (headers, expected) in [
        (&["X-A: 1", "Cookie: c=1; c=2"][..], ""),
        (&["X-A: 1", "Cookie: c=1", "Cookie: c=20"], "the cookie 'c' must be at most 9"),
        (&["X-A: 1", "X-A: 20"], "may occur only once"),
        (&["X-A: 1", "X_A: 20"], "may occur only once"),
        (&["X-A: 1", "Connection: x-a"], "the header 'X-A' is required"),
    ] {
        assert_outcome(&plugin.send("GET /", headers, ""), expected, &headers.join(", "));
    }
}

#[test]
fn a_request_has_the_most_concrete_operation_of_its_method() {
    let document = format!(
        "openapi: 3.2.0
servers: [{{url: 'https://a.test/v1'}}, {{url: /v2}}]
components: {{securitySchemes: {{key: {{type: apiKey, in: query, name: key}}}}}}
paths:
  /a/me: {{get: , query: , additionalOperations: {{LINK: }}}}
  /a/{{id}}: {{parameters: [{{name: id, in: path, schema: {NUMBER}}}], get: , put: }}
  /f/{{name}}: {{get: }}
  /f/{{name}}/raw: {{get: }}
  /f/{{name}}.{{n}}: {{get: {{parameters: [{{name: n, in: path, schema: {NUMBER}}}]}}}}"
    );
    let config = json!({"api_spec": document, "include_base_path": true, "query_parameter_check": true});
    let plugin = TestedPlugin::new(&PLUGIN, config).unwrap();
    for (line, expected) in [
        ("GET /v1/a/me", ""),
        ("HEAD /v2/a/me?key=k", ""),
        ("QUERY /v1/a/me", ""),
        ("LINK /v1/a/me", ""),
        ("PUT /v1/a/me", "'id' must be an integer"),
        ("GET /v1/a/me?x=1", "a name that the operation does not know"),
        ("POST /v1/a/me", "400 request matches no operation"),
        ("GET /a/me", "no operation"),
        ("GET /v1/a/", "no operation"),
        ("GET /v1/f/a.b.7", ""),
        ("GET /v1/f/a.7.b", "'n' must be an integer"),
        ("GET /v1/f/a%2Fb", ""),
        ("GET /v1/f/a%2Fraw", "two operations"),
    ] {
        assert_outcome(&plugin.send(line, &[], ""), expected, line);
    }
    let preflight = ["Origin: https://b.test", "Access-Control-Request-Method: PUT"];
    assert_outcome(&plugin.send("OPTIONS /v1/a/7", &preflight, ""), "", "preflight");
}
