//! The encoding gives back each document, and its hash never changes.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::catalog::keys::{index_keys, index_texts};
use crate::catalog::references;
use crate::stored::Entity;
use crate::stored::packed::pack::pack;

/// Encodes and decodes a document, compares the results, and returns the encoded length.
fn check(kind: Kind, doc: &Value) -> usize {
    let id = doc["id"].as_str().and_then(|id| id.parse().ok());
    let bytes = pack(kind, doc.as_object().unwrap());
    let packed = Packed { kind, id: id.unwrap_or_default(), bytes: &bytes };
    assert_eq!(packed.to_json(), doc.to_string());
    let tree: Doc = serde_json::from_str(&doc.to_string()).unwrap();
    assert_eq!(packed.select(|_| true), tree);
    let unnamed = tree.into_iter().filter(|(name, _)| name != "name" || kind.field("name").is_none());
    assert_eq!(packed.select(|field| field.name != "name"), unnamed.collect());

    let entity = Entity::from_doc(kind, doc.as_object().unwrap());
    for text in [doc.to_string(), format!("{doc:#}"), doc.to_string().replace("{\"id\":", "{\"id\": ")] {
        assert_eq!(Entity::from_text(kind, &text), entity, "{text}");
    }
    if let Some(entity) = entity {
        check_members(&entity);
    }
    bytes.len()
}

/// Compares what is read without a parser with what the tree has.
fn check_members(entity: &Entity) {
    let kind = entity.kind();
    let doc = entity.doc();
    for field in kind.fields {
        assert_eq!(entity.text_member(field.name).as_deref(), doc.get(field.name).and_then(Value::as_str));
    }
    for (field, _, id) in references(kind, &doc) {
        assert_eq!(entity.reference(field), Some(id));
    }
    let expected: BTreeSet<String> = index_keys(kind, &doc).into_iter().map(|(text, _)| text).collect();
    assert_eq!(BTreeSet::from_iter(index_texts(entity)), expected);
}

#[test]
fn unusual_texts_are_read_as_a_tree_would_be() {
    let id = "00000000-0000-0000-0000-00000000000a";
    for members in [
        r#""username": "a", "username": "b""#,
        r#""user\u006eame": "\u0061\/""#,
        r#""created_at": 1e3, "updated_at": -0"#,
        r#""created_at": 4294967296, "new": 1, "new": 2"#,
        r#""username": "a", }"#,
        r#""username": "\ud800""#,
    ] {
        let text = format!(r#"{{"id": "{id}", {members}}}"#);
        let expected = serde_json::from_str(&text).ok().and_then(|doc| Entity::from_doc(Kind::CONSUMERS, &doc));
        assert_eq!(Entity::from_text(Kind::CONSUMERS, &text), expected, "{text}");
    }
}

#[test]
fn the_digest_is_that_of_version_0_3() {
    let route = r#"{"id":"00000000-0000-0000-0000-00000000000a","created_at":1798849891,"updated_at":1798849891,
        "name":"a","protocols":["http","https"],"https_redirect_status_code":426,"strip_path":true,"preserve_host":false,
        "request_buffering":true,"response_buffering":true,"tags":null,
        "service":{"id":"00000000-0000-0000-0000-00000000000b"},"snis":null,"sources":null,"destinations":null,
        "methods":null,"hosts":null,"paths":null,"headers":{"b":["1"],"a":["2"]},"regex_priority":7,
        "path_handling":"v0"}"#;
    assert_eq!(Entity::from_text(Kind::ROUTES, route).unwrap().digest(), 0x304a_6c17_896d_78a7_5414_432b_3980_58ae);
}

#[test]
fn decoding_gives_the_original_json_text() {
    let id = "00000000-0000-0000-0000-00000000000a";
    for doc in [
        json!({}),
        json!({"id": id, "name": "a\u{0}\"b", "paths": ["/a", "/é"], "hosts": null}),
        json!({"service": {"id": id}, "methods": [], "strip_path": true, "preserve_host": true}),
        json!({"service": {"id": id, "name": "x"}, "protocols": ["http", "https"], "name": id}),
        json!({"id": "00000000-0000-0000-0000-00000000000A", "name": "00000000000000000000000000000001"}),
        json!({"protocols": ["https", "http"], "https_redirect_status_code": 426, "regex_priority": 0.0}),
        json!({"newer \"field\"": {"a": [1.5, null]}, "name": "after it", "": 1e300}),
    ] {
        for kind in Kind::all() {
            check(*kind, &doc);
        }
        check(Kind::named_or_unknown("things_of_a_newer_program").unwrap(), &doc);
    }
}

#[test]
fn the_digest_does_not_depend_on_the_order_of_members() {
    let digest = |text: &str| {
        let bytes = pack(Kind::PLUGINS, &serde_json::from_str(text).unwrap());
        Packed { kind: Kind::PLUGINS, id: Uuid::nil(), bytes: &bytes }.digest()
    };
    let document =
        digest(r#"{"name": "a", "tags": ["x", "y"], "config": {"b": 1, "c": [{"d": 2, "e": 3}]}, "new": 4}"#);
    let same = r#"{"new": 4, "config": {"c": [{"e": 3, "d": 2}], "b": 1}, "tags": ["x", "y"], "name": "a"}"#;
    assert_eq!(digest(same), document);
    for (from, to) in [("4", "5"), ("3", "4"), (r#""x", "y""#, r#""y", "x""#), (r#""a""#, "null"), ("b", "f")] {
        assert_ne!(digest(&same.replacen(from, to, 1)), document, "{from}");
    }
}

#[test]
fn nulls_and_defaults_take_one_byte() {
    let mut doc = Doc::new();
    for field in Kind::ROUTES.fields {
        doc.insert(field.name.to_owned(), field.default.map_or(Value::Null, |default| default.value()));
    }
    assert_eq!(check(Kind::ROUTES, &Value::Object(doc)), Kind::ROUTES.fields.len());
}

proptest! {
    #[test]
    fn decoding_gives_any_original_document(
        members in prop::collection::vec((prop_oneof![0..8_usize, 0..80_usize], ".{0,3}", any::<i64>(), any::<f64>(), 0..9_u8), 0..12),
    ) {
        for kind in Kind::all() {
            let mut doc = Doc::from_iter([("id".to_owned(), json!(Uuid::max()))]);
            for (at, string, integer, number, form) in &members {
                let field = kind.fields.get(*at);
                let value = match form {
                    0 => Value::Null,
                    1 => json!(integer),
                    2 => json!(number),
                    3 => json!([string]),
                    4 => json!({ "id": Uuid::from_u128(integer.unsigned_abs().into()) }),
                    5 => json!(Uuid::from_u128(integer.unsigned_abs().into())),
                    6 => field.and_then(|field| field.default).map_or(Value::Null, |default| default.value()),
                    7 => json!(integer >> 31),
                    _ => json!(string),
                };
                doc.insert(field.map_or_else(|| string.clone(), |field| field.name.to_owned()), value);
            }
            check(*kind, &Value::Object(doc));
        }
    }
}
