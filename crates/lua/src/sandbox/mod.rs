//! Runs the Lua code of plugin configs, with the globals that the settings allow.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, MultiValue, ObjectLike, RegistryKey, Table};
use serde_json::Value;
use tidegate_base::memory::CompiledMemory;
use tidegate_core::plugin::tools::lua_policy::UntrustedLua;
use tidegate_core::plugin::{Exchange, Step};
use uuid::Uuid;

use crate::call::{LuaCall, LuaPhase};
use crate::chunk::{ChunkGlobals, ChunkSource, LuaChunk};
use crate::engine::arguments::LuaResult;
use crate::engine::current::{Origin, Phase, worker_data};
use crate::engine::errors::describe;
use crate::engine::library::Script;
use crate::engine::state::StateData;
use crate::engine::syntax;
use crate::pdk::json::to_json;
use crate::usage::{self, Missing, MissingKind};
use crate::{phase, worker};

/// What errors and log lines call a chunk. Lua's default is its first line, which may have a secret.
const CHUNK_NAME: &str = "code";

/// Estimated memory in bytes of a compiled chunk with its own globals, and of the bytecode for each byte of its source.
const CHUNK_BYTES: usize = 2 << 10;
const BYTES_PER_SOURCE_BYTE: usize = 7;

/// The compiled chunks of a state, by the address of their source.
#[derive(Default)]
struct CompiledChunks(RefCell<HashMap<usize, CompiledChunk, RandomState>>);

struct CompiledChunk {
    /// Prevents reuse of the address.
    source: Weak<ChunkSource>,
    function: RegistryKey,
    _memory: CompiledMemory,
}

pub(super) fn step(chunks: &[LuaChunk], phase: &LuaPhase<'_>, plugin: Uuid, exchange: &mut Exchange<'_>) -> Step {
    match prepare(chunks, exchange) {
        Ok((lua, function, rest)) => phase::step(&lua, Phase::of(phase), origin(plugin), &function, rest, exchange),
        Err(reason) => Step::Fail(format!("the function of plugin {plugin} failed: {reason}").into()),
    }
}

pub(super) fn run(chunks: &[LuaChunk], call: &mut LuaCall<'_, '_>) -> Result<(), String> {
    let (lua, function, rest) = prepare(chunks, call.exchange)?;
    phase::evaluate(&lua, origin(call.plugin), &function, rest, call)?;
    phase::finish(call)
}

pub(super) fn evaluate(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Value, String> {
    let (lua, function, _) = prepare(std::slice::from_ref(chunk), call.exchange)?;
    let results = phase::evaluate(&lua, origin(call.plugin), &function, (), call)?;
    results.front().map_or(Ok(Value::Null), to_json).map_err(|error| describe(&error))
}

pub(super) fn render(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
    let (lua, function, _) = prepare(std::slice::from_ref(chunk), call.exchange)?;
    let render = script_function(&lua, "render").map_err(|error| describe(&error))?;
    let results = phase::evaluate(&lua, origin(call.plugin), &render, function, call)?;
    Ok(results.front().and_then(mlua::Value::as_string).map(|text| text.as_bytes().to_vec()).unwrap_or_default())
}

pub(super) fn check_syntax(code: &str, name: &str) -> Result<(), String> {
    syntax::check_syntax(code, name)
}

pub(super) fn check_functions(code: &str) -> Result<(), String> {
    let lua = worker::state_with(None)?;
    let policy = Arc::clone(&StateData::of(&lua).map_err(|error| describe(&error))?.options.policy);
    // What the sandbox forbids fails in Kong, too, which accepts such code. A write warns of forbidden modules.
    let is_allowed = |missing: &Missing| match missing.kind {
        // Earlier releases accept these, so a file that has them must still load.
        MissingKind::Member | MissingKind::Variable(_) => false,
        // A write warns of these; see `foreign_functions`.
        _ if missing.is_foreign_function() => false,
        _ if policy.access == UntrustedLua::On => true,
        MissingKind::Module => policy.requires.contains(&missing.name),
        MissingKind::Function => missing.name.starts_with("kong.") || missing.name.starts_with("ngx."),
        MissingKind::Pattern(_) => true,
    };
    let refused = usage::missing(&lua, code).into_iter().find(|missing| !missing.is_optional && is_allowed(missing));
    refused.map_or(Ok(()), |missing| Err(missing.to_string()))
}

/// Returns the functions that code calls without testing for them, and that neither this node nor Kong has.
pub(super) fn foreign_functions(code: &str) -> Vec<String> {
    if !usage::calls_foreign_function(code) {
        return Vec::new();
    }
    let Ok(lua) = worker::state_with(None) else { return Vec::new() };
    let missing = usage::missing(&lua, code).into_iter();
    missing
        .filter(|missing| missing.is_foreign_function() && !missing.is_optional)
        .map(|missing| missing.name)
        .collect()
}

fn origin(instance: Uuid) -> Origin {
    Origin { plugin: "", instance }
}

/// Returns the state for an exchange, and a function with its arguments that runs the chunks in order.
fn prepare(chunks: &[LuaChunk], exchange: &Exchange<'_>) -> Result<(Lua, Function, MultiValue), String> {
    let tools = chunks.first().and_then(|chunk| chunk.0.tools.as_ref());
    let lua = worker::pinned(exchange).unwrap_or_else(|| worker::state_with(tools))?;
    let prepared = match chunks {
        [chunk] => compiled(&lua, chunk).map(|function| (function, MultiValue::new())),
        chunks => script_function(&lua, "run_all").and_then(|run_all| {
            let functions = chunks.iter().map(|chunk| compiled(&lua, chunk).map(mlua::Value::Function));
            Ok((run_all, functions.collect::<LuaResult<_>>()?))
        }),
    };
    let (function, arguments) = prepared.map_err(|error| without_token(describe(&error)))?;
    Ok((lua, function, arguments))
}

/// Returns a syntax error without the token that it quotes, which may be a string with a secret.
fn without_token(mut error: String) -> String {
    error.truncate(error.find(" near '").unwrap_or(error.len()));
    error
}

fn compiled(lua: &Lua, LuaChunk(source): &LuaChunk) -> LuaResult<Function> {
    let address = Arc::as_ptr(source).addr();
    let chunks = worker_data::<CompiledChunks>(lua);
    let mut chunks = chunks.0.borrow_mut();
    if let Some(compiled) = chunks.get(&address) {
        return lua.registry_value(&compiled.function);
    }
    let script = script(lua)?;
    let (policy, is_template) = match &source.globals {
        ChunkGlobals::Functions(policy) => (Arc::clone(policy), false),
        ChunkGlobals::Template => (Arc::clone(&StateData::of(lua)?.options.policy), true),
    };
    let allowed = (policy.access == UntrustedLua::On, &*policy.requires, &*policy.globals);
    let globals: Table =
        script.call_function(if is_template { "template_globals" } else { "function_globals" }, allowed)?;
    let chunk = lua.load(&source.code).set_name(CHUNK_NAME).set_mode(ChunkMode::Text).set_environment(globals);
    let function: Function = script.call_function("prepare", chunk.into_function()?)?;
    // Drop the code of plugin instances that no longer exist.
    chunks.retain(|_, compiled| compiled.source.strong_count() > 0);
    let compiled = CompiledChunk {
        source: Arc::downgrade(source),
        function: lua.create_registry_value(&function)?,
        _memory: CompiledMemory::beside_schemas(CHUNK_BYTES + BYTES_PER_SOURCE_BYTE * source.code.len()),
    };
    chunks.insert(address, compiled);
    Ok(function)
}

/// The result of `sandbox.lua` in a state.
struct SandboxScript(Table);

fn script(lua: &Lua) -> LuaResult<Table> {
    if let Some(script) = lua.app_data_ref::<SandboxScript>() {
        return Ok(script.0.clone());
    }
    let script = Script::new("sandbox", include_str!("sandbox.lua")).compile(lua)?;
    let script: Table = script.call(("tidegate.sandbox", &StateData::of(lua)?.internal))?;
    lua.set_app_data(SandboxScript(script.clone()));
    Ok(script)
}

fn script_function(lua: &Lua, name: &str) -> LuaResult<Function> {
    script(lua)?.raw_get(name)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
