//! The standard header names that the proxy looks for in every response.
//!
//! The compiler seldom evaluates `HeaderName::as_str`, even for a constant. With these names it knows the text, and
//! precomputes the Bloom filter bit and the comparison.

use http::header::{self, HeaderName};

/// A header name whose text is a constant.
#[derive(Clone, Copy, Debug)]
pub struct HotName {
    pub(super) lower: &'static str,
    /// Returns the key for a `HeaderMap`. A `HeaderName` as a field would keep this type from being `Copy`.
    pub(super) header: fn() -> HeaderName,
}

impl HotName {
    pub const CONNECTION: Self = Self { lower: "connection", header: || header::CONNECTION };
    pub const CONTENT_ENCODING: Self = Self { lower: "content-encoding", header: || header::CONTENT_ENCODING };
    pub(super) const CONTENT_LENGTH: Self = Self { lower: "content-length", header: || header::CONTENT_LENGTH };
    pub const CONTENT_TYPE: Self = Self { lower: "content-type", header: || header::CONTENT_TYPE };
    pub const DATE: Self = Self { lower: "date", header: || header::DATE };
    pub const SERVER: Self = Self { lower: "server", header: || header::SERVER };
    pub(super) const TRANSFER_ENCODING: Self =
        Self { lower: "transfer-encoding", header: || header::TRANSFER_ENCODING };
    pub const VIA: Self = Self { lower: "via", header: || header::VIA };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_text_is_that_of_its_header() {
        for name in [
            HotName::CONNECTION,
            HotName::CONTENT_ENCODING,
            HotName::CONTENT_LENGTH,
            HotName::CONTENT_TYPE,
            HotName::DATE,
            HotName::SERVER,
            HotName::TRANSFER_ENCODING,
            HotName::VIA,
        ] {
            assert_eq!((name.header)().as_str(), name.lower);
        }
    }
}
