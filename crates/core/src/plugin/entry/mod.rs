//! The data of an exchange that log plugins receive, and its form as Kong's log document: the JSON object that plugins
//! such as `http-log` and `file-log` write.
//!
//! A `LogEntry` is built once, after the last byte of the response was sent, and shared by all log plugins of the
//! exchange. It stores the data in its original form. A plugin that needs JSON serializes it, possibly on another
//! thread.
//!
//! Departures from Kong: invalid UTF-8 is replaced by U+FFFD, while Kong writes the raw bytes; `/` is not escaped as
//! `\/`; numbers are not rounded; API keys and tokens are redacted (`redaction`).

pub mod credential_names;
pub mod document;
pub mod redaction;
pub mod tls;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use serde_json::Value;
use tidegate_entity::document_size::document_bytes;
use tidegate_entity::{Doc, Entity};
use uuid::Uuid;

use crate::plugin::entry::tls::LoggedTls;
use crate::plugin::values::header_lines::HeaderLines;

/// The id of the only workspace, `default`, which log documents contain as `workspace` and `ws_id`. Kong generates it
/// with each new database; here it is constant, so that all nodes agree.
pub const WORKSPACE: Uuid = Uuid::from_u128(0x7469_6465_6761_4465_8061_756c_7400_0001);

/// The log data of one exchange or stream session. A stream session is a TCP or TLS connection, or the datagrams of one
/// UDP client.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// Time at which the first byte of the request arrived, in Unix milliseconds.
    pub started_at_ms: u64,
    /// The client's address, after the settings `trusted_ips` and `real_ip_header` were applied.
    pub client_ip: IpAddr,
    pub traffic: LoggedTraffic,
    /// The attempts to send the request to a target, in order. The log document contains them only if a route matched.
    pub tries: Vec<LoggedTry>,
    /// `None`: no route matched.
    pub route: Option<Arc<Entity>>,
    /// `None`: no route matched, or the route has no service.
    pub service: Option<Arc<Entity>>,
    /// The consumer that an authentication plugin identified; may be the anonymous consumer.
    pub consumer: Option<Arc<Entity>>,
    /// `None`: no credential authenticated the request, for example because it continued as the anonymous consumer.
    pub authenticated_entity: Option<LoggedCredential>,
    /// Members that plugins added to the log document, such as `correlation_id`. They replace standard members of the
    /// same name; null removes a member.
    pub added: Doc,
}

/// The data that depends on the protocol.
#[derive(Clone, Debug)]
pub enum LoggedTraffic {
    Http(Box<LoggedHttp>),
    Stream(LoggedSession),
}

/// A request and its response.
#[derive(Clone, Debug, Default)]
pub struct LoggedHttp {
    pub request: LoggedRequest,
    pub response: LoggedResponse,
    /// Path and query of the request to the upstream, even if it was not sent; empty if no route matched.
    pub upstream_uri: Bytes,
    /// The response status of each try, in order; 502 or 504 for a try without a response.
    pub upstream_status: Vec<u16>,
    pub source: LogSource,
    pub latencies: HttpLatencies,
}

/// The client's request.
#[derive(Clone, Debug, Default)]
pub struct LoggedRequest {
    /// The request id: 32 hexadecimal digits.
    pub id: String,
    pub method: Method,
    /// `http` or `https`.
    pub scheme: &'static str,
    /// The requested host in lower case, without its port; IPv6 addresses are in brackets.
    pub host: String,
    /// The port that the client connected to, after the setting `port_maps` was applied.
    pub port: u16,
    /// The request target as the client sent it, without credentials.
    pub uri: Bytes,
    /// The query string without `?`, with the edits of plugins.
    pub query: Bytes,
    /// Size of the request's head and body in bytes.
    pub size: u64,
    /// The headers sent to the upstream; for a request that was not proxied, the client's headers with the edits of
    /// plugins.
    pub headers: HeaderLines,
    /// `None`: the connection is not encrypted.
    pub tls: Option<LoggedTls>,
}

/// The response to the client.
#[derive(Clone, Debug, Default)]
pub struct LoggedResponse {
    pub status: u16,
    /// Size of the response's head and body in bytes, as sent to the client.
    pub size: u64,
    /// The headers sent to the client.
    pub headers: HeaderLines,
}

/// The origin of the response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogSource {
    /// The upstream.
    Upstream,
    /// The gateway: a plugin responded, or there was no response of an upstream to forward.
    #[default]
    Kong,
}

/// Durations of the parts of an exchange in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HttpLatencies {
    /// From the first byte of the request to the last selection of a target, or to the gateway's own response.
    pub kong_ms: u64,
    /// From the last selection of a target to the head of the upstream's response. `None`: the request was not proxied;
    /// logged as -1.
    pub proxy_ms: Option<u64>,
    /// From the first byte of the request to the last byte of the response.
    pub request_ms: u64,
    /// From the head of the upstream's response to its last byte; 0 without such a response.
    pub receive_ms: u64,
}

/// The data of a stream session.
#[derive(Clone, Debug, Default)]
pub struct LoggedSession {
    pub tls: Option<LoggedTls>,
    /// Number of bytes received from the client.
    pub received: u64,
    /// Number of bytes sent to the client.
    pub sent: u64,
    /// Kong's status of the session, such as 200.
    pub status: u16,
    /// The port that the client connected to, after the setting `port_maps` was applied; `None` for TLS sessions.
    pub server_port: Option<u16>,
    /// Number of bytes received from the upstream.
    pub upstream_received: u64,
    /// Number of bytes sent to the upstream.
    pub upstream_sent: u64,
    /// Milliseconds from the start of the session to the last selection of a target.
    pub kong_ms: u64,
    /// Duration of the session in milliseconds.
    pub session_ms: u64,
}

/// A try: one attempt to send a request to a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedTry {
    pub ip: IpAddr,
    pub port: u16,
    /// Time at which the selection of the target began, in Unix nanoseconds.
    pub balancer_start_ns: u64,
    /// Duration of the selection of the target in nanoseconds.
    pub balancer_latency_ns: u64,
    /// `None`: the try succeeded.
    pub failure: Option<TryFailure>,
}

/// How a try failed. A try without a response always counts as failed. As in Kong, a try with a response fails only if
/// no retries are left and its status is 500 or above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TryFailure {
    pub kind: TryFailureKind,
    /// 502, 504, or the upstream's status.
    pub code: u16,
}

/// The cause of a failed try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TryFailureKind {
    /// The upstream responded, but with a status of 500 or above on the last try.
    Response,
    /// There was no connection or no response.
    Connection,
}

impl TryFailureKind {
    /// Returns Kong's name, which the log document has as the member `state`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Response => "next",
            Self::Connection => "failed",
        }
    }
}

/// The credential that authenticated the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedCredential {
    /// Id of the credential entity. For `ldap-auth`, which has no such entities, a UUID derived from the server and the
    /// user name.
    pub id: String,
    /// Id of the credential's consumer. Normally `None`, as in Kong, where few kinds of credentials contain it.
    pub consumer_id: Option<Uuid>,
}

/// The default is an HTTP exchange without a route, with empty values.
impl Default for LogEntry {
    fn default() -> Self {
        Self {
            started_at_ms: 0,
            client_ip: Ipv4Addr::UNSPECIFIED.into(),
            traffic: LoggedTraffic::Http(Box::default()),
            tries: Vec::new(),
            route: None,
            service: None,
            consumer: None,
            authenticated_entity: None,
            added: Doc::new(),
        }
    }
}

impl LogEntry {
    /// Returns the log document as compact JSON on one line.
    pub fn to_json(&self) -> String {
        // The document has string keys and only numbers that JSON can express, so serializing it cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the log document as a JSON object, for plugins that change its members.
    pub fn to_doc(&self) -> Doc {
        match serde_json::to_value(self) {
            Ok(Value::Object(doc)) => doc,
            Ok(_) | Err(_) => Doc::new(),
        }
    }

    /// Returns a member of the log document; null if it is absent.
    pub fn member(&self, name: &str) -> Value {
        self.to_doc().remove(name).unwrap_or_default()
    }

    /// Sets a member of the log document, or removes it if `value` is null. Dots in `name` separate nested members;
    /// absent objects are created. Has no effect if a value on the way is not an object.
    pub fn set_member(&mut self, name: &str, value: Value) {
        let Some((first, rest)) = name.split_once('.') else {
            self.added.insert(name.to_owned(), value);
            return;
        };
        let mut member = self.member(first);
        if set_nested(&mut member, rest, value) {
            self.added.insert(first.to_owned(), member);
        }
    }

    /// Returns the approximate memory of the entry in bytes, without the entities, which are shared with the
    /// configuration.
    pub fn memory_bytes(&self) -> usize {
        let fixed = size_of::<Self>() + self.tries.len() * size_of::<LoggedTry>() + document_bytes(&self.added);
        let Some(http) = self.http() else { return fixed };
        let request = &http.request;
        let texts = request.uri.len() + request.query.len() + http.upstream_uri.len();
        fixed + size_of::<LoggedHttp>() + texts + request.headers.memory_bytes() + http.response.headers.memory_bytes()
    }

    /// Returns the data of an HTTP exchange; `None` for a stream session.
    pub fn http(&self) -> Option<&LoggedHttp> {
        match &self.traffic {
            LoggedTraffic::Http(http) => Some(http),
            LoggedTraffic::Stream(_) => None,
        }
    }
}

/// Sets a nested member of `object`, or removes it if `value` is null. Returns false if a value on the way is not an
/// object.
fn set_nested(object: &mut Value, path: &str, value: Value) -> bool {
    if object.is_null() {
        *object = Value::Object(Doc::new());
    }
    let Some(members) = object.as_object_mut() else { return false };
    match path.split_once('.') {
        Some((first, rest)) => return set_nested(members.entry(first).or_insert(Value::Null), rest, value),
        None if value.is_null() => drop(members.remove(path)),
        None => drop(members.insert(path.to_owned(), value)),
    }
    true
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
