//! The functions of the Lua library that are written in Rust.

use mlua::Lua;

use crate::lua::call::LuaCall;
use crate::lua::engine::arguments::{LuaArguments, LuaResult};

/// A function that Lua code can call and that is written in Rust.
pub(super) struct HostFunction {
    /// The name in Lua, such as `kong.request.get_header`. Those of `internal` are for `library.lua` only.
    pub(super) name: &'static str,
    pub(super) run: HostCode,
}

type HostCode = fn(&Lua, &mut LuaCall<'_, '_>, &LuaArguments) -> LuaResult;

pub(super) const fn function(name: &'static str, run: HostCode) -> HostFunction {
    HostFunction { name, run }
}
