//! The ways in which services read one request path, so that checks can judge what a service will serve.
//!
//! A normalised path keeps `%2F`, backslashes and `;`. nginx decodes `%2F` to a slash, Windows servers and URL parsers
//! take a backslash for one, and servlet containers remove `;parameters` from each segment. Dot segments that only such
//! a reading reveals are resolved before routing, so that routes, plugins and the service get the same path. Other
//! encoded slashes are data for many APIs and are forwarded; a check that opens access must hold for all their readings.

use std::borrow::Cow;

use percent_encoding::percent_decode;

use crate::syntax::path::{normalise, resolve};

/// An encoded slash in a normalised path.
const ENCODED_SLASH: &[u8] = b"%2F";

/// Returns the path that is routed, shown to plugins and forwarded: the normalised path, without dot segments in any
/// reading. `sent` is the path as sent, without the query.
#[inline]
pub fn request_path(sent: &[u8]) -> Cow<'_, [u8]> {
    let path = normalise(sent);
    if has_one_reading(sent) || !segments(&path).any(|segment| dots(segment).is_some()) {
        return path;
    }
    let segments: Vec<_> = segments(&path).map(|segment| dots(segment).unwrap_or(segment)).collect();
    Cow::Owned(resolve(&segments.join(&b'/')))
}

/// Returns a path as nginx reads it: decoded, and then with dot segments resolved and repeated slashes merged.
pub fn decoded_path(path: &[u8]) -> Vec<u8> {
    resolve(&Cow::from(percent_decode(path)))
}

/// Returns the readings of a [`request_path`] that differ from it; none for most paths.
#[inline]
pub fn other_readings(path: &[u8]) -> Vec<Vec<u8>> {
    if has_one_reading(path) { Vec::new() } else { differing_readings(path) }
}

/// Removes a first segment that is `.` or `..` in any reading. One appears when a route's prefix is removed from
/// within a segment: `/api../x` without `/api` is `../x`.
#[inline]
pub fn without_dot_segment(rest: &[u8]) -> &[u8] {
    if !matches!(rest, [b'.' | b'%' | b'\t' | b'\n' | b'\r', ..]) {
        return rest;
    }
    let (first, after) = split_segment(rest);
    if dots(first).is_some() { after.unwrap_or_default() } else { rest }
}

/// Reads eight bytes at a time. On paths of usual length, `memchr3` takes three times the instructions.
#[inline]
pub(crate) fn has_one_reading(path: &[u8]) -> bool {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    let is_plain = |word: &[u8; 8]| {
        let zeros = |byte: u8| {
            let difference = u64::from_ne_bytes(*word) ^ (u64::from(byte) * EACH_BYTE);
            difference.wrapping_sub(EACH_BYTE) & !difference
        };
        (zeros(b'%') | zeros(b'\\') | zeros(b';')) & (0x80 * EACH_BYTE) == 0
    };
    match path.last_chunk() {
        Some(end) => is_plain(end) && path.as_chunks().0.iter().all(is_plain),
        None => !path.iter().any(|byte| matches!(byte, b'%' | b'\\' | b';')),
    }
}

#[cold]
fn differing_readings(path: &[u8]) -> Vec<Vec<u8>> {
    let names: Vec<_> = segments(path).map(without_parameters).collect();
    let mut readings = vec![decoded_path(path), decoded_path(&names.join(&b'/'))];
    readings.dedup();
    readings.retain(|reading| reading != path);
    readings
}

/// Splits a normalised path at slashes, encoded slashes and backslashes.
fn segments(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let splits = std::iter::successors(Some(split_segment(path)), |(_, after)| after.map(split_segment));
    splits.map(|(segment, _)| segment)
}

/// Returns the first segment, and the text after its separator if it has one.
fn split_segment(path: &[u8]) -> (&[u8], Option<&[u8]>) {
    let split_at = |at: usize| {
        let separators: [&[u8]; 3] = [b"/", b"\\", ENCODED_SLASH];
        let after = separators.into_iter().find_map(|separator| path[at..].strip_prefix(separator))?;
        Some((&path[..at], Some(after)))
    };
    (0..path.len()).find_map(split_at).unwrap_or((path, None))
}

/// Returns `.` or `..` if the segment is one of them, with or without parameters. A URL parser that gets the decoded path
/// also takes `%2e` for a dot, and skips tabs and line breaks.
fn dots(segment: &[u8]) -> Option<&'static [u8]> {
    let mut rest = without_parameters(segment);
    let mut count = 0;
    loop {
        rest = match rest {
            [b'.', after @ ..] | [b'%', b'2', b'5', b'2', b'e' | b'E', after @ ..] => {
                count += 1;
                after
            }
            [b'\t' | b'\n' | b'\r', after @ ..] => after,
            [] if count > 0 => return b"..".get(..count),
            _ => return None,
        };
    }
}

fn without_parameters(segment: &[u8]) -> &[u8] {
    &segment[..memchr::memchr(b';', segment).unwrap_or(segment.len())]
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn each_delimiter_is_found_at_each_position() {
        for len in 1..20 {
            for (at, byte) in (0..len).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut path = vec![b'/'; len];
                path[at] = byte;
                assert_eq!(has_one_reading(&path), !b"%\\;".contains(&byte), "{path:?}");
            }
        }
    }

    #[test]
    fn dot_segments_of_any_reading_are_resolved() {
        for (sent, expected) in [
            ("/pub/..%2fadm", "/adm"),
            ("/pub%2F%2e%2E%2Fadm", "/adm"),
            ("/pub/..\\adm", "/adm"),
            ("/pub/.%2e%5cadm/a%2Fb", "/adm/a/b"),
            ("/pub/..;a=b/adm;c", "/adm;c"),
            ("/.%2Fadm", "/adm"),
            ("/pub/%252e%252E/adm", "/adm"),
            ("/pub/.%09./adm", "/adm"),
            ("/pub/a%2F..", "/pub/"),
            ("/..\\..\\adm", "/adm"),
            ("/projects/a%2fb/c\\d;e", "/projects/a%2Fb/c\\d;e"),
            ("/queues/%2F/a", "/queues/%2F/a"),
            ("/a/..%252Fb", "/a/..%252Fb"),
            ("/a/...%2F.b", "/a/...%2F.b"),
        ] {
            assert_eq!(request_path(sent.as_bytes()), expected.as_bytes(), "{sent}");
        }
    }

    #[test]
    fn readings_differ_by_encodings_backslashes_and_parameters() {
        let check = |path: &str, expected: &[&str]| {
            let expected: Vec<_> = expected.iter().map(|reading| reading.as_bytes()).collect();
            assert_eq!(other_readings(path.as_bytes()), expected, "{path}");
        };
        check("/a/b.c", &[]);
        check("/a/%2F/b", &["/a/b"]);
        check("/users%3Adelete", &["/users:delete"]);
        check("/a\\b;c", &["/a/b"]);
        check("/a%2Fb;c.css", &["/a/b;c.css", "/a/b"]);
    }

    #[test]
    fn the_rest_of_a_split_segment_leads_nowhere() {
        for (rest, expected) in
            [("..", ""), ("../a", "a"), ("..%2Fa", "a"), (".\\a", "a"), ("..;b/a", "a"), (".a", ".a")]
        {
            assert_eq!(without_dot_segment(rest.as_bytes()), expected.as_bytes(), "{rest}");
        }
    }
}
