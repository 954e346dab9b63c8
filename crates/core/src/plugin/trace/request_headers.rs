//! The headers of a request, with the edits of plugins, as the header formats read them.

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{percent_decode, utf8_percent_encode};

use crate::http1::edits::HeaderEdits;
use crate::http1::header_name::is_spelling_of;
use crate::http1::request::RequestHead;
use crate::plugin::values::parameter::ENCODED_ARGUMENT;
use crate::plugin::values::utf8_value::utf8_value;

/// The headers of a request, with the edits of earlier plugins.
#[derive(Clone, Copy)]
pub struct RequestHeaders<'a> {
    pub received: &'a HeaderMap,
    pub edits: &'a HeaderEdits,
}

impl<'a> RequestHeaders<'a> {
    /// Returns the map for `received`. Builds none for a request without a trace context, so it may lack other headers.
    pub fn received_with<'r>(request: &'r RequestHead, edits: &HeaderEdits) -> &'r HeaderMap {
        let has_context = request.fields().lines().any(|line| is_context(line.name))
            || edits.lines().any(|(name, _)| is_context(name.as_ref()));
        if has_context { request.header_map() } else { &request.headers }
    }

    /// Whether any header may belong to one of the formats. Most requests have none, and then it would be expensive to
    /// look up each name.
    pub fn have_context(self) -> bool {
        let names = self.received.keys().chain(self.edits.lines().map(|(name, _)| name));
        names.map(HeaderName::as_ref).any(is_context)
    }

    /// Returns the header if it is text and occurs once.
    pub fn text(self, name: &'a HeaderName) -> Option<&'a str> {
        let mut values = self.edits.values(self.received, name);
        let first = values.next()?.to_str().ok()?;
        values.next().is_none().then_some(first)
    }

    /// Returns all values of a header.
    pub fn all(self, name: &'a HeaderName) -> impl Iterator<Item = &'a HeaderValue> {
        self.edits.values(self.received, name)
    }

    /// Whether there is a header with this name.
    pub fn has(self, name: &'a HeaderName) -> bool {
        self.all(name).next().is_some()
    }

    /// Returns the headers whose names begin with `prefix`: the rest of the name, and the percent-decoded value. Edits
    /// of plugins are ignored.
    pub fn with_prefix(self, prefix: &str) -> Vec<(Box<str>, Box<str>)> {
        let entry = |(name, value): (&'a HeaderName, &'a HeaderValue)| {
            let rest = name.as_str().strip_prefix(prefix)?;
            let value = percent_decode(value.as_bytes()).decode_utf8().ok()?;
            Some((rest.into(), value.into()))
        };
        self.received.iter().filter_map(entry).collect()
    }
}

/// Whether a header with this name, in any letter case, may belong to one of the formats.
#[inline]
fn is_context(name: &[u8]) -> bool {
    name.first().is_some_and(|first| matches!(first | 0x20, b'b' | b'o' | b't' | b'u' | b'x')) && is_context_name(name)
}

#[inline(never)]
fn is_context_name(name: &[u8]) -> bool {
    let begins_with =
        |prefix: &str| name.get(..prefix.len()).is_some_and(|start| is_spelling_of(start, prefix.as_bytes()));
    match name.first().map(u8::to_ascii_lowercase) {
        Some(b'b') => name.eq_ignore_ascii_case(b"b3"),
        Some(b'o') => begins_with("ot-tracer-"),
        Some(b't') => begins_with("trace"),
        Some(b'u') => begins_with("uber"),
        Some(b'x') => ["x-b3-", "x-datadog-", "x-amzn-", "x-cloud-"].into_iter().any(begins_with),
        _ => false,
    }
}

/// Sets a header for each name and value that travels with the trace (baggage).
pub fn set_baggage(prefix: &str, baggage: &[(Box<str>, Box<str>)], edits: &mut HeaderEdits) {
    for (name, value) in baggage {
        let value = utf8_percent_encode(value, ENCODED_ARGUMENT).to_string();
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(format!("{prefix}{name}")), utf8_value(value)) {
            edits.set(&name, value);
        }
    }
}
