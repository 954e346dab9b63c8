//! The fields of the plugin `session`.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, Field, FieldType, Literal, RecordSchema, Replacement, Shorthand};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_plugin_kit::fields::{flag, set_from_old_name};

use crate::session::property::SESSION_PROPERTY;

pub(super) static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "session",
    priority: 1900,
    config: RecordSchema {
        shorthands: OLD_NAMES,
        ..RecordSchema::of(&[
            Field::string("secret").default(Literal::ProcessSecret).referenceable().encrypted(),
            Field::string("storage").default(Literal::Str("cookie")).checks(&[Check::OneOf(&["cookie", "kong"])]),
            Field::string("audience").default(Literal::Str("default")),
            Field::number("idling_timeout").default(Literal::Int(900)),
            Field::number("rolling_timeout").default(Literal::Int(3600)),
            Field::number("absolute_timeout").default(Literal::Int(86_400)),
            Field::number("stale_ttl").default(Literal::Int(10)),
            Field::string("cookie_name").default(Literal::Str("session")),
            Field::string("cookie_path").default(Literal::Str("/")),
            Field::string("cookie_domain"),
            Field::string("cookie_same_site")
                .default(Literal::Str("Strict"))
                .checks(&[Check::OneOf(&["Strict", "Lax", "None", "Default"])]),
            flag("cookie_http_only", true),
            flag("cookie_secure", true),
            flag("remember", false),
            Field::string("remember_cookie_name").default(Literal::Str("remember")),
            Field::number("remember_rolling_timeout").default(Literal::Int(604_800)),
            Field::number("remember_absolute_timeout").default(Literal::Int(2_592_000)),
            Field::set("response_headers", &SESSION_PROPERTY),
            Field::set("request_headers", &SESSION_PROPERTY),
            flag("read_body_for_logout", false),
            Field::set("logout_methods", &Field::string("").checks(&[Check::OneOf(&["GET", "POST", "DELETE"])]))
                .default(Literal::Strs(&["POST", "DELETE"])),
            Field::string("logout_query_arg").default(Literal::Str("session_logout")),
            Field::string("logout_post_arg").default(Literal::Str("session_logout")),
        ])
    },
    scopes: PluginDeclaration::NO_CONSUMER,
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// Field names of earlier versions of Kong.
static OLD_NAMES: &[Shorthand] = &[
    old_name("cookie_lifetime", FieldType::Number, |value, config| set(config, "rolling_timeout", value)),
    old_name("cookie_idletime", FieldType::Number, |value, config| set(config, "idling_timeout", value)),
    old_name("cookie_renew", FieldType::Number, |_, _| {}),
    old_name("cookie_discard", FieldType::Number, |value, config| set(config, "stale_ttl", value)),
    old_name("cookie_samesite", FieldType::String, |value, config| {
        set(config, "cookie_same_site", &if value == "off" { "Lax".into() } else { value.clone() });
    }),
    old_name("cookie_httponly", FieldType::Boolean, |value, config| set(config, "cookie_http_only", value)),
    old_name("cookie_persistent", FieldType::Boolean, |value, config| set(config, "remember", value)),
];

const fn old_name(name: &'static str, field_type: FieldType, replace: fn(&Value, &mut Doc)) -> Shorthand {
    Shorthand { name, field_type, replacement: Replacement::Expand(replace) }
}

fn set(config: &mut Doc, name: &str, value: &Value) {
    set_from_old_name(DECLARATION.config.fields, config, name, value);
}
