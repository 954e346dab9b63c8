//! Checks of arguments with Kong's error texts, and results that several functions return.

use std::ops::RangeInclusive;

use mlua::{BorrowedBytes, IntoLuaMulti, Lua, Table, Value};

use crate::engine::arguments::{LuaArguments, LuaResult, failure, one};

/// Significant digits of a number that Lua converts to text.
const LUA_DIGITS: usize = 14;

/// Returns an argument that must be a string, not a number. `name` names it in the error.
pub(super) fn string(arguments: &LuaArguments, position: usize, name: &str) -> LuaResult<BorrowedBytes> {
    match arguments.value(position) {
        Value::String(text) => Ok(text.as_bytes()),
        _ => Err(failure(format!("{name} must be a string"))),
    }
}

/// As `string`, for an argument that may be nil or false.
pub(super) fn optional_string(
    arguments: &LuaArguments,
    position: usize,
    name: &str,
) -> LuaResult<Option<BorrowedBytes>> {
    is_true(arguments.value(position)).then(|| string(arguments, position, name)).transpose()
}

/// Returns an argument that is an integer within a range.
pub(super) fn integer(
    arguments: &LuaArguments,
    position: usize,
    name: &str,
    range: RangeInclusive<u32>,
) -> LuaResult<u32> {
    let number = arguments.number(position, name).ok().filter(|number| number.fract() == 0.0);
    let number = number.ok_or_else(|| failure(format!("{name} must be an integer")))?;
    if number < f64::from(*range.start()) || number > f64::from(*range.end()) {
        let (first, last) = range.into_inner();
        return Err(failure(format!("{name} must be an integer between {first} and {last}: given {number}")));
    }
    Ok(number as u32)
}

/// Whether Lua takes a value as true.
pub(super) fn is_true(value: &Value) -> bool {
    !matches!(value, Value::Nil | Value::Boolean(false))
}

/// Returns the name that Lua's `type` returns.
pub(super) fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// Returns what Lua's `tostring` returns for a string, number or boolean; `None` for other values.
pub(super) fn scalar_text(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(number) => Some(number_text(*number as f64, LUA_DIGITS).into_bytes()),
        Value::Number(number) => Some(number_text(*number, LUA_DIGITS).into_bytes()),
        Value::Boolean(boolean) => Some(boolean.to_string().into_bytes()),
        _ => None,
    }
}

/// Formats a number as C's `%.DIGITSg` does.
pub(super) fn number_text(number: f64, digits: usize) -> String {
    if !number.is_finite() || (number.fract() == 0.0 && number.abs() < 10_f64.powi(digits as i32)) {
        return number.to_string().to_lowercase();
    }
    let trimmed = |text: &str| {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }.to_owned()
    };
    let scientific = format!("{number:.*e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    match exponent.parse::<i32>().unwrap_or_default() {
        exponent if (-4..digits as i32).contains(&exponent) => {
            trimmed(&format!("{number:.*}", (digits as i32 - 1 - exponent) as usize))
        }
        exponent => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

/// Adds a value to a table whose members become lists if they have several values.
pub(super) fn add_member(lua: &Lua, table: &Table, name: &[u8], value: Value) -> LuaResult<()> {
    let name = lua.create_string(name)?;
    match table.raw_get(&name)? {
        Value::Nil => table.raw_set(name, value),
        Value::Table(list) => list.raw_push(value),
        first => table.raw_set(name, lua.create_sequence_from([first, value])?),
    }
}

/// Returns a table of headers or arguments, and `truncated` if some were left out.
pub(super) fn listed(lua: &Lua, table: Table, is_truncated: bool) -> LuaResult {
    if is_truncated { (table, "truncated").into_lua_multi(lua) } else { one(lua, table) }
}
