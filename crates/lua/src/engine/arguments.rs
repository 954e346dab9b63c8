//! Arguments and results of the functions that Lua code calls.

use mlua::{IntoLua, IntoLuaMulti, Lua, MultiValue, Table, Value};

use crate::engine::memory::without_limit;

/// What a Rust function returns to Lua code: its results, or the error that it raises there.
pub(crate) type LuaResult<T = MultiValue> = mlua::Result<T>;

/// Maximum length in bytes of a string that is created without a check of the memory limit.
const SHORT_LEN_MAX: usize = 1_024;

/// The arguments of one call, by position from 0. Missing arguments are nil.
pub(crate) struct LuaArguments(MultiValue);

impl LuaArguments {
    pub(crate) fn new(values: MultiValue) -> Self {
        Self(values)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn value(&self, position: usize) -> &Value {
        self.0.get(position).unwrap_or(&Value::Nil)
    }

    /// Returns an argument as bytes; numbers and booleans become text. `name` names the argument in the error.
    pub(crate) fn bytes(&self, position: usize, name: &str) -> LuaResult<Vec<u8>> {
        text_bytes(self.value(position)).ok_or_else(|| failure(format!("{name} must be a string")))
    }

    /// Returns an argument as text; bytes that are not UTF-8 are replaced.
    pub(crate) fn text(&self, position: usize, name: &str) -> LuaResult<String> {
        let bytes = self.bytes(position, name)?;
        Ok(String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
    }

    pub(crate) fn number(&self, position: usize, name: &str) -> LuaResult<f64> {
        match self.value(position) {
            Value::Integer(number) => Ok(*number as f64),
            Value::Number(number) => Ok(*number),
            _ => Err(failure(format!("{name} must be a number"))),
        }
    }

    pub(crate) fn table(&self, position: usize, name: &str) -> LuaResult<&Table> {
        match self.value(position) {
            Value::Table(table) => Ok(table),
            _ => Err(failure(format!("{name} must be a table"))),
        }
    }
}

/// Returns the bytes of a string, number or boolean; `None` for other values.
pub(crate) fn text_bytes(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(number) => Some(number.to_string().into_bytes()),
        Value::Number(number) => Some(number.to_string().into_bytes()),
        Value::Boolean(boolean) => Some(boolean.to_string().into_bytes()),
        _ => None,
    }
}

/// Returns an error that is raised in the calling Lua code.
pub(crate) fn failure(reason: impl Into<String>) -> mlua::Error {
    mlua::Error::RuntimeError(reason.into())
}

/// Returns one result.
pub(crate) fn one(lua: &Lua, value: impl IntoLua) -> LuaResult {
    value.into_lua(lua)?.into_lua_multi(lua)
}

/// Returns a string of any bytes.
pub(crate) fn bytes(lua: &Lua, bytes: &[u8]) -> LuaResult {
    one(lua, string_of(lua, bytes)?)
}

/// Creates a string. A short one is not checked against the memory limit.
pub(crate) fn string_of(lua: &Lua, bytes: &[u8]) -> LuaResult<Value> {
    let string = || lua.create_string(bytes).map(Value::String);
    if bytes.len() <= SHORT_LEN_MAX { without_limit(lua, string) } else { string() }
}

/// Returns a string of any bytes, or nil.
pub(crate) fn optional_bytes(lua: &Lua, found: Option<&[u8]>) -> LuaResult {
    match found {
        Some(found) => bytes(lua, found),
        None => one(lua, Value::Nil),
    }
}

/// Returns no result. An absent value is nil instead, because `tostring(f())` fails without a result.
pub(crate) fn nothing() -> LuaResult {
    Ok(MultiValue::new())
}

/// Returns nil and the reason of a failure, as is usual for Lua functions that do not raise errors.
pub(crate) fn nil_and(lua: &Lua, reason: &str) -> LuaResult {
    (Value::Nil, reason).into_lua_multi(lua)
}
