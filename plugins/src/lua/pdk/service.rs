//! `kong.service`: changes where and how the request is sent, and reads the body of the response.

use http::header::CONTENT_TYPE;
use mlua::Value;
use tidegate_core::plugin::exchange::request_edits::{DestinationEdits, TargetEdit};

use crate::lua::call::{LuaCall, LuaPhase};
use crate::lua::engine::arguments::{LuaArguments, LuaResult, bytes, failure, nil_and, nothing, one};
use crate::lua::engine::host_function::{HostFunction, function};
use crate::lua::pdk::request::decoded_body;
use crate::lua::pdk::response::whole_body;

/// Greatest timeout in milliseconds.
const TIMEOUT_MAX_MS: u32 = 2_147_483_646;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    function("kong.service.set_target", |_, call, arguments| {
        let (host, port) = (arguments.text(0, "host")?, integer(arguments, 1, "port", 0..=65_535)?);
        let target = TargetEdit::Host { host: host.into(), port: port as u16 };
        destination_edits(call)?.target = Some(target);
        nothing()
    }),
    function("kong.service.set_upstream", |lua, call, arguments| {
        let name = arguments.text(0, "host")?;
        if !call.exchange.details.has_upstream(&name) {
            return nil_and(lua, &format!("could not find an Upstream named '{name}'"));
        }
        destination_edits(call)?.target = Some(TargetEdit::Upstream(name.into()));
        one(lua, true)
    }),
    function("kong.service.set_retries", |_, call, arguments| {
        let retries = integer(arguments, 0, "retries", 0..=32_767)?;
        destination_edits(call)?.retries = Some(retries);
        nothing()
    }),
    function("kong.service.set_timeouts", |_, call, arguments| {
        let timeout = |position, name| integer(arguments, position, name, 1..=TIMEOUT_MAX_MS).map(u64::from);
        let timeouts = [timeout(0, "connect_timeout")?, timeout(1, "write_timeout")?, timeout(2, "read_timeout")?];
        destination_edits(call)?.timeouts_ms = Some(timeouts);
        nothing()
    }),
    function("kong.service.request.set_scheme", |_, call, arguments| {
        let uses_tls = match &*arguments.text(0, "scheme")? {
            "http" => false,
            "https" => true,
            other => return Err(failure(format!("invalid scheme: {other}"))),
        };
        destination_edits(call)?.uses_tls = Some(uses_tls);
        nothing()
    }),
    function("kong.service.request.enable_buffering", |_, call, _| {
        let (LuaPhase::Rewrite | LuaPhase::Access) = call.phase else {
            return Err(call.wrong_phase("rewrite, access"));
        };
        call.context().keep_response_body();
        nothing()
    }),
    function("kong.service.response.get_raw_body", |lua, call, _| match response_body(call)? {
        Some(body) => bytes(lua, &body),
        None => nothing(),
    }),
    function("kong.service.response.get_body", |lua, call, arguments| {
        let stated = match arguments.value(0) {
            Value::Nil => call.response_headers().get(CONTENT_TYPE).map(|value| value.as_bytes().to_vec()),
            _ => Some(arguments.bytes(0, "mimetype")?),
        };
        match response_body(call)? {
            Some(body) => decoded_body(lua, &stated.unwrap_or_default(), &body),
            None => nothing(),
        }
    }),
];

/// Returns the changes to where the request is sent.
fn destination_edits<'c>(call: &'c mut LuaCall<'_, '_>) -> LuaResult<&'c mut DestinationEdits> {
    Ok(call.request_edits()?.destination.get_or_insert_default())
}

/// Returns an argument that is an integer within a range.
fn integer(
    arguments: &LuaArguments,
    position: usize,
    name: &str,
    range: std::ops::RangeInclusive<u32>,
) -> LuaResult<u32> {
    let number = arguments.number(position, name).ok().filter(|number| number.fract() == 0.0);
    let number = number.ok_or_else(|| failure(format!("{name} must be an integer")))?;
    if number < f64::from(*range.start()) || number > f64::from(*range.end()) {
        let (first, last) = range.into_inner();
        return Err(failure(format!("{name} must be an integer between {first} and {last}: given {number}")));
    }
    Ok(number as u32)
}

/// Returns the body of the response if it is complete. The head is sent before the body is received, so the body is not
/// available in `header_filter`.
fn response_body(call: &mut LuaCall<'_, '_>) -> LuaResult<Option<Vec<u8>>> {
    let context = call.context();
    match &call.phase {
        LuaPhase::BodyFilter(_) => whole_body(call),
        LuaPhase::Log(_) => match context.response_body() {
            Some(body) => Ok(Some(body.to_vec())),
            None => Err(failure(
                "service body is only available with buffered proxying (see: \
                 kong.service.request.enable_buffering function)",
            )),
        },
        _ => Err(call.wrong_phase("body_filter, log")),
    }
}
