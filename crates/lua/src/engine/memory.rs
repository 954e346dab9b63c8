//! The memory limit of a Lua state.
//!
//! LuaJIT does not collect garbage when an allocation fails. So garbage is collected here before the memory is full.

use std::cell::Cell;

use mlua::Lua;

/// The limit of one state, and when its garbage is collected.
pub(super) struct MemoryLimit {
    bytes_max: Cell<usize>,
    /// Usage in bytes at which all garbage is collected.
    collect_at: Cell<usize>,
    /// Whether `collect_at` is high because of the data of a call, which may have ended since.
    is_raised_by_call: Cell<bool>,
}

impl MemoryLimit {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max: Cell::new(bytes_max),
            collect_at: Cell::new(bytes_max / 4),
            is_raised_by_call: Cell::new(false),
        }
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max.get()
    }

    /// Makes allocations beyond `bytes_max` fail.
    pub(super) fn enforce(&self, lua: &Lua, bytes_max: usize) -> mlua::Result<()> {
        self.bytes_max.set(bytes_max);
        lua.set_memory_limit(bytes_max).map(drop)
    }

    /// Collects garbage if that is due. Returns whether there is room to go on: without it, the collector would run
    /// all the time.
    pub(super) fn make_room(&self, lua: &Lua, is_in_call: bool) -> bool {
        if lua.used_memory() < self.collect_at.get() && (is_in_call || !self.is_raised_by_call.get()) {
            return true;
        }
        let used = self.collect(lua);
        self.is_raised_by_call.set(is_in_call && used > self.bytes_max() / 8);
        used < self.bytes_max() / 8 * 7
    }

    /// Collects all garbage, and returns the number of bytes that remain in use.
    pub(super) fn collect(&self, lua: &Lua) -> usize {
        lua.expire_registry_values();
        // An error is ignored: the memory then stays in use, and the caller sees that in the returned size.
        let _ = without_limit(lua, || lua.gc_collect());
        let used = lua.used_memory();
        // Most of the free memory stays free for a function such as `cjson.decode`, during which nothing is collected here.
        self.collect_at.set(used + self.bytes_max().saturating_sub(used) / 4);
        self.is_raised_by_call.set(false);
        used
    }
}

/// Runs a function that allocates a small object. While there is a limit, the library `mlua` guards each allocation
/// against errors, which costs several times as much as the allocation.
pub(crate) fn without_limit<R>(lua: &Lua, allocate: impl FnOnce() -> mlua::Result<R>) -> mlua::Result<R> {
    let limit = lua.set_memory_limit(0)?;
    let result = allocate();
    lua.set_memory_limit(limit)?;
    result
}
