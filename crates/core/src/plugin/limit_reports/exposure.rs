//! Lets web pages of other origins read the response headers of limits. Browsers hide all but a few headers from such
//! pages, unless `Access-Control-Expose-Headers` lists them.

use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ORIGIN};
use http::{HeaderMap, HeaderName, HeaderValue};
use smallvec::SmallVec;

use crate::plugin::Exchange;
use crate::plugin::values::short_value::text_of;

/// Whether limits send a header of this name, which may be in any letter case.
#[inline]
pub fn is_limit_header(name: &[u8]) -> bool {
    let starts_with = |prefix: &[u8]| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    // `cors` asks about every header of a response. One letter rules out most of them, and selects the prefix.
    match name {
        [b'r' | b'R', ..] => starts_with(b"ratelimit") || starts_with(b"retry-after"),
        [_, b'-', b'a' | b'A', ..] => starts_with(b"x-ai-ratelimit-"),
        [_, b'-', b'c' | b'C', ..] => starts_with(b"x-concurrency-"),
        [_, b'-', b'r' | b'R', ..] => starts_with(b"x-ratelimit-"),
        [_, b'-', b's' | b'S', ..] => starts_with(b"x-should-retry"),
        _ => false,
    }
}

/// Lists headers as readable, if the response allows a page of another origin to read it. Only for headers that are
/// added in `header_filter`: the plugin `cors` has run by then, and has listed the others.
pub fn expose<'n>(exchange: &Exchange<'_>, headers: &mut HeaderMap, names: impl IntoIterator<Item = &'n HeaderName>) {
    if !headers.contains_key(ACCESS_CONTROL_ALLOW_ORIGIN) || !exchange.request.fields().has(&ORIGIN) {
        return;
    }
    let mut lists = Vec::from_iter(headers.get_all(ACCESS_CONTROL_EXPOSE_HEADERS).iter().map(HeaderValue::as_bytes));
    for name in names {
        lists.push(name.as_str().as_bytes());
    }
    if let Some(list) = join_lists(&lists) {
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, list);
    }
}

/// Joins comma-separated lists of header names; `None` if all are empty. Browsers accept a name that is listed twice.
pub fn join_lists(lists: &[&[u8]]) -> Option<HeaderValue> {
    let mut parts = SmallVec::<[&[u8]; 32]>::new();
    for list in lists.iter().filter(|list| !list.is_empty()) {
        parts.push(b",");
        parts.push(list);
    }
    text_of(parts.get(1..)?)
}
