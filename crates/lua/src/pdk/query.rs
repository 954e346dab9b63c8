//! Converts query strings and forms between Lua and their encoding.

use mlua::{Lua, Table, Value};
use percent_encoding::percent_encode;
use tidegate_base::memory::step::StepMemory;
use tidegate_core::plugin::values::parameter::{ENCODED_ARGUMENT, arguments};

use crate::engine::arguments::{LuaResult, failure};
use crate::engine::memory::reserve;
use crate::engine::state::StateData;
use crate::pdk::values::{add_member, listed, scalar_text, type_of};

/// Number of arguments between two looks at the memory.
const MEASURING_STEP: usize = 4_096;
/// Memory in bytes of an argument in a list, beside its text.
const PAIR_BYTES: usize = 64;

/// Returns a table of at most `len_max` arguments. An argument without `=` is `true`, and one that occurs several times
/// has a list.
pub(super) fn arguments_table(lua: &Lua, form: &[u8], len_max: usize) -> LuaResult {
    let table = lua.create_table()?;
    let mut all = arguments(form);
    for (number, (name, value)) in (1_usize..).zip(all.by_ref().take(len_max)) {
        if number.is_multiple_of(MEASURING_STEP) {
            StateData::of(lua)?.check_size(lua)?;
        }
        add_member(lua, &table, &name, argument_value(lua, value.as_deref())?)?;
    }
    listed(lua, table, all.next().is_some())
}

/// Returns the value of an argument; `true` for one without `=`.
pub(super) fn argument_value(lua: &Lua, value: Option<&[u8]>) -> LuaResult<Value> {
    value.map_or(Ok(Value::Boolean(true)), |value| lua.create_string(value).map(Value::String))
}

/// Returns the query string or form with these arguments, sorted by name as in Kong.
pub(super) fn encode_arguments(table: &Table) -> LuaResult<String> {
    let escape = |text: &[u8]| percent_encode(text, ENCODED_ARGUMENT).to_string();
    let mut memory = StepMemory::default();
    let mut listed_bytes = 0;
    let mut pairs: Vec<(String, Option<String>)> = Vec::new();
    table.for_each(|name: Value, value: Value| {
        let Value::String(name) = name else { return Err(failure("arg keys must be strings")) };
        let mut add = |value: Value| {
            let text = match value {
                Value::Boolean(false) => return Ok(()),
                Value::Boolean(true) => None,
                value => Some(
                    scalar_text(&value)
                        .ok_or_else(|| failure(format!("attempt to use {} as query arg value", type_of(&value))))?,
                ),
            };
            let name = name.as_bytes();
            let parts = [&*name, text.as_deref().unwrap_or_default()].into_iter();
            let escaped = parts.flat_map(|part| percent_encode(part, ENCODED_ARGUMENT)).map(str::len);
            let pair_bytes = PAIR_BYTES + escaped.sum::<usize>();
            listed_bytes += pair_bytes;
            // The list is joined, and the result is copied after the list is freed.
            reserve(&mut memory, pair_bytes + listed_bytes)?;
            pairs.push((escape(&name), text.as_deref().map(escape)));
            Ok(())
        };
        match value {
            Value::Table(list) => list.sequence_values().try_for_each(|item| add(item?)),
            value => add(value),
        }
    })?;
    pairs.sort_by(|(one, _), (other, _)| one.cmp(other));

    let mut form = String::with_capacity(listed_bytes);
    for (position, (name, value)) in pairs.into_iter().enumerate() {
        form.extend([if position == 0 { "" } else { "&" }, &name]);
        form.extend(value.iter().flat_map(|value| ["=", value]));
    }
    Ok(form)
}
