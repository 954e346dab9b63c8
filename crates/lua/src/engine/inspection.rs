//! What code can find out about its own run: the phase, and the basis of the library `debug`.

use mlua::debug::Debug;
use mlua::{Lua, Value};
use uuid::Uuid;

use crate::engine::arguments::{LuaArguments, LuaResult, nothing, one};
use crate::engine::current::{Phase, phase};
use crate::engine::host_function::{HostFunction, plain};

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("ngx.get_phase", |lua, _| match phase() {
        // Kong runs `response` within nginx's phase `access`.
        Phase::Response => one(lua, Phase::Access.name()),
        phase => one(lua, phase.name()),
    }),
    plain("debug.getinfo", function_info),
    plain("internal.traceback", |lua, arguments| {
        one(lua, lua.traceback(None, arguments.number(0, "level")? as usize)?)
    }),
    plain("internal.random_seed", |lua, _| one(lua, Uuid::new_v4().as_fields().0)),
    plain("internal.architecture", |lua, _| one(lua, if cfg!(target_arch = "aarch64") { "arm64" } else { "x64" })),
];

/// Describes a function, or the function at a level of the stack. Returns all members that it can, whichever are asked
/// for.
fn function_info(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let of_frame = |frame: &Debug<'_>| {
        let names = frame.names();
        (frame.function(), frame.current_line(), names.name.map(String::from), names.name_what)
    };
    let found = match arguments.value(0) {
        Value::Function(function) => Some((function.clone(), None, None, None)),
        _ => lua.inspect_stack(arguments.number(0, "level")? as usize, of_frame),
    };
    let Some((function, current_line, name, name_what)) = found else { return nothing() };
    let info = function.info();
    let table = lua.create_table()?;
    let line = |line: Option<usize>| line.map_or(-1.0, |line| line as f64);
    table.raw_set("source", info.source)?;
    table.raw_set("short_src", info.short_src)?;
    table.raw_set("what", info.what)?;
    table.raw_set("linedefined", line(info.line_defined))?;
    table.raw_set("lastlinedefined", line(info.last_line_defined))?;
    table.raw_set("currentline", line(current_line))?;
    table.raw_set("name", name)?;
    table.raw_set("namewhat", name_what.unwrap_or_default())?;
    table.raw_set("func", function)?;
    one(lua, table)
}
