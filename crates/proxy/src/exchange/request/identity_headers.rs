//! Values of the headers in which the gateway identifies itself: `Server` and `Via`.

use http::Version;
use http::header::HeaderValue;
use tidegate_core::plugin::values::utf8_value::utf8_value;

/// The header values, created once per worker.
pub struct IdentityHeaders {
    /// `Server`, for responses.
    pub server: HeaderValue,
    /// `Via`, for messages that were received by HTTP/1.0, HTTP/1.1 and HTTP/2.
    via: [HeaderValue; 3],
}

impl IdentityHeaders {
    pub fn new() -> Self {
        let value = |prefix: &str| {
            let text = format!("{prefix}tidegate/{}", tidegate_base::version::VERSION);
            utf8_value(text).unwrap_or(HeaderValue::from_static("tidegate"))
        };
        Self { server: value(""), via: [value("1 "), value("1.1 "), value("2 ")] }
    }

    /// Returns `Via` for a message that was received by the given HTTP version.
    pub fn via(&self, version: Version) -> &HeaderValue {
        match version {
            Version::HTTP_10 | Version::HTTP_09 => &self.via[0],
            Version::HTTP_2 => &self.via[2],
            _ => &self.via[1],
        }
    }
}
