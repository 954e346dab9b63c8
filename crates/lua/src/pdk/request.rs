//! `kong.request` and the functions of `ngx.req` that read the head of the client's request.
//!
//! As in Kong, the method, the headers and the query are read with the changes that plugins made before.

use http::Version;
use http::header::{CONTENT_LENGTH, COOKIE, HOST, HeaderMap, HeaderName, HeaderValue};
use mlua::{Lua, Value};
use tidegate_core::http1::header_name::is_same_name;
use tidegate_core::listen::access_log::values::ExchangeValue;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::body_members::MembersRead;
use tidegate_core::plugin::exchange::variables::VariableEdits;
use tidegate_core::plugin::values::parameter;
use tidegate_plugin_kit::decode::header_config::is_changeable;

use crate::context::LuaContext;
use crate::engine::arguments::{LuaArguments, LuaResult, bytes, one, optional_bytes};
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::headers::{dashed, headers_table};
use crate::pdk::json::array_metatable;
use crate::pdk::list_len::ListKind::{QueryArguments, RequestHeaders};
use crate::pdk::phases::REQUEST;
use crate::pdk::query::{argument_value, arguments_table};
use crate::pdk::values::{is_true, string};

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("kong.request.get_scheme", |lua, _| read(|exchange| one(lua, exchange.details.scheme()))),
    plain("kong.request.get_host", |lua, _| read(|exchange| one(lua, host(exchange)))),
    plain("kong.request.get_port", |lua, _| read(|exchange| one(lua, exchange.details.external_port()))),
    plain("kong.request.get_forwarded_scheme", |lua, _| read(|exchange| one(lua, forwarded_scheme(exchange)))),
    plain("kong.request.get_forwarded_host", |lua, _| {
        read(|exchange| match forwarded_authority(exchange) {
            Some((host, _)) => one(lua, host.to_ascii_lowercase()),
            None => one(lua, host(exchange)),
        })
    }),
    plain("kong.request.get_forwarded_port", |lua, _| {
        read(|exchange| {
            let valid = |port: &str| port.parse::<u16>().ok().filter(|port| *port > 0);
            let stated = forwarded(exchange, &X_FORWARDED_PORT).and_then(valid);
            let stated = stated.or_else(|| valid(forwarded_authority(exchange)?.1));
            one(lua, stated.unwrap_or_else(|| exchange.details.external_port()))
        })
    }),
    plain("kong.request.get_forwarded_path", |lua, _| {
        read(|exchange| bytes(lua, forwarded(exchange, &X_FORWARDED_PATH).map_or(exchange.path, str::as_bytes)))
    }),
    plain("kong.request.get_forwarded_prefix", |lua, _| {
        read(|exchange| {
            let stated = forwarded(exchange, &X_FORWARDED_PREFIX).map(|prefix| prefix.as_bytes().to_vec());
            let own = || edited_value(exchange, &ExchangeValue::UpstreamAdded("x-forwarded-prefix"));
            optional_bytes(lua, stated.or_else(own).as_deref())
        })
    }),
    plain("kong.request.get_http_version", http_version),
    plain("kong.request.get_method", method),
    plain("kong.request.get_path", |lua, _| read(|exchange| bytes(lua, exchange.path))),
    plain("kong.request.get_raw_path", |lua, _| read(|exchange| bytes(lua, exchange.request.target.path()))),
    plain("kong.request.get_path_with_query", |lua, _| {
        read_query(|exchange| bytes(lua, exchange.request.target.path_and_query()))
    }),
    plain("kong.request.get_raw_query", |lua, _| read_query(|exchange| bytes(lua, exchange.query()))),
    plain("kong.request.get_query", |lua, arguments| {
        read_query(|exchange| arguments_table(lua, exchange.query(), QueryArguments.kong_maximum(lua, arguments, 0)?))
    }),
    plain("kong.request.get_query_arg", |lua, arguments| {
        read_query(|exchange| {
            let name = string(arguments, 0, "query argument name")?;
            let found = parameter::arguments(exchange.query()).find(|(found, _)| **found == *name);
            one(lua, found.map(|(_, value)| argument_value(lua, value.as_deref())).transpose()?)
        })
    }),
    plain("kong.request.get_header", header),
    plain("kong.request.get_headers", |lua, arguments| {
        read(|exchange| headers_table(lua, &headers(exchange), RequestHeaders.kong_maximum(lua, arguments, 0)?))
    }),
    plain("kong.request.get_uri_captures", |lua, _| read(|exchange| uri_captures(lua, exchange))),
    plain("kong.request.get_start_time", |lua, _| read(|exchange| one(lua, started_at_ms(exchange)))),
    plain("ngx.req.http_version", http_version),
    plain("ngx.req.get_method", method),
    plain("ngx.req.get_uri_args", |lua, arguments| {
        read_query(|exchange| arguments_table(lua, exchange.query(), QueryArguments.nginx_maximum(lua, arguments, 0)))
    }),
    plain("ngx.req.get_headers", |lua, arguments| {
        read(|exchange| headers_table(lua, &headers(exchange), RequestHeaders.nginx_maximum(lua, arguments, 0)))
    }),
    plain("ngx.req.raw_header", |lua, arguments| {
        read(|exchange| bytes(lua, &head_text(exchange, is_true(arguments.value(0)))))
    }),
    plain("ngx.req.start_time", |lua, _| read(|exchange| one(lua, started_at_ms(exchange) as f64 / 1000.0))),
    plain("ngx.req.is_internal", |lua, _| read(|_| one(lua, false))),
];

static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
static X_FORWARDED_PATH: HeaderName = HeaderName::from_static("x-forwarded-path");
static X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// Returns all request headers, with the changes of plugins.
pub(super) fn headers(exchange: &Exchange<'_>) -> HeaderMap {
    let mut headers = exchange.headers();
    for name in [HOST, CONTENT_LENGTH] {
        if let Some(value) = changed_apart(exchange, &name) {
            headers.insert(name, value);
        }
    }
    headers
}

/// Returns the host of the request in lower case and without the port, also if code has set it.
pub(super) fn host(exchange: &Exchange<'_>) -> String {
    match changed_apart(exchange, &HOST) {
        Some(header) => split_port(&String::from_utf8_lossy(header.as_bytes())).0.to_ascii_lowercase(),
        None => exchange.details.host(),
    }
}

/// Returns the value of a variable that the proxy supplies, unless a plugin has set it.
pub(super) fn edited_value(exchange: &Exchange<'_>, variable: &ExchangeValue) -> Option<Vec<u8>> {
    match exchange.extensions.find::<VariableEdits>().and_then(|edits| edits.find(variable)) {
        Some(edited) => edited.map(<[u8]>::to_vec),
        None => exchange.details.variables()?.value(variable),
    }
}

/// Returns the scheme that a trusted proxy has stated, or else that of the connection.
pub(super) fn forwarded_scheme(exchange: &Exchange<'_>) -> String {
    forwarded(exchange, &X_FORWARDED_PROTO).unwrap_or(exchange.details.scheme()).to_ascii_lowercase()
}

/// Returns the start of the exchange in Unix milliseconds.
pub(super) fn started_at_ms(exchange: &Exchange<'_>) -> u64 {
    exchange.details.variables().map_or(exchange.now_ms, |variables| variables.progress().started_at_ms)
}

/// Returns the request line without the line break.
pub(super) fn request_line(exchange: &Exchange<'_>) -> Vec<u8> {
    let request = exchange.request;
    let version = format!(" {:?}", request.version);
    [request.method.as_str().as_bytes(), b" ", request.target.path_and_query(), version.as_bytes()].concat()
}

fn read(run: impl FnOnce(&Exchange<'_>) -> LuaResult) -> LuaResult {
    REQUEST.with(|call| run(call.exchange))
}

fn read_query(run: impl FnOnce(&Exchange<'_>) -> LuaResult) -> LuaResult {
    REQUEST.with(|call| {
        call.exchange.extensions.insert(MembersRead);
        run(call.exchange)
    })
}

fn method(lua: &Lua, _: &LuaArguments) -> LuaResult {
    read(|exchange| one(lua, exchange.method().as_str()))
}

fn http_version(lua: &Lua, _: &LuaArguments) -> LuaResult {
    read(|exchange| match exchange.request.version {
        Version::HTTP_10 => one(lua, 1.0),
        Version::HTTP_2 => one(lua, 2.0),
        _ => one(lua, 1.1),
    })
}

/// Returns a header such as `X-Forwarded-Host`; `None` if the client's address is not in `trusted_ips`.
fn forwarded<'e>(exchange: &'e Exchange<'_>, name: &'static HeaderName) -> Option<&'e str> {
    exchange.header_values(name).next().filter(|_| exchange.details.is_peer_trusted())?.to_str().ok()
}

/// Returns the host and the port in a trusted `X-Forwarded-Host`. The port may be empty.
fn forwarded_authority<'e>(exchange: &'e Exchange<'_>) -> Option<(&'e str, &'e str)> {
    let stated = forwarded(exchange, &X_FORWARDED_HOST)?;
    Some(split_port(stated.split_once('@').map_or(stated, |(_, rest)| rest)))
}

fn split_port(authority: &str) -> (&str, &str) {
    authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((authority, ""))
}

/// Returns the first value of a header. As in Kong, `_` and `-` are equal in its name, and all lines of `Cookie` are
/// one value.
fn header(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    read(|exchange| {
        let Ok(name) = HeaderName::from_bytes(&string(arguments, 0, "header name")?) else {
            return one(lua, Value::Nil);
        };
        if name == COOKIE {
            let lines: Vec<_> = exchange.header_bytes(&name).collect();
            return optional_bytes(lua, (!lines.is_empty()).then(|| lines.join(&b"; "[..])).as_deref());
        }
        if name != HOST
            && name != CONTENT_LENGTH
            && let Some(value) = exchange.header_bytes(&name).next()
        {
            return bytes(lua, value);
        }
        let name = dashed(name);
        let changed = changed_apart(exchange, &name);
        let found = changed.as_ref().map(HeaderValue::as_bytes).or_else(|| exchange.header_bytes(&name).next());
        // HTTP/2 clients send the host in `:authority`.
        let authority = || exchange.request.target.authority().filter(|_| name == HOST).map(|host| &host[..]);
        optional_bytes(lua, found.or_else(authority).or_else(|| underscored_value(exchange, &name)))
    })
}

/// Returns the first value of a header that has `_` in its name, where `name` has `-`. Such a header says nothing about
/// the connection or the length of the body.
fn underscored_value<'e>(exchange: &'e Exchange<'_>, name: &HeaderName) -> Option<&'e [u8]> {
    if !name.as_str().contains('-') || !is_changeable(name) {
        return None;
    }
    let edits = &exchange.request_edits.headers;
    let is_named = |other: &[u8]| is_same_name(other, name.as_ref());
    let set = edits.lines().find(|(other, _)| is_named(other.as_ref())).map(|(_, value)| value.as_bytes());
    set.or_else(|| {
        let mut received = exchange.request.fields().lines();
        Some(received.find(|line| is_named(line.name) && !edits.replaces_spelled(line.name, line.bloom_bit))?.value)
    })
}

/// Returns the new value of a header whose changes are not in `RequestEdits::headers`.
pub(super) fn changed_apart(exchange: &Exchange<'_>, name: &HeaderName) -> Option<HeaderValue> {
    if *name == HOST {
        return exchange.extensions.find::<LuaContext>()?.pdk().host.clone();
    }
    exchange.request_edits.body.as_ref().filter(|_| *name == CONTENT_LENGTH).map(|body| body.len().into())
}

/// Returns the head of the request as HTTP/1 writes it, with the names in lower case.
fn head_text(exchange: &Exchange<'_>, omits_request_line: bool) -> Vec<u8> {
    let mut text = if omits_request_line { Vec::new() } else { [&request_line(exchange)[..], b"\r\n"].concat() };
    for (name, value) in exchange.request.header_map() {
        text.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    text.extend_from_slice(b"\r\n");
    text
}

/// Returns the capture groups of the route's path regex: `unnamed` by number and `named` by name. A group that took no
/// part in the match is nil.
fn uri_captures(lua: &Lua, exchange: &Exchange<'_>) -> LuaResult {
    let unnamed = lua.create_table()?;
    let named = lua.create_table()?;
    unnamed.set_metatable(Some(array_metatable(lua)?))?;
    if let Some(captures) = exchange.details.captures() {
        for (number, name) in std::iter::once(None).chain(captures.names()).enumerate() {
            let Some(group) = captures.by_number(number) else { continue };
            let group = lua.create_string(group)?;
            if let Some(name) = name {
                named.raw_set(name, &group)?;
            }
            unnamed.raw_set(number, group)?;
        }
    }
    one(lua, lua.create_table_from([("unnamed", unnamed), ("named", named)])?)
}
