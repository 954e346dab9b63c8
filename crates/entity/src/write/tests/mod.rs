//! Tests of the validation of each kind, with Kong's exact error texts.

#![allow(clippy::unwrap_used)]

mod certificates;
mod consumers;
mod credentials;
mod hostile_input;
mod keys;
mod other_entities;
mod other_kinds;
mod plugin_instances;
mod routes;
mod services;
mod upstreams;

use serde_json::json;

use super::*;
use crate::catalog::Catalog;
use crate::declare::format;
use crate::declare::{Check, DocumentRule, Field, FieldMatch, FieldType, Literal, RecordSchema, Shorthand};

/// Time of all inserts in Unix seconds. `update` runs 5 s later.
const NOW: i64 = 1_700_000_000;
const ID: &str = "01234567-89ab-4cde-8f01-23456789abcd";

/// A plugin with every feature of declarations that the bundled plugins use.
static LIMITS: PluginDeclaration = PluginDeclaration {
    name: "limits",
    priority: 910,
    config: RecordSchema {
        fields: &[
            Field::number("minute").checks(&[Check::GreaterThan(0)]),
            Field::number("hour").checks(&[Check::GreaterThan(0)]),
            Field::string("policy").default(Literal::Str("local")).checks(&[Check::OneOf(&["local", "redis"])]),
            Field::record("redis", &REDIS).required(),
            Field::map("labels", &LABEL, &LABEL),
        ],
        shorthands: &[
            Shorthand::alias("redis_host", FieldType::String, &["redis", "host"], "old"),
            Shorthand::alias("redis_port", FieldType::Integer, &["redis", "port"], "old"),
        ],
        rules: &[],
    },
    rules: &[
        DocumentRule::AtLeastOneOf(&["config.minute", "config.hour"]),
        DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.host", FieldMatch::Required),
    ],
    scopes: PluginDeclaration::ANY_SCOPE,
    protocols: &["grpc", "grpcs", "http", "https"],
    ..PluginDeclaration::EMPTY
};
static REDIS: RecordSchema = RecordSchema {
    fields: &[
        Field::string("host").referenceable().checks(&[Check::Format(&format::HOST)]),
        Field::integer("port").default(Literal::Int(6379)).checks(&[Check::Between(0, 65535)]),
    ],
    shorthands: &[],
    rules: &[],
};
static LABEL: Field = Field::string("");

static KEYS: PluginDeclaration = PluginDeclaration {
    name: "keys",
    priority: 1250,
    config: RecordSchema {
        fields: &[
            Field::array("key_names", &KEY_NAME).required().default(Literal::Strs(&["apikey"])),
            Field::boolean("hide_credentials").required().default(Literal::Bool(false)),
            Field::string("anonymous"),
        ],
        shorthands: &[],
        rules: &[],
    },
    rules: &[],
    scopes: PluginDeclaration::NO_CONSUMER,
    protocols: &["grpc", "grpcs", "http", "https"],
    ..PluginDeclaration::EMPTY
};
static KEY_NAME: Field = Field::string("").checks(&[Check::Format(&format::HEADER_NAME)]);

fn plugins() -> Plugins {
    Plugins::new([&LIMITS, &KEYS])
}

fn doc(value: Value) -> Doc {
    let Value::Object(doc) = value else { panic!("{value} is no object") };
    doc
}

/// Validates `input` as the body of a POST and returns the document to store.
fn insert(kind: Kind, input: Value) -> Result<Doc, Rejection> {
    prepare_standalone(kind, doc(input), Intent::Insert, &plugins(), NOW).map(|checked| checked.doc())
}

/// Validates `input` as the body of a PATCH and returns the document to store.
fn update(kind: Kind, stored: &Doc, input: Value) -> Result<Doc, Rejection> {
    prepare_standalone(kind, doc(input), Intent::Update { stored }, &plugins(), NOW + 5).map(|checked| checked.doc())
}

/// Asserts that `input` is rejected with this message and these `fields`.
fn assert_rejected(kind: Kind, input: Value, message: &str, fields: Value) {
    let rejection = insert(kind, input.clone()).expect_err(&input.to_string());
    assert_eq!(rejection.message(), message, "{input}");
    assert_eq!(rejection.body().get("fields"), Some(&fields), "{input}");
}

/// Asserts that `field` is the only invalid field of `input`, and has this error.
fn assert_invalid_field(kind: Kind, input: Value, field: &str, text: Value) {
    let rejection = insert(kind, input.clone()).expect_err(&input.to_string());
    let body = rejection.body();
    assert_eq!(body["fields"], json!({field: text}), "{input}");
}

/// Asserts that `input` is accepted and that the result has the members of `expected`.
fn assert_accepted(kind: Kind, input: Value, expected: Value) {
    let stored = insert(kind, input.clone()).unwrap_or_else(|rejection| panic!("{input}: {}", rejection.message()));
    for (name, value) in doc(expected) {
        assert_eq!(stored[&name], value, "{name} of {input}");
    }
}
