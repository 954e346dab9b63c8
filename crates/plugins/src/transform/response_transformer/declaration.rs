//! The declarations of `response-transformer` and `response-transformer-advanced`.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::declare::check::is_nonempty;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::declare::{Check, DocumentRule, Field, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_plugin_kit::fields::{PAIR, RENAMED_HEADER, TEXT, flag, list, split_pair};

use crate::transform::members::json_path;
use crate::transform::members::json_type::JSON_TYPES;
use crate::transform::response_transformer::conditions::statuses;
use crate::transform::response_transformer::headers::RemovedValue;

pub(super) static PLAIN: PluginDeclaration = PluginDeclaration {
    name: "response-transformer",
    priority: 800,
    config: RecordSchema::of(&[
        Field::record("remove", &REMOVE).required(),
        Field::record("rename", &RENAME).required(),
        Field::record("replace", &VALUES).required(),
        Field::record("add", &VALUES).required(),
        Field::record("append", &VALUES).required(),
    ]),
    ..PluginDeclaration::EMPTY
};

static REMOVE: RecordSchema = RecordSchema::of(&[list("json", &TEXT), list("headers", &TEXT)]);
static RENAME: RecordSchema = RecordSchema::of(&[list("json", &PAIR), list("headers", &RENAMED_HEADER)]);
/// `replace`, `add` and `append`.
static VALUES: RecordSchema = RecordSchema::of(&[JSON, JSON_TYPES, HEADERS]);

pub(super) static ADVANCED: PluginDeclaration = PluginDeclaration {
    name: "response-transformer-advanced",
    priority: 800,
    config: RecordSchema::of(&[
        Field::record("remove", &ADVANCED_REMOVE).required(),
        Field::record("rename", &ADVANCED_RENAME).required(),
        Field::record("replace", &ADVANCED_REPLACE).required(),
        Field::record("add", &ADVANCED_VALUES).required(),
        Field::record("append", &ADVANCED_VALUES).required(),
        Field::record("allow", &RecordSchema::of(&[Field::set("json", &TEXT)])).required(),
        Field::record("transform", &TRANSFORM).required(),
        flag("dots_in_keys", true),
    ]),
    rules: &[
        DocumentRule::Custom { name: "", fields: &["config"], check: |plugin| json_path::violations(plugin, PATHS) },
        DocumentRule::Custom { name: "", fields: &[FUNCTIONS], check: refuse_functions },
    ],
    ..PluginDeclaration::EMPTY
};

static ADVANCED_REMOVE: RecordSchema = RecordSchema::of(&[
    list("json", &TEXT),
    list("headers", &Field::string("").checks(&[Check::Custom(check_removed_header)])),
    IF_STATUS,
]);
static ADVANCED_RENAME: RecordSchema = RecordSchema::of(&[list("headers", &RENAMED_HEADER), IF_STATUS]);
static ADVANCED_REPLACE: RecordSchema =
    RecordSchema::of(&[Field::string("body"), JSON, JSON_TYPES, HEADERS, IF_STATUS]);
static ADVANCED_VALUES: RecordSchema = RecordSchema::of(&[JSON, JSON_TYPES, HEADERS, IF_STATUS]);
static TRANSFORM: RecordSchema = RecordSchema::of(&[list("functions", &TEXT), IF_STATUS, list("json", &TEXT)]);

const JSON: Field = list("json", &PAIR);
const HEADERS: Field = list("headers", &PAIR);
const IF_STATUS: Field = list(
    "if_status",
    &Field::string("").checks(&[Check::Custom(|text| statuses(text.as_str().unwrap_or_default()).map(drop))]),
);

/// The lists whose elements begin with a path.
const PATHS: &[&str] =
    &["config.remove.json", "config.replace.json", "config.add.json", "config.append.json", "config.allow.json"];
const FUNCTIONS: &str = "config.transform.functions";
const LACKS_FUNCTIONS: &str =
    "tidegate does not support functions in this plugin; edit the body in body_filter of the plugin post-function";

fn check_removed_header(pair: &Value) -> Result<(), String> {
    RemovedValue::parse(split_pair(pair.as_str().unwrap_or_default()).1).map(drop)
}

/// An entity that is disabled may have functions, so that a configuration of Kong can be imported whole.
fn refuse_functions(plugin: &Doc) -> Vec<Violation> {
    let is_refused = is_nonempty(value_at(plugin, FUNCTIONS)) && value_at(plugin, "enabled") != false;
    Vec::from_iter(is_refused.then(|| Violation::Field(FUNCTIONS, LACKS_FUNCTIONS.to_owned())))
}
