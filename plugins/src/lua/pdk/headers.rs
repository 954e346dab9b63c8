//! Converts header names and values between Lua and HTTP.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use mlua::{Lua, Table, Value};
use percent_encoding::CONTROLS;
use smallvec::SmallVec;

use crate::lua::engine::arguments::{LuaResult, failure};
use crate::lua::engine::current::worker_data;
use crate::lua::pdk::values::{add_member, listed, scalar_text, type_of};

/// The values of one header. Without any, the header is removed.
pub(super) type FieldValues = SmallVec<[HeaderValue; 1]>;

/// The metatable with which a table of headers finds a name in any case, and with `_` in place of `-`.
#[derive(Default)]
pub(super) struct HeaderTables(pub(super) std::cell::OnceCell<Table>);

/// Returns the name and the values for a function of `kong`, which takes a string, number, boolean or list of strings.
pub(super) fn kong_header(name: &Value, value: &Value) -> LuaResult<(HeaderName, FieldValues)> {
    let parsed = header_name(name)?;
    let quoted = || format!("{:?}", name.to_string().unwrap_or_default());
    let values = match value {
        Value::Table(list) => {
            let item = |item: LuaResult<Value>| match item? {
                Value::String(text) => header_value(&text.as_bytes()),
                other => Err(failure(format!(
                    "invalid header value in array {}: got {}, expected string",
                    quoted(),
                    type_of(&other)
                ))),
            };
            list.sequence_values().map(item).collect::<LuaResult<_>>()?
        }
        Value::String(text) => FieldValues::from_buf([header_value(&text.as_bytes())?]),
        other => FieldValues::from_buf([header_value(&scalar_text(other).ok_or_else(|| {
            let expected = "array of string, string, number or boolean";
            failure(format!("invalid header value for {}: got {}, expected {expected}", quoted(), type_of(other)))
        })?)?]),
    };
    Ok((parsed, values))
}

/// Returns all headers of a table for a function of `kong`.
pub(super) fn kong_headers(headers: &Table) -> LuaResult<Vec<(HeaderName, FieldValues)>> {
    headers.pairs::<Value, Value>().map(|pair| pair.and_then(|(name, value)| kong_header(&name, &value))).collect()
}

/// Returns the values for a function of `ngx`, which removes a header whose value is nil or empty.
pub(super) fn nginx_values(value: &Value) -> LuaResult<FieldValues> {
    let text = |value: &Value| {
        scalar_text(value).ok_or_else(|| failure(format!("invalid header value: got {}", type_of(value))))
    };
    let texts = match value {
        Value::Nil => Vec::new(),
        Value::Table(list) => list.sequence_values().map(|item| text(&item?)).collect::<LuaResult<_>>()?,
        value => vec![text(value)?],
    };
    texts.iter().filter(|text| !text.is_empty()).map(|text| header_value(text)).collect()
}

/// Returns the name of a header that is to be changed.
pub(super) fn header_name(name: &Value) -> LuaResult<HeaderName> {
    let refusal =
        |reason: String| failure(format!("invalid header name {:?}: {reason}", name.to_string().unwrap_or_default()));
    let Value::String(text) = name else { return Err(refusal(format!("got {}, expected string", type_of(name)))) };
    HeaderName::from_bytes(&text.as_bytes()).map_err(|_| refusal("it has a character that names cannot have".into()))
}

/// Returns a name with `-` in place of `_`, as OpenResty writes the names of response headers.
pub(super) fn dashed(name: HeaderName) -> HeaderName {
    if name.as_str().contains('_') { name.as_str().replace('_', "-").parse().unwrap_or(name) } else { name }
}

/// Returns a text as a header value. As in OpenResty, control characters are percent-encoded, so no text adds a line.
pub(super) fn header_value(text: &[u8]) -> LuaResult<HeaderValue> {
    HeaderValue::from_bytes(text.trim_ascii()).or_else(|_| {
        let escape = |byte: &u8| match byte.is_ascii() {
            true => percent_encoding::percent_encode(&[*byte], CONTROLS).to_string().into_bytes(),
            false => vec![*byte],
        };
        let escaped: Vec<u8> = text.trim_ascii().iter().flat_map(escape).collect();
        HeaderValue::from_bytes(&escaped).map_err(|error| failure(error.to_string()))
    })
}

/// Returns the first value of a header whose name may have `_` in place of `-`.
pub(super) fn first_value<'h>(headers: &'h HeaderMap, name: &[u8]) -> Option<&'h [u8]> {
    let name = HeaderName::from_bytes(name).ok()?;
    headers.get(&name).or_else(|| headers.get(dashed(name))).map(HeaderValue::as_bytes)
}

/// Returns at most `len_max` headers by their names in lower case. A header with several values has a list.
pub(super) fn headers_table(lua: &Lua, headers: &HeaderMap, len_max: usize) -> LuaResult {
    let table = lua.create_table_with_capacity(0, headers.keys_len())?;
    for (name, value) in headers.iter().take(len_max) {
        add_member(lua, &table, name.as_str().as_bytes(), Value::String(lua.create_string(value.as_bytes())?))?;
    }
    table.set_metatable(worker_data::<HeaderTables>(lua).0.get().cloned())?;
    listed(lua, table, headers.len() > len_max)
}
