//! Recognises responses that are no result of their request, whatever their HTTP status says.

use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use memchr::memmem;
use serde_json::Value;
use tidegate_plugin_kit::decode::tree_memory::reserve_tree;

const GRPC_STATUS: &str = "grpc-status";

/// Whether a head reports a failed gRPC call, or tells Fly.io's proxy to repeat the request elsewhere.
pub(super) fn is_without_result(headers: &HeaderMap) -> bool {
    let is_replay = |value| has_type(value, b"application/vnd.fly.replay+json");
    has_failed(headers) || headers.contains_key("fly-replay") || headers.get_all(CONTENT_TYPE).iter().any(is_replay)
}

/// Whether a `Content-Type` is that of a gRPC call, whose status is in its trailers.
pub(super) fn is_call(content_type: &HeaderValue) -> bool {
    has_type(content_type, b"application/grpc") && !has_type(content_type, b"application/grpc-web")
}

/// Whether a response has ended well. That of a gRPC call needs whole messages, at least one, and the status 0.
pub(super) fn is_complete(headers: &[(HeaderName, HeaderValue)], body: &[u8], trailers: Option<&HeaderMap>) -> bool {
    if headers.iter().any(|(name, value)| *name == CONTENT_TYPE && is_call(value)) {
        let has_succeeded = trailers.is_some_and(|fields| fields.contains_key(GRPC_STATUS) && !has_failed(fields));
        return has_succeeded && !body.is_empty() && has_whole_frames(body);
    }
    let has_events = headers.iter().any(|(name, value)| *name == CONTENT_TYPE && has_type(value, b"text/event-stream"));
    !(trailers.is_some_and(has_failed) || (has_events && has_error_event(body)))
}

/// Whether a stream of events reports an error, as that of a language model does when it fails after its head.
fn has_error_event(body: &[u8]) -> bool {
    let data = body.split(|byte| *byte == b'\n').filter_map(|line| line.strip_prefix(b"data:"));
    let is_error =
        |event: Value| !event["error"].is_null() || event["type"] == "error" || event["type"] == "response.failed";
    let mut suspects =
        data.filter(|data| ["error\"", "failed\""].iter().any(|word| memmem::find(data, word.as_bytes()).is_some()));
    // An event that cannot be checked is not stored.
    suspects.any(|data| reserve_tree(data).map_or(true, |_memory| serde_json::from_slice(data).is_ok_and(is_error)))
}

fn has_failed(fields: &HeaderMap) -> bool {
    fields.get_all(GRPC_STATUS).iter().any(|status| status != "0")
}

fn has_type(content_type: &HeaderValue, prefix: &[u8]) -> bool {
    content_type.as_bytes().get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

fn has_whole_frames(mut body: &[u8]) -> bool {
    while let Some((&[_, length @ ..], rest)) = body.split_first_chunk::<5>() {
        let Some(rest) = rest.get(u32::from_be_bytes(length) as usize..) else { return false };
        body = rest;
    }
    body.is_empty()
}
