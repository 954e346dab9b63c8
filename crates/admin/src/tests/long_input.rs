//! No error repeats more than a line of its input, whichever part of a request is long.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::declare::{Field, FieldType};
use tidegate_plugins::bundled;

use crate::tests::{AdminTestNode, AdminTestResponse};

/// The letter of which the long inputs consist. No text of the program has it.
const MARK: char = 'ж';

/// Returns a word of 8 kB, and a text of many words and lines.
fn long_texts() -> [String; 2] {
    [MARK.to_string().repeat(4_000), format!("{MARK}{MARK}{MARK}, \n").repeat(1_300)]
}

/// Returns whether the response is an error that quotes the input. An error may do that in several members.
#[track_caller]
fn check(answer: &AdminTestResponse, what: &str) -> bool {
    let text = String::from_utf8_lossy(&answer.body).replace("%D0%B6", &MARK.to_string());
    let repeated = if answer.status >= 400 { text.matches(MARK).count() } else { 0 };
    assert!(repeated < 1_500, "{what}: {repeated} letters in {text:.300}");
    repeated > 0
}

/// Returns one object for each place below `fields` at which `text` can stand: as a value, an element, or a name.
fn objects_with(fields: &[Field], text: &str) -> Vec<Value> {
    let of_field = |field: &Field| values_with(field, text).into_iter().map(|it| json!({ field.name: it })).collect();
    fields.iter().flat_map::<Vec<_>, _>(of_field).chain([json!({ text: 1 })]).collect()
}

fn values_with(field: &Field, text: &str) -> Vec<Value> {
    match field.field_type {
        FieldType::String => vec![text.into()],
        FieldType::Array(element) | FieldType::Set(element) => {
            values_with(element, text).into_iter().map(|value| json!([value])).collect()
        }
        FieldType::Map { values, .. } => {
            values_with(values, text).into_iter().map(|it| json!({ "a": it })).chain([json!({ text: "a" })]).collect()
        }
        FieldType::Record(record) => objects_with(record.fields, text),
        FieldType::Foreign { .. } => vec![text.into(), json!({ "name": text }), json!({ text: 1 })],
        FieldType::Integer | FieldType::Number | FieldType::Boolean => Vec::new(),
    }
}

#[tokio::test]
async fn errors_shorten_the_values_and_names_of_all_fields() {
    let (node, without_database) = (AdminTestNode::new(), AdminTestNode::declarative());
    let mut quoting = 0;
    for (text, is_in_file) in long_texts().into_iter().zip([true, false]) {
        let of_kinds = Kind::all()
            .iter()
            .flat_map(|kind| objects_with(kind.declaration().fields, &text).into_iter().map(|entity| (*kind, entity)));
        let of_plugins = bundled::PLUGINS.iter().map(|plugin| plugin.declaration).flat_map(|plugin| {
            let configs = objects_with(plugin.config.fields, &text).into_iter();
            configs.map(|config| (Kind::PLUGINS, json!({ "name": plugin.name, "config": config })))
        });
        for (kind, entity) in of_kinds.chain(of_plugins) {
            let what = format!("{kind} {:.80}", entity.to_string());
            let answer = if is_in_file {
                let file = json!({ "_format_version": "3.0", kind.name: [entity] });
                without_database.call("POST /config?flatten_errors=1&dry_run=1", file).await
            } else {
                node.call(&format!("POST /{}?dry_run=1", kind.path.unwrap_or(kind.name)), entity).await
            };
            quoting += usize::from(check(&answer, &what));
        }
    }
    assert!(quoting > 500, "{quoting}");
}

#[tokio::test]
async fn errors_shorten_paths_queries_and_other_bodies() {
    let (node, without_database) = (AdminTestNode::new(), AdminTestNode::declarative());
    node.create("/services", json!({ "name": "a", "host": "a.test" })).await;
    let encoded = "%D0%B6".repeat(4_000);
    let mut quoting = 0;
    for line in [
        "GET /services/@",
        "PUT /services/@",
        "PUT /services/@%ff",
        "PUT /upstreams/@",
        "POST /services/@/routes",
        "GET /schemas/@",
        "GET /schemas/plugins/@",
        "GET /plugins/schema/@",
        "GET /tags/@,",
        "PUT /debug/node/log-level/@",
        "GET /services?offset=@",
        "GET /services?size=@",
        "GET /services?tags=@,/",
        "POST /services?wait=@",
        "POST /services?dry_run=@",
        "GET /debug/match?url=@",
        "GET /debug/match?url=/&method=@",
        "GET /cluster/limits?consumer=@",
    ] {
        let body = if line.starts_with("GET") { Value::Null } else { json!({ "host": "a.test" }) };
        quoting += usize::from(check(&node.call(&line.replace('@', &encoded), body).await, line));
    }
    assert!(quoting >= 6, "{quoting}");
    for text in long_texts() {
        for operation in [
            json!({ &text: 1 }),
            json!({ "method": text, "path": "/services" }),
            json!({ "method": "PUT", "path": format!("/services/{text}") }),
            json!({ "method": "POST", "path": "/services", "body": { &text: 1 } }),
        ] {
            assert!(check(&node.call("POST /batch", json!([operation])).await, "batch"));
        }
        for file in [
            json!({ "_format_version": "3.0", &text: 1 }),
            json!({ "config": format!("a: *{text}") }),
            json!({ "_format_version": "3.0", "consumers": [{ "username": "a", "groups": [{ "name": text }] }] }),
        ] {
            let answer = without_database.call("POST /config", file).await;
            check(&answer, "file");
            assert_eq!(answer.status, 400);
        }
    }
}

#[tokio::test]
async fn an_error_keeps_its_advice_and_lists_a_bounded_number_of_fields() {
    let node = AdminTestNode::new();
    let answer = node.call("POST /plugins", json!({ "name": "x".repeat(1 << 20) })).await;
    let text = answer.json()["fields"]["name"].as_str().unwrap().to_owned();
    assert!(text.starts_with("plugin 'xxx") && text.ends_with("'plugins' configuration property"), "{text}");
    assert!(answer.body.len() < 1_000, "{}", answer.body.len());
    let unknown: Value = (0..5_000).map(|number| (format!("field{number}"), 1)).collect();
    let answer = node.call("POST /consumers", unknown).await.json();
    assert_eq!(answer["fields"].as_object().unwrap().keys().filter(|name| name.starts_with("field")).count(), 100);
}
