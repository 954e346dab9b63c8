//! `kong.request` and `kong.service.request`: reads the client's request and changes the one for the upstream.
//!
//! As in Kong, headers and the query are read with the changes that plugins made before.

use http::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue};
use http::{Method, Version};
use mlua::{Lua, Table, Value};
use percent_encoding::percent_encode;
use tidegate_core::entity::syntax::path;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::{ENCODED_ARGUMENT, arguments};

use crate::decode::header_config::is_changeable;
use crate::lua::call::LuaCall;
use crate::lua::engine::arguments::{
    LuaArguments, LuaResult, bytes, failure, nil_and, nothing, one, optional_bytes, text_bytes,
};
use crate::lua::engine::host_function::{HostFunction, function};
use crate::lua::pdk::json::{NullMembers, from_json, to_json};

/// Maximum number of headers or arguments that a table contains; the rest is left out. Kong's default.
const LIST_LEN_MAX: usize = 100;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    function("kong.request.get_scheme", |lua, call, _| one(lua, call.exchange.details.scheme())),
    function("kong.request.get_host", |lua, call, _| one(lua, call.exchange.details.host())),
    function("kong.request.get_port", |lua, call, _| one(lua, call.exchange.details.external_port())),
    function("kong.request.get_forwarded_scheme", |lua, call, _| match forwarded(call, "x-forwarded-proto") {
        Some(scheme) => bytes(lua, &scheme.to_ascii_lowercase()),
        None => one(lua, call.exchange.details.scheme()),
    }),
    function("kong.request.get_forwarded_host", |lua, call, _| match forwarded(call, "x-forwarded-host") {
        Some(host) => bytes(lua, &host.to_ascii_lowercase()),
        None => one(lua, call.exchange.details.host()),
    }),
    function("kong.request.get_forwarded_port", |lua, call, _| {
        let port = forwarded(call, "x-forwarded-port").and_then(|port| str::from_utf8(port).ok()?.parse::<u16>().ok());
        one(lua, port.unwrap_or_else(|| call.exchange.details.external_port()))
    }),
    function("kong.request.get_forwarded_path", |lua, call, _| {
        bytes(lua, forwarded(call, "x-forwarded-path").unwrap_or(call.exchange.request.target.path()))
    }),
    function("kong.request.get_forwarded_prefix", |lua, call, _| {
        optional_bytes(lua, forwarded(call, "x-forwarded-prefix"))
    }),
    function("kong.request.get_http_version", |lua, call, _| {
        one(
            lua,
            match call.exchange.request.version {
                Version::HTTP_10 => 1.0,
                Version::HTTP_2 => 2.0,
                _ => 1.1,
            },
        )
    }),
    function("kong.request.get_method", |lua, call, _| {
        let exchange = &call.exchange;
        one(lua, exchange.request_edits.method.as_ref().unwrap_or(&exchange.request.method).as_str())
    }),
    function("kong.request.get_path", |lua, call, _| bytes(lua, call.exchange.path)),
    function("kong.request.get_raw_path", |lua, call, _| bytes(lua, call.exchange.request.target.path())),
    function("kong.request.get_path_with_query", |lua, call, _| {
        bytes(lua, call.exchange.request.target.path_and_query())
    }),
    function("kong.request.get_raw_query", |lua, call, _| bytes(lua, call.exchange.query())),
    function("kong.request.get_query", |lua, call, _| one(lua, arguments_table(lua, call.exchange.query())?)),
    function("kong.request.get_header", header_text),
    function("kong.request.get_headers", |lua, call, _| {
        let mut headers = call.exchange.request.headers.clone();
        call.exchange.request_edits.headers.apply(&mut headers);
        one(lua, headers_table(lua, &headers)?)
    }),
    function("kong.request.get_raw_body", |lua, call, _| match body(call.exchange) {
        Some(body) => bytes(lua, &body),
        None => nil_and(lua, BODY_TOO_LONG),
    }),
    function("kong.request.get_body", parsed_body),
    function("kong.request.get_uri_captures", uri_captures),
    function("kong.request.get_start_time", |lua, call, _| one(lua, call.exchange.now_ms)),
    function("kong.service.request.set_method", |_, call, arguments| {
        let method = Method::from_bytes(&arguments.bytes(0, "method")?).map_err(|_| failure("invalid method"))?;
        call.request_edits()?.method = Some(method);
        nothing()
    }),
    function("kong.service.request.set_path", |_, call, arguments| {
        call.request_edits()?.set_path(&arguments.bytes(0, "path")?).map_err(failure)?;
        nothing()
    }),
    function("kong.service.request.set_raw_query", |_, call, arguments| {
        let query = path::escape(&arguments.bytes(0, "query")?).into_owned();
        call.request_edits()?.query = Some(query);
        nothing()
    }),
    function("kong.service.request.set_query", |_, call, arguments| {
        let query = encode_arguments(arguments.table(0, "args")?)?;
        call.request_edits()?.query = Some(query);
        nothing()
    }),
    function("kong.service.request.set_header", |_, call, arguments| {
        let value = arguments.header_value(1)?;
        let name = arguments.header_name(0)?;
        if name == HOST {
            call.request_edits()?.host = Some(value);
        } else if is_changeable(&name) {
            call.request_edits()?.headers.set(&name, value);
        }
        nothing()
    }),
    function("kong.service.request.add_header", |_, call, arguments| {
        let value = arguments.header_value(1)?;
        let name = arguments.header_name(0)?;
        if name == HOST {
            call.request_edits()?.host = Some(value);
        } else if is_changeable(&name) {
            call.request_edits()?.headers.append(&name, value);
        }
        nothing()
    }),
    function("kong.service.request.clear_header", |_, call, arguments| {
        let name = arguments.header_name(0)?;
        if is_changeable(&name) {
            call.request_edits()?.headers.remove(&name);
        }
        nothing()
    }),
    function("kong.service.request.set_raw_body", |_, call, arguments| {
        set_body(call, arguments.bytes(0, "body")?)?;
        nothing()
    }),
    function("kong.service.request.set_body", set_encoded_body),
];

const BODY_TOO_LONG: &str =
    "request body did not fit into client body buffer, consider raising 'client_body_buffer_size'";

/// Returns a header such as `X-Forwarded-Host`; `None` if the client's address is not in `trusted_ips`.
fn forwarded<'a>(call: &'a LuaCall<'_, '_>, name: &'static str) -> Option<&'a [u8]> {
    let value = call.exchange.request.headers.get(name).filter(|_| call.exchange.details.is_peer_trusted());
    value.map(HeaderValue::as_bytes)
}

/// Returns the first value of a header. As in Kong, `x_id` also finds the header `X-Id`.
fn header_text(lua: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let name = arguments.header_name(0)?;
    let found = first_header(call.exchange, &name);
    if found.is_none() && name.as_str().contains('_') {
        let other =
            HeaderName::try_from(name.as_str().replace('_', "-")).map_err(|error| failure(error.to_string()))?;
        return optional_bytes(lua, first_header(call.exchange, &other));
    }
    optional_bytes(lua, found)
}

fn first_header<'a>(exchange: &'a Exchange<'_>, name: &'a HeaderName) -> Option<&'a [u8]> {
    let found = exchange.header_values(name).next().map(HeaderValue::as_bytes);
    // HTTP/2 clients send the host in `:authority`.
    found.or_else(|| exchange.request.target.authority().filter(|_| *name == HOST).map(|host| &host[..]))
}

/// Returns headers by their names in lower case. A header with several values has a list.
pub(super) fn headers_table(lua: &Lua, headers: &HeaderMap) -> LuaResult<Table> {
    let table = lua.create_table_with_capacity(0, headers.keys_len())?;
    for (name, value) in headers.iter().take(LIST_LEN_MAX) {
        insert(lua, &table, name.as_str().as_bytes(), Value::String(lua.create_string(value.as_bytes())?))?;
    }
    Ok(table)
}

/// Returns the arguments of a query string or a form. An argument without `=` is `true`, and one that occurs several
/// times has a list.
pub(super) fn arguments_table(lua: &Lua, form: &[u8]) -> LuaResult<Table> {
    let table = lua.create_table()?;
    for (name, value) in arguments(form).take(LIST_LEN_MAX).filter(|(name, _)| !name.is_empty()) {
        let value = match value {
            Some(value) => Value::String(lua.create_string(&value)?),
            None => Value::Boolean(true),
        };
        insert(lua, &table, &name, value)?;
    }
    Ok(table)
}

/// Adds a value to a table whose members become lists if they have several values.
fn insert(lua: &Lua, table: &Table, name: &[u8], value: Value) -> LuaResult<()> {
    let name = lua.create_string(name)?;
    match table.raw_get(&name)? {
        Value::Nil => table.raw_set(name, value),
        Value::Table(list) => list.raw_push(value),
        first => table.raw_set(name, lua.create_sequence_from([first, value])?),
    }
}

/// Returns the query string or form with these arguments, sorted by name as in Kong.
pub(super) fn encode_arguments(table: &Table) -> LuaResult<String> {
    let encode = |value: &Value| match value {
        Value::Boolean(true) => Ok(None),
        value => match text_bytes(value) {
            Some(text) => Ok(Some(percent_encode(&text, ENCODED_ARGUMENT).to_string())),
            None => Err(failure(format!("arguments cannot contain a {}", value.type_name()))),
        },
    };
    let mut pairs: Vec<(String, Option<String>)> = Vec::new();
    for pair in table.pairs::<Value, Value>() {
        let (name, value) = pair?;
        let Some(name) = encode(&name)? else { return Err(failure("arg keys must be strings")) };
        match &value {
            Value::Boolean(false) => {}
            Value::Table(list) => {
                for item in list.sequence_values::<Value>() {
                    pairs.push((name.clone(), encode(&item?)?));
                }
            }
            value => pairs.push((name, encode(value)?)),
        }
    }
    pairs.sort_by(|(one, _), (other, _)| one.cmp(other));
    let pairs = pairs.into_iter().map(|(name, value)| match value {
        Some(value) => format!("{name}={value}"),
        None => name,
    });
    Ok(pairs.collect::<Vec<_>>().join("&"))
}

/// Returns the request's body with the edits of earlier plugins; `None` if it is too long or was not read yet.
fn body(exchange: &Exchange<'_>) -> Option<bytes::Bytes> {
    exchange.request_edits.body.clone().or_else(|| exchange.body.clone())
}

fn parsed_body(lua: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let Some(body) = body(call.exchange) else { return nil_and(lua, BODY_TOO_LONG) };
    let stated = match arguments.value(0) {
        Value::Nil => first_header(call.exchange, &CONTENT_TYPE).unwrap_or_default().to_vec(),
        _ => arguments.bytes(0, "mimetype")?,
    };
    decoded_body(lua, &stated, &body)
}

/// Returns a JSON or form body as a table, or nil and the reason why that is not possible.
pub(super) fn decoded_body(lua: &Lua, content_type: &[u8], body: &[u8]) -> LuaResult {
    match media_type(content_type).as_str() {
        "application/x-www-form-urlencoded" => one(lua, arguments_table(lua, body)?),
        "application/json" => match serde_json::from_slice(body) {
            Ok(json) => one(lua, from_json(lua, &json, NullMembers::Keep)?),
            Err(_) => nil_and(lua, "invalid json body"),
        },
        "" => nil_and(lua, "missing content type"),
        other => nil_and(lua, &format!("unsupported content type '{other}'")),
    }
}

/// Returns the media type of a `Content-Type` in lower case, without parameters.
fn media_type(content_type: &[u8]) -> String {
    let essence = content_type.split(|byte| *byte == b';').next().unwrap_or_default();
    String::from_utf8_lossy(essence.trim_ascii()).to_ascii_lowercase()
}

fn set_body(call: &mut LuaCall<'_, '_>, body: Vec<u8>) -> LuaResult<()> {
    if call.exchange.body.is_none() {
        return Err(failure("the body of the request is too long to be replaced, or was not received yet"));
    }
    call.request_edits()?.body = Some(body.into());
    Ok(())
}

fn set_encoded_body(lua: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let table = arguments.table(0, "args")?;
    let stated = match arguments.value(1) {
        Value::Nil => first_header(call.exchange, &CONTENT_TYPE).unwrap_or_default().to_vec(),
        _ => arguments.bytes(1, "mime")?,
    };
    let (media_type, body) = match media_type(&stated).as_str() {
        "" => return nil_and(lua, "missing content type"),
        "application/x-www-form-urlencoded" => ("application/x-www-form-urlencoded", encode_arguments(table)?),
        "application/json" => ("application/json", to_json(&Value::Table(table.clone()))?.to_string()),
        other => return nil_and(lua, &format!("unsupported content type {other}")),
    };
    set_body(call, body.into_bytes())?;
    call.request_edits()?.headers.set(&CONTENT_TYPE, HeaderValue::from_static(media_type));
    one(lua, true)
}

/// Returns the capture groups of the route's path regex: `unnamed` by number and `named` by name. A group that took no
/// part in the match is nil.
fn uri_captures(lua: &Lua, call: &mut LuaCall<'_, '_>, _: &LuaArguments) -> LuaResult {
    let (unnamed, named) = (lua.create_table()?, lua.create_table()?);
    if let Some(captures) = call.exchange.details.captures() {
        for (number, name) in (1..).zip(captures.names()) {
            let Some(group) = captures.by_number(number) else { continue };
            let group = lua.create_string(group)?;
            if let Some(name) = name {
                named.raw_set(name, &group)?;
            }
            unnamed.raw_set(number, group)?;
        }
        // The whole match is not a member, because the table must remain an array in JSON.
        let whole = lua.create_table_from([(0, lua.create_string(captures.by_number(0).unwrap_or_default())?)])?;
        unnamed.set_metatable(Some(lua.create_table_from([("__index", whole)])?))?;
    }
    one(lua, lua.create_table_from([("unnamed", unnamed), ("named", named)])?)
}
