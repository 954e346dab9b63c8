//! The charset that the proxy adds to text responses without one: the setting `nginx_http_charset`.

use http::HeaderValue;
use tidegate_core::http1::is_token;
use tidegate_core::plugin::values::utf8_value::utf8_value;

/// The media types that get a charset.
pub(crate) const TEXT_TYPES: [&str; 5] =
    ["text/html", "text/xml", "text/plain", "application/javascript", "application/rss+xml"];

/// The charset that text responses get, if any. The default is UTF-8.
#[derive(Clone, Debug)]
pub struct ResponseCharset(Option<[HeaderValue; TEXT_TYPES.len()]>);

impl ResponseCharset {
    /// Parses `off` or the name of a charset. Returns `None` for other texts, such as a variable of nginx.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "off" => Some(Self(None)),
            _ if text.is_empty() || text.contains('$') || !text.bytes().all(is_token) => None,
            _ => Some(Self::named(text)),
        }
    }

    fn named(charset: &str) -> Self {
        let with_charset = |media_type| {
            utf8_value(format!("{media_type}; charset={charset}")).unwrap_or(HeaderValue::from_static(media_type))
        };
        Self(Some(TEXT_TYPES.map(with_charset)))
    }

    /// Returns each of `TEXT_TYPES` with the charset; `None` if responses get no charset.
    #[inline]
    pub(crate) fn content_types(&self) -> Option<&[HeaderValue; TEXT_TYPES.len()]> {
        self.0.as_ref()
    }
}

impl Default for ResponseCharset {
    fn default() -> Self {
        Self::named("UTF-8")
    }
}
