//! Ends a request with a response of the code: `kong.response.exit` and `error`, `ngx.exit`, `ngx.print` and
//! `ngx.redirect`.
//!
//! Before `header_filter` the functions that end a request do not return. In `header_filter` they replace the response
//! and return, as in Kong.

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION};
use mlua::{Lua, Value};
use serde_json::json;
use tidegate_core::log_throttled;
use tidegate_core::plugin::PluginResponse;
use tidegate_core::plugin::exchange::response_control::ResponseOverride;
use tidegate_plugin_kit::decode::header_config::is_changeable;

use crate::call::{LuaCall, LuaEnd, LuaPhase};
use crate::context::LuaContext;
use crate::engine::arguments::{LuaArguments, LuaResult, failure, nothing, one};
use crate::engine::current::{origin, with_request};
use crate::engine::errors::describe;
use crate::engine::host_function::{HostFunction, function, plain};
use crate::engine::memory::copy_out;
use crate::pdk::headers::{FieldValues, header_value, kong_headers, response_name};
use crate::pdk::json::encode_body;
use crate::pdk::phases::{REQUEST_BODY, UNTIL_HEAD_SENT};
use crate::pdk::response::{print, service_headers, status};
use crate::pdk::response_head::EarlierValues;

pub(crate) const JSON_TYPE: HeaderValue = HeaderValue::from_static("application/json; charset=utf-8");
/// The status with which the proxy closes the connection without a response.
const NO_RESPONSE: u16 = 444;
/// `ngx.OK`, `ngx.ERROR` and `ngx.DECLINED`.
const NGINX_OK: f64 = 0.0;
const NGINX_ERROR: f64 = -1.0;
const NGINX_DECLINED: f64 = -5.0;

type ResponseHeaders = Vec<(HeaderName, HeaderValue)>;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    function("kong.response.exit", exit),
    function("kong.response.error", error),
    function("ngx.exit", nginx_exit),
    function("ngx.redirect", redirect),
    plain("ngx.print", |lua, arguments| output(lua, arguments, b"")),
    plain("ngx.say", |lua, arguments| output(lua, arguments, b"\n")),
    plain("internal.has_sent_headers", |lua, _| {
        with_request(|call| one(lua, call.is_some_and(|call| !UNTIL_HEAD_SENT.is_current() || has_output(call))))
    }),
];

/// Responds with the output of `ngx.print`, if there is any, when the code has run to its end.
pub(super) fn end_with_output(call: &mut LuaCall<'_, '_>) {
    let can_respond = matches!(call.phase, LuaPhase::Rewrite | LuaPhase::Access);
    if can_respond && !matches!(call.ended, Some(LuaEnd::Respond(_))) && has_output(call) {
        let response = printed(call, StatusCode::OK);
        respond(call, response);
    }
}

fn has_output(call: &LuaCall<'_, '_>) -> bool {
    call.exchange.extensions.find::<LuaContext>().is_some_and(|context| context.pdk().has_output)
}

fn output(lua: &Lua, arguments: &LuaArguments, end: &[u8]) -> LuaResult {
    REQUEST_BODY.with(|call| {
        LuaContext::of(call.exchange.extensions).pdk().has_output = true;
        (0..arguments.len()).try_for_each(|position| print(&mut call.printed, arguments.value(position)))?;
        call.printed.extend_from_slice(end);
        one(lua, 1)
    })
}

/// Returns the response whose body is the output of `ngx.print`. Without output, an error status gets the gateway's
/// error body.
fn printed(call: &mut LuaCall<'_, '_>, status: StatusCode) -> PluginResponse {
    let body = has_output(call).then(|| std::mem::take(&mut call.printed));
    if body.is_none() && status.as_u16() >= 400 {
        return plain_error(status);
    }
    // As in nginx, a status that the code has set takes precedence over one of success, and over any after output.
    let status = match call.phase {
        LuaPhase::HeaderFilter(_) => status,
        _ if body.is_some() || status == StatusCode::OK => {
            StatusCode::from_u16(call.response_status()).unwrap_or(status)
        }
        _ => call.status_of_code().filter(|_| status.is_success()).unwrap_or(status),
    };
    PluginResponse::Exit { status, headers: Vec::new(), body: body.unwrap_or_default().into() }
}

/// Ends the request with a response. A body that is a table is sent as JSON.
fn exit(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    UNTIL_HEAD_SENT.check()?;
    let status = status(arguments, 100)?;
    let mut headers = header_list(call, arguments.value(2))?;
    let body = match arguments.value(1) {
        Value::Nil => Vec::new(),
        Value::String(text) => copy_out(&text.as_bytes())?,
        Value::Table(table) => {
            if !headers.iter().any(|(name, _)| *name == CONTENT_TYPE) {
                headers.push((CONTENT_TYPE, JSON_TYPE));
            }
            match encode_body(table) {
                Ok(json) => json,
                Err(error) => {
                    return fail(call, &format!("cannot encode the body of its response: {}", describe(&error)));
                }
            }
        }
        _ => return Err(failure("body must be a nil, string or table")),
    };
    respond(call, PluginResponse::Exit { status, headers, body: body.into() });
    nothing()
}

fn error(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    UNTIL_HEAD_SENT.check()?;
    let status = status(arguments, 400)?;
    let message = match arguments.value(1) {
        Value::Nil => String::new(),
        Value::String(text) => text.to_string_lossy(),
        Value::Table(table) => String::from_utf8_lossy(&encode_body(table)?).into_owned(),
        _ => return Err(failure("message must be a nil, a string or a table")),
    };
    let headers = header_list(call, arguments.value(2))?;
    respond(call, PluginResponse::Error { status, message: message.into(), headers });
    nothing()
}

fn nginx_exit(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    UNTIL_HEAD_SENT.check()?;
    let code = arguments.number(0, "status")?;
    let is_filter = matches!(call.phase, LuaPhase::HeaderFilter(_));
    match code {
        NGINX_ERROR => respond(call, plain_error(no_response())),
        NGINX_OK | NGINX_DECLINED if is_filter => {}
        NGINX_OK | NGINX_DECLINED => match call.status_of_code().filter(|_| !has_output(call)) {
            Some(status) => {
                let status = status.as_u16();
                return fail(
                    call,
                    &format!("ngx.exit({code}) does not send the status {status}; use ngx.exit({status})"),
                );
            }
            None => call.ended = call.ended.take().or(Some(LuaEnd::Continue)),
        },
        200.0..600.0 => {
            let response = printed(call, status(arguments, 200)?);
            if is_filter {
                remove_service_headers(call);
            }
            respond(call, response);
        }
        _ if !is_filter && has_output(call) => end_with_output(call),
        _ => return fail(call, &format!("ngx.exit takes ngx.OK, ngx.ERROR or a status from 200 to 599, not {code}")),
    }
    nothing()
}

/// Ends a request that the code meant to refuse, as after an error. Not a raised error, because code could catch that,
/// and the request would continue.
fn fail(call: &mut LuaCall<'_, '_>, reason: &str) -> LuaResult {
    let request_id = call.exchange.details.request_id();
    let plugin = origin().to_string();
    let phase = call.phase.name();
    log_throttled!(error, by: (&plugin, reason), %plugin, phase, request_id, "a function failed: {reason}");
    let status = match call.phase {
        LuaPhase::HeaderFilter(_) => no_response(),
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    respond(call, plain_error(status));
    nothing()
}

/// Removes the headers that came with the response in `header_filter`, also if a plugin has renamed them. Those that
/// plugins have added remain, as in Kong, which runs the phase again. A response that the service did not send, such as
/// a cached one, loses all headers.
fn remove_service_headers(call: &mut LuaCall<'_, '_>) {
    let LuaPhase::HeaderFilter(head) = &mut call.phase else { return };
    let all = std::mem::take(&mut head.headers);
    let Some(sent) = service_headers(call.exchange) else { return };
    let is_added = |(name, value): &(&HeaderName, &HeaderValue)| {
        !sent.contains_key(*name) && !sent.values().any(|other| other == *value)
    };
    head.headers.extend(all.iter().filter(is_added).map(|(name, value)| (name.clone(), value.clone())));
}

/// Returns the gateway's error response for a status.
fn plain_error(status: StatusCode) -> PluginResponse {
    PluginResponse::Error { status, message: "".into(), headers: Vec::new() }
}

fn no_response() -> StatusCode {
    StatusCode::from_u16(NO_RESPONSE).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn redirect(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    REQUEST_BODY.check()?;
    let code = if arguments.value(1).is_nil() { 302 } else { arguments.number(1, "status")? as u16 };
    let status = StatusCode::from_u16(code).ok().filter(|_| matches!(code, 301..=303 | 307 | 308));
    let status =
        status.ok_or_else(|| failure(format!("the status of a redirect is 301, 302, 303, 307 or 308, not {code}")))?;
    let headers = vec![(LOCATION, header_value(&arguments.bytes(0, "uri")?)?)];
    respond(call, PluginResponse::Exit { status, headers, body: Bytes::new() });
    nothing()
}

/// Returns the headers of a table whose values are strings or lists of them, and records the spelling of their names.
fn header_list(call: &mut LuaCall<'_, '_>, headers: &Value) -> LuaResult<ResponseHeaders> {
    let table = match headers {
        Value::Nil => return Ok(Vec::new()),
        Value::Table(table) => table,
        _ => return Err(failure("headers must be a nil or table")),
    };
    let named = kong_headers(table)?.into_iter().map(|(name, values)| (response_name(name), values));
    let mut lines = Vec::new();
    for (name, values) in named.filter(|(name, _)| is_changeable(name)) {
        call.exchange.extensions.spelling.add(&name);
        lines.extend(values.into_iter().map(|value| (name.header().clone(), value)));
    }
    Ok(lines)
}

fn respond(call: &mut LuaCall<'_, '_>, response: PluginResponse) {
    if let LuaPhase::HeaderFilter(_) = call.phase {
        return replace_response(call, response);
    }
    // The headers of the response replace those that the code has set before.
    let context = LuaContext::of(call.exchange.extensions);
    match &response {
        PluginResponse::Exit { headers, .. } => context.forget_response_headers(headers.iter().map(|(name, _)| name)),
        PluginResponse::Error { headers, .. } => {
            context.forget_response_headers(headers.iter().map(|(name, _)| name).chain([&CONTENT_TYPE]));
        }
        _ => {}
    }
    context.pdk().has_output = false;
    call.ended = Some(LuaEnd::Respond(response));
}

/// Replaces the response in `header_filter`. The other headers of the earlier response remain. A response that an
/// earlier filter has broken off remains so.
fn replace_response(call: &mut LuaCall<'_, '_>, response: PluginResponse) {
    let (status, headers, body) = match response {
        PluginResponse::Exit { status, headers, body } => (status, headers, body),
        PluginResponse::Error { status, message, mut headers } => {
            let message = if message.is_empty() { status.canonical_reason().unwrap_or_default() } else { &*message };
            let details = &call.exchange.details;
            let built_in = || (JSON_TYPE, json!({"message": message, "request_id": details.request_id()}).to_string());
            let (content_type, body) = details.error_from_template(message).unwrap_or_else(built_in);
            headers.retain(|(name, _)| *name != CONTENT_TYPE);
            headers.push((CONTENT_TYPE, content_type));
            (status, headers, body.into())
        }
        _ => return,
    };
    if matches!(call.exchange.extensions.find(), Some(ResponseOverride::Abort)) {
        return;
    }
    call.set_response_status(status);
    for name in headers.iter().map(|(name, _)| name).chain([&CONTENT_ENCODING]) {
        call.change_response_header(&name.clone().into(), FieldValues::new(), EarlierValues::Replaced);
    }
    for (name, value) in headers {
        let name = call.exchange.extensions.spelling.spell(name);
        call.change_response_header(&name, FieldValues::from_buf([value]), EarlierValues::Kept);
    }
    call.exchange.extensions.insert(if status == NO_RESPONSE {
        ResponseOverride::Abort
    } else {
        ResponseOverride::Body(body)
    });
}
