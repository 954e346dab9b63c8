//! The modules `cjson` and `cjson.safe` in OpenResty's version, and conversions between Lua and JSON.
//!
//! JSON's null is the light userdata `ngx.null`. An empty table is an object, unless it has the metatable
//! `cjson.array_mt`. Arrays from bodies and entities have it, so they remain arrays when code encodes them again.

mod decode;
mod encode;
mod settings;

use std::cell::{Cell, OnceCell};
use std::ops::RangeInclusive;
use std::rc::Rc;

use mlua::{IntoLuaMulti, Lua, MultiValue, Table, Value as LuaValue};
use serde_json::Value;
use tidegate_entity::Doc;

use crate::engine::arguments::{LuaArguments, LuaResult, bytes, failure, nil_and, one};
use crate::engine::current::worker_data;
use crate::pdk::json::decode::decode;
use crate::pdk::json::encode::encode;
use crate::pdk::json::settings::{ARRAY, ARRAY_IF_EMPTY, EMPTY_ARRAY, InvalidNumbers, JsonSettings, LEVELS_MAX, MARK};
use crate::pdk::values::{scalar_text, type_of};

/// What becomes of null members of objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NullMembers {
    /// They become `ngx.null`.
    Keep,
    /// They are left out, so that they are nil.
    Drop,
}

/// `cjson.array_mt` and `cjson.empty_array_mt`, which all instances of a state share.
#[derive(Default)]
struct JsonMetatables([OnceCell<Table>; 2]);

/// A function of an instance. Those that change a setting return its value.
type JsonFunction = fn(&Lua, &mut JsonSettings, &LuaArguments) -> LuaResult;

const CONVERSIONS: [(&str, JsonFunction); 2] = [
    ("encode", |lua, settings, arguments| bytes(lua, &encode(only(arguments, "encode")?, *settings)?)),
    ("decode", |lua, settings, arguments| {
        let value = only(arguments, "decode")?;
        let text = scalar_text(value).filter(|_| !value.is_boolean());
        let text = text
            .ok_or_else(|| failure(format!("bad argument #1 to 'decode' (string expected, got {})", type_of(value))))?;
        one(lua, decode(lua, &text, *settings, &array_metatable(lua)?)?)
    }),
];

const SETTERS: [(&str, JsonFunction); 11] = [
    ("encode_sparse_array", |lua, settings, arguments| {
        let convert = switch(&mut settings.sparse_convert, arguments)?;
        let ratio = whole(&mut settings.sparse_ratio, arguments, 1, 0..=u32::MAX)?;
        (convert, ratio, whole(&mut settings.sparse_safe, arguments, 2, 0..=u32::MAX)?).into_lua_multi(lua)
    }),
    ("encode_max_depth", |lua, settings, arguments| one(lua, depth(&mut settings.encode_max_depth, arguments)?)),
    ("decode_max_depth", |lua, settings, arguments| one(lua, depth(&mut settings.decode_max_depth, arguments)?)),
    ("encode_number_precision", |lua, settings, arguments| {
        one(lua, whole(settings.number_precision.get_or_insert_default(), arguments, 0, 1..=16)?)
    }),
    ("encode_invalid_numbers", |lua, settings, arguments| {
        let setting = &mut settings.encode_invalid_numbers;
        let mut is_on = false;
        match arguments.value(0) {
            LuaValue::Nil => {}
            LuaValue::String(text) if *text == "null" => *setting = InvalidNumbers::Null,
            _ if switch(&mut is_on, arguments)? => *setting = InvalidNumbers::Written,
            _ => *setting = InvalidNumbers::Refused,
        }
        if *setting == InvalidNumbers::Null { one(lua, "null") } else { one(lua, *setting == InvalidNumbers::Written) }
    }),
    ("decode_invalid_numbers", |lua, settings, arguments| {
        one(lua, switch(&mut settings.decode_invalid_numbers, arguments)?)
    }),
    ("encode_keep_buffer", |lua, settings, arguments| one(lua, switch(&mut settings.keep_buffer, arguments)?)),
    ("encode_empty_table_as_object", |lua, settings, arguments| {
        one(lua, switch(&mut settings.empty_table_as_object, arguments)?)
    }),
    ("decode_array_with_array_mt", |lua, settings, arguments| {
        one(lua, switch(&mut settings.array_with_array_mt, arguments)?)
    }),
    ("encode_escape_forward_slash", |lua, settings, arguments| {
        one(lua, switch(&mut settings.escape_forward_slash, arguments)?)
    }),
    ("encode_skip_unsupported_value_types", |lua, settings, arguments| {
        one(lua, switch(&mut settings.skip_unsupported_value_types, arguments)?)
    }),
];

/// Returns the module `cjson`.
pub(super) fn open(lua: &Lua) -> LuaResult<LuaValue> {
    instance(lua, JsonSettings::DEFAULT, false)
}

/// Returns the module `cjson.safe`.
pub(super) fn open_safe(lua: &Lua) -> LuaResult<LuaValue> {
    instance(lua, JsonSettings::KONG, true)
}

/// Returns a value as JSON. Functions and other values that JSON lacks are errors.
pub(crate) fn to_json(value: &LuaValue) -> LuaResult<Value> {
    let text = encode(value, JsonSettings { sparse_convert: true, number_precision: None, ..JsonSettings::DEFAULT })?;
    serde_json::from_str(&String::from_utf8_lossy(&text)).map_err(|error| failure(format!("Cannot serialise: {error}")))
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
            items.iter().try_for_each(|item| table.raw_push(from_json(lua, item, nulls)?))?;
            table.set_metatable(Some(array_metatable(lua)?))?;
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

/// Returns a table as the JSON of a body.
pub(super) fn encode_body(table: &Table) -> LuaResult<Vec<u8>> {
    encode(&LuaValue::Table(table.clone()), JsonSettings::KONG)
}

/// Returns the value of a JSON body; `None` if the body is invalid.
pub(super) fn decode_body(lua: &Lua, body: &[u8]) -> LuaResult<Option<LuaValue>> {
    match decode(lua, body, JsonSettings { array_with_array_mt: true, ..JsonSettings::KONG }, &array_metatable(lua)?) {
        Err(mlua::Error::RuntimeError(_)) => Ok(None),
        decoded => decoded.map(Some),
    }
}

/// Returns `cjson.array_mt`.
pub(super) fn array_metatable(lua: &Lua) -> LuaResult<Table> {
    metatable(lua, ARRAY)
}

fn metatable(lua: &Lua, mark: &str) -> LuaResult<Table> {
    let metatables = worker_data::<JsonMetatables>(lua);
    let slot = &metatables.0[usize::from(mark == ARRAY)];
    let table = slot.get().cloned().map_or_else(|| lua.create_table_from([(MARK, mark)]), Ok)?;
    Ok(slot.get_or_init(|| table).clone())
}

/// Returns an instance with settings of its own. `is_safe`: the conversions return nil and the text of an error.
fn instance(lua: &Lua, settings: JsonSettings, is_safe: bool) -> LuaResult<LuaValue> {
    let module = lua.create_table()?;
    let settings = Rc::new(Cell::new(settings));
    let conversions = CONVERSIONS.into_iter().map(|function| (function, is_safe));
    for ((name, run), returns_errors) in conversions.chain(SETTERS.into_iter().map(|function| (function, false))) {
        let settings = Rc::clone(&settings);
        let function = lua.create_function(move |lua, arguments: MultiValue| {
            let mut changed = settings.get();
            match run(lua, &mut changed, &LuaArguments::new(arguments)) {
                Err(mlua::Error::RuntimeError(reason)) if returns_errors => nil_and(lua, &reason),
                results => results.inspect(|_| settings.set(changed)),
            }
        })?;
        module.raw_set(name, function)?;
    }
    module.raw_set("new", lua.create_function(move |lua, ()| instance(lua, JsonSettings::DEFAULT, is_safe))?)?;
    module.raw_set("null", LuaValue::NULL)?;
    module.raw_set("empty_array", EMPTY_ARRAY)?;
    module.raw_set("array_mt", array_metatable(lua)?)?;
    module.raw_set("empty_array_mt", metatable(lua, ARRAY_IF_EMPTY)?)?;
    module.raw_set("_NAME", "cjson")?;
    module.raw_set("_VERSION", "2.1.0.11")?;
    Ok(LuaValue::Table(module))
}

fn only<'a>(arguments: &'a LuaArguments, function: &str) -> LuaResult<&'a LuaValue> {
    let refusal = || failure(format!("bad argument #1 to '{function}' (expected 1 argument)"));
    (arguments.len() == 1).then(|| arguments.value(0)).ok_or_else(refusal)
}

/// Sets a setting to the first argument, unless that is nil. Returns the setting.
fn switch(setting: &mut bool, arguments: &LuaArguments) -> LuaResult<bool> {
    match arguments.value(0) {
        LuaValue::Nil => {}
        LuaValue::Boolean(is_on) => *setting = *is_on,
        LuaValue::String(text) if *text == "on" || *text == "off" => *setting = *text == "on",
        other => return Err(failure(format!("bad argument #1 (invalid option '{}')", other.to_string()?))),
    }
    Ok(*setting)
}

/// Sets a setting to an argument, unless that is nil. Returns the setting.
fn whole(setting: &mut u32, arguments: &LuaArguments, position: usize, range: RangeInclusive<u32>) -> LuaResult<u32> {
    if !arguments.value(position).is_nil() {
        let expected =
            format!("bad argument #{} (expected integer between {} and {})", position + 1, range.start(), range.end());
        *setting = arguments
            .value(position)
            .as_u32()
            .filter(|number| range.contains(number))
            .ok_or_else(|| failure(expected))?;
    }
    Ok(*setting)
}

fn depth(setting: &mut u32, arguments: &LuaArguments) -> LuaResult<u32> {
    *setting = whole(setting, arguments, 0, 1..=u32::MAX)?.min(LEVELS_MAX);
    Ok(*setting)
}
