//! The methods of `ngx.shared.NAME`. A dict is a table whose first element is its name.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use mlua::{IntoLua, IntoLuaMulti, Lua, LuaString, Value};
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, nothing, one};
use crate::engine::host_function::{HostFunction, plain};
use crate::node::dict::{DictItem, DictResult, DictValue, DictWrite, ListEnd, SharedDict};
use crate::shared::values::{expiry_ms, node, optional_number, remaining_s};

/// Maximum length of a key in bytes, as in OpenResty.
const KEY_BYTES_MAX: usize = 65_535;
/// Number of keys that `get_keys` returns by default.
const KEYS_LISTED: f64 = 1_024.0;
const BAD_VALUE: &str = "bad value type";

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.dict_names", |lua, _| one(lua, lua.create_sequence_from(node(lua).dicts.keys().cloned())?)),
    plain("internal.dict.get", get),
    plain("internal.dict.get_stale", stale),
    plain("internal.dict.set", |lua, arguments| write(lua, arguments, DictWrite::Set)),
    plain("internal.dict.safe_set", |lua, arguments| write(lua, arguments, DictWrite::SafeSet)),
    plain("internal.dict.add", |lua, arguments| write(lua, arguments, DictWrite::Add)),
    plain("internal.dict.safe_add", |lua, arguments| write(lua, arguments, DictWrite::SafeAdd)),
    plain("internal.dict.replace", |lua, arguments| write(lua, arguments, DictWrite::Replace)),
    plain("internal.dict.delete", delete),
    plain("internal.dict.incr", incr),
    plain("internal.dict.ttl", ttl),
    plain("internal.dict.expire", expire),
    plain("internal.dict.lpush", |lua, arguments| push(lua, arguments, ListEnd::Left)),
    plain("internal.dict.rpush", |lua, arguments| push(lua, arguments, ListEnd::Right)),
    plain("internal.dict.lpop", |lua, arguments| {
        at_key(lua, arguments, |dict, key| dict.pop(key, ListEnd::Left, unix_ms()))
    }),
    plain("internal.dict.rpop", |lua, arguments| {
        at_key(lua, arguments, |dict, key| dict.pop(key, ListEnd::Right, unix_ms()))
    }),
    plain("internal.dict.llen", |lua, arguments| at_key(lua, arguments, |dict, key| dict.len(key, unix_ms()))),
    plain("internal.dict.flush_all", |lua, arguments| in_dict(lua, arguments, SharedDict::flush_all).and(nothing())),
    plain("internal.dict.flush_expired", flush_expired),
    plain("internal.dict.get_keys", keys),
    plain("internal.dict.capacity", |lua, arguments| one(lua, in_dict(lua, arguments, |dict| dict.capacity())?)),
    plain("internal.dict.free_space", |lua, arguments| one(lua, in_dict(lua, arguments, |dict| dict.free_space())?)),
];

fn get(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    match with_key(lua, arguments, |dict, key| dict.get(key, unix_ms()))? {
        Ok(Some(DictItem { value, flags: 0, .. })) => one(lua, value),
        Ok(Some(DictItem { value, flags, .. })) => (value, flags).into_lua_multi(lua),
        Ok(None) => one(lua, Value::Nil),
        Err(reason) => nil_and(lua, reason),
    }
}

fn stale(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    match with_key(lua, arguments, SharedDict::stale)? {
        Ok(Some(DictItem { value, flags, expires_at_ms })) => {
            (value, (flags != 0).then_some(flags), remaining_s(expires_at_ms, unix_ms()) < 0.0).into_lua_multi(lua)
        }
        Ok(None) => one(lua, Value::Nil),
        Err(reason) => nil_and(lua, reason),
    }
}

fn write(lua: &Lua, arguments: &LuaArguments, how: DictWrite) -> LuaResult {
    let now_ms = unix_ms();
    let expires_at_ms = expiry_ms(lifetime_s(lua, arguments, 3, "exptime")?.unwrap_or(0.0), now_ms);
    let flags = optional_number(lua, arguments, 4, "flags")?.unwrap_or(0.0) as u32;
    let given = arguments.value(2);
    let value = dict_value(arguments.value(2));
    let written = with_key(lua, arguments, |dict, key| match (value, how) {
        (Some(value), _) => Ok(dict.write(how, key, DictItem { value, flags, expires_at_ms }, now_ms)),
        (None, _) if !given.is_nil() => Err(BAD_VALUE),
        (None, DictWrite::Add | DictWrite::SafeAdd | DictWrite::Replace) => {
            Ok(Err("attempt to add or replace nil values"))
        }
        (None, DictWrite::Set | DictWrite::SafeSet) => {
            dict.delete(key);
            Ok(Ok(false))
        }
    })?;
    match written {
        Ok(outcome) => (outcome.is_ok(), outcome.err(), outcome == Ok(true)).into_lua_multi(lua),
        Err(reason) => nil_and(lua, reason),
    }
}

fn delete(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    at_key(lua, arguments, |dict, key| {
        dict.delete(key);
        Ok((true, None::<bool>, false))
    })
}

fn incr(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let now_ms = unix_ms();
    let step = optional_number(lua, arguments, 2, "value")?.ok_or_else(|| failure("value must be a number"))?;
    let start = match (optional_number(lua, arguments, 3, "init")?, lifetime_s(lua, arguments, 4, "init_ttl")?) {
        (None, Some(_)) => return Err(failure(r#"must provide "init" when providing "init_ttl""#)),
        (start, lifetime_s) => start.map(|start| (start, expiry_ms(lifetime_s.unwrap_or(0.0), now_ms))),
    };
    match with_key(lua, arguments, |dict, key| dict.incr(key, step, start, now_ms))? {
        Ok((sum, has_evicted)) if start.is_some() => (sum, Value::Nil, has_evicted).into_lua_multi(lua),
        Ok((sum, _)) => one(lua, sum),
        Err(reason) => nil_and(lua, reason),
    }
}

fn ttl(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    at_key(lua, arguments, |dict, key| Ok(remaining_s(dict.expiry(key)?, unix_ms())))
}

fn expire(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let lifetime_s =
        optional_number(lua, arguments, 2, "exptime")?.ok_or_else(|| failure(r#"bad "exptime" argument"#))?;
    at_key(lua, arguments, |dict, key| dict.set_expiry(key, expiry_ms(lifetime_s, unix_ms())).map(|()| true))
}

fn push(lua: &Lua, arguments: &LuaArguments, end: ListEnd) -> LuaResult {
    let value = dict_value(arguments.value(2)).filter(|value| !matches!(value, DictValue::Boolean(_)));
    at_key(lua, arguments, |dict, key| dict.push(key, end, value.ok_or(BAD_VALUE)?, unix_ms()))
}

fn flush_expired(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let max = count_max(lua, arguments, 0.0)?;
    one(lua, in_dict(lua, arguments, |dict| dict.flush_expired(max, unix_ms()))?)
}

fn keys(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let max = count_max(lua, arguments, KEYS_LISTED)?;
    let keys = in_dict(lua, arguments, |dict| dict.keys(max, unix_ms()))?;
    let list = lua.create_table()?;
    keys.iter().try_for_each(|key| list.raw_push(lua.create_string(key)?))?;
    one(lua, list)
}

/// Returns the dict that the first argument stands for.
pub(super) fn dict(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Arc<Mutex<SharedDict>>> {
    let name = arguments.value(0).as_table().and_then(|dict| dict.get::<LuaString>(1).ok());
    let dict = name.and_then(|name| node(lua).dicts.get(&*name.to_str().ok()?).cloned());
    dict.ok_or_else(|| failure(r#"bad "zone" argument"#))
}

/// Returns the second argument as a key. The inner error is a result for the Lua code.
pub(super) fn key(lua: &Lua, arguments: &LuaArguments) -> LuaResult<DictResult<LuaString>> {
    let key = match arguments.value(1) {
        Value::Nil => return Ok(Err("nil key")),
        value => lua.coerce_string(value.clone())?.map_or_else(|| lua.create_string(value.to_string()?), Ok)?,
    };
    let len = key.as_bytes().len();
    Ok(match len {
        0 => Err("empty key"),
        1..=KEY_BYTES_MAX => Ok(key),
        _ => Err("key too long"),
    })
}

/// Runs `operation` under the lock of the dict. It must not allocate Lua values: the collector could drop a lock of
/// `resty.lock` in the same dict.
fn in_dict<R>(lua: &Lua, arguments: &LuaArguments, operation: impl FnOnce(&mut SharedDict) -> R) -> LuaResult<R> {
    Ok(operation(&mut dict(lua, arguments)?.locked()))
}

fn with_key<R>(
    lua: &Lua,
    arguments: &LuaArguments,
    operation: impl FnOnce(&mut SharedDict, &[u8]) -> DictResult<R>,
) -> LuaResult<DictResult<R>> {
    let key = key(lua, arguments)?.map(|key| key.as_bytes());
    in_dict(lua, arguments, |dict| operation(dict, key.as_ref().map_err(|reason| *reason)?))
}

/// Like `with_key`, and returns the results, or nil and the reason.
fn at_key<R: IntoLuaMulti>(
    lua: &Lua,
    arguments: &LuaArguments,
    operation: impl FnOnce(&mut SharedDict, &[u8]) -> DictResult<R>,
) -> LuaResult {
    with_key(lua, arguments, operation)?
        .map_or_else(|reason| nil_and(lua, reason), |results| results.into_lua_multi(lua))
}

fn lifetime_s(lua: &Lua, arguments: &LuaArguments, position: usize, name: &str) -> LuaResult<Option<f64>> {
    match optional_number(lua, arguments, position, name)? {
        Some(seconds) if seconds < 0.0 => Err(failure(format!("bad \"{name}\" argument"))),
        seconds => Ok(seconds),
    }
}

/// Returns the second argument as a maximum number of keys, of which 0 means all.
fn count_max(lua: &Lua, arguments: &LuaArguments, default: f64) -> LuaResult<usize> {
    let max = optional_number(lua, arguments, 1, "max_count")?.unwrap_or(default) as usize;
    Ok(if max == 0 { usize::MAX } else { max })
}

fn dict_value(value: &Value) -> Option<DictValue> {
    match value {
        Value::Boolean(boolean) => Some(DictValue::Boolean(*boolean)),
        Value::Integer(number) => Some(DictValue::Number(*number as f64)),
        Value::Number(number) => Some(DictValue::Number(*number)),
        Value::String(text) => Some(DictValue::Text(Bytes::copy_from_slice(&text.as_bytes()))),
        _ => None,
    }
}

impl IntoLua for DictValue {
    fn into_lua(self, lua: &Lua) -> LuaResult<Value> {
        match self {
            Self::Boolean(boolean) => Ok(Value::Boolean(boolean)),
            Self::Number(number) => Ok(Value::Number(number)),
            Self::Text(text) => lua.create_string(text).map(Value::String),
        }
    }
}
