//! Header values from text that need not be ASCII, such as the name of a consumer.

use std::borrow::Cow;

use bytes::Bytes;
use http::HeaderValue;
use http::header::InvalidHeaderValue;

/// Returns `text` as a header value in UTF-8. Fails if it has a control character other than a tab.
///
/// Use this instead of `HeaderValue::from_str` and `HeaderValue::try_from`, which reject strings that are not ASCII.
#[inline]
pub fn utf8_value<'a>(text: impl Into<Cow<'a, str>>) -> Result<HeaderValue, InvalidHeaderValue> {
    match text.into() {
        Cow::Borrowed(text) => HeaderValue::from_bytes(text.as_bytes()),
        Cow::Owned(text) => HeaderValue::from_maybe_shared(Bytes::from(text)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn any_text_without_control_characters_is_a_value() {
        assert_eq!(utf8_value("José\t李").unwrap().as_bytes(), "José\t李".as_bytes());
        assert_eq!(utf8_value("José".to_owned()).unwrap().as_bytes(), "José".as_bytes());
        assert!(utf8_value("a\r\nb").is_err() && utf8_value("a\0".to_owned()).is_err());
    }
}
