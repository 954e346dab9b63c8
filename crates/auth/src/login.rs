//! User name and password as in the authentication scheme `Basic` (RFC 7617).

use smallvec::SmallVec;
use tidegate_plugin_kit::decode::lenient_base64::{self, STANDARD};

/// A user name, which is not empty, and a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// `USER:PASSWORD`. Up to 128 bytes are stored inline.
    text: SmallVec<[u8; 128]>,
    /// Position of the first colon in `text`, which ends the user name.
    colon: usize,
}

impl Login {
    /// Parses the header value `Basic BASE64`. Returns `None` if it has another form or an empty user name.
    pub fn parse_basic(value: &[u8]) -> Option<Self> {
        Self::decode(strip_scheme(value, "Basic")?.trim_ascii())
    }

    /// Decodes `USER:PASSWORD` from base64. Returns `None` if it has another form or an empty user name.
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        // The decoder ignores text after the padding, which a service might read.
        if encoded.iter().skip_while(|byte| **byte != b'=').any(|byte| *byte != b'=') {
            return None;
        }
        let text: SmallVec<[u8; 128]> = lenient_base64::decode(&STANDARD, encoded)?;
        let colon = text.iter().position(|byte| *byte == b':').filter(|colon| *colon > 0)?;
        str::from_utf8(&text[..colon]).is_ok().then_some(Self { text, colon })
    }

    pub fn user(&self) -> &str {
        str::from_utf8(&self.text[..self.colon]).unwrap_or_default()
    }

    /// Returns the password, which may contain colons.
    pub fn password(&self) -> &[u8] {
        &self.text[self.colon + 1..]
    }
}

/// Returns the rest of an `Authorization` value that begins with this scheme, in any letter case (RFC 9110 §11.1).
pub(crate) fn strip_scheme<'v>(value: &'v [u8], scheme: &str) -> Option<&'v [u8]> {
    let (found, rest) = value.split_at_checked(scheme.len())?;
    found.eq_ignore_ascii_case(scheme.as_bytes()).then_some(rest)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_first_colon_ends_the_user_name() {
        let check = |value: &str, expected: Option<(&str, &[u8])>| {
            let login = Login::parse_basic(value.as_bytes());
            assert_eq!(login.as_ref().map(|login| (login.user(), login.password())), expected, "{value}");
        };
        check("Basic YTpiOmM=", Some(("a", b"b:c")));
        check("basicYTo", Some(("a", b"")));
        check("Basic  YTo= ", Some(("a", b"")));
        check("Basic YTo=, Basic Yjo=", None);
        check("Basic Og==", None);
        check("Basic YQ==", None);
        check("Basic /zph", None);
        check("Basic", None);
        check("BASIC YTo=", Some(("a", b"")));
        check("Bearer YTo=", None);
    }
}
