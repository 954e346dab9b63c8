//! The fields that describe the exact bytes of a body, which a change of the body makes wrong.

use std::ops::Range;

use bytes::Bytes;
use http::StatusCode;
use http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderMap, HeaderName, HeaderValue};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::values::utf8_value::utf8_value;

/// The fields with a hash of the body (RFC 9530, and its predecessors).
const DIGESTS: [&str; 4] = ["content-digest", "repr-digest", "digest", "content-md5"];

/// Corrects the headers or trailers of a response whose body is changed. A strong `ETag` promises equal bytes, so it
/// becomes weak. `received`: the fields of the unchanged response; one that a plugin has set since describes the new
/// body, and stays.
pub fn mark_changed(fields: &mut HeaderMap, received: Option<&HeaderMap>) {
    let is_outdated = |fields: &HeaderMap, name: &HeaderName| {
        fields.contains_key(name) && received.is_none_or(|received| received.get_all(name) == fields.get_all(name))
    };
    for name in DIGESTS.map(HeaderName::from_static).iter().chain([&ACCEPT_RANGES]) {
        if is_outdated(fields, name) {
            fields.remove(name);
        }
    }
    if !is_outdated(fields, &ETAG) {
        return;
    }
    let weak = fields.remove(ETAG).and_then(|tag| match tag.as_bytes() {
        [b'W', b'/', ..] => Some(tag),
        strong @ [b'"', ..] => HeaderValue::from_bytes(&[b"W/", strong].concat()).ok(),
        _ => None,
    });
    if let Some(weak) = weak {
        fields.insert(ETAG, weak);
    }
}

/// Reduces a whole response to a range of its body. Leaves it whole if the body lacks that range.
#[cold]
pub fn select_range(head: &mut ResponseHead, body: &mut Bytes, range: Range<usize>) {
    if range.is_empty() || range.end > body.len() {
        return;
    }
    let stated = format!("bytes {}-{}/{}", range.start, range.end - 1, body.len());
    let Ok(stated) = utf8_value(stated) else { return };

    *body = body.slice(range);
    head.status = StatusCode::PARTIAL_CONTENT;
    let fields = head.header_map();
    fields.insert(CONTENT_RANGE, stated);
    fields.insert(CONTENT_LENGTH, body.len().into());
    for name in DIGESTS {
        fields.remove(name);
    }
}
