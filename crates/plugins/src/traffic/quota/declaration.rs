//! The declaration of `quota`: its config and the rules for it.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_plugin_kit::fields::flag;
use tidegate_plugin_kit::limiting::checks::PATH;
use tidegate_plugin_kit::limiting::subject::IPV6_PREFIX_FIELD;
use tidegate_plugin_kit::limiting::units::{COST_HEADER_FIELD, COUNT_STATUSES_FIELD, UnitRules};

use crate::traffic::quota::calendar::find_zone;
use crate::traffic::quota::webhook::NOTIFY;

/// Maximum length of the name of a limit in bytes.
const NAME_LEN_MAX: usize = 64;

pub(super) static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "quota",
    priority: 907,
    config: RecordSchema::of(&[
        // Each limit costs every request a counter and two headers.
        Field::array("limits", &Field::record("", &LIMIT)).required().checks(&[Check::LenMin(1), Check::LenMax(16)]),
        Field::string("time_zone")
            .required()
            .default(Literal::Str("UTC"))
            .checks(&[Check::Custom(|name| find_zone(text(name)).map(drop))]),
        Field::string("anchor")
            .required()
            .default(Literal::Str("calendar"))
            .checks(&[Check::OneOf(&["calendar", "consumer"])]),
        COST_HEADER_FIELD,
        COUNT_STATUSES_FIELD,
        Field::record("notify", &NOTIFY),
        Field::string("usage_path").checks(&[Check::Described(&PATH)]),
        flag("stack", false),
        flag("shadow", false),
        flag("hide_client_headers", false),
        Field::integer("strict_wait_ms").default(Literal::Int(1_000)).checks(&[Check::Between(0, 10_000)]),
        IPV6_PREFIX_FIELD,
    ]),
    rules: &[DocumentRule::Custom { name: "", fields: &["config"], check: inconsistencies }],
    ..PluginDeclaration::EMPTY
};

static LIMIT: RecordSchema = RecordSchema::of(&[
    Field::string("name").checks(&[Check::Custom(|name| check_name(text(name)))]),
    Field::integer("limit").required().checks(&[Check::Between(0, 1_000_000_000_000)]),
    Field::string("period").required().checks(&[Check::OneOf(&["minute", "hour", "day", "week", "month", "year"])]),
    Field::string("mode").required().default(Literal::Str("hard")).checks(&[Check::OneOf(&["hard", "strict", "soft"])]),
]);

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The name of a limit is part of the names of its headers.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=NAME_LEN_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!("use 1 to {NAME_LEN_MAX} letters, digits, '-', '_' and '.': it is {:?}", shorten(name)))
}

fn inconsistencies(plugin: &Doc) -> Vec<Violation> {
    let Some(config) = plugin.get("config").and_then(Value::as_object) else { return Vec::new() };
    let limits = config.get("limits").and_then(Value::as_array).into_iter().flatten();
    let names: Vec<&str> = limits.filter_map(|limit| limit["name"].as_str().or(limit["period"].as_str())).collect();
    let is_repeated = |(at, name): &(usize, &&str)| names[..*at].iter().any(|other| other.eq_ignore_ascii_case(name));
    let repeated = names.iter().enumerate().find(is_repeated).map(|(_, name)| {
        Violation::Field("config.limits", format!("two limits have the name '{name}': give each a name of its own"))
    });
    let header = config.get("cost_header").and_then(Value::as_str).and_then(|name| UnitRules::parse_header(name).err());
    let header = header.map(|text| Violation::Field("config.cost_header", text));
    repeated.into_iter().chain(header).collect()
}
