//! The two JSON forms of messages, and how a request chooses one.

use http::HeaderValue;
use http::header::{ACCEPT, CONTENT_TYPE};
use memchr::memmem;
use tidegate_core::plugin::Exchange;

pub(super) const STANDARD_TYPE: &str = "application/protobuf+json";

/// A mapping between messages and JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonDialect {
    /// What the clients of Kong expect: the field names of the file, 64-bit integers as numbers, bytes as text, and
    /// well-known types except `Timestamp` as ordinary messages.
    Kong,
    /// ProtoJSON, which the protobuf libraries read and write.
    Standard,
}

impl JsonDialect {
    /// Returns the dialect that a request asks for.
    pub(crate) fn of(exchange: &Exchange<'_>) -> Self {
        let is_standard = |value: &HeaderValue| memmem::find(value.as_bytes(), STANDARD_TYPE.as_bytes()).is_some();
        let is_named = [CONTENT_TYPE, ACCEPT].iter().any(|name| exchange.header_values(name).any(is_standard));
        if is_named { Self::Standard } else { Self::Kong }
    }

    pub(crate) fn content_type(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Kong => "application/json",
            Self::Standard => STANDARD_TYPE,
        })
    }
}
