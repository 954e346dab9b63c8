//! Finds the text for people in a response that a plugin has written, for clients that accept no body.

use std::borrow::Cow;

use http::HeaderMap;
use http::header::CONTENT_TYPE;
use serde_json::Value;

use crate::decode::tree_memory::reserve_tree;

/// Returns the member `message` of a body in JSON, or else the body if it is text.
pub fn response_text<'b>(headers: &HeaderMap, body: &'b [u8]) -> Option<Cow<'b, str>> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let _memory = reserve_tree(body).ok()?;
    if media_type.ends_with("json")
        && let Ok(document) = serde_json::from_slice::<Value>(body)
    {
        return Some(document.get("message")?.as_str()?.to_owned().into());
    }
    str::from_utf8(body).ok().filter(|text| !text.contains('\0')).map(Cow::from)
}
