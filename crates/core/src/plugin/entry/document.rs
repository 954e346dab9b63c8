//! Serializes log entries as Kong's log document. A value that an entry lacks is omitted, not written as null.

use std::borrow::Cow;

use http::header::{AUTHORIZATION, PROXY_AUTHORIZATION};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Value, json};
use tidegate_entity::{Doc, Entity};

use crate::plugin::entry::tls::LoggedTls;
use crate::plugin::entry::{
    LogEntry, LogSource, LoggedCredential, LoggedHttp, LoggedRequest, LoggedResponse, LoggedSession, LoggedTraffic,
    LoggedTry, WORKSPACE,
};
use crate::plugin::values::parameter::arguments;
use crate::traffic::redaction::REDACTED;

/// Maximum number of header lines, and of query arguments, in the document; further ones are omitted. The default of
/// Kong's settings `lua_max_req_headers`, `lua_max_resp_headers` and `lua_max_uri_args`.
const LIST_LEN_MAX: usize = 100;

/// The request headers whose values the document never has. Kong redacts the first two.
static CREDENTIAL_HEADERS: [HeaderName; 4] = [
    AUTHORIZATION,
    PROXY_AUTHORIZATION,
    HeaderName::from_static("apikey"),
    HeaderName::from_static("kong-admin-token"),
];

impl Serialize for LogEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut document = DocumentWriter { map: serializer.serialize_map(None)?, added: &self.added };
        match &self.traffic {
            LoggedTraffic::Http(http) => document.http(http)?,
            LoggedTraffic::Stream(session) => document.session(session)?,
        }
        if let Some(route) = &self.route {
            document.member("route", &LoggedEntity(route))?;
            document.member("tries", &self.tries)?;
        }
        for (name, entity) in [("service", &self.service), ("consumer", &self.consumer)] {
            if let Some(entity) = entity {
                document.member(name, &LoggedEntity(entity))?;
            }
        }
        if let Some(credential) = &self.authenticated_entity {
            document.member("authenticated_entity", credential)?;
        }
        document.member("client_ip", &self.client_ip)?;
        document.member("started_at", &self.started_at_ms)?;
        document.member("workspace", &WORKSPACE)?;
        document.member("workspace_name", "default")?;
        for (name, value) in self.added.iter().filter(|(_, value)| !value.is_null()) {
            document.map.serialize_entry(name, value)?;
        }
        document.map.end()
    }
}

/// Writes the members of one document.
struct DocumentWriter<'a, M> {
    map: M,
    /// Members that plugins added. They replace standard members of the same name.
    added: &'a Doc,
}

impl<M: SerializeMap> DocumentWriter<'_, M> {
    /// Writes a member, unless a plugin replaced or removed it.
    fn member<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), M::Error> {
        if self.added.contains_key(name) { Ok(()) } else { self.map.serialize_entry(name, value) }
    }

    fn http(&mut self, http: &LoggedHttp) -> Result<(), M::Error> {
        self.member("request", &http.request)?;
        self.member("response", &http.response)?;
        self.member("upstream_uri", &text(&http.upstream_uri))?;
        let statuses: Vec<_> = http.upstream_status.iter().map(u16::to_string).collect();
        self.member("upstream_status", &statuses.join(", "))?;
        let source = match http.source {
            LogSource::Upstream => "upstream",
            LogSource::Kong => "kong",
        };
        self.member("source", source)?;
        let latencies = &http.latencies;
        let proxy = latencies.proxy_ms.map_or_else(|| json!(-1), Value::from);
        let kong = latencies.kong_ms;
        let request = latencies.request_ms;
        let receive = latencies.receive_ms;
        self.member("latencies", &json!({"kong": kong, "proxy": proxy, "request": request, "receive": receive}))
    }

    fn session(&mut self, session: &LoggedSession) -> Result<(), M::Error> {
        self.member("session", session)?;
        let received = session.upstream_received;
        let sent = session.upstream_sent;
        self.member("upstream", &json!({"received": received, "sent": sent}))?;
        self.member("latencies", &json!({"kong": session.kong_ms, "session": session.session_ms}))
    }
}

impl Serialize for LoggedRequest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        let uri = text(&self.uri);
        map.serialize_entry("id", &self.id)?;
        map.serialize_entry("method", self.method.as_str())?;
        map.serialize_entry("uri", &uri)?;
        map.serialize_entry("url", &format!("{}://{}:{}{uri}", self.scheme, self.host, self.port))?;
        map.serialize_entry("querystring", &LoggedArguments(&self.query))?;
        map.serialize_entry("size", &self.size)?;
        map.serialize_entry(
            "headers",
            &LoggedHeaders { headers: &self.headers.to_map(), redacted: &CREDENTIAL_HEADERS },
        )?;
        if let Some(tls) = &self.tls {
            map.serialize_entry("tls", tls)?;
        }
        map.end()
    }
}

impl Serialize for LoggedResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(3))?;
        map.serialize_entry("status", &self.status)?;
        map.serialize_entry("size", &self.size)?;
        map.serialize_entry("headers", &LoggedHeaders { headers: &self.headers.to_map(), redacted: &[] })?;
        map.end()
    }
}

impl Serialize for LoggedSession {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if let Some(tls) = &self.tls {
            map.serialize_entry("tls", tls)?;
        }
        map.serialize_entry("received", &self.received)?;
        map.serialize_entry("sent", &self.sent)?;
        map.serialize_entry("status", &self.status)?;
        if let Some(port) = self.server_port {
            map.serialize_entry("server_port", &port)?;
        }
        map.end()
    }
}

impl Serialize for LoggedTls {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(3))?;
        map.serialize_entry("version", self.version)?;
        map.serialize_entry("cipher", self.cipher)?;
        map.serialize_entry("client_verify", &self.client_verify)?;
        map.end()
    }
}

impl Serialize for LoggedTry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        const NS_PER_MS: u64 = 1_000_000;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("ip", &self.ip)?;
        map.serialize_entry("port", &self.port)?;
        map.serialize_entry("balancer_start", &(self.balancer_start_ns / NS_PER_MS))?;
        map.serialize_entry("balancer_start_ns", &self.balancer_start_ns)?;
        map.serialize_entry("balancer_latency", &(self.balancer_latency_ns / NS_PER_MS))?;
        map.serialize_entry("balancer_latency_ns", &self.balancer_latency_ns)?;
        if let Some(failure) = &self.failure {
            map.serialize_entry("state", failure.kind.name())?;
            map.serialize_entry("code", &failure.code)?;
        }
        map.end()
    }
}

impl Serialize for LoggedCredential {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", &self.id)?;
        if let Some(consumer) = &self.consumer_id {
            map.serialize_entry("consumer_id", consumer)?;
        }
        map.end()
    }
}

/// Serializes an entity as stored, without null members, and with the workspace id.
pub struct LoggedEntity<'a>(pub &'a Entity);

impl Serialize for LoggedEntity<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut doc = self.0.doc();
        drop_nulls(&mut doc);
        let mut map = serializer.serialize_map(Some(doc.len() + 1))?;
        for (name, value) in &doc {
            map.serialize_entry(name, value)?;
        }
        map.serialize_entry("ws_id", &WORKSPACE)?;
        map.end()
    }
}

/// Removes null members at all levels. Entities are not deeply nested, so recursion is safe.
fn drop_nulls(doc: &mut Doc) {
    doc.retain(|_, value| !value.is_null());
    doc.values_mut().filter_map(Value::as_object_mut).for_each(drop_nulls);
}

/// Serializes headers as an object with lower-case names. A header with several values has a list.
pub struct LoggedHeaders<'a> {
    pub headers: &'a HeaderMap,
    /// Names of the headers whose values are replaced by `REDACTED`.
    pub redacted: &'a [HeaderName],
}

impl Serialize for LoggedHeaders<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        let mut remaining = LIST_LEN_MAX;
        for name in self.headers.keys().filter(|name| self.redacted.contains(name)) {
            map.serialize_entry(name.as_str(), REDACTED)?;
            remaining -= 1;
        }
        for name in self.headers.keys().filter(|name| !self.redacted.contains(name)) {
            let values: Vec<_> =
                self.headers.get_all(name).iter().map(HeaderValue::as_bytes).take(remaining).map(text).collect();
            remaining -= values.len();
            match &values[..] {
                [] => break,
                [value] => map.serialize_entry(name.as_str(), value)?,
                several => map.serialize_entry(name.as_str(), several)?,
            }
        }
        map.end()
    }
}

/// Serializes a query string as an object of its decoded arguments. An argument without a value is `true`; an argument
/// that occurs several times has a list.
pub struct LoggedArguments<'a>(pub &'a [u8]);

impl Serialize for LoggedArguments<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut members = Doc::new();
        for (name, value) in arguments(self.0).take(LIST_LEN_MAX) {
            let value = value.map_or(Value::Bool(true), |value| text(&value).into_owned().into());
            match members.entry(text(&name).into_owned()) {
                serde_json::map::Entry::Vacant(vacant) => {
                    vacant.insert(value);
                }
                serde_json::map::Entry::Occupied(mut occupied) => match occupied.get_mut() {
                    Value::Array(values) => values.push(value),
                    first => *first = Value::Array(vec![first.take(), value]),
                },
            }
        }
        members.serialize(serializer)
    }
}

/// Decodes UTF-8. Invalid bytes become U+FFFD.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}
