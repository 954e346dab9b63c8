//! Writes the lines of `kong.log` and `ngx.log`, and reads and changes the log document.

use std::sync::Arc;

use mlua::{IntoLuaMulti, Lua, Value};
use tracing::Level;

use crate::call::{LuaCall, LuaPhase};
use crate::context::{LogEdit, LogEditMode, LuaContext};
use crate::engine::arguments::{LuaArguments, LuaResult, failure, nothing, one};
use crate::engine::current::{origin, with_request};
use crate::engine::errors::position;
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::json::{NullMembers, from_doc, to_json};
use crate::pdk::phases::{LOG, REQUEST};
use crate::pdk::values::string;

/// Maximum length in bytes of a message, as in nginx. The rest is left out.
const MESSAGE_BYTES_MAX: usize = 4_096;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    // Returns nil if the level is not logged, and otherwise the position in the user's code and the plugin's name.
    plain("internal.log_origin", |lua, arguments| {
        if level(arguments)? > tracing::level_filters::LevelFilter::current() {
            return one(lua, Value::Nil);
        }
        (position(lua).unwrap_or_else(|| "?:?".to_owned()), origin().plugin).into_lua_multi(lua)
    }),
    plain("internal.write_log", write),
    plain("kong.log.serialize", |lua, _| {
        LOG.with(|call| {
            let LuaPhase::Log(entry) = &mut call.phase else { return Err(LOG.refusal()) };
            one(lua, from_doc(lua, &entry.to_doc(), NullMembers::Drop)?)
        })
    }),
    plain("kong.log.set_serialize_value", |_, arguments| REQUEST.with(|call| set_serialize_value(call, arguments))),
];

/// Returns the level for a constant such as `ngx.ERR`. Kong's `notice` is `INFO`, and its `info` is `DEBUG`.
fn level(arguments: &LuaArguments) -> LuaResult<Level> {
    match arguments.number(0, "level")? {
        0.0..=4.0 => Ok(Level::ERROR),
        5.0 => Ok(Level::WARN),
        6.0 => Ok(Level::INFO),
        7.0..=8.0 => Ok(Level::DEBUG),
        other => Err(failure(format!("bad log level: {other}"))),
    }
}

/// Writes a message to the error log, whose formats keep it on one line.
fn write(_: &Lua, arguments: &LuaArguments) -> LuaResult {
    let level = level(arguments)?;
    let message = string(arguments, 1, "message")?;
    let message = String::from_utf8_lossy(&message[..message.len().min(MESSAGE_BYTES_MAX)]);
    let plugin = Some(origin().instance).filter(|id| !id.is_nil()).map(tracing::field::display);
    with_request(|call| {
        let exchange = call.map(|call| &*call.exchange);
        let request_id = exchange.map(|exchange| exchange.details.request_id());
        let trace_id = exchange.and_then(|exchange| exchange.trace.trace_id).map(tracing::field::display);
        match level {
            Level::ERROR => tracing::error!(plugin, request_id, trace_id, "{message}"),
            Level::WARN => tracing::warn!(plugin, request_id, trace_id, "{message}"),
            Level::INFO => tracing::info!(plugin, request_id, trace_id, "{message}"),
            _ => tracing::debug!(plugin, request_id, trace_id, "{message}"),
        }
    });
    nothing()
}

/// Sets a member of the log document; dots in its name separate nested members.
fn set_serialize_value(call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let name = String::from_utf8_lossy(&string(arguments, 0, "key")?).into_owned();
    let mode = arguments.value(2).as_table().map(|options| options.raw_get::<Option<String>>("mode")).transpose()?;
    let mode = match mode.flatten().as_deref() {
        None | Some("set") => LogEditMode::Set,
        Some("add") => LogEditMode::Add,
        Some("replace") => LogEditMode::Replace,
        Some(_) => return Err(failure("mode must be 'set', 'add' or 'replace'")),
    };
    let edit = LogEdit { name, value: to_json(arguments.value(1))?, mode };
    match &mut call.phase {
        LuaPhase::Log(entry) => edit.apply(Arc::make_mut(entry)),
        LuaPhase::Rewrite | LuaPhase::Access | LuaPhase::HeaderFilter(_) if mode == LogEditMode::Set => {
            call.exchange.log_members.insert(edit.name, edit.value);
        }
        _ => LuaContext::of(call.exchange.extensions).edit_log(edit),
    }
    nothing()
}
