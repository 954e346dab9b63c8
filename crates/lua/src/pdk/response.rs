//! `kong.response`, `kong.service.response`, `ngx.header`, `ngx.status` and `ngx.arg`: read and change the response.

use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap};
use mlua::{Lua, Value};
use tidegate_base::memory::step::StepMemory;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::response_control::{BufferedResponse, ResponseBuffering};

use crate::call::{FilteredChunk, LuaCall, LuaPhase};
use crate::engine::arguments::{LuaArguments, LuaResult, bytes, failure, nothing, one, optional_bytes};
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::memory::{copy_out, reserve};
use crate::pdk::formats;
use crate::pdk::headers::{
    FieldValues, first_value, header_name, headers_table, kong_header, kong_headers, named_values, nginx_values,
    response_name,
};
use crate::pdk::list_len::ListKind::{FormArguments, ResponseHeaders};
use crate::pdk::phases::{BODY_FILTER, REQUEST, RESPONSE, SERVICE_RESPONSE, UNTIL_HEAD_SENT};
use crate::pdk::response_head::EarlierValues;
use crate::pdk::values::{is_true, optional_string, scalar_text, string, type_of};

/// Maximum length in bytes of a response body that code reads as a whole, or prints.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Maximum nesting of the lists that `ngx.print` writes.
const PRINTED_LEVELS_MAX: usize = 32;
/// Maximum number of items in those lists.
const PRINTED_ITEMS_MAX: usize = 1 << 20;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("kong.response.get_status", |lua, _| RESPONSE.with(|call| one(lua, call.response_status()))),
    plain("kong.response.get_header", |lua, arguments| {
        RESPONSE.with(|call| {
            optional_bytes(lua, first_value(&call.response_headers(), &string(arguments, 0, "header name")?))
        })
    }),
    plain("kong.response.get_headers", |lua, arguments| {
        RESPONSE
            .with(|call| headers_table(lua, &call.response_headers(), ResponseHeaders.kong_maximum(lua, arguments, 0)?))
    }),
    plain("kong.response.get_source", |lua, _| {
        RESPONSE
            .with(|call| one(lua, call.exchange.details.response_source().map_or("service", |source| source.name())))
    }),
    plain("kong.response.set_status", |_, arguments| {
        UNTIL_HEAD_SENT.with(|call| status(arguments, 100).map(|status| call.set_response_status(status)))?;
        nothing()
    }),
    plain("kong.response.set_header", |_, arguments| {
        change(EarlierValues::Replaced, || kong_header(arguments.value(0), arguments.value(1)))
    }),
    plain("kong.response.add_header", |_, arguments| {
        change(EarlierValues::Kept, || kong_header(arguments.value(0), arguments.value(1)))
    }),
    plain("kong.response.set_headers", |_, arguments| {
        change(EarlierValues::Replaced, || kong_headers(arguments.table(0, "headers")?))
    }),
    plain("kong.response.clear_header", |_, arguments| {
        change(EarlierValues::Replaced, || {
            string(arguments, 0, "header name")?;
            Ok(header_name(arguments.value(0))?.map(|name| (name, FieldValues::new())))
        })
    }),
    plain("kong.response.get_raw_body", |lua, _| with_chunk(|chunk| optional_bytes(lua, whole_body(chunk)?))),
    plain("kong.response.set_raw_body", |_, arguments| {
        with_chunk(|chunk| {
            chunk.data = copy_out(&string(arguments, 0, "body")?)?;
            chunk.collected = Vec::new();
            chunk.is_last = true;
            nothing()
        })
    }),
    plain("kong.service.response.get_status", |lua, _| {
        SERVICE_RESPONSE.with(|call| one(lua, service_status(call.exchange)))
    }),
    plain("kong.service.response.get_header", |lua, arguments| {
        SERVICE_RESPONSE.with(|call| {
            let name = string(arguments, 0, "name")?;
            optional_bytes(lua, service_headers(call.exchange).and_then(|headers| first_value(headers, &name)))
        })
    }),
    plain("kong.service.response.get_headers", |lua, arguments| {
        SERVICE_RESPONSE.with(|call| {
            let len_max = ResponseHeaders.kong_maximum(lua, arguments, 0)?;
            headers_table(lua, service_headers(call.exchange).unwrap_or(&HeaderMap::new()), len_max)
        })
    }),
    plain("kong.service.response.get_raw_body", |lua, _| {
        SERVICE_RESPONSE.with(|call| bytes(lua, service_body(call.exchange)?))
    }),
    plain("kong.service.response.get_body", |lua, arguments| {
        SERVICE_RESPONSE.with(|call| {
            let body = service_body(call.exchange)?;
            let stated = optional_string(arguments, 0, "mimetype")?;
            let sent = || Some(service_headers(call.exchange)?.get(CONTENT_TYPE)?.as_bytes());
            let len_max = FormArguments.kong_maximum(lua, arguments, 1)?;
            formats::decode(lua, stated.as_deref().or_else(sent), len_max, |_| Ok(body))
        })
    }),
    plain("ngx.resp.get_headers", |lua, arguments| {
        REQUEST
            .with(|call| headers_table(lua, &call.response_headers(), ResponseHeaders.nginx_maximum(lua, arguments, 0)))
    }),
    plain("internal.read_header", |lua, arguments| REQUEST.with(|call| all_values(lua, call, arguments))),
    plain("internal.write_header", |_, arguments| {
        if REQUEST.is_current() && !UNTIL_HEAD_SENT.is_current() {
            return ignored("ngx.header.HEADER");
        }
        change(EarlierValues::Replaced, || {
            Ok(header_name(arguments.value(0))?.zip(Some(nginx_values(arguments.value(1))?)))
        })
    }),
    plain("internal.read_status", |lua, _| REQUEST.with(|call| one(lua, call.response_status()))),
    plain("internal.write_status", |_, arguments| {
        if REQUEST.is_current() && !UNTIL_HEAD_SENT.is_current() {
            return ignored("ngx.status");
        }
        UNTIL_HEAD_SENT.with(|call| status(arguments, 100).map(|status| call.set_response_status(status)))?;
        nothing()
    }),
    // For `ngx.arg`: element 1 is the current piece of the response's body, element 2 whether it is the last one.
    plain("internal.read_chunk", |lua, arguments| {
        with_chunk(|chunk| match arguments.number(0, "index") {
            Ok(1.0) => bytes(lua, &chunk.data),
            Ok(2.0) => one(lua, chunk.is_last),
            _ => one(lua, Value::Nil),
        })
    }),
    plain("internal.write_chunk", |_, arguments| {
        with_chunk(|chunk| {
            match (arguments.number(0, "index"), arguments.value(1)) {
                (Ok(1.0), Value::Nil) => chunk.data.clear(),
                (Ok(1.0), data) => {
                    chunk.data.clear();
                    print(&mut chunk.data, data)?;
                }
                (Ok(2.0), is_last) => chunk.is_last = is_true(is_last),
                _ => return Err(failure("ngx.arg has only the elements 1 and 2")),
            }
            nothing()
        })
    }),
];

/// Returns the first argument as a status from `lowest` to 599.
pub(super) fn status(arguments: &LuaArguments, lowest: u16) -> LuaResult<StatusCode> {
    let status = StatusCode::from_u16(arguments.number(0, "code")? as u16).ok();
    let status = status.filter(|status| (lowest..=599).contains(&status.as_u16()));
    status.ok_or_else(|| failure(format!("code must be a number between {lowest} and 599")))
}

/// Appends what `ngx.print` writes for a value: the items of lists without separators, and `nil` for nil.
pub(super) fn print(out: &mut Vec<u8>, value: &Value) -> LuaResult<()> {
    let mut open_lists = Vec::new();
    let mut next = Some(value.clone());
    let mut memory = StepMemory::default();
    for _ in 0..PRINTED_ITEMS_MAX {
        match next {
            Some(Value::Table(_)) if open_lists.len() == PRINTED_LEVELS_MAX => break,
            Some(Value::Table(list)) => open_lists.push((list, 0)),
            Some(_) if out.len() > BODY_BYTES_MAX => break,
            Some(Value::Nil) => out.extend_from_slice(b"nil"),
            Some(Value::String(text)) => {
                let text = text.as_bytes();
                // A buffer that grows is copied.
                if text.len() > out.capacity() - out.len() {
                    reserve(&mut memory, 2 * out.len() + text.len())?;
                }
                out.extend_from_slice(&text);
            }
            Some(value) if value.is_null() => out.extend_from_slice(b"null"),
            Some(value) => {
                out.extend(scalar_text(&value).ok_or_else(|| failure(format!("cannot print a {}", type_of(&value))))?)
            }
            None => drop(open_lists.pop()),
        }
        let Some((list, position)) = open_lists.last_mut() else { return Ok(()) };
        *position += 1;
        next = Some(list.raw_get::<Value>(*position)?).filter(|item| !item.is_nil());
    }
    Err(failure(format!("cannot print more than {BODY_BYTES_MAX} bytes, or lists that contain themselves")))
}

/// Reports a change that comes after the head was sent. As in OpenResty, this is no error of the code.
fn ignored(what: &str) -> LuaResult {
    tracing::error!("attempt to set {what} after sending out response headers");
    nothing()
}

fn change<H: IntoIterator<Item = (SpelledName, FieldValues)>>(
    earlier: EarlierValues,
    headers: impl FnOnce() -> LuaResult<H>,
) -> LuaResult {
    UNTIL_HEAD_SENT.with(|call| {
        headers()?
            .into_iter()
            .for_each(|(name, values)| call.change_response_header(&response_name(name), values, earlier));
        nothing()
    })
}

/// Returns a member of `ngx.header`: nil, the only value, or a list of the values.
fn all_values(lua: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let Ok(Some(name)) = header_name(arguments.value(0)) else { return one(lua, Value::Nil) };
    let headers = call.response_headers();
    let values: Vec<_> = named_values(&headers, &name).collect();
    if values.len() <= 1 {
        return optional_bytes(lua, values.first().copied());
    }
    let list = lua.create_table()?;
    values.into_iter().try_for_each(|value| list.raw_push(lua.create_string(value)?))?;
    one(lua, list)
}

fn with_chunk(run: impl FnOnce(&mut FilteredChunk) -> LuaResult) -> LuaResult {
    BODY_FILTER.with(|call| match &mut call.phase {
        LuaPhase::BodyFilter(chunk) => run(chunk),
        _ => Err(BODY_FILTER.refusal()),
    })
}

/// Returns the whole body with its last piece, and `None` before. Earlier pieces are held back.
fn whole_body(chunk: &mut FilteredChunk) -> LuaResult<Option<&[u8]>> {
    if chunk.collected.len() + chunk.data.len() > BODY_BYTES_MAX {
        return Err(failure(format!("the response body is longer than {BODY_BYTES_MAX} bytes")));
    }
    chunk.collected.append(&mut chunk.data);
    if !chunk.is_last {
        return Ok(None);
    }
    chunk.data = std::mem::take(&mut chunk.collected);
    Ok(Some(&chunk.data))
}

/// Returns the status of the last try; `None` if the request was not forwarded.
fn service_status(exchange: &Exchange<'_>) -> Option<u16> {
    let buffered = exchange.extensions.find::<BufferedResponse>().map(|response| response.status.as_u16());
    buffered.or_else(|| Some(exchange.details.variables()?.progress().tries.last()?.status))
}

/// Returns the headers as the upstream sent them; `None` if it sent no response.
pub(super) fn service_headers<'e>(exchange: &'e Exchange<'_>) -> Option<&'e HeaderMap> {
    let buffered = exchange.extensions.find::<BufferedResponse>().map(|response| &response.headers);
    buffered.or_else(|| exchange.details.variables()?.upstream_headers())
}

/// Returns the body as the upstream sent it; it is empty if the upstream sent no response.
fn service_body<'e>(exchange: &'e Exchange<'_>) -> LuaResult<&'e [u8]> {
    if let Some(response) = exchange.extensions.find::<BufferedResponse>() {
        return Ok(&response.body);
    }
    if !ResponseBuffering::is_enabled(exchange.extensions) {
        return Err(failure(
            "service body is only available with buffered proxying (see: kong.service.request.enable_buffering function)",
        ));
    }
    match service_headers(exchange) {
        Some(_) => Err(failure("the service body was not buffered: it is too long, or the connection was upgraded")),
        None => Ok(b""),
    }
}
