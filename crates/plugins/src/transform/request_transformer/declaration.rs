//! The declarations of `request-transformer` and `request-transformer-advanced`.

use serde_json::Value;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, DescribedCheck, DocumentRule, Field, Literal, RecordSchema, format};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_lua as lua;
use tidegate_plugin_kit::fields::{IS_PAIR, RENAMED_HEADER, TEXT, check_header_name, flag, list, split_pair};

use crate::transform::members::json_path;
use crate::transform::members::json_type::JSON_TYPES;
use crate::transform::request_transformer::template::{Template, syntax_error};

pub(super) static PLAIN: PluginDeclaration = PluginDeclaration {
    name: "request-transformer",
    priority: 801,
    config: RecordSchema::of(&[
        HTTP_METHOD,
        Field::record("remove", &REMOVE).required(),
        Field::record("rename", &RENAME).required(),
        Field::record("replace", &REPLACE).required(),
        Field::record("add", &ADD).required(),
        Field::record("append", &ADD).required(),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

pub(super) static ADVANCED: PluginDeclaration = PluginDeclaration {
    name: "request-transformer-advanced",
    priority: 802,
    config: RecordSchema::of(&[
        HTTP_METHOD,
        Field::record("remove", &REMOVE).required(),
        Field::record("rename", &ADVANCED_RENAME).required(),
        Field::record("replace", &ADVANCED_REPLACE).required(),
        Field::record("add", &ADVANCED_ADD).required(),
        Field::record("append", &ADVANCED_ADD).required(),
        Field::record("allow", &RecordSchema::of(&[Field::set("body", &TEXT)])).required(),
        flag("dots_in_keys", true),
    ]),
    rules: &[DocumentRule::Custom {
        name: "",
        fields: &["config"],
        check: |plugin| json_path::violations(plugin, PATHS),
    }],
    ..PluginDeclaration::EMPTY
};

/// The lists whose elements begin with a path.
const PATHS: &[&str] = &[
    "config.remove.body",
    "config.rename.body",
    "config.replace.body",
    "config.add.body",
    "config.append.body",
    "config.allow.body",
];

const HTTP_METHOD: Field = Field::string("http_method").checks(&[Check::Described(&DescribedCheck {
    members: &[("match", Literal::Str("^%u+$"))],
    check: |method| (format::HTTP_METHOD.check)(method.as_str().unwrap_or_default()),
})]);

static REMOVE: RecordSchema = RecordSchema::of(&[
    list("body", &TEXT),
    list("headers", &Field::string("").checks(&[Check::Custom(check_name_of_pair)])),
    list("querystring", &TEXT),
]);

static RENAME: RecordSchema = RecordSchema::of(&[BODY, list("headers", &RENAMED_HEADER), QUERYSTRING]);
static REPLACE: RecordSchema = RecordSchema::of(&[BODY, HEADERS, QUERYSTRING, URI]);
static ADD: RecordSchema = RecordSchema::of(&[BODY, HEADERS, QUERYSTRING]);

const BODY: Field = list("body", &TEMPLATE_PAIR);
const HEADERS: Field = list("headers", &HEADER_PAIR);
const QUERYSTRING: Field = list("querystring", &TEMPLATE_PAIR);

static ADVANCED_RENAME: RecordSchema =
    RecordSchema::of(&[SECRET_BODY, list("headers", &RENAMED_HEADER.referenceable()), SECRET_QUERYSTRING]);
static ADVANCED_REPLACE: RecordSchema =
    RecordSchema::of(&[SECRET_BODY, SECRET_HEADERS, SECRET_QUERYSTRING, JSON_TYPES, URI]);
static ADVANCED_ADD: RecordSchema = RecordSchema::of(&[SECRET_BODY, SECRET_HEADERS, SECRET_QUERYSTRING, JSON_TYPES]);

/// A reference to a secret can stand for a whole pair in these lists.
const SECRET_BODY: Field = list("body", &TEMPLATE_PAIR.referenceable());
const SECRET_HEADERS: Field = list("headers", &HEADER_PAIR.referenceable());
const SECRET_QUERYSTRING: Field = list("querystring", &TEMPLATE_PAIR.referenceable());

const URI: Field = Field::string("uri");

/// A pair `NAME:VALUE` whose value may contain Lua expressions: `$(headers.host)`.
const TEMPLATE_PAIR: Field = Field::string("").checks(&[Check::Custom(check_template_pair)]);
const HEADER_PAIR: Field = Field::string("").checks(&[IS_PAIR, Check::Custom(check_header_pair)]);

/// Checks a header to remove. A value after its name is ignored.
fn check_name_of_pair(pair: &Value) -> Result<(), String> {
    check_header_name(split_pair(pair.as_str().unwrap_or_default()).0)
}

/// Checks the name of a header. As in Kong, a syntax error in the template of its value is not reported here, but fails
/// each request.
fn check_header_pair(pair: &Value) -> Result<(), String> {
    let (name, value) = split_pair(pair.as_str().unwrap_or_default());
    check_header_name(name)?;
    if Template::new(value).uses_lua() { lua::check_available() } else { Ok(()) }
}

fn check_template_pair(pair: &Value) -> Result<(), String> {
    let (name, value) = split_pair(pair.as_str().unwrap_or_default());
    if name.is_empty() || value.is_empty() {
        return Err(format!("key '{name}' has no value"));
    }
    match syntax_error(value) {
        Some(error) => Err(format!("value '{value}' is not in supported format, error:{error}")),
        None => Ok(()),
    }
}
