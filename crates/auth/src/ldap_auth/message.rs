//! The LDAP messages (RFC 4511) that a login needs: bind and StartTLS. They are encoded in BER as elements of tag,
//! length and content.

use std::fmt;

// The tags of the elements.
const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const ENUMERATED: u8 = 0x0a;
const BIND_REQUEST: u8 = 0x60;
const BIND_RESPONSE: u8 = 0x61;
const EXTENDED_REQUEST: u8 = 0x77;
const EXTENDED_RESPONSE: u8 = 0x78;
/// Context-specific tag 0: the password in a bind request, and the operation's identifier in an extended request.
const CONTEXT_0: u8 = 0x80;

/// Object identifier of StartTLS (RFC 4511 §4.14).
const START_TLS: &[u8] = b"1.3.6.1.4.1.1466.20037";

/// Result code of a successful operation.
pub(super) const SUCCESS: u32 = 0;
/// Result code for a wrong password or an unknown user.
pub(super) const INVALID_CREDENTIALS: u32 = 49;

/// Maximum number of bytes of a diagnostic message that the log shows.
const DIAGNOSTIC_BYTES_MAX: usize = 500;

/// The result of an operation.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LdapResult<'a> {
    pub(super) code: u32,
    /// The server's explanation; often empty.
    diagnostic: &'a [u8],
}

impl LdapResult<'_> {
    /// Whether the server could not process the request, so that the result is unrelated to its content.
    pub(super) fn is_server_failure(&self) -> bool {
        matches!(self.code, 1..=3 | 11 | 51 | 52 | 80)
    }
}

/// Formats the code with its name in RFC 4511, and the diagnostic message.
impl fmt::Display for LdapResult<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.code {
            1 => "operationsError",
            2 => "protocolError",
            3 => "timeLimitExceeded",
            7 => "authMethodNotSupported",
            8 => "strongerAuthRequired",
            10 => "referral",
            11 => "adminLimitExceeded",
            13 => "confidentialityRequired",
            19 => "constraintViolation",
            32 => "noSuchObject",
            34 => "invalidDNSyntax",
            48 => "inappropriateAuthentication",
            INVALID_CREDENTIALS => "invalidCredentials",
            50 => "insufficientAccessRights",
            51 => "busy",
            52 => "unavailable",
            53 => "unwillingToPerform",
            _ => "other",
        };
        write!(f, "result code {} ({name})", self.code)?;
        match &self.diagnostic[..self.diagnostic.len().min(DIAGNOSTIC_BYTES_MAX)] {
            [] => Ok(()),
            shown => write!(f, ": {}", String::from_utf8_lossy(shown)),
        }
    }
}

/// Returns a bind request: the login of the user with this distinguished name and password.
pub(super) fn bind(name: &str, password: &[u8]) -> Vec<u8> {
    let version = element(INTEGER, &[3]);
    let name = element(OCTET_STRING, name.as_bytes());
    message(&element(BIND_REQUEST, &[version, name, element(CONTEXT_0, password)].concat()))
}

/// Returns the request to switch the connection to TLS.
pub(super) fn start_tls() -> Vec<u8> {
    message(&element(EXTENDED_REQUEST, &element(CONTEXT_0, START_TLS)))
}

/// Returns the length in bytes of the message that begins with `received`, or `None` if more bytes are needed to
/// determine it.
pub(super) fn message_len(received: &[u8]) -> Option<usize> {
    let (header_len, content_len) = length(received)?;
    Some(header_len.saturating_add(content_len))
}

/// Returns the result in a response to `bind`; `None` for any other message.
pub(super) fn bind_result(message: &[u8]) -> Option<LdapResult<'_>> {
    result(message, BIND_RESPONSE)
}

/// Returns the result in a response to `start_tls`; `None` for any other message.
pub(super) fn start_tls_result(message: &[u8]) -> Option<LdapResult<'_>> {
    result(message, EXTENDED_RESPONSE)
}

/// Escapes a value for use in a distinguished name (RFC 4514 §2.4). Without the escapes, a user name such as
/// `a,ou=admins` would select an entry of another part of the directory.
pub(super) fn escape(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    let last = value.chars().count().saturating_sub(1);
    for (position, character) in value.chars().enumerate() {
        match character {
            '\0' => escaped.push_str("\\00"),
            ',' | '+' | '"' | '\\' | '<' | '>' | ';' | '=' => escaped.extend(['\\', character]),
            '#' if position == 0 => escaped.push_str("\\#"),
            ' ' if position == 0 || position == last => escaped.push_str("\\ "),
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Returns a message with the id 1. A connection has one request at a time, so all ids may be equal.
fn message(operation: &[u8]) -> Vec<u8> {
    element(SEQUENCE, &[&element(INTEGER, &[1]), operation].concat())
}

/// Encodes an element. The content's length is one byte if it is less than 128, otherwise 0x84 and four bytes.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut element = vec![tag];
    match u8::try_from(content.len()) {
        Ok(short) if short < 0x80 => element.push(short),
        _ => {
            element.push(0x84);
            element.extend(u32::try_from(content.len()).unwrap_or(u32::MAX).to_be_bytes());
        }
    }
    element.extend(content);
    element
}

/// Returns the result of a message whose operation has the tag `response`; `None` for any other message.
fn result(message: &[u8], response: u8) -> Option<LdapResult<'_>> {
    let (message, _) = content(message, SEQUENCE)?;
    let (_, operation) = content(message, INTEGER)?;
    let (result, _) = content(operation, response)?;
    let (code, rest) = content(result, ENUMERATED).filter(|(code, _)| (1..=4).contains(&code.len()))?;
    // The matched name precedes the diagnostic message.
    let diagnostic = content(rest, OCTET_STRING).and_then(|(_, rest)| content(rest, OCTET_STRING));
    Some(LdapResult {
        code: code.iter().fold(0, |code, byte| (code << 8) | u32::from(*byte)),
        diagnostic: diagnostic.unwrap_or_default().0,
    })
}

/// Returns the content of the element at the start, which must have this tag, and the bytes after it.
fn content(bytes: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (header_len, content_len) = length(bytes).filter(|_| bytes.first() == Some(&tag))?;
    bytes.get(header_len..)?.split_at_checked(content_len)
}

/// Returns the length in bytes of an element's header, which is its tag and length, and the length of its content.
fn length(bytes: &[u8]) -> Option<(usize, usize)> {
    let short = usize::from(*bytes.get(1)?);
    if short < 0x80 {
        return Some((2, short));
    }
    let long = bytes.get(2..2 + (short & 0x7f))?;
    let len = long.iter().fold(0_usize, |len, byte| len.saturating_mul(256).saturating_add(usize::from(*byte)));
    Some((2 + long.len(), len))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn requests_are_encoded_as_the_standard_says() {
        let expected = b"\x30\x13\x02\x01\x01\x60\x0e\x02\x01\x03\x04\x04cn=a\x80\x03pwd";
        assert_eq!(bind("cn=a", b"pwd"), expected);
        let long = bind("cn=a", &[b'x'; 300]);
        assert_eq!(message_len(&long), Some(long.len()));
        assert!(start_tls().ends_with(START_TLS));
    }

    #[test]
    fn results_are_read_from_responses_of_the_right_type() {
        let response = |tag, code: &[u8]| {
            let parts = [element(ENUMERATED, code), element(OCTET_STRING, b"dc=x"), element(OCTET_STRING, b"later")];
            message(&element(tag, &parts.concat()))
        };
        let code = |tag, code: &[u8]| bind_result(&response(tag, code)).map(|result| result.code);
        assert_eq!(
            [&[0][..], &[49], &[16, 0], &[]].map(|it| code(BIND_RESPONSE, it)),
            [Some(0), Some(49), Some(4096), None]
        );
        assert_eq!((code(EXTENDED_RESPONSE, &[0]), bind_result(b"")), (None, None));
        let refusal = response(EXTENDED_RESPONSE, &[52]);
        assert_eq!(start_tls_result(&refusal).unwrap().to_string(), "result code 52 (unavailable): later");
    }

    #[test]
    fn special_characters_of_user_names_are_escaped() {
        for (name, expected) in [
            ("ann-1", "ann-1"),
            ("a,ou=admins", "a\\,ou\\=admins"),
            ("#a b ", "\\#a b\\ "),
            (" ", "\\ "),
            ("\"<>;+\\\0é", "\\\"\\<\\>\\;\\+\\\\\\00é"),
        ] {
            assert_eq!(escape(name), expected, "{name}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_responses_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let _ = (message_len(&bytes), bind_result(&bytes).map(|it| it.to_string()), start_tls_result(&bytes));
        }
    }
}
