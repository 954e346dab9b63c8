//! The JSON document that a function receives: the arguments of the request, the parts that `forward_request_*` select,
//! or an event of the AWS API Gateway.
//!
//! A JSON body is inserted as text, so that its numbers stay unchanged.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::document::{LoggedArguments, LoggedHeaders};
use tidegate_entity::Doc;
use tidegate_plugin_kit::decode::body::BodyFields;
use tidegate_plugin_kit::fields::null_as_default;

use crate::serverless::aws_lambda::gateway_event::{gateway_event, text};
use crate::serverless::aws_lambda::json_text::compact;

/// Content types whose bodies are forwarded as text. As in Kong, a parameter such as `charset` makes a type unknown.
const TEXT_TYPES: [&[u8]; 5] = [b"text/plain", b"text/html", b"application/xml", b"text/xml", b"application/soap+xml"];

/// The options that select the contents of the document, with the names that they have in the config.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct PayloadOptions {
    #[serde(deserialize_with = "null_as_default")]
    awsgateway_compatible: bool,
    #[serde(deserialize_with = "null_as_default")]
    base64_encode_body: bool,
    #[serde(deserialize_with = "null_as_default")]
    forward_request_method: bool,
    #[serde(deserialize_with = "null_as_default")]
    forward_request_uri: bool,
    #[serde(deserialize_with = "null_as_default")]
    forward_request_headers: bool,
    #[serde(deserialize_with = "null_as_default")]
    forward_request_body: bool,
}

/// Returns the document for a request. `body`: the request body, `None` if it is empty or is left out.
pub(super) fn payload(exchange: &Exchange<'_>, body: Option<&Bytes>, options: PayloadOptions) -> String {
    let PayloadOptions { forward_request_method, forward_request_uri, forward_request_headers, .. } = options;
    let forwards_head = forward_request_method || forward_request_uri || forward_request_headers;
    if options.awsgateway_compatible {
        gateway_event(exchange, body, options.base64_encode_body).to_string()
    } else if forwards_head || options.forward_request_body {
        forwarded_parts(exchange, body, options)
    } else {
        merged_arguments(exchange, body)
    }
}

fn forwarded_parts(exchange: &Exchange<'_>, body: Option<&Bytes>, options: PayloadOptions) -> String {
    let mut parts = Doc::new();
    let mut add = |name: &str, value: Value| drop(parts.insert(name.to_owned(), value));
    if options.forward_request_method {
        add("request_method", exchange.method().as_str().into());
    }
    if options.forward_request_headers {
        add("request_headers", json!(LoggedHeaders { headers: &exchange.headers(), redacted: &[] }));
    }
    if options.forward_request_uri {
        add("request_uri", request_uri(exchange));
        add("request_uri_args", json!(LoggedArguments(exchange.query())));
    }
    if options.forward_request_body {
        let content_type = exchange.header_values(&CONTENT_TYPE).next().map(http::HeaderValue::as_bytes);
        let arguments = BodyArguments::parse(content_type, body);
        let is_binary = matches!(arguments, BodyArguments::UnknownType)
            && !content_type.is_some_and(|content_type| TEXT_TYPES.contains(&content_type));
        if is_binary && options.base64_encode_body {
            add("request_body", BASE64_STANDARD.encode(body.map_or(&b""[..], |body| body)).into());
            add("request_body_base64", true.into());
        } else if let Some(body) = body {
            add("request_body", text(body));
        }
        match arguments {
            BodyArguments::Parsed(arguments) => return object(parts, &format!("\"request_body_args\":{arguments}")),
            BodyArguments::UnknownType => add("request_body_args", json!({})),
            BodyArguments::Malformed => {}
        }
    }
    Value::Object(parts).to_string()
}

/// Returns the path as sent and the query with the edits of plugins, which may have removed a credential.
fn request_uri(exchange: &Exchange<'_>) -> Value {
    let target = &exchange.request.target;
    match exchange.request_edits.query.as_deref() {
        None => text(target.path_and_query()),
        Some("") => text(target.path()),
        Some(query) => text(&[target.path(), b"?", query.as_bytes()].concat()),
    }
}

/// Returns the arguments of the query and the body. If both have an argument, that of the body takes precedence.
fn merged_arguments(exchange: &Exchange<'_>, body: Option<&Bytes>) -> String {
    let mut query: Doc = serde_json::from_value(json!(LoggedArguments(exchange.query()))).unwrap_or_default();
    let content_type = exchange.header_values(&CONTENT_TYPE).next().map(http::HeaderValue::as_bytes);
    let BodyArguments::Parsed(arguments) = BodyArguments::parse(content_type, body) else { return object(query, "") };
    if let Some(members) = arguments.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        let named: BTreeMap<String, &RawValue> = serde_json::from_str(&arguments).unwrap_or_default();
        query.retain(|name, _| !named.contains_key(name));
        return object(query, members);
    }
    // As in Kong, a list is sent as it is if there is nothing to merge, otherwise its elements are numbered.
    let elements: Vec<&RawValue> = serde_json::from_str(&arguments).unwrap_or_default();
    if query.is_empty() && !elements.is_empty() {
        return arguments;
    }
    let numbered = (1_usize..).zip(elements).map(|(number, element)| {
        query.shift_remove(&number.to_string());
        format!("\"{number}\":{element}")
    });
    let members = numbered.collect::<Vec<_>>().join(",");
    object(query, &members)
}

/// Returns the JSON of an object with `members`, followed by those in the JSON text `more`.
fn object(members: Doc, more: &str) -> String {
    let separator = if members.is_empty() || more.is_empty() { "" } else { "," };
    let mut text = Value::Object(members).to_string();
    text.pop();
    text.extend([separator, more, "}"]);
    text
}

/// The arguments in a request body.
enum BodyArguments {
    /// The text of a JSON object or list.
    Parsed(String),
    Malformed,
    /// Bodies of this content type have no arguments, or the request has no content type.
    UnknownType,
}

impl BodyArguments {
    fn parse(content_type: Option<&[u8]>, body: Option<&Bytes>) -> Self {
        let content_type = content_type.unwrap_or_default();
        let is_type = |name: &str| {
            let start = content_type.get(..name.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()))
        };
        let body = body.cloned().unwrap_or_default();
        let parsed = if is_type("application/x-www-form-urlencoded") {
            Some(json!(LoggedArguments(&body)).to_string())
        } else if is_type("application/json") {
            let json = serde_json::from_slice(&body).ok().map(compact);
            json.filter(|json| json.starts_with(['{', '[']))
        } else if is_type("multipart/form-data") {
            BodyFields::parse(content_type, &body).map(|fields| fields.into_json().to_string())
        } else {
            return Self::UnknownType;
        };
        parsed.map_or(Self::Malformed, Self::Parsed)
    }
}
