//! Property tests with documents that are derived from the declarations of all kinds and plugins.
//!
//! Most values have the type of their field, so they reach its checks. Random bytes make all choices, and 0 is the
//! simplest one, so proptest can reduce a failure to a small document.

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};
use tidegate_entity::declare::{Check, Field, FieldType};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::syntax::x509::test_keys::{EC_CERTIFICATE, EC_KEY};
use tidegate_entity::{Doc, Kind};
use tidegate_plugins::bundled;

use crate::tests::{AdminTestNode, AdminTestResponse, request};

const ID: &str = "11111111-2222-4333-8444-555555555555";

/// Values of texts that have no list of allowed values.
const TEXTS: &[&str] = &[
    "a",
    "b.test",
    "/a",
    "http://a.test:81/b",
    "10.0.0.1",
    "a.test:80",
    "{vault://env/a}",
    ID,
    EC_CERTIFICATE,
    EC_KEY,
    "~/a(?<b>c)+$",
    "*.a.test",
    "[::1]:x",
    "10.0.0.0/99",
    "{vault://",
    "~/(",
    "",
    "true",
    "1e999",
    "a: b #c\n  d",
    "\u{fc}\u{2028}\t'\"",
    "\0",
];

const NUMBERS: &[f64] = &[1.0, 80.0, 0.0, -1.0, 0.5, 65_536.0, 1e300];
const INTEGERS: &[i64] = &[1, 80, 0, -1, 10, 65_536, i64::MAX, i64::MIN];

/// Makes the choices for a random document. Each takes one of the random bytes.
#[derive(Debug)]
struct Choices(std::vec::IntoIter<u8>);

impl Choices {
    /// Returns a number below `count`: 0 when the random bytes are used up.
    fn below(&mut self, count: usize) -> usize {
        usize::from(self.0.next().unwrap_or(0)) % count
    }

    fn one_of<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())].clone()
    }

    /// Returns an entity of `kind`. Some contain entities of other kinds, as only declarative documents can.
    fn entity(&mut self, kind: Kind, plugins: &Plugins) -> Doc {
        let mut doc = self.record(kind.declaration().fields);
        if let Some(fields) = kind.plugin_fields() {
            let plugins: Vec<_> = plugins.iter().collect();
            let plugin = self.one_of(&plugins);
            doc.insert(fields.name.to_owned(), plugin.name.into());
            doc.insert(fields.config.to_owned(), self.record(plugin.config.fields).into());
        }
        if self.below(8) == 7 {
            let nested = self.one_of(Kind::all());
            doc.insert(nested.name.to_owned(), json!([self.record(nested.declaration().fields)]));
        }
        doc
    }

    /// Returns an object with most of the fields that clients must send, and a few others.
    fn record(&mut self, fields: &[Field]) -> Doc {
        let mut doc = Doc::new();
        for field in fields {
            let must_be_sent = field.required && field.default.is_none() && field.auto.is_none();
            let is_sent = if must_be_sent { self.below(16) != 15 } else { self.below(6) == 5 };
            if is_sent {
                doc.insert(field.name.to_owned(), self.value(field));
            }
        }
        doc
    }

    fn value(&mut self, field: &Field) -> Value {
        match self.below(20) {
            18 => Value::Null,
            19 => self.one_of(&[json!(1), json!("a"), json!([]), json!({}), json!([null]), json!(true)]),
            _ => self.typed_value(field),
        }
    }

    fn typed_value(&mut self, field: &Field) -> Value {
        match field.field_type {
            FieldType::String => self.text(field).into(),
            FieldType::Integer => json!(self.one_of(INTEGERS)),
            FieldType::Number => json!(self.one_of(NUMBERS)),
            FieldType::Boolean => json!(self.below(2) == 1),
            FieldType::Array(element) | FieldType::Set(element) => {
                (0..self.below(3)).map(|_| self.value(element)).collect()
            }
            FieldType::Map { keys, values } => {
                (0..self.below(3)).map(|_| (self.text(keys).to_owned(), self.value(values))).collect::<Doc>().into()
            }
            FieldType::Record(record) => self.record(record.fields).into(),
            FieldType::Foreign { .. } => self.one_of(&[json!({ "id": ID }), json!("a"), json!({ "name": "a" })]),
        }
    }

    fn text(&mut self, field: &Field) -> &'static str {
        let allowed = field.checks.iter().find_map(|check| match check {
            Check::OneOf(values) | Check::OneOfOrNewer(values, _) => Some(*values),
            _ => None,
        });
        self.one_of(allowed.unwrap_or(TEXTS))
    }
}

fn choices() -> impl Strategy<Value = Choices> {
    prop::collection::vec(any::<u8>(), 0..300).prop_map(|bytes| Choices(bytes.into_iter()))
}

fn plugins() -> Plugins {
    bundled::declarations()
}

/// Adds the pairs of a form with the same values, such as `config.a[1]=b`.
fn add_pairs(name: &str, value: &Value, pairs: &mut Vec<(String, String)>) {
    match value {
        Value::Object(members) => {
            let prefix = if name.is_empty() { String::new() } else { format!("{name}.") };
            members.iter().for_each(|(member, value)| add_pairs(&format!("{prefix}{member}"), value, pairs));
        }
        Value::Array(elements) => {
            elements.iter().enumerate().for_each(|(at, value)| add_pairs(&format!("{name}[{}]", at + 1), value, pairs));
        }
        Value::String(text) => pairs.push((name.to_owned(), text.clone())),
        other => pairs.push((name.to_owned(), other.to_string())),
    }
}

/// Returns the document as a URL-encoded form and as a multipart form, each with its media type.
fn forms(doc: &Value) -> [(&'static str, String); 2] {
    let mut pairs = Vec::new();
    add_pairs("", doc, &mut pairs);
    let part = |(name, value)| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    let urlencoded = form_urlencoded::Serializer::new(String::new()).extend_pairs(&pairs).finish();
    let parts: String = pairs.into_iter().map(part).collect();
    [
        ("application/x-www-form-urlencoded", urlencoded),
        ("multipart/form-data; boundary=b", format!("{parts}--b--\r\n")),
    ]
}

async fn send(node: &AdminTestNode, line: &str, media: &str, body: String) -> AdminTestResponse {
    node.send(request(line).header("content-type", media).body(Bytes::from(body)).unwrap()).await
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

fn check(line: &str, doc: &Value, answer: &AdminTestResponse) -> Result<(), TestCaseError> {
    let is_known = matches!(answer.status, 200 | 201 | 400 | 404 | 405 | 409);
    prop_assert!(is_known, "{line} {doc}\n{answer:?}");
    prop_assert!(answer.status < 400 || answer.json()["message"].is_string(), "{line} {doc}\n{answer:?}");
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// An entity that was accepted can also be read.
    #[test]
    fn every_entity_gets_a_valid_response(mut choices in choices()) {
        block_on(async {
            let node = AdminTestNode::with_plugins(false, plugins(), |_| {});
            let kind = choices.one_of(Kind::all());
            let doc = Value::Object(choices.entity(kind, &node.handles.plugins));
            let Some(path) = kind.path else { return Ok(()) };
            let forms = forms(&doc);
            let validate = format!("POST /schemas/{}/validate", kind.name);
            for line in [&validate, &format!("POST /{path}"), &format!("PUT /{path}/{ID}"), &format!("PATCH /{path}/{ID}")] {
                let answer = send(&node, line, "application/json", doc.to_string()).await;
                check(line, &doc, &answer)?;
                if let Some(id) = answer.json()["id"].as_str() {
                    let read = node.call(&format!("GET /{path}/{id}"), Value::Null).await.json();
                    // A consumer group is shown with its consumers.
                    let entity = read.get("consumer_group").unwrap_or(&read);
                    prop_assert_eq!(entity, &answer.json(), "{} {}", line, doc);
                }
                for (media, form) in &forms {
                    check(line, &doc, &send(&node, line, media, form.clone()).await)?;
                }
            }
            Ok(())
        })?;
    }

    /// The export of a configuration that was accepted can be loaded, and is exported as the same text.
    #[test]
    fn every_configuration_gets_a_valid_response(mut choices in choices()) {
        block_on(async {
            let node = AdminTestNode::with_plugins(true, plugins(), |_| {});
            let version = choices.one_of(&["3.0", "2.1", "1.1"]);
            let mut doc = Doc::from_iter([("_format_version".to_owned(), json!(version))]);
            for _ in 0..=choices.below(3) {
                let kind = choices.one_of(Kind::all());
                doc.insert(kind.name.to_owned(), json!([choices.entity(kind, &node.handles.plugins)]));
            }
            let doc = Value::Object(doc);
            for line in ["POST /config", "POST /config?flatten_errors=1"] {
                let accepted = node.call(line, doc.clone()).await;
                check(line, &doc, &accepted)?;
                // With a comment it is YAML.
                let yaml = send(&node, line, "text/yaml", format!("# YAML\n{doc}")).await;
                prop_assert_eq!(yaml.status, accepted.status, "{}\n{:?}", doc, yaml);
            }
            let exported = node.call("GET /config", Value::Null).await.json()["config"].as_str().unwrap().to_owned();
            let again = node.call("POST /config", json!({ "config": exported })).await;
            prop_assert_eq!(again.status, 201, "{}\n{}\n{:?}", doc, exported, again);
            let without_times = |text: &str| -> Vec<String> {
                text.lines().filter(|line| !line.contains("updated_at")).map(str::to_owned).collect()
            };
            let same = node.call("GET /config", Value::Null).await.json()["config"].as_str().unwrap().to_owned();
            // An export names `hash_on` also where it is the default, and as in Kong, `none` then selects the algorithm.
            let expected = exported.replace("consistent-hashing\n  hash_on: none", "round-robin\n  hash_on: none");
            prop_assert_eq!(without_times(&same), without_times(&expected), "{}", doc);
            Ok(())
        })?;
    }
}
