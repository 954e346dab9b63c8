//! Converts header names and values between Lua and HTTP.

use std::borrow::Cow;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use mlua::{Lua, Table, Value};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use smallvec::SmallVec;
use tidegate_base::memory::step::StepMemory;
use tidegate_core::http1::header_name::is_same_name;
use tidegate_core::http1::spelled_name::SpelledName;

use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::worker_data;
use crate::engine::memory::reserve;
use crate::pdk::values::{add_member, listed, scalar_text, type_of};

/// The ASCII characters that are not allowed in the name of a header (RFC 9110 §5.6.2).
const ENCODED_NAME: &AsciiSet = &{
    let mut set = CONTROLS.add(b' ');
    let mut rest = b"\"(),/:;<=>?@[\\]{}".as_slice();
    while let [byte, others @ ..] = rest {
        set = set.add(*byte);
        rest = others;
    }
    set
};

/// The values of one header. Without any, the header is removed.
pub(super) type FieldValues = SmallVec<[HeaderValue; 1]>;

/// The metatable with which a table of headers finds a name in any case, and takes `_` and `-` as equal.
#[derive(Default)]
pub(super) struct HeaderTables(pub(super) std::cell::OnceCell<Table>);

/// Returns the name and the values for a function of `kong`, which takes a string, number, boolean or list of strings.
/// Returns `None` if the name is empty.
pub(super) fn kong_header(name: &Value, value: &Value) -> LuaResult<Option<(SpelledName, FieldValues)>> {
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
    Ok(parsed.map(|name| (name, values)))
}

/// Returns all headers of a table for a function of `kong`.
pub(super) fn kong_headers(headers: &Table) -> LuaResult<Vec<(SpelledName, FieldValues)>> {
    let pairs = headers.pairs::<Value, Value>();
    pairs.filter_map(|pair| pair.and_then(|(name, value)| kong_header(&name, &value)).transpose()).collect()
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

/// Returns the name of a header that is to be changed; `None` if it is empty. As in OpenResty, characters that a name
/// cannot have are percent-encoded, because code takes names from tokens, whose claims are often named by URLs.
pub(super) fn header_name(name: &Value) -> LuaResult<Option<SpelledName>> {
    let refusal =
        |reason: String| failure(format!("invalid header name {:?}: {reason}", name.to_string().unwrap_or_default()));
    let Value::String(text) = name else { return Err(refusal(format!("got {}, expected string", type_of(name)))) };
    let text = text.as_bytes();
    let encoded: Cow<'_, str> = percent_encode(&text, ENCODED_NAME).into();
    if text.is_empty() {
        return Ok(None);
    }
    let header = HeaderName::from_bytes(encoded.as_bytes()).map_err(|_| refusal("it is too long".into()))?;
    Ok(Some(SpelledName::new(header, encoded.as_bytes())))
}

/// Returns the names in a map that are a spelling of `name`; see `is_same_name`.
pub(super) fn spellings<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h HeaderName> {
    headers.keys().filter(move |other| is_same_name(other.as_str().as_bytes(), name.as_str().as_bytes()))
}

/// Returns a name with `-` in place of `_`, as OpenResty writes the names of response headers.
pub(super) fn dashed(name: HeaderName) -> HeaderName {
    if name.as_str().contains('_') { name.as_str().replace('_', "-").parse().unwrap_or(name) } else { name }
}

/// As `dashed`, and keeps the letter case.
pub(super) fn response_name(name: SpelledName) -> SpelledName {
    if name.as_str().contains('_') { name.with_header(dashed(name.header().clone())) } else { name }
}

/// Returns a text as a header value. As in OpenResty, control characters are percent-encoded, so no text adds a line.
pub(super) fn header_value(text: &[u8]) -> LuaResult<HeaderValue> {
    let mut memory = StepMemory::default();
    reserve(&mut memory, 2 * text.len())?;
    HeaderValue::from_bytes(text.trim_ascii()).or_else(|_| {
        let escape = |byte: &u8| match byte.is_ascii() {
            true => percent_encode(&[*byte], CONTROLS).to_string().into_bytes(),
            false => vec![*byte],
        };
        let escaped: Vec<u8> = text.trim_ascii().iter().flat_map(escape).collect();
        HeaderValue::from_bytes(&escaped).map_err(|error| failure(error.to_string()))
    })
}

/// Returns the values of a header. If there is none with exactly this name, they are those of another spelling.
pub(super) fn named_values<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h [u8]> + use<'h> {
    let found = if headers.contains_key(name) { None } else { spellings(headers, name).next() };
    headers.get_all(found.unwrap_or(name)).into_iter().map(HeaderValue::as_bytes)
}

/// Returns the first of `named_values`.
pub(super) fn first_value<'h>(headers: &'h HeaderMap, name: &[u8]) -> Option<&'h [u8]> {
    named_values(headers, &HeaderName::from_bytes(name).ok()?).next()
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
