//! Computes the variables that the exchange supplies as text, with the values that nginx gives them.

use std::net::IpAddr;
use std::time::Duration;

use http::Version;
use http::header::HeaderMap;
use tidegate_core::listen::access_log::LogFormat;
use tidegate_core::listen::access_log::values::{
    ExchangeValue, LineValues, joined_header, query_argument, request_cookie, response_cookie,
};
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::exchange::variables::VariableEdits;
use tidegate_core::plugin::trace::report::TryRecord;

use crate::exchange::connection::TlsSession;
use crate::exchange::finish::log_entry::upstream_uri;
use crate::exchange::log_capture::{LogCapture, field_bytes};
use crate::exchange::record::ExchangeRecord;
use crate::header_names::AUTHORIZATION;

/// Returns the values that `format` needs of an exchange that has ended; `None` if there are none.
pub fn line_values(record: &ExchangeRecord, format: &LogFormat) -> Option<Box<LineValues>> {
    let may_have_user = format.has_remote_user && has_basic_credentials(record);
    let mut line = if may_have_user { LineValues::of_user(record.head.header_map()) } else { None };
    if !format.values.is_empty() {
        line.get_or_insert_default().values =
            format.values.iter().map(|variable| final_value(record, variable)).collect();
    }
    line
}

fn has_basic_credentials(record: &ExchangeRecord) -> bool {
    let scheme = record.head.fields().first(&AUTHORIZATION.header).and_then(|value| value.get(.."Basic".len()));
    scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"Basic"))
}

/// Returns the value of a variable with the edits of plugins.
fn final_value(record: &ExchangeRecord, variable: &ExchangeValue) -> Option<Vec<u8>> {
    if *variable == ExchangeValue::UpstreamUri {
        return upstream_uri(record);
    }
    match record.plugins.state().extensions.find::<VariableEdits>().and_then(|edits| edits.find(variable)) {
        Some(edited) => edited.map(<[u8]>::to_vec),
        None => value(record, variable),
    }
}

/// Returns the value of a variable without reading the state of plugins, which a running phase has borrowed.
#[inline(never)]
pub fn value(record: &ExchangeRecord, variable: &ExchangeValue) -> Option<Vec<u8>> {
    let head = &record.head;
    let connection = &record.facts.connection;
    let capture = record.capture.log.as_deref();
    let session = connection.tls_session.as_ref();
    let tls = || session.map(TlsSession::logged);
    let tried = || capture.filter(|capture| !capture.tries.is_empty());
    match variable {
        ExchangeValue::Arg(name) => query_argument(head.target.query()?, name),
        ExchangeValue::Cookie(name) => request_cookie(head.header_map(), name),
        ExchangeValue::IsArgs => text(if head.target.query().is_none_or(<[u8]>::is_empty) { "" } else { "?" }),
        ExchangeValue::RequestBody => capture?.request_body.clone(),
        ExchangeValue::RequestCompletion => text(if record.is_complete { "OK" } else { "" }),
        ExchangeValue::Connection => text(connection.number),
        ExchangeValue::ConnectionRequests => text(connection.requests()),
        ExchangeValue::Pipe => text(if connection.is_pipelined.get() { "p" } else { "." }),
        ExchangeValue::Http2 if record.facts.version != Version::HTTP_2 => text(""),
        ExchangeValue::Http2 => text(if connection.is_tls() { "h2" } else { "h2c" }),
        ExchangeValue::Https => text(if connection.is_tls() { "on" } else { "" }),
        ExchangeValue::ServerAddr => text(connection.local_ip?),
        ExchangeValue::BinaryRemoteAddr => Some(match record.facts.client_ip {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        }),
        ExchangeValue::Declared(name) => text(connection.worker.options.access_log.format().declared.initial(name)?),
        ExchangeValue::RealipRemoteAddr => text(connection.peer_ip),
        ExchangeValue::RealipRemotePort => text(connection.peer_port),
        ExchangeValue::ProxyProtocolAddr => text(connection.proxied_ip?),
        ExchangeValue::ProxyAddXForwardedFor => {
            let list =
                joined_header(head.header_map(), "x-forwarded-for").into_iter().chain(text(record.facts.client_ip));
            Some(list.collect::<Vec<_>>().join(&b", "[..]))
        }
        ExchangeValue::SslProtocol => text(tls()?.version),
        ExchangeValue::SslCipher => text(tls()?.cipher),
        ExchangeValue::SslServerName => text(&session?.server_name).filter(|name| !name.is_empty()),
        ExchangeValue::SslSessionReused => text(if session?.is_resumed { "r" } else { "." }),
        ExchangeValue::SslClientVerify => text(tls()?.client_verify),
        ExchangeValue::SslClientCertificate(name) => {
            text(session?.client_certificate.as_ref()?.variable(name, (record.facts.now_ms / 1000).cast_signed())?)
        }
        ExchangeValue::UpstreamUri => None,
        ExchangeValue::UpstreamAdded(name) => {
            capture?.added_headers.iter().find(|(added, _)| added == name).map(|(_, value)| value.clone())
        }
        ExchangeValue::ProxyHost => text(proxy_host(capture?)?),
        ExchangeValue::UpstreamHost => Some(capture?.sent_request.borrow().as_ref()?.host.as_bytes().to_vec()),
        ExchangeValue::UpstreamScheme => text(if tried()?.is_upstream_tls { "https" } else { "http" }),
        ExchangeValue::UpstreamConnectTime => per_try(tried()?, |tried, _| connect_time(tried).map(seconds)),
        ExchangeValue::UpstreamHeaderTime => {
            per_try(tried()?, |tried, _| has_response(tried).then(|| seconds(tried.ended - tried.selected)))
        }
        ExchangeValue::UpstreamResponseLength => of_last_try(tried()?, upstream_body_bytes(record, capture?)),
        ExchangeValue::UpstreamBytesSent => {
            let head_bytes = capture?.sent_request.borrow().as_ref().map(|sent| sent.head_bytes as u64);
            of_last_try(tried()?, head_bytes.map(|bytes| bytes + record.request_body_bytes))
        }
        ExchangeValue::UpstreamBytesReceived => {
            let head_bytes = capture?.upstream_headers.as_ref().map(upstream_head_bytes);
            of_last_try(tried()?, head_bytes.zip(upstream_body_bytes(record, capture?)).map(|(head, body)| head + body))
        }
        ExchangeValue::UpstreamHttp(name) => joined_header(capture?.upstream_headers.as_ref()?, name),
        ExchangeValue::UpstreamCookie(name) => response_cookie(capture?.upstream_headers.as_ref()?, name),
        ExchangeValue::UpstreamCacheStatus => {
            joined_header(&capture?.headers.to_map(), "x-cache-status").map(|status| status.to_ascii_uppercase())
        }
        ExchangeValue::SentHttp(name) => joined_header(&capture?.headers.to_map(), name),
        ExchangeValue::GzipRatio => {
            let before = capture?.uncompressed_bytes.as_ref()?.get();
            let after = record.response_body_bytes();
            text(format!("{:.2}", before as f64 / after as f64)).filter(|_| after > 0)
        }
    }
}

fn text(value: impl ToString) -> Option<Vec<u8>> {
    Some(value.to_string().into_bytes())
}

fn seconds(duration: Duration) -> String {
    format!("{}.{:03}", duration.as_secs(), duration.subsec_millis())
}

/// Returns a list with a value for each try, or `-` for a try without one. `value` also gets whether the try is the last.
fn per_try(capture: &LogCapture, value: impl Fn(&TryRecord, bool) -> Option<String>) -> Option<Vec<u8>> {
    let values = capture.tries.iter().enumerate().map(|(at, tried)| value(tried, at + 1 == capture.tries.len()));
    text(values.map(|value| value.unwrap_or_else(|| "-".to_owned())).collect::<Vec<_>>().join(", "))
}

/// Returns a list with a size for the last try, and 0 for the others.
fn of_last_try(capture: &LogCapture, bytes: Option<u64>) -> Option<Vec<u8>> {
    per_try(capture, |_, is_last| Some(bytes.filter(|_| is_last).unwrap_or(0).to_string()))
}

fn has_response(tried: &TryRecord) -> bool {
    tried.failure != Some(TryFailureKind::Connection)
}

/// Returns the time to open the connection of a try, which is 0 for an idle connection; `None` if none was opened.
fn connect_time(tried: &TryRecord) -> Option<Duration> {
    match tried.connecting {
        None => Some(Duration::ZERO),
        Some((began, ended)) => (has_response(tried) || ended < tried.ended).then(|| ended - began),
    }
}

/// Returns the host of the last target, with its port unless that is the default of the scheme.
fn proxy_host(capture: &LogCapture) -> Option<String> {
    let tried = capture.tries.last()?;
    let host = &tried.host;
    let host = if host.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_string() };
    let port = tried.address.port();
    let default_port = if capture.is_upstream_tls { 443 } else { 80 };
    Some(if port == default_port { host } else { format!("{host}:{port}") })
}

/// Returns the size of the body that the upstream sent; `None` if the response is not an upstream's.
fn upstream_body_bytes(record: &ExchangeRecord, capture: &LogCapture) -> Option<u64> {
    let bytes = capture.source_bytes.as_ref().map_or(record.response_body_bytes(), |bytes| bytes.get());
    capture.upstream_headers.is_some().then_some(bytes)
}

/// Returns the size of a response's head with these headers and the status line `HTTP/1.1 200 OK`.
fn upstream_head_bytes(headers: &HeaderMap) -> u64 {
    let fields: usize = headers.iter().map(|(name, value)| field_bytes(name.as_str(), value.as_bytes())).sum();
    ("HTTP/1.1 200 OK\r\n\r\n".len() + fields) as u64
}
