//! Runs Lua code: custom plugins, the functions of `pre-function` and `post-function`, the custom fields of log plugins,
//! and the templates of `request-transformer`.
//!
//! `engine` has the interpreter, its limits and its coroutines. `pdk`, `socket`, `shared` and `libraries` are what code
//! can call, and `worker` assembles a state from them. `phase` runs a function for an exchange, and `sandbox` does so
//! for the code of plugin configs. In builds without the cargo feature `lua`, `absent` stands in for `sandbox` and
//! refuses all code.

#[cfg(not(feature = "lua"))]
mod absent;
pub(crate) mod body_filter;
pub mod call;
pub mod chunk;
mod compat;
pub mod context;
pub mod custom;
#[cfg(feature = "lua")]
mod engine;
pub mod functions;
#[cfg(feature = "lua")]
mod libraries;
pub mod node;
pub mod options;
#[cfg(feature = "lua")]
mod pdk;
#[cfg(feature = "lua")]
mod phase;
pub mod post_function;
pub mod pre_function;
pub mod review;
#[cfg(feature = "lua")]
mod sandbox;
#[cfg(feature = "lua")]
mod schema;
#[cfg(feature = "lua")]
mod shared;
pub mod shared_context;
#[cfg(feature = "lua")]
mod socket;
mod stored_exchange;
#[cfg(feature = "lua")]
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod testing;
#[cfg(feature = "lua")]
mod usage;
#[cfg(feature = "lua")]
mod worker;

use std::path::PathBuf;
use std::sync::Arc;

use serde_json::Value;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::lua_policy::LuaPolicy;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_counters::counter::Consistency;
use uuid::Uuid;

#[cfg(not(feature = "lua"))]
use crate::absent as sandbox;
use crate::call::{LuaCall, LuaPhase};
use crate::chunk::LuaChunk;
use crate::node::LuaNode;

/// The sentences about the plugins of this crate and their fields, for `Descriptions::parse`.
pub const DESCRIPTIONS: &str = include_str!("descriptions.txt");

/// Returns a function that uses `kong` and `ngx`. Fails if the code has a syntax error or the settings forbid Lua.
pub fn function(code: &str, policy: &Arc<LuaPolicy>) -> Result<LuaChunk, String> {
    policy.check_enabled()?;
    check_syntax(code, code)?;
    Ok(LuaChunk::function(code, policy, None))
}

/// As `function`, for code that uses the tools of a node.
pub fn function_with(code: &str, tools: &Tools) -> Result<LuaChunk, String> {
    tools.lua.check_enabled()?;
    check_syntax(code, code)?;
    LuaNode::notice_source(code.as_bytes());
    Ok(LuaChunk::function(code, &tools.lua, Some(tools)))
}

/// Returns the limits of an instance with Lua code. Any code may use `tidegate.counters`, although no config shows it.
pub(crate) fn limits() -> DeclaredLimits {
    DeclaredLimits::windows(Consistency::Local)
}

/// Runs the chunks of the plugin instance `plugin` in order, as its phase `rewrite` or `access`. They can wait.
pub(crate) fn step(chunks: &[LuaChunk], phase: &LuaPhase<'_>, plugin: Uuid, exchange: &mut Exchange<'_>) -> Step {
    sandbox::step(chunks, phase, plugin, exchange)
}

/// Returns the files of Lua code that differ from what this process has loaded. Blocks the calling thread.
pub fn changed_files() -> Vec<PathBuf> {
    #[cfg(feature = "lua")]
    return engine::modules::changed_files();
    #[cfg(not(feature = "lua"))]
    Vec::new()
}

/// Runs the timers of this thread for the last time, and makes `ngx.worker.exiting()` true. A worker calls this when
/// another process takes the node over.
pub fn begin_worker_exit() {
    #[cfg(feature = "lua")]
    worker::begin_exit();
}

/// Runs the timers of this thread for the last time. A worker calls this when it stops.
pub async fn stop_worker() {
    #[cfg(feature = "lua")]
    worker::stop().await;
}

/// Runs chunks in order, until one fails or sets `call.ended`. They cannot wait. The error is the reason, for the log.
pub fn run(chunks: &[LuaChunk], call: &mut LuaCall<'_, '_>) -> Result<(), String> {
    sandbox::run(chunks, call)
}

/// Returns the result of a chunk as JSON.
pub fn evaluate(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Value, String> {
    sandbox::evaluate(chunk, call)
}

/// Returns the result of a chunk as text, as `tostring` does; nil and false are empty.
pub fn render(chunk: &LuaChunk, call: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
    sandbox::render(chunk, call)
}

/// Returns an error if this build cannot run Lua code.
pub fn check_available() -> Result<(), String> {
    sandbox::check_syntax("", "")
}

/// Checks the syntax of Lua code without running it. The error is that of LuaJIT and shows `name` in place of the code:
/// `[string "NAME"]:1: '=' expected near 'y'`.
pub fn check_syntax(code: &str, name: &str) -> Result<(), String> {
    sandbox::check_syntax(code, name)
}

/// Returns an error if the code uses a function, a module or a regular expression that this node lacks. Code can hide
/// such uses, which then fail when they run. A function that Kong lacks too is left to `review::LuaCallReview`.
pub fn check_functions(code: &str) -> Result<(), String> {
    sandbox::check_functions(code)
}
