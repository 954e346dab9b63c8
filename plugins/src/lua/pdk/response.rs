//! `kong.response` and `kong.service.response`: reads and changes the response to the client, or makes one.

use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use mlua::{Lua, Table, Value};
use tidegate_core::plugin::PluginResponse;

use crate::decode::header_config::is_changeable;
use crate::lua::call::{LuaCall, LuaEnd, LuaPhase};
use crate::lua::engine::arguments::{
    LuaArguments, LuaResult, bytes, failure, header_value, nothing, one, optional_bytes, text_bytes,
};
use crate::lua::engine::host_function::{HostFunction, function};
use crate::lua::pdk::json::to_json;
use crate::lua::pdk::phase_access::HeaderChange;
use crate::lua::pdk::request::headers_table;

/// Maximum length in bytes of a response body that functions read as a whole.
const COLLECTED_BYTES_MAX: usize = 8 << 20;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    function("kong.response.get_status", |lua, call, _| one(lua, call.response_status())),
    function("kong.response.get_header", header_text),
    function("kong.response.get_headers", |lua, call, _| one(lua, headers_table(lua, &call.response_headers())?)),
    function("kong.response.set_status", |_, call, arguments| {
        let status = status(arguments, 0)?;
        match &mut call.phase {
            LuaPhase::Rewrite | LuaPhase::Access => call.status = Some(status),
            LuaPhase::HeaderFilter(head) => {
                head.status = status;
                head.reason = bytes::Bytes::new();
            }
            LuaPhase::BodyFilter(_) | LuaPhase::Log(_) => {
                return Err(call.wrong_phase("rewrite, access, header_filter"));
            }
        }
        nothing()
    }),
    function("kong.response.set_header", |_, call, arguments| {
        let value = arguments.header_value(1)?;
        change_header(call, arguments, HeaderChange::Set(value))
    }),
    function("kong.response.add_header", |_, call, arguments| {
        let value = arguments.header_value(1)?;
        change_header(call, arguments, HeaderChange::Add(value))
    }),
    function("kong.response.clear_header", |_, call, arguments| change_header(call, arguments, HeaderChange::Clear)),
    function("kong.response.exit", exit),
    function("kong.response.error", |_, call, arguments| {
        let status = status(arguments, 0)?;
        let message = match arguments.value(1) {
            Value::Nil => String::new(),
            _ => arguments.text(1, "message")?,
        };
        let headers = header_list(arguments.value(2))?;
        respond(call, PluginResponse::Error { status, message: message.into(), headers })
    }),
    function("kong.response.get_raw_body", |lua, call, _| match whole_body(call)? {
        Some(body) => bytes(lua, &body),
        None => nothing(),
    }),
    function("kong.response.get_source", |lua, call, _| match call.exchange.details.response_source() {
        Some(source) => one(lua, source.name()),
        None => Err(call.wrong_phase("header_filter, body_filter, log")),
    }),
    function("kong.response.set_raw_body", |_, call, arguments| {
        let body = arguments.bytes(0, "body")?;
        let LuaPhase::BodyFilter(chunk) = &mut call.phase else { return Err(call.wrong_phase("body_filter")) };
        chunk.data = if chunk.is_last { body } else { Vec::new() };
        nothing()
    }),
    function("kong.service.response.get_status", |lua, call, _| one(lua, call.response_status())),
    function("kong.service.response.get_header", header_text),
    function("kong.service.response.get_headers", |lua, call, _| {
        one(lua, headers_table(lua, &call.response_headers())?)
    }),
    function("ngx.print", |_, call, arguments| {
        let (LuaPhase::Rewrite | LuaPhase::Access) = call.phase else {
            return Err(call.wrong_phase("rewrite, access"));
        };
        for position in 0..arguments.len() {
            print(&mut call.printed, arguments.value(position))?;
        }
        nothing()
    }),
    function("ngx.exit", |_, call, arguments| {
        let code = arguments.number(0, "status")?;
        if code < 0.0 {
            return Err(failure("ngx.exit was called with an error"));
        }
        call.ended =
            Some(if code < 200.0 { LuaEnd::Continue } else { LuaEnd::Respond(printed(call, status(arguments, 0)?)) });
        nothing()
    }),
];

/// Returns the first value of a header.
fn header_text(lua: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let name = arguments.header_name(0)?;
    optional_bytes(lua, call.response_headers().get(&name).map(HeaderValue::as_bytes))
}

fn change_header(call: &mut LuaCall<'_, '_>, arguments: &LuaArguments, change: HeaderChange) -> LuaResult {
    let name = arguments.header_name(0)?;
    if is_changeable(&name) {
        call.change_response_header(&name, change)?;
    }
    nothing()
}

fn status(arguments: &LuaArguments, position: usize) -> LuaResult<StatusCode> {
    let code = arguments.number(position, "code")?;
    let status = StatusCode::from_u16(code as u16).ok().filter(|status| status.as_u16() <= 599);
    status.ok_or_else(|| failure("code must be a number between 100 and 599"))
}

/// Ends the request with a response. A body that is a table is sent as JSON.
fn exit(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let status = status(arguments, 0)?;
    let mut headers = header_list(arguments.value(2))?;
    let body = match arguments.value(1) {
        Value::Nil => Vec::new(),
        table @ Value::Table(_) => {
            if !headers.iter().any(|(name, _)| *name == CONTENT_TYPE) {
                headers.push((CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8")));
            }
            to_json(table)?.to_string().into_bytes()
        }
        _ => arguments.bytes(1, "body")?,
    };
    respond(call, PluginResponse::Exit { status, headers, body: body.into() })
}

fn respond(call: &mut LuaCall<'_, '_>, response: PluginResponse) -> LuaResult {
    let (LuaPhase::Rewrite | LuaPhase::Access) = call.phase else { return Err(call.wrong_phase("rewrite, access")) };
    call.ended = Some(LuaEnd::Respond(response));
    nothing()
}

/// Returns the headers of a table whose values are strings or lists of them.
fn header_list(headers: &Value) -> LuaResult<Vec<(HeaderName, HeaderValue)>> {
    let table = match headers {
        Value::Nil => return Ok(Vec::new()),
        Value::Table(table) => table,
        _ => return Err(failure("headers must be a nil or table")),
    };
    let mut list = Vec::new();
    for pair in table.pairs::<Value, Value>() {
        let (name, value) = pair?;
        let name = text_bytes(&name).and_then(|name| HeaderName::from_bytes(&name).ok());
        let name = name.ok_or_else(|| failure("invalid header name"))?;
        if !is_changeable(&name) {
            continue;
        }
        match &value {
            Value::Table(values) => {
                for value in values.sequence_values::<Value>() {
                    list.push((name.clone(), header_value(&value?)?));
                }
            }
            value => list.push((name, header_value(value)?)),
        }
    }
    Ok(list)
}

/// Returns the whole body with its last piece, and `None` before. Earlier pieces are held back.
pub(super) fn whole_body(call: &mut LuaCall<'_, '_>) -> LuaResult<Option<Vec<u8>>> {
    let LuaPhase::BodyFilter(chunk) = &mut call.phase else { return Err(call.wrong_phase("body_filter")) };
    if chunk.collected.len() + chunk.data.len() > COLLECTED_BYTES_MAX {
        return Err(failure(format!("the response body is longer than {COLLECTED_BYTES_MAX} bytes")));
    }
    chunk.collected.append(&mut chunk.data);
    if !chunk.is_last {
        return Ok(None);
    }
    chunk.data = std::mem::take(&mut chunk.collected);
    Ok(Some(chunk.data.clone()))
}

/// Appends what `ngx.print` writes for a value: the items of lists without separators, and `nil` for nil.
fn print(out: &mut Vec<u8>, value: &Value) -> LuaResult<()> {
    match value {
        Value::Nil => out.extend_from_slice(b"nil"),
        Value::Table(list) => print_list(out, list)?,
        value => match text_bytes(value) {
            Some(text) => out.extend(text),
            None => return Err(failure(format!("cannot print a {}", value.type_name()))),
        },
    }
    Ok(())
}

fn print_list(out: &mut Vec<u8>, list: &Table) -> LuaResult<()> {
    for item in list.sequence_values::<Value>() {
        let text = text_bytes(&item?).ok_or_else(|| failure("lists to print can only contain strings"))?;
        out.extend(text);
    }
    Ok(())
}

/// Responds with the output of `ngx.print`, if there is any, when the code has run to its end.
pub(super) fn end_with_output(call: &mut LuaCall<'_, '_>) {
    if !call.printed.is_empty() {
        call.ended = Some(LuaEnd::Respond(printed(call, StatusCode::OK)));
    }
}

/// Returns the response whose body is the output of `ngx.print`. Without any output, an error status gets the gateway's
/// error body.
fn printed(call: &mut LuaCall<'_, '_>, status: StatusCode) -> PluginResponse {
    let body = std::mem::take(&mut call.printed);
    if body.is_empty() && status.as_u16() >= 400 {
        return PluginResponse::Error { status, message: "".into(), headers: Vec::new() };
    }
    PluginResponse::Exit { status: call.status.unwrap_or(status), headers: Vec::new(), body: body.into() }
}
