//! The memory limit of a Lua state: `lua_memory_limit`, or less if the node has less to spare.
//!
//! LuaJIT does not collect garbage when an allocation fails. So garbage is collected here before the memory is full.

use std::cell::Cell;
use std::time::{Duration, Instant};

use mlua::Lua;
use tidegate_base::memory;
use tidegate_base::memory::step::{StepMemory, StepShortage};

/// The text of LuaJIT's error when an allocation fails.
pub(super) const NO_MEMORY: &str = "not enough memory";

/// The node's memory is measured again when a state has grown or shrunk by this many bytes, or after this time.
const MEASURING_STEP_BYTES: usize = 2 << 20;
const MEASURING_INTERVAL: Duration = Duration::from_secs(1);
/// Unused room in bytes that a state keeps when the node becomes full, so that ordinary calls still work.
const KEPT_BYTES: usize = 2 * MEASURING_STEP_BYTES;

/// The limit of one state, and when its garbage is collected.
pub(super) struct MemoryLimit {
    bytes_max: Cell<usize>,
    /// Usage in bytes at which allocations fail. At most `bytes_max`.
    room_bytes: Cell<usize>,
    /// The time of the last measurement of the node, and the usage in bytes then.
    measured_at: Cell<Instant>,
    measured_with: Cell<usize>,
    /// Usage in bytes at which all garbage is collected.
    collect_at: Cell<usize>,
    /// Whether `collect_at` is high because of the data of a call, which may have ended since.
    is_raised_by_call: Cell<bool>,
}

impl MemoryLimit {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max: Cell::new(bytes_max),
            room_bytes: Cell::new(bytes_max),
            measured_at: Cell::new(Instant::now()),
            measured_with: Cell::new(0),
            collect_at: Cell::new(bytes_max / 4),
            is_raised_by_call: Cell::new(false),
        }
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max.get()
    }

    pub(super) fn room_bytes(&self) -> usize {
        self.room_bytes.get()
    }

    /// Makes allocations beyond `bytes_max` fail, and those for which the node has no memory.
    pub(super) fn enforce(&self, lua: &Lua, bytes_max: usize) -> mlua::Result<()> {
        self.bytes_max.set(bytes_max);
        self.room_bytes.set(bytes_max);
        self.measure(lua)
    }

    /// Adjusts the room to the node's memory if the state has changed its size. This costs little otherwise.
    pub(super) fn follow_size(&self, lua: &Lua) {
        if lua.used_memory().abs_diff(self.measured_with.get()) >= MEASURING_STEP_BYTES {
            // The limit can be set, since it was set before.
            let _ = self.measure(lua);
        }
    }

    /// Adjusts the room to the node's memory if that may have changed while the state kept its size.
    pub(super) fn follow_time(&self, lua: &Lua) {
        if self.measured_at.get().elapsed() >= MEASURING_INTERVAL {
            let _ = self.measure(lua);
        }
    }

    /// Collects garbage if that is due. Returns whether there is room to go on: without it, the collector would run
    /// all the time.
    pub(super) fn make_room(&self, lua: &Lua, is_in_call: bool) -> bool {
        self.follow_size(lua);
        if lua.used_memory() < self.collect_at.get() && (is_in_call || !self.is_raised_by_call.get()) {
            return true;
        }
        let used = self.collect(lua);
        self.is_raised_by_call.set(is_in_call && used > self.room_bytes() / 8);
        used < self.bytes_max() / 8 * 7 && used + KEPT_BYTES / 4 < self.room_bytes()
    }

    /// Collects all garbage, and returns the number of bytes that remain in use.
    pub(super) fn collect(&self, lua: &Lua) -> usize {
        lua.expire_registry_values();
        // An error is ignored: the memory then stays in use, and the caller sees that in the returned size.
        let _ = without_limit(lua, || lua.gc_collect());
        let used = lua.used_memory();
        self.collect_at.set(self.next_collection(used));
        self.is_raised_by_call.set(false);
        used
    }

    /// Says for an operator what limits the state. `setting_bytes`: the value of `lua_memory_limit`.
    pub(super) fn describe(&self, setting_bytes: usize) -> String {
        if self.room_bytes() < setting_bytes / 8 * 7 {
            format!("the node has only {} MB for Lua code: add memory", self.room_bytes() >> 20)
        } else {
            format!("lua_memory_limit is {} MB", setting_bytes >> 20)
        }
    }

    fn measure(&self, lua: &Lua) -> mlua::Result<()> {
        let used = lua.used_memory();
        self.measured_at.set(Instant::now());
        self.measured_with.set(used);

        // Never more than before, or a state would grow by that much at each measurement.
        let kept = self.room_bytes().min(used + KEPT_BYTES);
        let granted = memory::measure().lua_bytes(used);
        self.room_bytes.set(granted.max(kept).min(self.bytes_max()));
        self.collect_at.set(self.collect_at.get().min(self.next_collection(used)));
        lua.set_memory_limit(self.room_bytes()).map(drop)
    }

    /// Most of the room stays free for a function such as `cjson.decode`, during which nothing is collected here.
    fn next_collection(&self, used: usize) -> usize {
        used + self.room_bytes().saturating_sub(used) / 4
    }
}

/// Reserves the memory of a function that builds a long result outside the state. `bytes`: what it has yet to allocate,
/// with the copy that the state or the exchange gets.
pub(crate) fn reserve(memory: &mut StepMemory, bytes: usize) -> mlua::Result<()> {
    memory.raise_to(bytes).map_err(|shortage| mlua::Error::RuntimeError(too_long(shortage)))
}

/// Copies a string of the state, which can be long.
pub(crate) fn copy_out(text: &[u8]) -> mlua::Result<Vec<u8>> {
    let mut memory = StepMemory::default();
    reserve(&mut memory, text.len())?;
    Ok(text.to_vec())
}

pub(crate) fn too_long(shortage: StepShortage) -> String {
    format!("the result is too long: {shortage}")
}

/// Runs a function that allocates a small object. While there is a limit, the library `mlua` guards each allocation
/// against errors, which costs several times as much as the allocation.
pub(crate) fn without_limit<R>(lua: &Lua, allocate: impl FnOnce() -> mlua::Result<R>) -> mlua::Result<R> {
    let limit = lua.set_memory_limit(0)?;
    let result = allocate();
    lua.set_memory_limit(limit)?;
    result
}
