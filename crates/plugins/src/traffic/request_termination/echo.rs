//! The response of the option `echo`: a JSON document that describes the request, with the changes that earlier plugins
//! made to its headers, query and body.

use std::borrow::Cow;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::document::{LoggedArguments, LoggedEntity, LoggedHeaders};
use tidegate_core::plugin::exchange::details::ExchangeDetails;
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_entity::Doc;
use tidegate_plugin_kit::decode::body::{BodyFields, forwarded_body};

/// Absent values have no member.
#[derive(Serialize)]
struct EchoDocument<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'a str>,
    kong: Value,
    request: EchoedRequest<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    matched_route: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    matched_service: Option<Value>,
}

#[derive(Serialize)]
struct EchoedRequest<'a> {
    #[serde(flatten)]
    head: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    raw_body: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Box<RawValue>>,
}

/// Returns the text of the document.
pub(super) fn document(exchange: &Exchange<'_>, node: &NodeIdentity, message: Option<&str>) -> Vec<u8> {
    let details = exchange.details;
    let body = forwarded_body(exchange);
    let document = EchoDocument {
        message,
        kong: json!({"node_id": node.id, "worker_pid": std::process::id(), "hostname": node.hostname}),
        request: EchoedRequest {
            head: head(exchange),
            raw_body: body.map(|body| text(body)),
            body: body.and_then(|body| fields(exchange.request, body)),
        },
        matched_route: details.route().map(|entity| json!(LoggedEntity(entity))),
        matched_service: details.service().map(|entity| json!(LoggedEntity(entity))),
    };
    serde_json::to_vec(&document).unwrap_or_default()
}

fn head(exchange: &Exchange<'_>) -> Value {
    let request = exchange.request;
    let details = exchange.details;
    json!({
        "scheme": details.scheme(),
        "host": details.host(),
        "port": details.external_port(),
        "headers": LoggedHeaders { headers: &exchange.headers(), redacted: &[] },
        "query": LoggedArguments(exchange.query()),
        "method": request.method.as_str(),
        "path": text(request.target.path()),
        "uri_captures": captures(details),
    })
}

/// Returns the members of a form or JSON body; `None` if the body has another type.
fn fields(request: &RequestHead, body: &bytes::Bytes) -> Option<Box<RawValue>> {
    let content_type = request.header_map().get(http::header::CONTENT_TYPE)?.as_bytes();
    let media_type = content_type.split(|byte| *byte == b';').next()?.trim_ascii();
    // JSON stays text, because its tree can take 170 times the memory.
    if media_type.eq_ignore_ascii_case(b"application/json") {
        return serde_json::from_slice::<Box<RawValue>>(body).ok().filter(|json| json.get().starts_with('{'));
    }
    to_raw_value(&BodyFields::parse(content_type, body)?.into_json()).ok()
}

/// Returns the capture groups of the route's regex. `named` contains those with a name, `unnamed` all of them.
fn captures(details: &dyn ExchangeDetails) -> Value {
    let mut named = Doc::new();
    let mut unnamed = Vec::new();
    if let Some(captures) = details.captures() {
        for (number, name) in (1..).zip(captures.names()) {
            // As in Kong, a group that took no part in the match is `false`.
            let value = captures.by_number(number).map_or(Value::Bool(false), |value| text(value).into());
            named.extend(name.map(|name| (name.to_owned(), value.clone())));
            unnamed.push(value);
        }
    }
    json!({"named": named, "unnamed": unnamed})
}

fn text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}
