//! Reads and replaces the body of the request.
//!
//! The body is received only when code asks for it: the functions in `kong.lua` and `ngx.lua` first wait in
//! `internal.receive_body`, and then call one of the others here.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, TRANSFER_ENCODING};
use mlua::{Lua, MultiValue, Value};
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::listen::access_log::values::ExchangeValue;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::body_demand::BodyDemand;
use tidegate_core::plugin::exchange::body_members::MembersRead;
use tidegate_core::plugin::tools::BODY_BUFFER_BYTES;
use tidegate_plugin_kit::decode::content_coding::ContentCoding;

use crate::context::LuaContext;
use crate::engine::arguments::{LuaArguments, LuaResult, bytes, failure, nil_and, nothing, one, optional_bytes};
use crate::engine::current::with_request;
use crate::engine::host_function::{HostFunction, Wait, plain, waiting};
use crate::engine::memory::copy_out;
use crate::pdk::formats;
use crate::pdk::headers::header_value;
use crate::pdk::list_len::ListKind::FormArguments;
use crate::pdk::phases::{REQUEST, REQUEST_BODY, REWRITE_ACCESS, UNTIL_FORWARDED};
use crate::pdk::query::arguments_table;
use crate::pdk::values::{optional_string, string};

static BODY_TYPE: StaticHeaderName = header_name!("content-type");

/// Maximum length in bytes of a body that the functions of `kong` read without `max_allowed_file_size`.
const BYTES_DEFAULT: usize = 1 << 20;
/// Maximum length in bytes of a body that code reads or replaces. It has to fit into a Lua state several times.
const BYTES_MAX: usize = 16 << 20;

const TOO_LONG: &str = "request body did not fit into client body buffer, consider raising 'client_body_buffer_size'";

pub(super) const FUNCTIONS: &[HostFunction] = &[
    waiting("internal.receive_body", receive),
    plain("internal.raw_body", |lua, arguments| {
        REQUEST_BODY.with(|call| match limited_body(call.exchange, arguments.value(0)) {
            Ok(body) => bytes(lua, &body),
            Err(reason) => nil_and(lua, &reason),
        })
    }),
    plain("internal.decoded_body", |lua, arguments| {
        REQUEST_BODY.with(|call| {
            let content_type = content_type(call.exchange, arguments, 0)?;
            let len_max = FormArguments.kong_maximum(lua, arguments, 1)?;
            formats::decode(lua, content_type.as_deref(), len_max, |is_json| {
                let body = limited_body(call.exchange, arguments.value(2))?;
                if is_json { Ok(body) } else { readable_form(call.exchange, body) }
            })
        })
    }),
    plain("internal.set_raw_body", |_, arguments| {
        UNTIL_FORWARDED.with(|call| replace(call.exchange, copy_out(&string(arguments, 0, "body")?)?))?;
        nothing()
    }),
    plain("internal.set_encoded_body", |lua, arguments| {
        REWRITE_ACCESS.with(|call| set_encoded(lua, call.exchange, arguments))
    }),
    plain("internal.post_arguments", |lua, arguments| {
        REQUEST.with(|call| {
            let body = body(call.exchange).ok_or_else(|| TOO_LONG.to_owned());
            match body.and_then(|body| readable_form(call.exchange, body)) {
                Ok(body) => arguments_table(lua, &body, FormArguments.nginx_maximum(lua, arguments, 0)),
                Err(reason) => nil_and(lua, &reason),
            }
        })
    }),
    plain("internal.is_body_demanded", |lua, _| REQUEST.with(|call| one(lua, demanded_bytes(call.exchange) > 0))),
    plain("internal.body_data", |lua, _| {
        REQUEST.with(|call| {
            let found = body(call.exchange);
            // Code takes nil as a request without a body, and would skip its checks.
            if found.is_none() && REWRITE_ACCESS.is_current() && demanded_bytes(call.exchange) == BYTES_MAX {
                return Err(too_long_for_lua());
            }
            optional_bytes(lua, found.as_deref().filter(|body| !body.is_empty()))
        })
    }),
];

/// Returns the body with the changes of plugins; `None` if it is too long or was not received.
pub(super) fn body(exchange: &Exchange<'_>) -> Option<Bytes> {
    let forwarded = || exchange.details.variables()?.value(&ExchangeValue::RequestBody).map(Bytes::from);
    let headers = exchange.request.header_map();
    let is_announced =
        headers.get(CONTENT_LENGTH).is_some_and(|length| length != "0") || headers.contains_key(TRANSFER_ENCODING);
    let is_empty = !exchange.details.may_have_body() || !(is_announced || REWRITE_ACCESS.is_current());
    let found = exchange.request_edits.body.clone().or_else(forwarded).or_else(|| exchange.body.clone());
    found.or_else(|| is_empty.then(Bytes::new))
}

/// Returns the maximum length for an argument `max_allowed_file_size`, where 0 means no limit.
fn bytes_max(allowed: &Value) -> usize {
    match allowed.as_f64().or_else(|| allowed.as_i64().map(|number| number as f64)) {
        Some(0.0) => BYTES_MAX,
        Some(bytes) if bytes > 0.0 => (bytes as usize).clamp(BODY_BUFFER_BYTES, BYTES_MAX),
        _ => BYTES_DEFAULT,
    }
}

fn demanded_bytes(exchange: &Exchange<'_>) -> usize {
    exchange.extensions.find::<LuaContext>().map_or(0, |context| context.pdk().demanded_body_bytes)
}

/// Waits for the body, unless it is there, too long, or can no longer be received. The argument is
/// `max_allowed_file_size`.
fn receive(_: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let bytes_max = bytes_max(arguments.value(0));
    let demand = with_request(|call| {
        let exchange = &mut *call.filter(|_| REWRITE_ACCESS.is_current())?.exchange;
        exchange.extensions.insert(MembersRead);
        let earlier_max = demanded_bytes(exchange);
        let is_too_long = bytes_max <= earlier_max && exchange.extensions.find::<BodyDemand>().is_none();
        (!is_too_long && body(exchange).is_none()).then(|| {
            LuaContext::of(exchange.extensions).pdk().demanded_body_bytes = bytes_max.max(earlier_max);
            BodyDemand::make(exchange.extensions, bytes_max)
        })
    });
    let Some(served) = demand else { return Ok(Wait::Ready(MultiValue::new())) };
    Wait::until(async move {
        served.await;
        nothing()
    })
}

/// Returns the body if `max_allowed_file_size` permits its length, and otherwise Kong's reason.
fn limited_body(exchange: &Exchange<'_>, allowed: &Value) -> Result<Bytes, String> {
    let found = body(exchange);
    let bytes_max = bytes_max(allowed);
    let announced = || exchange.request.header_map().get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    match (found.as_ref().map(Bytes::len).or_else(announced), found) {
        (Some(length), _) if length > bytes_max && !allowed.is_nil() => {
            Err(format!("request body file too big: {length} > {bytes_max}"))
        }
        (_, found) => found.ok_or_else(|| TOO_LONG.to_owned()),
    }
}

/// Returns a form unless the client has compressed it. Any bytes can be parsed as a form, so the code would otherwise get
/// no error, and other arguments than a service that decompresses the body.
fn readable_form(exchange: &Exchange<'_>, body: Bytes) -> Result<Bytes, String> {
    let mut codings = exchange.header_bytes(&CONTENT_ENCODING);
    match codings.find(|coding| !ContentCoding::is_identity(coding)) {
        Some(coding) if exchange.request_edits.body.is_none() && !body.is_empty() => {
            Err(format!("unsupported content encoding '{}'", coding.escape_ascii()))
        }
        _ => Ok(body),
    }
}

/// Returns the type in an argument, or else that of the request.
fn content_type(exchange: &Exchange<'_>, arguments: &LuaArguments, position: usize) -> LuaResult<Option<Vec<u8>>> {
    let stated = optional_string(arguments, position, "mime")?.map(|stated| stated.to_vec());
    Ok(stated.or_else(|| exchange.header_values(&CONTENT_TYPE).next().map(HeaderValue::as_bytes).map(<[u8]>::to_vec)))
}

fn replace(exchange: &mut Exchange<'_>, new: Vec<u8>) -> LuaResult<()> {
    body(exchange).ok_or_else(too_long_for_lua)?;
    exchange.request_edits.body = Some(new.into());
    Ok(())
}

fn too_long_for_lua() -> mlua::Error {
    failure(format!("the request body is too long: Lua code can read and replace at most {BYTES_MAX} bytes"))
}

fn set_encoded(lua: &Lua, exchange: &mut Exchange<'_>, arguments: &LuaArguments) -> LuaResult {
    let table = arguments.table(0, "args")?;
    let Some(content_type) = content_type(exchange, arguments, 1)? else {
        return nil_and(lua, "content type was neither explicitly given as an argument or received as a header");
    };
    let (body, content_type) = formats::encode(table, &String::from_utf8_lossy(&content_type))?;
    replace(exchange, body)?;
    exchange.request_edits.headers.remove(&CONTENT_ENCODING);
    exchange.request_edits.headers.set_spelled(&BODY_TYPE, header_value(content_type.as_bytes())?);
    one(lua, true)
}
