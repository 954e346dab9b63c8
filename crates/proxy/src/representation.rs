//! The fields that describe the exact bytes of a body, which a change of the body makes wrong.

use http::header::{ACCEPT_RANGES, ETAG, HeaderMap, HeaderName, HeaderValue};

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
