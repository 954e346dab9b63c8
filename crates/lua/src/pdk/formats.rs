//! Converts bodies between Lua tables and JSON, forms and multipart forms.

use mlua::{IntoLuaMulti, Lua, Table, Value};
use tidegate_base::memory::step::StepMemory;
use tidegate_plugin_kit::decode::body::{multipart_boundary, split_multipart};
use uuid::Uuid;

use crate::engine::arguments::{LuaResult, failure, nil_and};
use crate::engine::memory::reserve;
use crate::pdk::json;
use crate::pdk::query::{arguments_table, encode_arguments};
use crate::pdk::values::{add_member, scalar_text, type_of};

/// Length in bytes of the boundary and the header of a part, without its name.
const PART_HEAD_BYTES: usize = 80;

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";
const MULTIPART: &str = "multipart/form-data";

/// Returns the results of `get_body`: the table or nil, the reason of a failure or `truncated`, and the media type.
/// `body` returns the body or the reason why it is not available; its argument tells whether the body is JSON.
pub(super) fn decode<B: AsRef<[u8]>>(
    lua: &Lua,
    content_type: Option<&[u8]>,
    arguments_max: usize,
    body: impl FnOnce(bool) -> Result<B, String>,
) -> LuaResult {
    let Some(content_type) = content_type.map(String::from_utf8_lossy) else {
        return nil_and(lua, "missing content type");
    };
    let (media_type, parameters) = split(&content_type);
    let Some(known) = [FORM, JSON, MULTIPART].into_iter().find(|known| media_type.starts_with(known)) else {
        return (Value::Nil, format!("unsupported content type '{content_type}'"), media_type).into_lua_multi(lua);
    };
    let decoded = match body(known == JSON) {
        Ok(body) if known == FORM => {
            let mut results = arguments_table(lua, body.as_ref(), arguments_max)?;
            return (results.pop_front(), results.pop_front(), known).into_lua_multi(lua);
        }
        Ok(body) if known == JSON => {
            json::decode_body(lua, body.as_ref())?.filter(Value::is_table).ok_or_else(|| "invalid json body".to_owned())
        }
        Ok(body) => {
            multipart_table(lua, parameters, body.as_ref())?.ok_or_else(|| "unable to decode multipart body".to_owned())
        }
        Err(reason) => Err(reason),
    };
    match decoded {
        Ok(table) => (table, Value::Nil, known).into_lua_multi(lua),
        Err(reason) => (Value::Nil, reason, known).into_lua_multi(lua),
    }
}

/// Returns a table as a body of this type, and the `Content-Type` of that body.
pub(super) fn encode(table: &Table, content_type: &str) -> LuaResult<(Vec<u8>, String)> {
    let (media_type, parameters) = split(content_type);
    match media_type.as_str() {
        FORM => Ok((encode_arguments(table)?.into_bytes(), content_type.to_owned())),
        JSON => Ok((json::encode_body(table)?, content_type.to_owned())),
        MULTIPART => encode_multipart(table, parameters),
        _ => Err(failure(format!("unsupported content type {content_type}"))),
    }
}

/// Returns the media type of a `Content-Type` in lower case, and its parameters.
fn split(content_type: &str) -> (String, &str) {
    let (media_type, parameters) = content_type.split_once(';').unwrap_or((content_type, ""));
    (media_type.trim().to_ascii_lowercase(), parameters)
}

/// Returns the contents of the parts by their names; `None` if the body is malformed.
fn multipart_table(lua: &Lua, parameters: &str, body: &[u8]) -> LuaResult<Option<Value>> {
    let Some((_, parts)) = split_multipart(parameters, body) else { return Ok(None) };
    let table = lua.create_table()?;
    for part in parts {
        add_member(lua, &table, &part.name, Value::String(lua.create_string(&body[part.value])?))?;
    }
    Ok(Some(Value::Table(table)))
}

fn encode_multipart(table: &Table, parameters: &str) -> LuaResult<(Vec<u8>, String)> {
    let mut fields = Vec::new();
    let mut memory = StepMemory::default();
    let mut listed_bytes = 0;
    table.for_each(|name: Value, value: Value| {
        let text = name.to_string()?;
        if !name.is_string() {
            return Err(failure(format!("invalid key {text:?}: got {}, expected string", type_of(&name))));
        }
        let mut add = |value: Value| {
            let invalid =
                || format!("invalid value {text:?}: got {}, expected string, number or boolean", type_of(&value));
            let content = scalar_text(&value).ok_or_else(|| failure(invalid()))?;
            listed_bytes += PART_HEAD_BYTES + text.len() + content.len();
            reserve(&mut memory, 2 * listed_bytes)?;
            fields.push((text.clone(), content));
            Ok(())
        };
        match value {
            // `get_body` returns a list for a repeated name.
            Value::Table(list) if list.raw_len() > 0 => list.sequence_values().try_for_each(|item| add(item?)),
            value => add(value),
        }
    })?;
    fields.sort_by(|(one, _), (other, _)| one.cmp(other));
    let is_usable = |boundary: &String| {
        let delimiter = format!("--{boundary}");
        boundary.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
            && fields.iter().all(|(_, value)| memchr::memmem::find(value, delimiter.as_bytes()).is_none())
    };
    let stated = multipart_boundary(parameters).map(String::from).filter(is_usable);
    let boundary = stated.unwrap_or_else(|| Uuid::new_v4().simple().to_string());
    let mut body = Vec::new();
    for (name, value) in fields {
        let name = name.replace('"', "%22").replace('\r', "%0D").replace('\n', "%0A");
        let head = format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
        body.extend([head.as_bytes(), &value, b"\r\n"].concat());
    }
    body.extend(format!("--{boundary}--\r\n").into_bytes());
    Ok((body, format!("{MULTIPART}; boundary={boundary}")))
}
