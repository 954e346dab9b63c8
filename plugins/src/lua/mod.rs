//! Runs Lua code of plugin configs: the functions of `pre-function` and `post-function`, the custom fields of log
//! plugins, and the templates of `request-transformer`.
//!
//! The module `engine` has the Lua interpreter. In builds without the cargo feature `lua`, `absent` stands in for it
//! and refuses all code.
//!
//! Departure from Kong: Lua code cannot wait, so there are no timers, sockets, subrequests or database queries. Code
//! that calls the functions of Kong for them is refused.

#[cfg(not(feature = "lua"))]
mod absent;
pub mod call;
pub mod chunk;
pub mod context;
#[cfg(feature = "lua")]
mod engine;

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::plugin::tools::lua_policy::LuaPolicy;

#[cfg(not(feature = "lua"))]
use crate::lua::absent as engine;
use crate::lua::call::LuaCall;
use crate::lua::chunk::LuaChunk;

/// Returns a function that uses `kong` and `ngx`. Fails if the code has a syntax error or the settings forbid Lua.
pub fn function(code: &str, policy: &Arc<LuaPolicy>) -> Result<LuaChunk, String> {
    policy.check_enabled()?;
    check_syntax(code, code)?;
    Ok(LuaChunk::function(code, policy))
}

/// Runs chunks in order, until one fails or sets `call.ended`. The error is the reason, for the log.
pub fn run(chunks: &[LuaChunk], call: &mut LuaCall<'_, '_>) -> Result<(), String> {
    engine::run(chunks, call)
}

/// Returns the result of a chunk as JSON.
pub fn evaluate(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Value, String> {
    engine::evaluate(chunk, call)
}

/// Returns the result of a chunk as text, as `tostring` does; nil and false are empty.
pub fn render(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
    engine::render(chunk, call)
}

/// Returns an error if this build cannot run Lua code.
pub fn check_available() -> Result<(), String> {
    engine::check_syntax("", "")
}

/// Checks the syntax of Lua code without running it. The error is that of LuaJIT and shows `name` in place of the code:
/// `[string "NAME"]:1: '=' expected near 'y'`.
pub fn check_syntax(code: &str, name: &str) -> Result<(), String> {
    engine::check_syntax(code, name)
}

/// Returns an error if the code calls a member of `kong` or `ngx` that does not exist. Code can hide such calls, which
/// then fail when they run.
pub fn check_functions(code: &str) -> Result<(), String> {
    engine::check_functions(code)
}
