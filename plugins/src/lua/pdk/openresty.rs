//! Functions of OpenResty's `ngx`: variables, encodings, hashes, regular expressions, and `cjson`.

use aws_lc_rs::{digest, hmac};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use http::header::{HOST, HeaderName, HeaderValue};
use md5::{Digest, Md5};
use mlua::{Lua, Value};
use percent_encoding::{percent_decode, percent_encode};
use tidegate_core::entity::syntax::path;
use tidegate_core::hex::hex;
use tidegate_core::plugin::values::parameter::{ENCODED_ARGUMENT, cookie_value, raw_arguments};

use crate::lua::call::{LuaCall, LuaPhase};
use crate::lua::engine::arguments::{
    LuaArguments, LuaResult, bytes, failure, nothing, one, optional_bytes, text_bytes,
};
use crate::lua::engine::host_function::{HostFunction, function};
use crate::lua::pdk::json::{NullMembers, from_json, to_json};
use crate::lua::pdk::request::{arguments_table, encode_arguments};

pub(super) const FUNCTIONS: &[HostFunction] = &[
    function("internal.cjson.encode", |lua, _, arguments| {
        bytes(lua, to_json(arguments.value(0))?.to_string().as_bytes())
    }),
    function("internal.cjson.decode", |lua, _, arguments| {
        let json = serde_json::from_slice(&arguments.bytes(0, "JSON text")?);
        let json = json.map_err(|error| failure(format!("invalid JSON: {error}")))?;
        one(lua, from_json(lua, &json, NullMembers::Keep)?)
    }),
    function("ngx.now", |lua, call, _| one(lua, call.exchange.now_ms as f64 / 1000.0)),
    function("ngx.time", |lua, call, _| one(lua, call.exchange.now_s)),
    function("ngx.encode_base64", |lua, _, arguments| {
        let engine = if *arguments.value(1) == Value::Boolean(true) { &STANDARD_NO_PAD } else { &STANDARD };
        one(lua, engine.encode(arguments.bytes(0, "str")?))
    }),
    function("ngx.decode_base64", |lua, _, arguments| {
        let text = arguments.bytes(0, "str")?;
        optional_bytes(lua, STANDARD.decode(&text).or_else(|_| STANDARD_NO_PAD.decode(&text)).ok().as_deref())
    }),
    function("ngx.encode_base64url", |lua, _, arguments| one(lua, URL_SAFE_NO_PAD.encode(arguments.bytes(0, "str")?))),
    function("ngx.decode_base64url", |lua, _, arguments| {
        optional_bytes(lua, URL_SAFE_NO_PAD.decode(arguments.bytes(0, "str")?).ok().as_deref())
    }),
    function("ngx.escape_uri", |lua, _, arguments| {
        one(lua, percent_encode(&arguments.bytes(0, "str")?, ENCODED_ARGUMENT).to_string())
    }),
    function("ngx.unescape_uri", |lua, _, arguments| {
        let spaced: Vec<u8> =
            arguments.bytes(0, "str")?.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        bytes(lua, &percent_decode(&spaced).collect::<Vec<_>>())
    }),
    function("ngx.encode_args", |lua, _, arguments| one(lua, encode_arguments(arguments.table(0, "args")?)?)),
    function("ngx.decode_args", |lua, _, arguments| one(lua, arguments_table(lua, &arguments.bytes(0, "str")?)?)),
    function("ngx.sha1_bin", |lua, _, arguments| {
        bytes(lua, digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, &arguments.bytes(0, "str")?).as_ref())
    }),
    function("ngx.md5", |lua, _, arguments| {
        let digest = Md5::digest(arguments.bytes(0, "str")?);
        one(lua, hex(&digest))
    }),
    function("ngx.md5_bin", |lua, _, arguments| bytes(lua, &Md5::digest(arguments.bytes(0, "str")?))),
    function("ngx.crc32_short", |lua, _, arguments| one(lua, crc32fast::hash(&arguments.bytes(0, "str")?))),
    function("ngx.crc32_long", |lua, _, arguments| one(lua, crc32fast::hash(&arguments.bytes(0, "str")?))),
    function("ngx.hmac_sha1", |lua, _, arguments| {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &arguments.bytes(0, "secret_key")?);
        bytes(lua, hmac::sign(&key, &arguments.bytes(1, "str")?).as_ref())
    }),
    function("internal.read_variable", read_variable),
    function("internal.write_variable", write_variable),
    // For `ngx.arg`: element 1 is the current piece of the response's body, element 2 whether it is the last one.
    function("internal.read_chunk", |lua, call, arguments| {
        let LuaPhase::BodyFilter(chunk) = &call.phase else { return nothing() };
        match arguments.value(0) {
            Value::Integer(1) => bytes(lua, &chunk.data),
            Value::Integer(2) => one(lua, chunk.is_last),
            _ => nothing(),
        }
    }),
    function("internal.write_chunk", |_, call, arguments| {
        let LuaPhase::BodyFilter(chunk) = &mut call.phase else { return Err(call.wrong_phase("body_filter")) };
        match (arguments.value(0), arguments.value(1)) {
            (Value::Integer(1), Value::Nil) => chunk.data.clear(),
            (Value::Integer(1), data) => {
                chunk.data = text_bytes(data).ok_or_else(|| failure("ngx.arg[1] must be a string"))?;
            }
            (Value::Integer(2), is_last) => chunk.is_last = *is_last == Value::Boolean(true),
            _ => return Err(failure("ngx.arg has no such element")),
        }
        nothing()
    }),
];

/// Returns the value of a variable of nginx (`ngx.var`). Unknown variables are nil.
fn read_variable(lua: &Lua, call: &mut LuaCall<'_, '_>, wanted: &LuaArguments) -> LuaResult {
    let name = wanted.text(0, "variable name")?;
    if let Some(name) = name.strip_prefix("sent_http_") {
        let headers = call.response_headers();
        return optional_bytes(lua, headers.get(name.replace('_', "-")).map(HeaderValue::as_bytes));
    }
    let exchange = &*call.exchange;
    let (request, details) = (exchange.request, exchange.details);
    if let Some(name) = name.strip_prefix("http_") {
        let Ok(name) = HeaderName::try_from(name.replace('_', "-")) else { return nothing() };
        let found = exchange.header_values(&name).next().map(HeaderValue::as_bytes);
        return optional_bytes(
            lua,
            found.or_else(|| request.target.authority().filter(|_| name == HOST).map(|it| &**it)),
        );
    }
    if let Some(name) = name.strip_prefix("arg_") {
        let found = raw_arguments(exchange.query()).find(|(found, _)| found.eq_ignore_ascii_case(name.as_bytes()));
        return optional_bytes(lua, found.and_then(|(_, value)| value));
    }
    if let Some(name) = name.strip_prefix("cookie_") {
        return optional_bytes(lua, cookie_value(&request.headers, name));
    }
    match &*name {
        "args" | "query_string" => bytes(lua, exchange.query()),
        "connection" => one(lua, details.connection_and_request_numbers().0.to_string()),
        "connection_requests" => one(lua, details.connection_and_request_numbers().1.to_string()),
        "content_length" | "content_type" => {
            optional_bytes(lua, request.headers.get(name.replace('_', "-")).map(HeaderValue::as_bytes))
        }
        "host" => one(lua, details.host()),
        "https" => one(lua, if details.scheme() == "https" { "on" } else { "" }),
        "is_args" => one(lua, if exchange.query().is_empty() { "" } else { "?" }),
        "kong_request_id" | "request_id" => one(lua, details.request_id()),
        "remote_addr" => one(lua, exchange.client_ip.to_string()),
        "request_method" => one(lua, request.method.as_str()),
        "request_uri" => bytes(lua, request.target.path_and_query()),
        "scheme" => one(lua, details.scheme()),
        "server_addr" => one(lua, details.local_ip().map(|ip| ip.to_string())),
        "server_port" => one(lua, details.external_port().to_string()),
        "server_protocol" => one(lua, format!("{:?}", request.version)),
        "status" => one(lua, call.response_status().to_string()),
        "upstream_uri" => match &exchange.request_edits.path {
            Some(path) => bytes(lua, path),
            None => optional_bytes(lua, details.upstream_path().as_deref()),
        },
        "uri" | "document_uri" => bytes(lua, exchange.path),
        _ => nothing(),
    }
}

/// Sets one of the variables that change the request for the upstream.
fn write_variable(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    match &*arguments.text(0, "variable name")? {
        "upstream_uri" => {
            call.request_edits()?.set_path(&arguments.bytes(1, "upstream_uri")?).map_err(failure)?;
        }
        "upstream_host" => call.request_edits()?.host = Some(arguments.header_value(1)?),
        "args" => call.request_edits()?.query = Some(path::escape(&arguments.bytes(1, "args")?).into_owned()),
        other => return Err(failure(format!("tidegate cannot set the variable ngx.var.{other}"))),
    }
    nothing()
}
