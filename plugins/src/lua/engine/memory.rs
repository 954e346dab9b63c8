//! The memory limit of a Lua state.

use mlua::Lua;

/// Maximum memory of a state in bytes.
pub(super) const MEMORY_BYTES_MAX: usize = 64 << 20;

/// Runs a function that allocates a small object. While there is a limit, the library `mlua` guards each allocation
/// against errors, which costs several times as much as the allocation.
pub(super) fn without_limit<R>(lua: &Lua, allocate: impl FnOnce() -> mlua::Result<R>) -> mlua::Result<R> {
    lua.set_memory_limit(0)?;
    let result = allocate();
    lua.set_memory_limit(MEMORY_BYTES_MAX)?;
    result
}
