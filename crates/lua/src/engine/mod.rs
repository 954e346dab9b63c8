//! The Lua interpreter: states, calls as coroutines, limits, modules, timers, and Lua's standard library.
//!
//! The interpreter is LuaJIT, because Kong's users write for it. Its JIT compiler is off, because compiled code would
//! not check the limits. All code of a worker shares one state.
//!
//! Each call (`run`) is a coroutine from a pool. A function that has to wait leaves a future with the call (`current`)
//! and yields; the call resumes the coroutine with the future's result. Functions that are written in Rust
//! (`host_function`) borrow the exchange while the coroutine runs, so no Lua value ever refers to it.

pub(crate) mod arguments;
mod blocking;
pub(crate) mod current;
pub(crate) mod errors;
pub(crate) mod host_function;
mod inspection;
pub(crate) mod library;
pub(crate) mod limits;
pub(crate) mod memory;
pub(crate) mod modules;
pub(crate) mod run;
pub(crate) mod setup;
pub(crate) mod state;
pub(crate) mod syntax;
mod threads;
pub(crate) mod timer;

use crate::engine::library::{Library, Script};

pub(super) const LIBRARY: Library = Library {
    functions: &[inspection::FUNCTIONS, modules::FUNCTIONS, threads::FUNCTIONS, timer::FUNCTIONS],
    scripts: &[
        Script::new("standard", include_str!("standard.lua")),
        Script::new("require", include_str!("require.lua")),
        Script::new("threads", include_str!("threads.lua")),
    ],
    modules: &[],
};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
