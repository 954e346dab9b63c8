//! Normalisation and percent-encoding of request paths.
//!
//! A normalised path is a byte string, because decoding `%FF` gives a byte that is not valid UTF-8, and such a path
//! must still be routed and forwarded unchanged.
//!
//! Routes are not matched against the path as sent, because `/a/%2e%2e/b` would then bypass a route that protects `/b`.

use std::borrow::Cow;

/// Whether the path has neither a `%` nor a segment that begins with a dot.
fn is_plain(path: &[u8]) -> bool {
    let mut before = b'/';
    path.iter().all(|&byte| {
        let is_plain = byte != b'%' && (byte != b'.' || before != b'/');
        before = byte;
        is_plain
    })
}

/// Whether a request with this path must be answered with status 400: `..` segments lead above the root, or the path
/// has an invalid percent-encoding or an encoded NUL. `path` is the path as sent, without the query.
///
/// As in Kong, `%2f` counts as a slash in this check, although it does not separate segments in routing.
pub fn is_rejected(path: &[u8]) -> bool {
    if is_plain(path) {
        return false;
    }
    let mut depth = 0_usize;
    let mut segment = SegmentType::Empty;
    let mut rest = path;
    while let Some((&first, tail)) = rest.split_first() {
        let (byte, tail) = match first {
            b'%' => match decode(tail) {
                Some(0) | None => return true,
                Some(byte) => (byte, &tail[2..]),
            },
            byte => (byte, tail),
        };
        rest = tail;
        if byte != b'/' {
            segment = segment.push(byte);
            continue;
        }
        match segment.depth_after(depth) {
            Some(deeper) => depth = deeper,
            None => return true,
        }
        segment = SegmentType::Empty;
    }
    segment.depth_after(depth).is_none()
}

/// Returns the normalised path: unreserved characters are percent-decoded, dot segments resolved and repeated slashes
/// merged. `path` is the path without the query. The result is borrowed when the path is already normalised.
#[inline]
pub fn normalise(path: &[u8]) -> Cow<'_, [u8]> {
    let mut before = 0;
    let is_ordinary = |&byte: &u8| {
        !matches!((std::mem::replace(&mut before, byte), byte), (_, b'%') | (0 | b'/', b'.') | (b'/', b'/'))
    };
    if path.iter().all(is_ordinary) || is_normal(path) {
        return Cow::Borrowed(path);
    }
    Cow::Owned(resolve(&decode_unreserved(path)))
}

/// Percent-encodes the characters of a normalised path that are not allowed in a request line. `%` is not encoded,
/// because the encodings that are left in a normalised path must be forwarded unchanged.
pub fn escape(path: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(path) {
        Ok(text) if !needs_escapes(path) => Cow::Borrowed(text),
        _ => {
            let mut escaped = Vec::with_capacity(path.len() + 16);
            escape_into(path, &mut escaped);
            Cow::Owned(String::from_utf8_lossy(&escaped).into_owned())
        }
    }
}

/// Whether [`escape`] changes a path.
#[inline]
pub fn needs_escapes(path: &[u8]) -> bool {
    static IS_SENDABLE: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0;
        while byte < table.len() {
            table[byte] = is_sendable(byte as u8);
            byte += 1;
        }
        table
    };
    !path.iter().all(|&byte| IS_SENDABLE[usize::from(byte)])
}

/// As [`escape`], but appends the result, which is ASCII, to `out`.
pub fn escape_into(path: &[u8], out: &mut Vec<u8>) {
    for &byte in path {
        if is_sendable(byte) {
            out.push(byte);
        } else {
            push_encoded(byte, out);
        }
    }
}

/// Type of a path segment, as far as its bytes have been read.
#[derive(Clone, Copy)]
enum SegmentType {
    Empty,
    Dot,
    DotDot,
    Name,
}

impl SegmentType {
    /// Returns the type after one more byte.
    fn push(self, byte: u8) -> Self {
        match (self, byte) {
            (Self::Empty, b'.') => Self::Dot,
            (Self::Dot, b'.') => Self::DotDot,
            _ => Self::Name,
        }
    }

    /// Returns the number of segments below the root after this segment. `None` when the path leads above the root.
    fn depth_after(self, depth: usize) -> Option<usize> {
        match self {
            Self::Empty | Self::Dot => Some(depth),
            Self::DotDot => depth.checked_sub(1),
            Self::Name => Some(depth + 1),
        }
    }
}

/// Whether [`normalise`] would return the path unchanged.
fn is_normal(path: &[u8]) -> bool {
    let mut rest = path;
    while let Some((&byte, tail)) = rest.split_first() {
        let changes = match byte {
            b'%' => is_changed_by_normalisation(tail),
            b'/' => tail.first() == Some(&b'/') || begins_with_dots(tail),
            _ => false,
        };
        if changes {
            return false;
        }
        rest = tail;
    }
    !begins_with_dots(path)
}

/// Whether normalisation changes the percent-encoding whose digits are at the start of `after_percent`.
fn is_changed_by_normalisation(after_percent: &[u8]) -> bool {
    match decode(after_percent) {
        None => false,
        Some(byte) => !is_reserved(byte) || after_percent[..2].iter().any(u8::is_ascii_lowercase),
    }
}

/// Whether the first segment of `path` is `.` or `..`.
fn begins_with_dots(path: &[u8]) -> bool {
    matches!(path, b"." | b".." | [b'.', b'/', ..] | [b'.', b'.', b'/', ..])
}

/// Decodes percent-encoded characters that are not reserved. Each character is decoded once: `%2541` is unchanged, and
/// so is a `%` without two hexadecimal digits.
pub fn decode_unreserved(path: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(path.len());
    let mut rest = path;
    while let Some((&first, tail)) = rest.split_first() {
        rest = tail;
        let byte = if first == b'%' { decode(tail) } else { None };
        let Some(byte) = byte else {
            decoded.push(first);
            continue;
        };
        rest = &tail[2..];
        if is_reserved(byte) {
            push_encoded(byte, &mut decoded);
        } else {
            decoded.push(byte);
        }
    }
    decoded
}

/// Resolves dot segments and merges repeated slashes. `..` at the root has no effect.
pub(super) fn resolve(path: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(path.len());
    let mut segments = without_leading_dots(path).split(|&byte| byte == b'/');
    out.extend_from_slice(segments.next().unwrap_or_default());
    let mut segments = segments.peekable();
    while let Some(segment) = segments.next() {
        match segment {
            b"" | b"." => {}
            b".." => out.truncate(out.iter().rposition(|&byte| byte == b'/').unwrap_or(0)),
            name => {
                out.push(b'/');
                out.extend_from_slice(name);
                continue;
            }
        }
        if segments.peek().is_none() {
            out.push(b'/');
        }
    }
    out
}

/// Removes the leading dot segments of a path that does not begin with a slash.
fn without_leading_dots(mut path: &[u8]) -> &[u8] {
    while begins_with_dots(path) {
        path = path.iter().position(|&byte| byte == b'/').map_or(&[], |slash| &path[slash + 1..]);
    }
    path
}

/// Returns the byte that the two hexadecimal digits at the start of `digits` encode.
fn decode(digits: &[u8]) -> Option<u8> {
    let high = char::from(*digits.first()?).to_digit(16)?;
    let low = char::from(*digits.get(1)?).to_digit(16)?;
    u8::try_from(high * 16 + low).ok()
}

fn push_encoded(byte: u8, out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    out.extend_from_slice(&[b'%', DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
}

/// Whether a character keeps its percent-encoding in a normalised path: the reserved characters of RFC 3986, and `%`.
const fn is_reserved(byte: u8) -> bool {
    matches!(
        byte,
        b'!' | b'*'
            | b'\''
            | b'('
            | b')'
            | b';'
            | b':'
            | b'@'
            | b'&'
            | b'='
            | b'+'
            | b'$'
            | b','
            | b'/'
            | b'?'
            | b'%'
            | b'#'
            | b'['
            | b']'
    )
}

/// Whether a byte can be part of the path in a request line.
const fn is_sendable(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || is_reserved(byte) || matches!(byte, b'-' | b'_' | b'.' | b'~')
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn normal(path: &str) -> String {
        String::from_utf8_lossy(&normalise(path.as_bytes())).into_owned()
    }

    #[test]
    fn paths_are_normalised_as_in_kong() {
        for (path, expected) in [
            ("", ""),
            ("/", "/"),
            ("/a", "/a"),
            ("/a/", "/a/"),
            ("/.", "/"),
            ("/..", "/"),
            ("/./a", "/a"),
            ("/x/../a", "/a"),
            ("//a", "/a"),
            ("/a//b///c", "/a/b/c"),
            ("/a//", "/a/"),
            ("/a/./b/../c", "/a/c"),
            ("/a/..", "/"),
            ("/a/b/..", "/a/"),
            ("/a/b/.", "/a/b/"),
            ("/a//../b", "/b"),
            ("/../../a", "/a"),
            ("/in/%2e%2E/out", "/out"),
            ("/.well-known", "/.well-known"),
            ("/a/...", "/a/..."),
            ("/a../x", "/a../x"),
            ("/a%20b", "/a b"),
            ("/%41%62c", "/Abc"),
            ("/a%2fb", "/a%2Fb"),
            ("/a%2Fb", "/a%2Fb"),
            ("/x%7Cy", "/x|y"),
            ("/p%2541", "/p%2541"),
            ("/s%3fq", "/s%3Fq"),
            ("/caf%C3%A9", "/café"),
            ("/bad%zz%4", "/bad%zz%4"),
            ("./a", "a"),
            ("..", ""),
            ("../../a/../b", "/b"),
            ("*", "*"),
        ] {
            assert_eq!(normal(path), expected, "{path}");
        }
    }

    #[test]
    fn bytes_that_are_not_utf8_are_forwarded_unchanged() {
        let path = normalise(b"/a%FFb%20c");
        assert_eq!(&*path, b"/a\xFFb c");
        assert_eq!(escape(&path), "/a%FFb%20c");
    }

    #[test]
    fn a_normalised_path_is_borrowed() {
        for path in ["/a/b.c/.well-known/..x", "/a%2Fb%25", "/api../x", "/%zz", "*"] {
            assert!(matches!(normalise(path.as_bytes()), Cow::Borrowed(_)), "{path}");
            assert!(matches!(escape(path.as_bytes()), Cow::Borrowed(_)), "{path}");
        }
    }

    #[test]
    fn paths_above_the_root_and_invalid_encodings_are_rejected() {
        for (path, expected) in [
            ("/", false),
            ("/a/..", false),
            ("/a/../b/../c", false),
            ("/a/..b/...", false),
            ("/..", true),
            ("/../a", true),
            ("/a/../../b", true),
            ("/./..", true),
            ("//..", true),
            ("/%2e%2e/a", true),
            ("/a%2f..%2f..", true),
            ("/a%2fb%2f..%2f..", false),
            ("/a/.%2e/%2E./", true),
            ("/a%00", true),
            ("/a%4", true),
            ("/a%", true),
            ("/a%zz", true),
            ("/a%2541", false),
        ] {
            assert_eq!(is_rejected(path.as_bytes()), expected, "{path}");
        }
    }

    proptest! {
        /// Normalising an accepted path twice gives the same result as normalising it once, also after forwarding.
        #[test]
        fn normalisation_is_idempotent(tail in "([./a]|%2[eEfF5]|%[4-6][0-9a-f]|%[fF][fF]|é){0,12}") {
            let path = format!("/{tail}");
            prop_assume!(!is_rejected(path.as_bytes()));
            let once = normalise(path.as_bytes()).into_owned();
            prop_assert!(once.starts_with(b"/"));
            prop_assert!(is_normal(&once), "{:?}", String::from_utf8_lossy(&once));
            let sent = escape(&once).into_owned();
            prop_assert_eq!(&*normalise(sent.as_bytes()), &once[..]);
            prop_assert!(!is_rejected(sent.as_bytes()));
        }

        #[test]
        fn no_path_causes_a_panic(path in "\\PC*") {
            let _ = is_rejected(path.as_bytes());
            let once = normalise(path.as_bytes());
            let _ = escape(&once);
            if is_normal(path.as_bytes()) {
                prop_assert_eq!(&*once, path.as_bytes());
            }
        }
    }
}
