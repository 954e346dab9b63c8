//! The two JSON forms of messages, and how a request chooses one.

use http::HeaderValue;
use http::header::{ACCEPT, CONTENT_TYPE};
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
    /// Returns the dialect that a request for plain JSON asks for.
    pub(crate) fn of(exchange: &Exchange<'_>) -> Self {
        if names_type(exchange, STANDARD_TYPE) { Self::Standard } else { Self::Kong }
    }

    /// Returns the dialect of JSON in the frames of gRPC-Web, whose libraries know only the standard one.
    pub(crate) fn of_frames(exchange: &Exchange<'_>) -> Self {
        if names_type(exchange, "application/json") { Self::of(exchange) } else { Self::Standard }
    }

    pub(crate) fn content_type(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Kong => "application/json",
            Self::Standard => STANDARD_TYPE,
        })
    }
}

/// Returns the media types in a header, in lower case and without their parameters.
pub(crate) fn media_types(value: &HeaderValue) -> impl Iterator<Item = String> {
    let types = value.as_bytes().split(|byte| *byte == b',').filter_map(|item| item.split(|byte| *byte == b';').next());
    types.map(|name| String::from_utf8_lossy(name.trim_ascii()).to_ascii_lowercase())
}

/// Whether `Content-Type` or `Accept` of the request has a media type.
fn names_type(exchange: &Exchange<'_>, wanted: &str) -> bool {
    [CONTENT_TYPE, ACCEPT].iter().any(|name| exchange.header_values(name).flat_map(media_types).any(|it| it == wanted))
}
