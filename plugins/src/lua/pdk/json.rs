//! Converts values between Lua and JSON, as Kong's library `cjson` does.
//!
//! A table whose keys are the numbers from 1 to its length is an array, any other one an object; the empty table is an
//! object. JSON's null is the light userdata `ngx.null`.

use mlua::{Lua, Table, Value as LuaValue};
use serde_json::{Number, Value};
use tidegate_core::entity::Doc;

use crate::lua::engine::arguments::{LuaResult, failure};

/// Maximum nesting of tables; the same as for parsed JSON.
const LEVELS_MAX: usize = 128;

/// What becomes of null members of objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NullMembers {
    /// They become `ngx.null`.
    Keep,
    /// They are left out, so that they are nil.
    Drop,
}

/// Returns a value as JSON. Functions and other values that JSON lacks are errors.
pub(crate) fn to_json(value: &LuaValue) -> LuaResult<Value> {
    nested_to_json(value, LEVELS_MAX)
}

fn nested_to_json(value: &LuaValue, levels: usize) -> LuaResult<Value> {
    match value {
        LuaValue::Nil => Ok(Value::Null),
        LuaValue::LightUserData(pointer) if pointer.0.is_null() => Ok(Value::Null),
        LuaValue::Boolean(boolean) => Ok(Value::Bool(*boolean)),
        LuaValue::Integer(number) => Ok(Value::from(*number)),
        LuaValue::Number(number) => {
            from_f64(*number).ok_or_else(|| failure("Cannot serialise number: must not be NaN or Infinity"))
        }
        LuaValue::String(text) => Ok(Value::String(text.to_string_lossy())),
        LuaValue::Table(_) if levels == 0 => Err(failure("Cannot serialise, excessive depth")),
        LuaValue::Table(table) => table_to_json(table, levels - 1),
        other => Err(failure(format!("Cannot serialise {}: type not supported", other.type_name()))),
    }
}

fn table_to_json(table: &Table, levels: usize) -> LuaResult<Value> {
    let length = table.raw_len();
    let (mut items, mut members, mut has_names) = (Vec::new(), Doc::new(), false);
    for pair in table.pairs::<LuaValue, LuaValue>() {
        let (key, value) = pair?;
        let value = nested_to_json(&value, levels)?;
        match key {
            // Lua visits the array part of a table in order.
            LuaValue::Integer(position) if position == items.len() as i64 + 1 && members.is_empty() => {
                items.push(value);
            }
            LuaValue::Integer(number) => drop(members.insert(number.to_string(), value)),
            LuaValue::Number(number) => drop(members.insert(number.to_string(), value)),
            LuaValue::String(name) => {
                has_names = true;
                members.insert(name.to_string_lossy(), value);
            }
            _ => return Err(failure("Cannot serialise table: table key must be a number or string")),
        }
    }
    if members.is_empty() && !items.is_empty() {
        return Ok(Value::Array(items));
    }
    if !has_names && !members.is_empty() && members.len() + items.len() == length {
        return sequence_to_json(table, length, levels);
    }
    members.extend((1..).zip(items).map(|(position, item): (usize, _)| (position.to_string(), item)));
    Ok(Value::Object(members))
}

/// Converts an array whose elements Lua did not visit in the order of their positions.
fn sequence_to_json(table: &Table, length: usize, levels: usize) -> LuaResult<Value> {
    (1..=length).map(|position| nested_to_json(&table.raw_get(position)?, levels)).collect()
}

/// Returns a JSON number without a fraction if it has none; `None` for infinity and NaN, which JSON lacks.
fn from_f64(number: f64) -> Option<Value> {
    /// 2^53: below it, `f64` represents every integer exactly.
    const INTEGER_MAX: f64 = 9_007_199_254_740_992.0;
    if number.fract() == 0.0 && number.abs() < INTEGER_MAX {
        return Some(Value::from(number as i64));
    }
    Number::from_f64(number).map(Value::Number)
}

/// Returns JSON as a Lua value.
pub(crate) fn from_json(lua: &Lua, value: &Value, nulls: NullMembers) -> LuaResult<LuaValue> {
    Ok(match value {
        Value::Null => LuaValue::NULL,
        Value::Bool(boolean) => LuaValue::Boolean(*boolean),
        Value::Number(number) => LuaValue::Number(number.as_f64().unwrap_or_default()),
        Value::String(text) => LuaValue::String(lua.create_string(text)?),
        Value::Array(items) => {
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            for (position, item) in (1..).zip(items) {
                table.raw_set(position, from_json(lua, item, nulls)?)?;
            }
            LuaValue::Table(table)
        }
        Value::Object(members) => LuaValue::Table(from_doc(lua, members, nulls)?),
    })
}

/// Returns a JSON object as a table.
pub(crate) fn from_doc(lua: &Lua, members: &Doc, nulls: NullMembers) -> LuaResult<Table> {
    let table = lua.create_table_with_capacity(0, members.len())?;
    for (name, value) in members {
        if nulls == NullMembers::Keep || !value.is_null() {
            table.raw_set(name.as_str(), from_json(lua, value, nulls)?)?;
        }
    }
    Ok(table)
}
