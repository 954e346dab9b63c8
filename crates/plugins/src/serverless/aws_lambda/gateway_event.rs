//! Events of the AWS API Gateway, version 1.0 of the format. Functions that were written for that gateway understand
//! them: <https://docs.aws.amazon.com/apigateway/latest/developerguide/http-api-develop-integrations-lambda.html>

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::Version;
use jiff::Timestamp;
use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::document::{LoggedArguments, LoggedHeaders};
use tidegate_entity::Doc;

/// Returns the event for a request. `body`: the request body, `None` if it is empty or is left out; `encodes_body`:
/// whether the event has the body in base64.
pub(super) fn gateway_event(exchange: &Exchange<'_>, body: Option<&Bytes>, encodes_body: bool) -> Value {
    let details = exchange.details;
    let method = exchange.method().as_str();
    let path = exchange.request_edits.path.clone().or_else(|| details.upstream_path()).unwrap_or_default();
    let path = text(&path);
    let (headers, all_headers) = first_and_all(json!(LoggedHeaders { headers: &exchange.headers(), redacted: &[] }));
    let (arguments, all_arguments) = first_and_all(json!(LoggedArguments(exchange.query())));
    let host = details.host();
    let mut context = json!({
        "path": path,
        // With AWS, this is the route's path pattern, such as `/users/{id}`. Tidegate has no such patterns.
        "resourcePath": path,
        "protocol": protocol(exchange.request.version),
        "httpMethod": method,
        "domainName": host,
        "domainPrefix": host.split('.').next(),
        "identity": {"sourceIp": details.peer_ip()},
        "requestId": details.request_id(),
        "requestTimeEpoch": exchange.now_ms,
    });
    if let Some(time) = request_time(exchange.now_s) {
        context["requestTime"] = time.into();
    }
    if let Some(agent) = headers.get("user-agent") {
        context["identity"]["userAgent"] = agent.clone();
    }
    let mut event = json!({
        "version": "1.0",
        "resource": path,
        "path": path,
        "httpMethod": method,
        "headers": headers,
        "multiValueHeaders": all_headers,
        "pathParameters": path_parameters(exchange),
        "queryStringParameters": arguments,
        "multiValueQueryStringParameters": all_arguments,
        "isBase64Encoded": encodes_body,
        "requestContext": context,
    });
    if encodes_body {
        event["body"] = BASE64_STANDARD.encode(body.map_or(&b""[..], |body| body)).into();
    } else if let Some(body) = body {
        event["body"] = text(body);
    }
    event
}

/// Splits members with one or several values into their first values, and lists of all values.
fn first_and_all(members: Value) -> (Doc, Doc) {
    let mut first = Doc::new();
    let mut all = Doc::new();
    let Value::Object(members) = members else { return (first, all) };
    for (name, value) in members {
        let values = if let Value::Array(values) = value { values } else { vec![value] };
        first.extend(values.first().map(|value| (name.clone(), value.clone())));
        all.insert(name, values.into());
    }
    (first, all)
}

/// Returns the named groups of the route's regex.
fn path_parameters(exchange: &Exchange<'_>) -> Doc {
    let Some(captures) = exchange.details.captures() else { return Doc::new() };
    let named = captures.names().flatten();
    named.filter_map(|name| Some((name.to_owned(), text(captures.by_name(name)?)))).collect()
}

fn protocol(version: Version) -> &'static str {
    match version {
        Version::HTTP_10 => "HTTP/1.0",
        Version::HTTP_2 => "HTTP/2",
        _ => "HTTP/1.1",
    }
}

/// Returns a time as in the access logs of web servers, such as `24/Nov/2025:16:00:20 +0000`.
fn request_time(now_s: u64) -> Option<String> {
    let time = Timestamp::from_second(i64::try_from(now_s).ok()?).ok()?;
    Some(time.strftime("%d/%b/%Y:%H:%M:%S +0000").to_string())
}

/// Returns bytes as a JSON string. Sequences that are not UTF-8 are replaced.
pub(super) fn text(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).into()
}
