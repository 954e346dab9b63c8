//! A request passes exactly if its value is valid, however it is sent. The values are made together with their schemas,
//! so the test knows the verdict without a validator.

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;
use tidegate_plugin_kit::decode::content_coding::gzip;

use crate::plugins::oas_validation::PLUGIN;
use crate::plugins::tests::calls::{JSON, TestedPlugin};

/// The beginning of every text that a client chooses.
const MARK: &str = "zq";

struct Sample {
    schema: Value,
    valid: Value,
    /// Differs from `valid` in one place.
    invalid: Value,
}

fn sample(random: &mut Random, depth: usize, components: &mut Vec<Value>) -> Sample {
    let bound = 3 + random.below(5);
    let text = |len: usize| json!(format!("{MARK}{}", String::from_iter("ä&=+ %\"[".chars().take(len - 2))));
    let (mut schema, valid, invalid) = match random.below(if depth == 0 { 3 } else { 5 }) {
        0 => (json!({"type": "integer", "maximum": bound}), json!(bound), json!(bound + 1)),
        1 => (json!({"type": "string", "maxLength": bound}), text(bound), text(bound + 1)),
        2 => (json!({"type": "boolean"}), json!(random.chance(0.5)), text(bound)),
        3 => {
            let Sample { schema, valid, invalid } = sample(random, depth - 1, components);
            (json!({"type": "array", "items": schema}), json!([valid, valid]), json!([valid, invalid]))
        }
        _ => return object(random, depth - 1, components),
    };
    for _ in 0..random.below(3) {
        schema = match random.below(3) {
            0 => json!({"allOf": [schema], "nullable": random.chance(0.5)}),
            1 => json!({"anyOf": [{"type": "null"}, schema]}),
            _ => {
                components.push(schema);
                json!({"$ref": format!("#/x-schemas/{}", components.len() - 1)})
            }
        };
    }
    Sample { schema, valid, invalid }
}

fn object(random: &mut Random, depth: usize, components: &mut Vec<Value>) -> Sample {
    let [one, other] = [(); 2].map(|()| sample(random, depth, components));
    let schema = json!({"type": "object", "required": ["a"], "properties": {"a": one.schema, "b": other.schema}});
    let invalid = match random.below(3) {
        0 => json!({"a": one.invalid, "b": other.valid}),
        1 => json!({"a": one.valid, "b": other.invalid}),
        _ => json!({"b": other.valid}),
    };
    Sample { schema, valid: json!({"a": one.valid, "b": other.valid}), invalid }
}

/// Writes a value as PHP and the library `qs` do.
fn fields(name: &str, value: &Value) -> Vec<(String, String)> {
    let inner = |step: String, value| fields(&if name.is_empty() { step } else { format!("{name}[{step}]") }, value);
    match value {
        Value::Object(members) => members.iter().flat_map(|(step, value)| inner(step.clone(), value)).collect(),
        Value::Array(items) => items.iter().enumerate().flat_map(|(at, value)| inner(at.to_string(), value)).collect(),
        Value::String(text) => vec![(name.to_owned(), text.clone())],
        other => vec![(name.to_owned(), other.to_string())],
    }
}

fn outcomes(plugin: &TestedPlugin, value: &Value) -> [String; 5] {
    let form = |name| form_urlencoded::Serializer::new(String::new()).extend_pairs(fields(name, value)).finish();
    let part = |(name, text)| format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n");
    let parts = String::from_iter(fields("", value).into_iter().map(part)) + "--x--";
    [
        plugin.post(&format!("{value:#}")),
        plugin.send("POST /", &[JSON, "Content-Encoding: gzip"], gzip(value.to_string().as_bytes())),
        plugin.send("POST /", &["Content-Type: application/x-www-form-urlencoded"], form("")),
        plugin.send("POST /", &["Content-Type: multipart/form-data; boundary=x"], parts),
        plugin.send(&format!("GET /?{}", form("p")), &[], ""),
    ]
}

#[test]
fn random_values_get_one_verdict_in_every_encoding() {
    for seed in Seeds::search(0..200) {
        let mut components = Vec::new();
        let Sample { schema, valid, invalid } = object(&mut Random(seed), 2, &mut components);
        let item = json!({
            "get": {"parameters": [{"name": "p", "in": "query", "style": "deepObject", "schema": schema}]},
            "post": {"requestBody": {"content": {"*/*": {"schema": schema}}}},
        });
        let document = json!({"openapi": "3.1.0", "paths": {"/": item}, "x-schemas": components});
        let plugin = TestedPlugin::new(&PLUGIN, json!({"api_spec": document.to_string()})).unwrap();

        assert_eq!(outcomes(&plugin, &valid), ["continue"; 5], "{valid} in {document}");
        for outcome in outcomes(&plugin, &invalid) {
            assert!(outcome.starts_with("400 ") && !outcome.contains(MARK), "{outcome} for {invalid} in {document}");
        }
    }
}
