//! What Lua code can learn about its node: the settings, the secrets, and the workers.

use mlua::{IntoLuaMulti, Lua, Value};
use tidegate_core::plugin::tools::lua_policy::UntrustedLua;
use tidegate_entity::Kind;
use tidegate_entity::kinds::vault::Vault;

use crate::engine::arguments::{LuaArguments, LuaResult, nil_and, one};
use crate::engine::current::tools;
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::state::StateData;
use crate::engine::timer::is_stopping;
use crate::node::worker_number;
use crate::pdk::json::{NullMembers, from_json};
use crate::shared::values::node;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.setting", setting),
    plain("internal.settings", |lua, _| one(lua, from_json(lua, &node(lua).options.configuration, NullMembers::Drop)?)),
    plain("internal.sandbox_policy", sandbox_policy),
    plain("kong.vault.is_reference", |lua, arguments| one(lua, reference(arguments).is_some())),
    plain("kong.vault.get", secret),
    plain("ngx.worker.id", |lua, _| one(lua, worker_number())),
    plain("ngx.worker.count", |lua, _| one(lua, node(lua).options.workers)),
    plain("ngx.worker.pid", |lua, _| one(lua, std::process::id())),
    plain("ngx.worker.exiting", |lua, _| one(lua, is_stopping(lua))),
];

fn setting(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let node = node(lua);
    let value = arguments.text(0, "name").ok().and_then(|name| node.options.configuration.get(name));
    match value.filter(|value| !value.is_null()) {
        Some(value) => one(lua, from_json(lua, value, NullMembers::Drop)?),
        None => one(lua, Value::Nil),
    }
}

/// Returns the settings `untrusted_lua`, `untrusted_lua_sandbox_requires` and `untrusted_lua_sandbox_environment`.
fn sandbox_policy(lua: &Lua, _: &LuaArguments) -> LuaResult {
    let policy = &StateData::of(lua)?.options.policy;
    let access = match policy.access {
        UntrustedLua::Off => "off",
        UntrustedLua::Sandbox => "sandbox",
        UntrustedLua::On => "on",
    };
    (access, &*policy.requires, &*policy.globals).into_lua_multi(lua)
}

fn secret(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let Some(reference) = reference(arguments) else { return nil_and(lua, "not a reference to a secret") };
    let vaults: Vec<Vault> = match reference.starts_with("{vault://env/") {
        true => Vec::new(),
        false => node(lua).read_entities(|all| all.all(Kind::VAULTS).filter_map(|vault| vault.read().ok()).collect()),
    };
    let vaults = vaults.iter().map(|vault| (&*vault.prefix, vault.config.prefix.as_deref().unwrap_or_default()));
    match tools(lua).secrets.with_vaults(vaults).resolve(&reference) {
        Ok(secret) => one(lua, secret),
        Err(reason) => nil_and(lua, &format!("could not get value from external vault ({reason})")),
    }
}

fn reference(arguments: &LuaArguments) -> Option<String> {
    let text = arguments.value(0).as_string()?.to_string_lossy();
    (text.starts_with("{vault://") && text.ends_with('}')).then_some(text)
}
