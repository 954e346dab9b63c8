//! The Lua interpreter and the functions that Lua code can call.
//!
//! Each worker has one Lua state for all plugin instances (`state`), with limits on instructions, time and memory. The
//! library `library.lua` defines the globals. Functions that read or change the exchange are written in Rust
//! (`HostFunction`), and get the exchange as `LuaCall`.

mod arguments;
mod called_names;
mod gateway;
mod host_function;
mod json;
mod memory;
mod openresty;
mod phase_access;
mod regex;
mod request;
mod response;
mod service;
mod state;
mod syntax;

use serde_json::Value;

use crate::lua::call::{LuaCall, LuaPhase};
use crate::lua::chunk::LuaChunk;
use crate::lua::engine::arguments::LuaResult;
use crate::lua::engine::called_names::called_names;
use crate::lua::engine::gateway::pass_authenticated_groups;
use crate::lua::engine::response::end_with_output;
use crate::lua::engine::state::{LuaState, describe};

pub(super) fn run(chunks: &[LuaChunk], call: &mut LuaCall<'_, '_>) -> Result<(), String> {
    let result = LuaState::of_thread()
        .and_then(|state| state.enter(call, |run| chunks.iter().try_for_each(|chunk| run(chunk).map(drop))));
    if call.ended.is_none() {
        result.map_err(|error| describe(&error))?;
        end_with_output(call);
    }
    if let LuaPhase::Rewrite | LuaPhase::Access = call.phase {
        pass_authenticated_groups(call.exchange.extensions).map_err(|error| describe(&error))?;
    }
    Ok(())
}

pub(super) fn evaluate(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Value, String> {
    let state = LuaState::of_thread().map_err(|error| describe(&error))?;
    state.enter(call, |run| json::to_json(&run(chunk)?)).map_err(|error| describe(&error))
}

pub(super) fn render(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
    let state = LuaState::of_thread().map_err(|error| describe(&error))?;
    let text = |run: &dyn Fn(&LuaChunk) -> LuaResult<mlua::Value>| match run(chunk)? {
        mlua::Value::Nil | mlua::Value::Boolean(false) => Ok(Vec::new()),
        mlua::Value::String(text) => Ok(text.as_bytes().to_vec()),
        other => other.to_string().map(String::into_bytes),
    };
    state.enter(call, text).map_err(|error| describe(&error))
}

pub(super) fn check_syntax(code: &str, name: &str) -> Result<(), String> {
    syntax::check_syntax(code, name)
}

pub(super) fn check_functions(code: &str) -> Result<(), String> {
    let state = LuaState::of_thread().map_err(|error| describe(&error))?;
    called_names(code).iter().try_for_each(|name| state.check_function(name))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
