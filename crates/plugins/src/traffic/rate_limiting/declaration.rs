//! The declaration of `rate-limiting`: its config and the rules for it.
//!
//! Departure from Kong: with `database=off`, Kong rejects the policy `cluster`, because there is no database to count
//! in. Here the nodes hold the counters, so the policy is accepted with every database setting.

use serde_json::Value;
use tidegate_counters::counter::Period;
use tidegate_entity::Doc;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_plugin_kit::fields::redis::{self};
use tidegate_plugin_kit::limiting::checks::{PATH, STRICT_SECOND_MIN};
use tidegate_plugin_kit::limiting::strict;
use tidegate_plugin_kit::limiting::subject::IPV6_PREFIX_FIELD;

use crate::old_fields::redis_aliases;

pub(crate) static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "rate-limiting",
    priority: 910,
    config: RecordSchema { fields: FIELDS, shorthands: redis_aliases!("rate-limiting"), rules: &[] },
    rules: RULES,
    scopes: PluginDeclaration::ANY_SCOPE,
    notices: &[ConfigNotice {
        field: "policy",
        when: FieldMatch::Eq("redis"),
        text: "rate-limiting: redis is not contacted, the policy redis works like cluster",
    }],
    ..PluginDeclaration::EMPTY
};

static FIELDS: &[Field] = &[
    limit("second"),
    limit("minute"),
    limit("hour"),
    limit("day"),
    limit("month"),
    limit("year"),
    Field::string("limit_by").default(Literal::Str("consumer")).checks(&[Check::OneOf(&[
        "consumer",
        "credential",
        "ip",
        "service",
        "header",
        "path",
    ])]),
    Field::string("header_name").checks(&[Check::Format(&format::HEADER_NAME)]),
    Field::string("path").checks(&[Check::Described(&PATH)]),
    Field::string("policy")
        .default(Literal::Str("local"))
        .checks(&[Check::LenMin(0), Check::OneOf(&["local", "cluster", "redis"])]),
    Field::boolean("fault_tolerant").required().default(Literal::Bool(true)),
    Field::record("redis", &redis::RECORD).required(),
    Field::boolean("hide_client_headers").required().default(Literal::Bool(false)),
    Field::number("error_code").default(Literal::Int(429)).checks(&[Check::GreaterThan(0)]),
    Field::string("error_message").default(Literal::Str("API rate limit exceeded")),
    Field::number("sync_rate").required().default(Literal::Int(-1)),
    strict::GUARANTEE_FIELD,
    strict::WAIT_FIELD,
    IPV6_PREFIX_FIELD,
];

static RULES: &[DocumentRule] = &[
    DocumentRule::AtLeastOneOf(&[
        "config.second",
        "config.minute",
        "config.hour",
        "config.day",
        "config.month",
        "config.year",
    ]),
    DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.host", FieldMatch::Required),
    DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.port", FieldMatch::Required),
    DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.timeout", FieldMatch::Required),
    DocumentRule::when("config.limit_by", FieldMatch::Eq("header"), "config.header_name", FieldMatch::Required),
    DocumentRule::when("config.limit_by", FieldMatch::Eq("path"), "config.path", FieldMatch::Required),
    DocumentRule::Custom {
        name: "",
        fields: &["config"],
        check: |plugin| first_inconsistency(plugin).into_iter().collect(),
    },
    DocumentRule::Custom {
        name: "",
        fields: &["config"],
        check: |plugin| invalid_strict_limit(plugin).into_iter().collect(),
    },
];

/// Declares the limit of one period.
const fn limit(name: &'static str) -> Field {
    Field::number(name).checks(&[Check::GreaterThan(0)])
}

/// Returns the first rule that members of the config break together; Kong reports only the first one.
fn first_inconsistency(plugin: &Doc) -> Option<Violation> {
    let config = plugin.get("config")?.as_object()?;
    let text = decreasing_limit(config)
        .map(|text| format!("The {text}"))
        .or_else(|| invalid_sync_rate(config).map(str::to_owned))?;
    Some(Violation::Field("config", text))
}

/// Returns an error if a longer period has a lower limit than a shorter one.
pub(crate) fn decreasing_limit(limits: &Doc) -> Option<String> {
    let limit = |period: Period| limits.get(period.name()).and_then(Value::as_f64);
    for (at, lower) in Period::ALL.into_iter().enumerate() {
        let Some(shorter) = limit(lower) else { continue };
        for upper in Period::ALL.into_iter().skip(at + 1) {
            if let Some(longer) = limit(upper).filter(|longer| *longer < shorter) {
                let lower = lower.name();
                let upper = upper.name();
                return Some(format!(
                    "limit for {upper}({longer:.1}) cannot be lower than the limit for {lower}({shorter:.1})"
                ));
            }
        }
    }
    None
}

/// Returns an error if `sync_rate` is set without the policy `redis`, or too low.
fn invalid_sync_rate(config: &Doc) -> Option<&'static str> {
    let rate = config.get("sync_rate").and_then(Value::as_f64).filter(|rate| *rate != -1.0)?;
    if config.get("policy").and_then(Value::as_str) != Some("redis") {
        return Some("sync_rate can only be used with the redis policy");
    }
    (rate < 0.02).then_some("sync_rate must be greater than 0.02, or -1 to disable")
}

/// Returns an error if the config has `guarantee: strict`, but the limits cannot be strict. They need the policy
/// `cluster`, and must be whole numbers that can be divided among several nodes.
fn invalid_strict_limit(plugin: &Doc) -> Option<Violation> {
    let config = plugin.get("config")?.as_object()?;
    let text_member = |name: &str| config.get(name).and_then(Value::as_str);
    if text_member("guarantee") != Some("strict") {
        return None;
    }
    let text = if matches!(text_member("policy"), Some("local") | None) {
        "strict needs the policy cluster: with local each node counts for itself".to_owned()
    } else {
        Period::ALL.into_iter().find_map(|period| {
            let limit = config.get(period.name()).and_then(Value::as_f64)?;
            match period {
                _ if limit < 1.0 || limit.fract() != 0.0 => {
                    Some(format!("strict needs limits that are whole numbers: {} is {limit}", period.name()))
                }
                Period::Second if limit < STRICT_SECOND_MIN => {
                    let minimum = STRICT_SECOND_MIN;
                    Some(format!(
                        "strict needs a limit of at least {minimum} where the window is a second: it is {limit}"
                    ))
                }
                _ => None,
            }
        })?
    };
    Some(Violation::Field("config.guarantee", text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strict_limits_must_be_large_enough_to_share() {
        let check = |config: Value, expected: Option<&str>| {
            let plugin = serde_json::json!({ "config": config });
            let complaint = plugin.as_object().and_then(invalid_strict_limit);
            let expected = expected.map(|text| Violation::Field("config.guarantee", text.to_owned()));
            assert_eq!(complaint, expected, "{plugin}");
        };
        let strict = |config: Value, expected: Option<&str>| {
            let mut config = config;
            config["guarantee"] = "strict".into();
            check(config, expected);
        };
        check(serde_json::json!({"second": 1, "policy": "local"}), None);
        check(serde_json::json!({"second": 1, "policy": "local", "guarantee": "forecast"}), None);
        strict(serde_json::json!({"second": 100, "minute": 1000, "policy": "cluster"}), None);
        strict(serde_json::json!({"minute": 1, "policy": "redis"}), None);
        let local = Some("strict needs the policy cluster: with local each node counts for itself");
        strict(serde_json::json!({"minute": 600, "policy": "local"}), local);
        strict(serde_json::json!({"minute": 600, "policy": null}), local);
        strict(
            serde_json::json!({"second": 99, "policy": "cluster"}),
            Some("strict needs a limit of at least 100 where the window is a second: it is 99"),
        );
        strict(
            serde_json::json!({"hour": 0.5, "policy": "cluster"}),
            Some("strict needs limits that are whole numbers: hour is 0.5"),
        );
        strict(
            serde_json::json!({"second": 100, "minute": 600.5, "policy": "cluster"}),
            Some("strict needs limits that are whole numbers: minute is 600.5"),
        );
    }

    #[test]
    fn limits_must_not_decrease_and_sync_rate_needs_redis() {
        let check = |config: Value, expected: Option<&str>| {
            let plugin = serde_json::json!({ "config": config });
            let complaints = plugin.as_object().and_then(first_inconsistency);
            let expected = expected.map(|text| Violation::Field("config", text.to_owned()));
            assert_eq!(complaints, expected, "{plugin}");
        };
        check(serde_json::json!({"minute": 10, "hour": 10, "sync_rate": -1, "policy": "local"}), None);
        check(
            serde_json::json!({"minute": 10, "hour": 5}),
            Some("The limit for hour(5.0) cannot be lower than the limit for minute(10.0)"),
        );
        check(
            serde_json::json!({"second": 1.5, "day": null, "year": 1}),
            Some("The limit for year(1.0) cannot be lower than the limit for second(1.5)"),
        );
        check(
            serde_json::json!({"sync_rate": 1, "policy": "local"}),
            Some("sync_rate can only be used with the redis policy"),
        );
        check(
            serde_json::json!({"sync_rate": 0.01, "policy": "redis"}),
            Some("sync_rate must be greater than 0.02, or -1 to disable"),
        );
        check(serde_json::json!({"sync_rate": 0.02, "policy": "redis"}), None);
    }
}
