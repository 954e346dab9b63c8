//! Creates a Lua state.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use mlua::state::{GcIncParams, GcMode};
use mlua::{HookTriggers, Lua, StdLib};
use tidegate_core::plugin::tools::Tools;
use tokio_util::sync::CancellationToken;

use crate::engine::arguments::{LuaResult, bytes, one};
use crate::engine::current::with_call;
use crate::engine::errors::{describe_value, located, note_traceback, position};
use crate::engine::host_function::{HostFunction, plain, wait_mark};
use crate::engine::library::{Library, Script, define, table_of};
use crate::engine::limits::{self, INSTRUCTIONS_PER_CHECK};
use crate::engine::memory::MemoryLimit;
use crate::engine::modules;
use crate::engine::state::StateData;
use crate::options::LuaOptions;

/// Memory in percent of the live data at which the next cycle of the garbage collector begins. With the default of 200,
/// a sixth of a short call is spent on the collector.
const GC_PAUSE_PERCENT: i32 = 400;

/// The functions that `calls.lua` uses.
const CALL_FUNCTIONS: &[HostFunction] = &[
    plain("has_ended", |lua, _| one(lua, with_call(|call| call.has_ended.get()))),
    // Returns whether the call could not wait before.
    plain("begin_blocking", |lua, _| one(lua, with_call(|call| !call.may_wait && !call.blocks.replace(true)))),
    plain("end_blocking", |lua, _| one(lua, with_call(|call| call.blocks.replace(false)))),
    plain("describe", |lua, arguments| bytes(lua, describe_value(arguments.value(0)).as_bytes())),
    plain("locate", |lua, arguments| {
        let error = located(describe_value(arguments.value(0)), || position(lua));
        with_call(|call| (!call.has_ended.get()).then(|| note_traceback(lua, call, &error)));
        bytes(lua, error.as_bytes())
    }),
];

/// Returns a state with Lua's standard library and `libraries`.
pub(crate) fn new_state(libraries: &[Library], options: Arc<LuaOptions>, tools: Rc<Tools>) -> LuaResult<Lua> {
    let standard = StdLib::STRING | StdLib::TABLE | StdLib::MATH | StdLib::OS | StdLib::IO | StdLib::BIT;
    let lua = Lua::new_with(standard | StdLib::PACKAGE, mlua::LuaOptions::default())?;
    let internal = table_of(&lua, CALL_FUNCTIONS)?;
    let serve = Script::new("calls", include_str!("calls.lua")).compile(&lua)?.call((&internal, wait_mark()))?;
    let state = Rc::new(StateData {
        memory: MemoryLimit::new(options.memory_bytes_max),
        options,
        internal,
        tools: RefCell::new(tools),
        serve,
        idle: RefCell::default(),
        is_exhausted: Cell::new(false),
        retired: CancellationToken::new(),
        closed: CancellationToken::new(),
    });
    lua.set_app_data(Rc::clone(&state));
    state.internal.raw_set("sandboxed_kong", lua.create_table()?)?;
    modules::register(&lua, libraries.iter().flat_map(|library| library.modules));
    for function in libraries.iter().flat_map(|library| library.functions).copied().flatten() {
        match function.name.strip_prefix("internal.") {
            Some(name) => define(&lua, &state.internal, name, function)?,
            None => define(&lua, &lua.globals(), function.name, function)?,
        }
    }
    for script in libraries.iter().flat_map(|library| library.scripts) {
        script.compile(&lua)?.call::<()>(&state.internal)?;
    }
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK), |lua, _| {
        limits::check(lua)
    })?;
    state.memory.enforce(&lua, state.options.memory_bytes_max)?;
    lua.gc_set_mode(GcMode::Incremental(GcIncParams::default().pause(GC_PAUSE_PERCENT)));
    Ok(lua)
}
