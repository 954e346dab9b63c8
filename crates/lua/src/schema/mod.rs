//! The modules with which plugins write their schemas, and those with which the node checks configs against them.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use mlua::Lua;
use serde_json::Value;
use tidegate_entity::declare::{Check, StringFormat, check, format};
use tidegate_entity::syntax::x509;

use crate::engine::arguments::{LuaArguments, LuaResult, nil_and, one};
use crate::engine::host_function::plain;
use crate::engine::library::{Library, Module};

/// The module with the functions that the node calls.
pub(super) const PLUGIN_MODULE: &str = "tidegate.schema.plugin";

pub(super) const LIBRARY: Library = Library {
    functions: &[&[plain("internal.check_format", check_format)]],
    scripts: &[],
    modules: &[
        Module::lua("kong.db.schema", include_str!("define.lua")),
        Module::lua("kong.db.schema.typedefs", include_str!("typedefs.lua")),
        Module::lua("kong.tools.redis.schema", include_str!("redis.lua")),
        Module::lua("tidegate.schema.check", include_str!("check.lua")),
        Module::lua("tidegate.schema.entity_checks", include_str!("entity_checks.lua")),
        Module::lua("tidegate.schema.fields", include_str!("fields.lua")),
        Module::lua(PLUGIN_MODULE, include_str!("plugin.lua")),
        Module::lua("tidegate.schema.review", include_str!("review.lua")),
        Module::lua("tidegate.schema.validators", include_str!("validators.lua")),
    ],
};

/// Gets the name of a format and a text. Returns true, or nil and the error text.
fn check_format(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    match checked(&arguments.text(0, "format")?, arguments.text(1, "value")?) {
        Ok(()) => one(lua, true),
        Err(problem) => nil_and(lua, &problem),
    }
}

fn checked(name: &str, text: String) -> Result<(), String> {
    let of = |format: &StringFormat| (format.check)(&text);
    let ensure = |is_valid: bool, problem: String| if is_valid { Ok(()) } else { Err(problem) };
    match name {
        "cookie_name" => of(&format::COOKIE_NAME),
        "header_name" => of(&format::HEADER_NAME),
        "host" => of(&format::HOST),
        "host_with_optional_port" => of(&format::HOST_WITH_OPTIONAL_PORT),
        "ip_or_cidr" => of(&format::IP_OR_CIDR),
        "path" => of(&format::PATH),
        "route_host" => of(&format::ROUTE_HOST),
        "router_path" => of(&format::ROUTER_PATH),
        "sni" => of(&format::SNI),
        "tag" => of(&format::TAG),
        "url" => of(&format::URL),
        "utf8_name" => of(&format::UTF8_NAME),
        "wildcard_host" => of(&format::WILDCARD_HOST),
        "ip" => ensure(text.parse::<IpAddr>().is_ok(), format!("not an ip address: {text}")),
        "cidr_v4" => ensure(
            text.parse::<Ipv4Addr>().is_ok() || text.parse::<Ipv4Net>().is_ok(),
            format!("invalid ipv4 cidr range: '{text}'"),
        ),
        "public_key" => x509::public_key(&text).map(drop),
        "certificate" => x509::check_certificate(&Value::String(text)),
        "key" => x509::check_private_key(&Value::String(text)),
        "regex" => check::one(&Check::Regex, &Value::String(text)),
        "uuid" => check::one(&Check::Uuid, &Value::String(text)),
        _ => Err(format!("unknown format: {name}")),
    }
}
