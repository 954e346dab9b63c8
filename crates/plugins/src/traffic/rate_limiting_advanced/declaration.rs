//! The declarations of `rate-limiting-advanced` and `service-protection`: their configs and the rules for them.
//!
//! Departures from Kong: `namespace` stays null unless it is set, so that a repeated write changes nothing; an instance
//! without one counts by its own id. The strategy `cluster` is accepted with every database setting.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema, Violation, format};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_plugin_kit::fields::{TEXT, enterprise_redis, flag};
use tidegate_plugin_kit::limiting::advanced;
use tidegate_plugin_kit::limiting::checks::{
    PATH, SLIDING_LIMIT_MAX, STRICT_SECOND_MIN, check_not_negative, check_size,
};
use tidegate_plugin_kit::limiting::strict::{GUARANTEE_FIELD, WAIT_FIELD};
use tidegate_plugin_kit::limiting::subject::IPV6_PREFIX_FIELD;

/// Declares the config of both plugins, with two lists of further fields at their places in Kong's order.
macro_rules! config {
    ([$($identifier:expr),* $(,)?], [$($other:expr),* $(,)?]) => {
        RecordSchema::of(&[
            Field::array("limit", &Field::number("").checks(&[Check::Custom(check_not_negative)])).required(),
            Field::array("window_size", &Field::number("").checks(&[Check::Custom(check_size)])).required(),
            Field::string("window_type")
                .default(Literal::Str("sliding"))
                .checks(&[Check::OneOf(&["fixed", "sliding"])]),
            $($identifier,)*
            advanced::STRATEGY,
            advanced::SYNC_RATE,
            Field::string("namespace"),
            flag("disable_penalty", false),
            advanced::RETRY_AFTER_JITTER_MAX,
            flag("hide_client_headers", false),
            advanced::ERROR_CODE,
            Field::string("error_message").default(Literal::Str("API rate limit exceeded")),
            $($other,)*
            Field::string("dictionary_name").required().default(Literal::Str("kong_rate_limiting_counters")),
            Field::string("lock_dictionary_name").required().default(Literal::Str("kong_locks")),
            Field::record("redis", &enterprise_redis::RECORD).required(),
            GUARANTEE_FIELD,
            WAIT_FIELD,
            Field::boolean("shadow").tidegate_only(),
            Field::set("count_statuses", &Field::integer("").checks(&[Check::Between(100, 599)]))
                .tidegate_only()
                .checks(&[Check::LenMin(1)]),
            Field::boolean("ietf_headers").tidegate_only(),
        ])
    };
}

pub(crate) static ADVANCED: PluginDeclaration = PluginDeclaration {
    name: "rate-limiting-advanced",
    priority: 910,
    config: config!(
        [
            Field::string("identifier").required().default(Literal::Str("consumer")).checks(IDENTIFIERS),
            Field::array("compound_identifier", &Field::string("").checks(IDENTIFIERS)),
            Field::string("counter_key").checks(&[Check::OneOf(&[
                "consumer.id",
                "consumer.username",
                "consumer.custom_id",
            ])]),
            Field::string("header_name").checks(&[Check::Format(&format::HEADER_NAME)]),
            Field::string("path").checks(&[Check::Described(&PATH)]),
            IPV6_PREFIX_FIELD,
        ],
        [
            flag("enforce_consumer_groups", false),
            Field::array("consumer_groups", &TEXT),
            Field::record("throttling", &THROTTLING),
            Field::boolean("hold_until_response").tidegate_only(),
        ]
    ),
    rules: &[
        DocumentRule::when(
            "config.enforce_consumer_groups",
            FieldMatch::Bool(true),
            "config.consumer_groups",
            FieldMatch::Required,
        ),
        CONSISTENT,
    ],
    notices: &[
        ConfigNotice {
            field: "strategy",
            when: FieldMatch::Eq("redis"),
            text: "rate-limiting-advanced: redis is not contacted, the strategy redis works like cluster",
        },
        ConfigNotice {
            field: "enforce_consumer_groups",
            when: FieldMatch::Bool(true),
            text: "rate-limiting-advanced: enforce_consumer_groups has no effect; add one instance for each consumer group",
        },
    ],
    ..PluginDeclaration::EMPTY
};

pub(crate) static SERVICE_PROTECTION: PluginDeclaration = PluginDeclaration {
    name: "service-protection",
    priority: 901,
    config: config!([], []),
    rules: &[CONSISTENT],
    scopes: &["service"],
    notices: &[ConfigNotice {
        field: "strategy",
        when: FieldMatch::Eq("redis"),
        text: "service-protection: redis is not contacted, the strategy redis works like cluster",
    }],
    ..PluginDeclaration::EMPTY
};

/// Maximum number of windows of an instance; each costs every request a counter and two headers.
const WINDOWS_MAX: usize = 16;
const IDENTIFIERS: &[Check] =
    &[Check::OneOf(&["consumer", "consumer-group", "credential", "header", "ip", "path", "route", "service"])];

const UP_TO_A_MILLION: &[Check] = &[Check::Between(1, 1_000_000)];
static THROTTLING: RecordSchema = RecordSchema::of(&[
    flag("enabled", false),
    Field::number("interval").default(Literal::Int(5)).checks(UP_TO_A_MILLION),
    Field::number("queue_limit").default(Literal::Int(5)).checks(UP_TO_A_MILLION),
    Field::number("retry_times").default(Literal::Int(3)).checks(UP_TO_A_MILLION),
]);

const CONSISTENT: DocumentRule = DocumentRule::Custom { name: "", fields: &["config"], check: inconsistencies };

/// Returns the rules that several members of a plugin break together.
fn inconsistencies(plugin: &Doc) -> Vec<Violation> {
    let Some(config) = plugin.get("config") else { return Vec::new() };
    let has_group = plugin.get("consumer_group").is_some_and(|group| !group.is_null());
    let strict = invalid_strict_limit(config).map(|text| Violation::Field("config.guarantee", text));
    let violations = [invalid_windows(config), invalid_identifier(config, has_group), invalid_hold(config), strict];
    violations.into_iter().flatten().collect()
}

fn invalid_hold(config: &Value) -> Option<Violation> {
    let text = "needs count_statuses: without it, a request counts before it is sent to the service";
    let is_invalid = config["hold_until_response"] == true && config["count_statuses"].is_null();
    is_invalid.then(|| Violation::Field("config.hold_until_response", text.to_owned()))
}

fn numbers(list: &Value) -> impl Iterator<Item = f64> {
    list.as_array().into_iter().flatten().filter_map(Value::as_f64)
}

fn invalid_windows(config: &Value) -> Option<Violation> {
    let count = numbers(&config["window_size"]).count();
    if count != numbers(&config["limit"]).count() {
        return Some(Violation::Entity("You must provide the same number of windows and limits".to_owned()));
    }
    if !(1..=WINDOWS_MAX).contains(&count) {
        return Some(Violation::Field("config.window_size", format!("list 1 to {WINDOWS_MAX} windows, not {count}")));
    }
    let limit =
        numbers(&config["limit"]).find(|limit| *limit > SLIDING_LIMIT_MAX && config["window_type"] != "fixed")?;
    let text =
        format!("a sliding window admits at most {SLIDING_LIMIT_MAX} requests, not {limit}; use window_type fixed");
    Some(Violation::Field("config.limit", text))
}

fn invalid_identifier(config: &Value, has_group: bool) -> Option<Violation> {
    let (field, used) = match config["compound_identifier"].as_array().filter(|parts| !parts.is_empty()) {
        Some(parts) => ("config.compound_identifier", &parts[..]),
        None => ("config.identifier", std::slice::from_ref(&config["identifier"])),
    };
    let uses = |name: &str| used.iter().any(|identifier| identifier == name);
    let (field, text) = if uses("header") && config["header_name"].is_null() {
        ("config.header_name", "required for the identifier header")
    } else if uses("path") && config["path"].is_null() {
        ("config.path", "required for the identifier path")
    } else if uses("consumer-group") && !has_group {
        (field, "consumer-group needs a plugin that is scoped to a consumer_group")
    } else if !uses("consumer") && !config["counter_key"].is_null() {
        ("config.counter_key", "can only be set with the identifier consumer")
    } else {
        return None;
    };
    Some(Violation::Field(field, text.to_owned()))
}

/// Returns an error if the config has `guarantee: strict`, but its limits cannot be strict.
fn invalid_strict_limit(config: &Value) -> Option<String> {
    if config["guarantee"] != "strict" {
        return None;
    }
    let conflicts = [
        (config["strategy"] == "local", "needs the strategy cluster: with local each node counts for itself"),
        (config["sync_rate"] == -1, "cannot have sync_rate -1, with which each node counts for itself"),
        (config["window_type"] != "fixed", "needs window_type fixed"),
        (config["shadow"] == true, "cannot be combined with shadow; try the limit with the guarantee forecast"),
        (!config["count_statuses"].is_null(), "cannot be combined with count_statuses, which counts after admission"),
    ];
    if let Some((_, text)) = conflicts.into_iter().find(|(applies, _)| *applies) {
        return Some(format!("strict {text}"));
    }
    let mut windows = numbers(&config["window_size"]).zip(numbers(&config["limit"]));
    let (_, limit) = windows.find(|(size, limit)| *size == 1.0 && *limit < STRICT_SECOND_MIN)?;
    Some(format!("strict needs a limit of at least {STRICT_SECOND_MIN} where the window is a second: it is {limit}"))
}
