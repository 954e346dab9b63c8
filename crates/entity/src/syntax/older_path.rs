//! Conversion of route paths that were written for Kong before version 3.0.
//!
//! In these versions a path needs no `~` to be a regular expression, and Kong decodes percent-encoded characters
//! itself. The result matches the same requests in the current form.

use crate::syntax::path;

/// Returns the current form of a path. As in Kong, a path is a regular expression if it contains a character that
/// `is_plain` rejects.
pub fn convert(text: &str) -> String {
    let is_regex = !text.chars().all(is_plain);
    let converted = if is_regex { decode_regex(text) } else { path::normalise(text.as_bytes()).into_owned() };
    // Bytes that are not valid text stay percent-encoded.
    let converted = String::from_utf8(converted).unwrap_or_else(|_| text.to_owned());
    if is_regex { format!("~{converted}") } else { converted }
}

/// Whether a character can be part of a path that is not a regular expression.
fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '~' | '/' | '%')
}

/// Decodes the same percent-encoded characters in a regular expression that are decoded in request paths. A decoded
/// character that has a meaning in regular expressions is escaped with a backslash.
fn decode_regex(regex: &str) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(regex.len());
    let mut rest = regex.as_bytes();
    while let Some((&first, tail)) = rest.split_first() {
        let length = if first == b'%' && tail.len() >= 2 { 3 } else { 1 };
        let (unit, tail) = rest.split_at(length);
        rest = tail;
        match *path::decode_unreserved(unit) {
            [byte] if length == 3 && b".^{}|\\".contains(&byte) => decoded.extend([b'\\', byte]),
            ref bytes => decoded.extend_from_slice(bytes),
        }
    }
    decoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_converted_as_in_kong() {
        for (path, expected) in [
            ("/plain", "/plain"),
            ("/b.c", "/b.c"),
            ("/a/\\d+", "~/a/\\d+"),
            ("/v(1|2)/x", "~/v(1|2)/x"),
            ("/q[0-9]", "~/q[0-9]"),
            ("/p+", "~/p+"),
            ("/t~u", "/t~u"),
            ("/ok-._~%2F", "/ok-._~%2F"),
            ("/x%20y", "/x y"),
            ("/a//b/../c", "/a/c"),
            ("/%41%2fb", "/A%2Fb"),
            ("~/already$", "~~/already$"),
            ("/x%20y$", "~/x y$"),
            ("/x%2Ey%2f%7C$", "~/x\\.y%2F\\|$"),
            ("/%FF", "/%FF"),
            ("/a$%", "~/a$%"),
            ("/caf%C3%A9", "/café"),
        ] {
            assert_eq!(convert(path), expected, "{path}");
        }
    }
}
