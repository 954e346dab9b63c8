//! The data that the engine keeps with a Lua state.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use mlua::{Function, Lua, Table, Thread};
use tidegate_core::plugin::tools::Tools;
use tokio_util::sync::CancellationToken;

use crate::engine::memory::{MemoryLimit, NO_MEMORY};
use crate::options::LuaOptions;

/// The engine's data of one state.
pub(crate) struct StateData {
    pub(crate) options: Arc<LuaOptions>,
    /// The table that only built-in Lua code receives.
    pub(crate) internal: Table,
    pub(crate) tools: RefCell<Rc<Tools>>,
    /// The body of the coroutines that run calls.
    pub(super) serve: Function,
    /// Coroutines whose call has ended.
    pub(super) idle: RefCell<Vec<Thread>>,
    pub(super) memory: MemoryLimit,
    /// Whether code has filled the memory with data that it keeps, so that the state has to be replaced.
    pub(super) is_exhausted: Cell<bool>,
    /// Cancelled when the state is replaced. Its timers and tasks end, while the calls of exchanges go on.
    pub(super) retired: CancellationToken,
    /// Cancelled to end all calls that still wait.
    pub(crate) closed: CancellationToken,
}

impl StateData {
    /// Returns the data of a state that `setup::new_state` has created.
    pub(crate) fn of(lua: &Lua) -> mlua::Result<Rc<Self>> {
        let data = lua.app_data_ref::<Rc<Self>>().map(|data| Rc::clone(&data));
        data.ok_or_else(|| mlua::Error::runtime("the Lua state is not complete"))
    }

    /// Collects garbage if that is due. For functions that allocate so much that a few calls of them can fill the memory
    /// between two checks of the limits.
    pub(crate) fn make_room(&self, lua: &Lua) {
        self.memory.make_room(lua, true);
    }

    /// Fails if the state uses more memory than it may. Rust code that builds a large table calls this regularly, because
    /// the usual check runs only between Lua instructions.
    pub(crate) fn check_size(&self, lua: &Lua) -> mlua::Result<()> {
        self.memory.follow_size(lua);
        if lua.used_memory() > self.memory.room_bytes() {
            return Err(mlua::Error::MemoryError(NO_MEMORY.to_owned()));
        }
        Ok(())
    }

    /// Whether the state has room for further calls. Collects garbage if that is due.
    pub(crate) fn is_usable(&self, lua: &Lua) -> bool {
        self.memory.follow_time(lua);
        if !self.is_exhausted.get() && !self.memory.make_room(lua, false) {
            let limit = self.memory.describe(self.options.memory_bytes_max);
            tracing::error!("the Lua state of a worker is replaced, because its data fills its memory ({limit})");
            self.is_exhausted.set(true);
        }
        !self.is_exhausted.get()
    }

    /// Ends the timers and tasks, and makes room for the exchanges that still use the state.
    pub(crate) fn retire(&self, lua: &Lua) {
        self.retired.cancel();
        // The limit can be set, since it was set before.
        let _ = self.memory.enforce(lua, self.options.memory_bytes_max / 2 * 3);
    }
}
