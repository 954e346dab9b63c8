//! A state's way to the node, and the serialized form in which values travel between states.

use std::cell::OnceCell;
use std::sync::Arc;

use bytes::Bytes;
use mlua::{Function, Lua, Table, Value};

use crate::engine::arguments::{LuaArguments, LuaResult, failure};
use crate::engine::current::worker_data;
use crate::node::LuaNode;

/// Keeps the node for a state, so that workers do not write to one reference count.
pub(super) struct WorkerNode(Arc<LuaNode>);

/// `encode` and `decode` of LuaJIT's `string.buffer`, which Kong uses for the same purpose.
#[derive(Default)]
struct Codec(OnceCell<(Function, Function)>);

impl Default for WorkerNode {
    fn default() -> Self {
        Self(LuaNode::current())
    }
}

impl std::ops::Deref for WorkerNode {
    type Target = LuaNode;

    fn deref(&self) -> &LuaNode {
        &self.0
    }
}

pub(super) fn node(lua: &Lua) -> std::rc::Rc<WorkerNode> {
    worker_data(lua)
}

/// Serializes plain data. Functions, coroutines and userdata other than `ngx.null` are errors; metatables are lost.
pub(super) fn encode(lua: &Lua, value: &Value) -> LuaResult<Bytes> {
    let encoded: mlua::LuaString = codec(lua)?.0.call(value)?;
    Ok(Bytes::copy_from_slice(&encoded.as_bytes()))
}

pub(super) fn decode(lua: &Lua, encoded: &[u8]) -> LuaResult<Value> {
    codec(lua)?.1.call(lua.create_string(encoded)?)
}

fn codec(lua: &Lua) -> LuaResult<(Function, Function)> {
    let codec = worker_data::<Codec>(lua);
    if let Some(functions) = codec.0.get() {
        return Ok(functions.clone());
    }
    let buffer: Table = lua.named_registry_value::<Table>("_PRELOAD")?.get::<Function>("string.buffer")?.call(())?;
    let functions = (buffer.get("encode")?, buffer.get("decode")?);
    Ok(codec.0.get_or_init(|| functions).clone())
}

/// Returns an argument that is a number or a numeric string; `None` if it is nil or false.
pub(super) fn optional_number(
    lua: &Lua,
    arguments: &LuaArguments,
    position: usize,
    name: &str,
) -> LuaResult<Option<f64>> {
    match arguments.value(position) {
        Value::Nil | Value::Boolean(false) => Ok(None),
        value => match lua.coerce_number(value.clone())? {
            Some(number) => Ok(Some(number)),
            None => Err(failure(format!("bad {name} arg: number expected, got {}", value.type_name()))),
        },
    }
}

/// Returns the end of a lifetime in Unix milliseconds; `None` for 0 seconds, which means unlimited.
pub(super) fn expiry_ms(lifetime_s: f64, now_ms: u64) -> Option<u64> {
    (lifetime_s > 0.0).then(|| now_ms.saturating_add((lifetime_s * 1_000.0).ceil() as u64))
}

/// Returns the rest of a lifetime in seconds: 0 if it is unlimited, and a negative number if it has ended.
pub(super) fn remaining_s(expires_at_ms: Option<u64>, now_ms: u64) -> f64 {
    match expires_at_ms {
        None => 0.0,
        Some(end_ms) if end_ms > now_ms => (end_ms - now_ms) as f64 / 1_000.0,
        Some(end_ms) => (now_ms - end_ms).max(1) as f64 / -1_000.0,
    }
}
