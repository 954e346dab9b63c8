//! The messages of the OpenTelemetry protocol (OTLP) in protobuf, as far as the plugin sends them. The numbers are those
//! of `opentelemetry-proto` 1.x.
//!
//! Spans and log records wait in a queue in encoded form. The messages that contain them declare them as bytes, which
//! have the same encoding as embedded messages. Traces and logs then have equal outer messages.

use bytes::Bytes;
use prost::Message;
use tidegate_core::plugin::values::trace_ids::{SpanId, TraceId};
use tidegate_entity::Doc;

/// Name and version of Kong's instrumentation, by which backends recognise its data.
const SCOPE: (&str, &str) = ("kong-internal", "0.1.0");

/// A request to export spans (`ExportTraceServiceRequest`) or log records (`ExportLogsServiceRequest`).
#[derive(Clone, PartialEq, Message)]
struct ExportRequest {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceItems>,
}

/// `ResourceSpans` or `ResourceLogs`.
#[derive(Clone, PartialEq, Message)]
struct ResourceItems {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeItems>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

/// `ScopeSpans` or `ScopeLogs`.
#[derive(Clone, PartialEq, Message)]
struct ScopeItems {
    #[prost(message, optional, tag = "1")]
    scope: Option<Scope>,
    /// Encoded spans or log records.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    items: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct Scope {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    version: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(message, optional, tag = "2")]
    pub value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct AnyValue {
    #[prost(oneof = "AttributeValue", tags = "1, 3, 4")]
    pub value: Option<AttributeValue>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum AttributeValue {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(int64, tag = "3")]
    Integer(i64),
    #[prost(double, tag = "4")]
    Number(f64),
}

#[derive(Clone, PartialEq, Message)]
pub struct Span {
    #[prost(bytes = "bytes", tag = "1")]
    pub trace_id: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub span_id: Bytes,
    /// Empty for the first span of a trace.
    #[prost(bytes = "bytes", tag = "4")]
    pub parent_span_id: Bytes,
    #[prost(string, tag = "5")]
    pub name: String,
    #[prost(enumeration = "SpanKind", tag = "6")]
    pub kind: i32,
    #[prost(fixed64, tag = "7")]
    pub start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    pub end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    pub attributes: Vec<KeyValue>,
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
    #[prost(message, optional, tag = "15")]
    pub status: Option<Status>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SpanKind {
    Unspecified = 0,
    Internal = 1,
    Server = 2,
    Client = 3,
}

#[derive(Clone, PartialEq, Message)]
pub struct Event {
    #[prost(fixed64, tag = "1")]
    pub time_unix_nano: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, repeated, tag = "3")]
    pub attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Status {
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(enumeration = "StatusCode", tag = "3")]
    pub code: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum StatusCode {
    Unset = 0,
    Ok = 1,
    Error = 2,
}

#[derive(Clone, PartialEq, Message)]
pub struct LogRecord {
    #[prost(fixed64, tag = "1")]
    pub time_unix_nano: u64,
    #[prost(int32, tag = "2")]
    pub severity_number: i32,
    #[prost(string, tag = "3")]
    pub severity_text: String,
    #[prost(message, optional, tag = "5")]
    pub body: Option<AnyValue>,
    #[prost(message, repeated, tag = "6")]
    pub attributes: Vec<KeyValue>,
    #[prost(bytes = "bytes", tag = "9")]
    pub trace_id: Bytes,
    #[prost(fixed64, tag = "11")]
    pub observed_time_unix_nano: u64,
}

/// Returns the body of a request that exports these encoded spans or log records. All values of `resource` must be
/// texts.
pub fn export_request(resource: &Doc, items: &[Bytes]) -> Bytes {
    let attributes = resource.iter().map(|(key, value)| text(key, value.as_str().unwrap_or_default()));
    let (name, version) = SCOPE;
    let scope = Some(Scope { name: name.to_owned(), version: version.to_owned() });
    let resource = Some(Resource { attributes: attributes.collect() });
    let resources = vec![ResourceItems { resource, scopes: vec![ScopeItems { scope, items: items.to_vec() }] }];
    ExportRequest { resources }.encode_to_vec().into()
}

/// Returns an attribute with a text.
pub fn text(key: &str, value: impl Into<String>) -> KeyValue {
    attribute(key, AttributeValue::Text(value.into()))
}

pub fn attribute(key: &str, value: AttributeValue) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }) }
}

/// Returns a trace id as the protocol has it.
pub fn trace_bytes(id: TraceId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

/// Returns a span id as the protocol has it.
pub fn span_bytes(id: SpanId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

/// Returns the encoded items of a request.
#[cfg(test)]
pub fn items_of(request: &[u8]) -> Vec<Bytes> {
    let request = ExportRequest::decode(request).unwrap_or_default();
    request.resources.into_iter().flat_map(|resource| resource.scopes).flat_map(|scope| scope.items).collect()
}
