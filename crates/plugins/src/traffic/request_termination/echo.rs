//! The response of the option `echo`: a JSON document that describes the request, with the changes that earlier plugins
//! made to its headers, query and body.

use std::borrow::Cow;

use serde_json::{Value, json};
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::document::{LoggedArguments, LoggedEntity, LoggedHeaders};
use tidegate_core::plugin::exchange::details::ExchangeDetails;
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_entity::Doc;
use tidegate_plugin_kit::decode::body::{BodyFields, forwarded_body};

/// Returns the document. Absent values have no member.
pub(super) fn document(exchange: &Exchange<'_>, node: &NodeIdentity, message: Option<&str>) -> Value {
    let details = exchange.details;
    let mut document = Doc::new();
    if let Some(message) = message {
        document.insert("message".to_owned(), message.into());
    }
    let node_id = node.id;
    let process_id = std::process::id();
    let node = json!({"node_id": node_id, "worker_pid": process_id, "hostname": node.hostname});
    document.insert("kong".to_owned(), node);
    document.insert("request".to_owned(), request(exchange));
    for (name, entity) in [("matched_route", details.route()), ("matched_service", details.service())] {
        document.extend(entity.map(|entity| (name.to_owned(), json!(LoggedEntity(entity)))));
    }
    Value::Object(document)
}

fn request(exchange: &Exchange<'_>) -> Value {
    let request = exchange.request;
    let details = exchange.details;
    let mut document = json!({
        "scheme": details.scheme(),
        "host": details.host(),
        "port": details.external_port(),
        "headers": LoggedHeaders { headers: &exchange.headers(), redacted: &[] },
        "query": LoggedArguments(exchange.query()),
        "method": request.method.as_str(),
        "path": text(request.target.path()),
        "uri_captures": captures(details),
    });
    if let Some(body) = forwarded_body(exchange) {
        document["raw_body"] = text(body).into();
        if let Some(fields) = fields(request, body) {
            document["body"] = fields;
        }
    }
    document
}

/// Returns the members of a form or JSON body; `None` if the body has another type.
fn fields(request: &RequestHead, body: &bytes::Bytes) -> Option<Value> {
    let content_type = request.header_map().get(http::header::CONTENT_TYPE)?;
    Some(BodyFields::parse(content_type.as_bytes(), body)?.into_json())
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
