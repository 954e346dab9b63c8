//! `ngx.var`: the variables of the access log, with the changes that plugins have made.

use std::borrow::Cow;

use http::header::{AUTHORIZATION, COOKIE, HOST, HeaderName};
use mlua::Lua;
use tidegate_base::clock::unix_ms;
use tidegate_core::listen::access_log::UpstreamTry;
use tidegate_core::listen::access_log::values::{
    ExchangeValue, basic_user, joined_header, query_argument, request_cookie, response_cookie,
};
use tidegate_core::listen::access_log::variable::{LineVariable, NginxVariable};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::body_members::MembersRead;
use tidegate_core::plugin::exchange::request_edits::TargetEdit;
use tidegate_core::plugin::exchange::variables::VariableEdits;
use tidegate_entity::Entity;
use tidegate_entity::syntax::path_readings::decoded_path;

use crate::call::LuaCall;
use crate::context::LuaContext;
use crate::engine::arguments::{LuaArguments, LuaResult, failure, nothing, optional_bytes};
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::headers::header_value;
use crate::pdk::phases::{REQUEST, REWRITE_ACCESS};
use crate::pdk::request::{changed_apart, edited_value, headers, host, request_line};
use crate::pdk::request_body::body;
use crate::pdk::response::service_headers;
use crate::pdk::service::{set_path, set_query, set_scheme};
use crate::pdk::time::local_time;
use crate::pdk::values::string;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.read_variable", |lua, arguments| {
        REQUEST.with(|call| optional_bytes(lua, read(call, &name(arguments)?).as_deref()))
    }),
    plain("internal.write_variable", write),
];

fn name(arguments: &LuaArguments) -> LuaResult<String> {
    Ok(String::from_utf8_lossy(&string(arguments, 0, "variable name")?).to_ascii_lowercase())
}

/// Returns the variable with this name, which the operator may have declared.
fn find(exchange: &Exchange<'_>, name: &str) -> Option<NginxVariable> {
    NginxVariable::named(name).or_else(|| {
        exchange.details.variables()?.declared().initial(name)?;
        Some(NginxVariable::Value(ExchangeValue::Declared(name.into())))
    })
}

fn read(call: &mut LuaCall<'_, '_>, name: &str) -> Option<Vec<u8>> {
    let variable = find(call.exchange, name)?;
    if let NginxVariable::Line(LineVariable::Args | LineVariable::Request | LineVariable::RequestUri)
    | NginxVariable::Value(ExchangeValue::Arg(_) | ExchangeValue::RequestBody) = variable
    {
        call.exchange.extensions.insert(MembersRead);
    }
    match variable {
        NginxVariable::Line(variable) => {
            let status = if variable == LineVariable::Status { call.response_status() } else { 0 };
            line_value(call.exchange, variable, status)
        }
        NginxVariable::Constant(value) => text(value()),
        // Unlike `http_content_type`, the variable `content_type` ignores a header `Content_Type`.
        NginxVariable::Header(header) if !name.starts_with("http_") => {
            headers_with_edits(call.exchange).get(header).map(|value| value.as_bytes().to_vec())
        }
        NginxVariable::Header(name) => request_header(call.exchange, &name),
        NginxVariable::Value(ExchangeValue::SentHttp(name)) => joined_header(&call.response_headers(), &name),
        NginxVariable::Value(variable) => value(call.exchange, &variable),
    }
}

fn line_value(exchange: &Exchange<'_>, variable: LineVariable, status: u16) -> Option<Vec<u8>> {
    let request = exchange.request;
    let details = exchange.details;
    let progress = || details.variables().map(|variables| variables.progress());
    let tries = |value: fn(&UpstreamTry) -> String| {
        let values: Vec<_> = progress()?.tries.iter().map(value).collect();
        text(values.join(", ")).filter(|_| !values.is_empty())
    };
    match variable {
        LineVariable::RemoteAddr => text(exchange.client_ip),
        LineVariable::RemotePort => text(details.peer_port()),
        LineVariable::RemoteUser => basic_user(exchange.header_values(&AUTHORIZATION).next()?.as_bytes()),
        LineVariable::TimeLocal => text(local_time("%d/%b/%Y:%H:%M:%S %z")),
        LineVariable::TimeIso8601 => text(local_time("%Y-%m-%dT%H:%M:%S%:z")),
        LineVariable::Msec => text(seconds(unix_ms())),
        LineVariable::Request => Some(request_line(exchange)),
        LineVariable::RequestMethod => text(exchange.method()),
        LineVariable::RequestUri => Some(request.target.path_and_query().to_vec()),
        LineVariable::Uri => {
            let set = exchange.extensions.find::<LuaContext>().and_then(|context| context.pdk().uri.clone());
            set.or_else(|| Some(decoded_path(exchange.path)))
        }
        LineVariable::Args => Some(exchange.query().to_vec()).filter(|query| !query.is_empty()),
        LineVariable::ServerProtocol => text(format!("{:?}", request.version)),
        LineVariable::Scheme => text(details.scheme()),
        LineVariable::Host => text(host(exchange)),
        LineVariable::ServerPort => text(details.external_port()),
        LineVariable::Status => text(format!("{status:03}")),
        LineVariable::BodyBytesSent => text(progress()?.response_body_bytes),
        LineVariable::BytesSent => text(progress()?.response_bytes),
        LineVariable::RequestLength => text(progress()?.request_bytes),
        LineVariable::RequestTime => text(seconds(progress()?.latencies.request_ms)),
        LineVariable::UpstreamAddr => tries(|tried| tried.address.to_string()),
        LineVariable::UpstreamStatus => tries(|tried| tried.status.to_string()),
        LineVariable::UpstreamResponseTime => tries(|tried| seconds(tried.duration.as_millis() as u64)),
        LineVariable::Referer => request_header(exchange, &http::header::REFERER),
        LineVariable::UserAgent => request_header(exchange, &http::header::USER_AGENT),
        LineVariable::RequestId => text(details.request_id()),
        LineVariable::TraceId => text(exchange.trace.trace_id?),
        LineVariable::RouteName => text(entity_name(details.route()?)),
        LineVariable::ServiceName => text(entity_name(details.service()?)),
        LineVariable::Consumer => {
            let consumer = exchange.consumer?;
            consumer.username.as_ref().map_or_else(|| text(consumer.id), text)
        }
    }
}

fn value(exchange: &Exchange<'_>, variable: &ExchangeValue) -> Option<Vec<u8>> {
    let details = exchange.details;
    let edits = &*exchange.request_edits;
    match variable {
        ExchangeValue::Arg(name) => query_argument(exchange.query(), name),
        ExchangeValue::Cookie(name) => cookie(&headers_with_edits(exchange), name),
        ExchangeValue::IsArgs => text(if exchange.query().is_empty() { "" } else { "?" }),
        ExchangeValue::RequestBody => body(exchange).filter(|body| !body.is_empty()).map(Vec::from),
        ExchangeValue::UpstreamHttp(name) => joined_header(service_headers(exchange)?, name),
        ExchangeValue::UpstreamCookie(name) => response_cookie(service_headers(exchange)?, name),
        ExchangeValue::UpstreamUri => {
            let mut uri = edits.path.clone().or_else(|| details.upstream_path()).unwrap_or_default();
            // Kong appends the query after the phase `access`.
            if !REWRITE_ACCESS.is_current() && !uri.is_empty() && !exchange.query().is_empty() {
                uri.extend([b"?", exchange.query()].concat());
            }
            Some(uri)
        }
        ExchangeValue::UpstreamHost => edited_value(exchange, variable).or_else(|| planned_host(exchange)),
        ExchangeValue::UpstreamScheme => match edits.destination.as_ref().and_then(|edits| edits.uses_tls) {
            Some(uses_tls) => text(if uses_tls { "https" } else { "http" }),
            None => text(details.service().and_then(|service| text_member(service, "protocol")).unwrap_or_default()),
        },
        // A stream has these without a `VariableSource`.
        ExchangeValue::Connection => text(details.connection_and_request_numbers().0),
        ExchangeValue::ConnectionRequests => text(details.connection_and_request_numbers().1),
        ExchangeValue::Https => text(if details.scheme() == "https" { "on" } else { "" }),
        ExchangeValue::RealipRemoteAddr => text(details.peer_ip()),
        ExchangeValue::ServerAddr => text(details.local_ip()?),
        other => edited_value(exchange, other),
    }
}

/// Returns the value of a cookie. As in nginx, a cookie can also follow a comma, and then ends at the next semicolon.
fn cookie(headers: &http::HeaderMap, name: &str) -> Option<Vec<u8>> {
    request_cookie(headers, name).or_else(|| {
        let pairs = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut after_commas = pairs.flat_map(|pair| memchr::memchr_iter(b',', pair).map(move |at| &pair[at + 1..]));
        after_commas.find_map(|pair| {
            let (found, rest) = pair.trim_ascii_start().split_at_checked(name.len())?;
            let value = rest.trim_ascii_start().strip_prefix(b"=")?;
            found.eq_ignore_ascii_case(name.as_bytes()).then(|| value.trim_ascii_start().to_vec())
        })
    })
}

fn headers_with_edits<'e>(exchange: &'e Exchange<'_>) -> Cow<'e, http::HeaderMap> {
    let edits = &*exchange.request_edits;
    let has_edits =
        edits.headers.bloom_filter() != 0 || edits.body.is_some() || changed_apart(exchange, &HOST).is_some();
    let is_complete = !has_edits && exchange.request.target.authority().is_none();
    if is_complete { Cow::Borrowed(exchange.request.header_map()) } else { Cow::Owned(headers(exchange)) }
}

fn request_header(exchange: &Exchange<'_>, name: &HeaderName) -> Option<Vec<u8>> {
    joined_header(&headers_with_edits(exchange), name.as_str())
}

/// Returns `upstream_host` before the request is sent. It is empty if the target determines the header.
fn planned_host(exchange: &Exchange<'_>) -> Option<Vec<u8>> {
    let edits = &*exchange.request_edits;
    let is_preserved =
        || exchange.details.route().is_some_and(|route| route.doc().get("preserve_host") == Some(&true.into()));
    match (&edits.host, edits.destination.as_ref().and_then(|edits| edits.target.as_ref())) {
        (Some(host), _) => Some(host.as_bytes().to_vec()),
        (None, Some(TargetEdit::Host { host, .. })) => text(host),
        (None, _) if is_preserved() => {
            let authority = || exchange.request.target.authority().map(|host| host.to_vec());
            joined_header(exchange.request.header_map(), HOST.as_str()).or_else(authority)
        }
        (None, _) => text(""),
    }
}

fn text(value: impl ToString) -> Option<Vec<u8>> {
    Some(value.to_string().into_bytes())
}

fn seconds(milliseconds: u64) -> String {
    format!("{}.{:03}", milliseconds / 1_000, milliseconds % 1_000)
}

fn text_member(entity: &Entity, name: &str) -> Option<String> {
    entity.doc().get(name)?.as_str().map(str::to_owned)
}

fn entity_name(entity: &Entity) -> String {
    text_member(entity, "name").unwrap_or_else(|| entity.id().to_string())
}

fn write(_: &Lua, arguments: &LuaArguments) -> LuaResult {
    let name = name(arguments)?;
    let value = (!arguments.value(1).is_nil()).then(|| arguments.bytes(1, &name)).transpose()?;
    REQUEST.with(|call| set(call.exchange, &name, value))?;
    nothing()
}

fn set(exchange: &mut Exchange<'_>, name: &str, value: Option<Vec<u8>>) -> LuaResult<()> {
    let text = value.as_deref().unwrap_or_default();
    let header = || (!text.is_empty()).then(|| header_value(text)).transpose();
    match find(exchange, name) {
        Some(NginxVariable::Line(LineVariable::Args)) => set_query(exchange, text)?,
        Some(NginxVariable::Value(ExchangeValue::UpstreamUri)) => set_path(exchange, text)?,
        Some(NginxVariable::Value(ExchangeValue::UpstreamScheme)) => set_scheme(exchange, text)?,
        Some(NginxVariable::Value(ExchangeValue::UpstreamHost)) => exchange.request_edits.host = header()?,
        Some(NginxVariable::Value(ExchangeValue::UpstreamAdded(name))) => {
            let header = header()?;
            edit(exchange, |edits| replace(&mut edits.added_headers, name, header));
        }
        Some(NginxVariable::Value(ExchangeValue::Declared(name))) => {
            edit(exchange, |edits| replace(&mut edits.declared, name, value));
        }
        other => return Err(failure(write_refusal(name, other.as_ref()))),
    }
    Ok(())
}

/// Returns why code cannot set a variable that the operator has not declared; `None` if it can.
pub(crate) fn check_write(name: &str) -> Option<String> {
    use ExchangeValue::{UpstreamAdded, UpstreamHost, UpstreamScheme, UpstreamUri};
    match NginxVariable::named(name) {
        Some(NginxVariable::Line(LineVariable::Args))
        | Some(NginxVariable::Value(UpstreamUri | UpstreamScheme | UpstreamHost | UpstreamAdded(_))) => None,
        other => Some(write_refusal(name, other.as_ref())),
    }
}

fn write_refusal(name: &str, variable: Option<&NginxVariable>) -> String {
    match variable {
        Some(_) => format!("variable \"{name}\" not changeable"),
        None => format!(
            "variable \"{name}\" not found for writing; declare it with the setting nginx_proxy_set = ${name} \"\""
        ),
    }
}

fn edit(exchange: &mut Exchange<'_>, change: impl FnOnce(&mut VariableEdits)) {
    let mut edits = exchange.extensions.remove().unwrap_or_default();
    change(&mut edits);
    exchange.extensions.insert(edits);
}

fn replace<N: PartialEq, V>(values: &mut Vec<(N, V)>, name: N, value: V) {
    values.retain(|(other, _)| *other != name);
    values.push((name, value));
}
