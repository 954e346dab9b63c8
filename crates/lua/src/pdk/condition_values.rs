//! Copies the values that code has put into `kong.ctx.shared` for a condition. No metamethod runs.

use std::collections::BTreeMap;

use mlua::{Table, Value};
use tidegate_core::plugin::Exchange;
use tidegate_entity::syntax::condition::source::{ConditionBudget, Undecided};
use tidegate_entity::syntax::condition::value::ConditionValue;

use crate::context::LuaContext;

/// Maximum depth of tables. A table can contain itself.
const DEPTH_MAX: usize = 16;
/// The cost of copying one value, in the units of `ConditionBudget`. Each byte of a text adds one.
const VALUE_COST: usize = 300;

type Copied = Result<ConditionValue<'static>, Undecided>;

pub(crate) fn shared_member(exchange: &Exchange<'_>, key: &str, budget: &ConditionBudget) -> Copied {
    let Some((_lua, values)) = exchange.extensions.find::<LuaContext>().and_then(LuaContext::existing_values) else {
        return Ok(ConditionValue::Null);
    };
    match values.raw_get("shared").map_err(out_of_memory)? {
        Value::Table(shared) => copy(&shared.raw_get(key).map_err(out_of_memory)?, 0, budget),
        _ => Ok(ConditionValue::Null),
    }
}

/// What CEL has no type for, such as a function, is null.
fn copy(value: &Value, depth: usize, budget: &ConditionBudget) -> Copied {
    budget.spend(VALUE_COST)?;
    Ok(match value {
        Value::Boolean(value) => ConditionValue::Bool(*value),
        Value::Integer(number) => ConditionValue::Int(*number),
        Value::Number(number) => ConditionValue::Double(*number),
        Value::String(text) => {
            budget.spend(text.as_bytes().len())?;
            ConditionValue::Text(text.as_bytes().to_vec().into())
        }
        Value::Table(_) if depth == DEPTH_MAX => return Err(Undecided::TooCostly),
        Value::Table(table) => copy_table(table, depth + 1, budget)?,
        _ => ConditionValue::Null,
    })
}

/// A table with the element 1 is a list, and any other one a map.
fn copy_table(table: &Table, depth: usize, budget: &ConditionBudget) -> Copied {
    let mut elements = Vec::new();
    for element in table.sequence_values() {
        elements.push(copy(&element.map_err(out_of_memory)?, depth, budget)?);
    }
    if !elements.is_empty() {
        return Ok(ConditionValue::List(elements));
    }

    let mut members = BTreeMap::new();
    for pair in table.pairs() {
        let (key, value) = pair.map_err(out_of_memory)?;
        if let ConditionValue::Text(key) = copy(&key, depth, budget)? {
            members.insert(key.into_owned(), copy(&value, depth, budget)?);
        }
    }
    Ok(ConditionValue::Map(members))
}

/// A raw read fails only at the memory limit of the state, which `default` must not hide.
fn out_of_memory(_: mlua::Error) -> Undecided {
    Undecided::TooCostly
}
