//! The headers of a request, with the edits of plugins, as the header formats read them.

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{percent_decode, utf8_percent_encode};

use crate::http1::edits::HeaderEdits;
use crate::plugin::values::parameter::ENCODED_ARGUMENT;

/// The headers of a request, with the edits of earlier plugins.
#[derive(Clone, Copy)]
pub struct RequestHeaders<'a> {
    pub received: &'a HeaderMap,
    pub edits: &'a HeaderEdits,
}

impl<'a> RequestHeaders<'a> {
    /// Whether any header may belong to one of the formats. Most requests have none, and then it would be expensive to
    /// look up each name.
    pub fn have_context(self) -> bool {
        let names = self.received.keys().chain(self.edits.lines().map(|(name, _)| name));
        names.map(HeaderName::as_str).any(is_context)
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

/// Whether a header with this name may belong to one of the formats.
fn is_context(name: &str) -> bool {
    match name.as_bytes().first() {
        Some(b'b') => name == "b3",
        Some(b'o') => name.starts_with("ot-tracer-"),
        Some(b't') => name.starts_with("trace"),
        Some(b'u') => name.starts_with("uber"),
        Some(b'x') => ["x-b3-", "x-datadog-", "x-amzn-", "x-cloud-"].iter().any(|prefix| name.starts_with(prefix)),
        _ => false,
    }
}

/// Sets a header for each name and value that travels with the trace (baggage).
pub fn set_baggage(prefix: &str, baggage: &[(Box<str>, Box<str>)], edits: &mut HeaderEdits) {
    for (name, value) in baggage {
        let value = utf8_percent_encode(value, ENCODED_ARGUMENT).to_string();
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(format!("{prefix}{name}")), HeaderValue::try_from(value)) {
            edits.set(&name, value);
        }
    }
}
