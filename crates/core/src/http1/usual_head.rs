//! Fast path of the head parser, for heads in the form that nearly all senders write.
//!
//! A head is "usual" if each line ends with CR LF, has exactly one space between its parts, and contains no tab. These
//! functions never reject a head: after `None`, the caller parses the whole head with httparse. The tests below check
//! that both parsers return the same result for a usual head.

use std::ops::Range;

use http::{StatusCode, Version};

use crate::http1::is_token;

const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
const DELETE: u8 = 0x7f;

/// `is_token` for each byte.
static TOKENS: [bool; 256] = {
    let mut tokens = [false; 256];
    let mut byte = 0;
    while byte < tokens.len() {
        tokens[byte] = is_token(byte as u8);
        byte += 1;
    }
    tokens
};

/// `METHOD TARGET HTTP/1.1`.
pub(super) struct RequestLine<'a> {
    pub(super) method: &'a [u8],
    pub(super) target: &'a [u8],
    pub(super) version: Version,
    /// Length in bytes, including the line end.
    pub(super) length: usize,
}

/// `HTTP/1.1 200 OK`.
pub(super) struct StatusLine<'a> {
    pub(super) version: Version,
    pub(super) status: StatusCode,
    pub(super) reason: &'a [u8],
    /// Length in bytes, including the line end.
    pub(super) length: usize,
}

/// Parses the request line at the start of `bytes`. Returns `None` if the line is incomplete or not usual.
#[inline]
pub(super) fn request_line(bytes: &[u8]) -> Option<RequestLine<'_>> {
    let (method, rest) = split_token(bytes)?;
    let rest = rest.strip_prefix(b" ")?;
    let (target, rest) = split_text::<b'!'>(rest)?;
    let (version, rest) = split_version(rest.strip_prefix(b" ")?)?;
    let length = bytes.len() - rest.strip_prefix(b"\r\n")?.len();
    (!target.is_empty()).then_some(RequestLine { method, target, version, length })
}

/// Parses the status line at the start of `bytes`. Returns `None` if the line is incomplete or not usual.
#[inline]
pub(super) fn status_line(bytes: &[u8]) -> Option<StatusLine<'_>> {
    let (version, rest) = split_version(bytes)?;
    let ([b' ', digits @ .., b' '], rest) = rest.split_first_chunk::<5>()? else { return None };
    let (reason, rest) = split_text::<b' '>(rest)?;
    let length = bytes.len() - rest.strip_prefix(b"\r\n")?.len();
    reason.is_ascii().then_some(StatusLine { version, status: StatusCode::from_bytes(digits).ok()?, reason, length })
}

/// Parses the field line that begins at offset `start`, and returns the ranges of its name and its value in `bytes`.
/// CR LF follows the value directly. Returns `None` if the line is incomplete or not usual.
#[inline]
pub(super) fn field_line(bytes: &[u8], start: usize) -> Option<(Range<usize>, Range<usize>)> {
    let (name, rest) = split_token(bytes.get(start..)?)?;
    let (value, rest) = split_text::<b' '>(rest.strip_prefix(b": ")?)?;
    if !rest.starts_with(b"\r\n") || value.first() == Some(&b' ') || value.last() == Some(&b' ') {
        return None;
    }
    let value_start = start + name.len() + ": ".len();
    Some((start..start + name.len(), value_start..value_start + value.len()))
}

#[inline(always)]
fn split_version(bytes: &[u8]) -> Option<(Version, &[u8])> {
    match bytes.split_first_chunk()? {
        (b"HTTP/1.1", rest) => Some((Version::HTTP_11, rest)),
        (b"HTTP/1.0", rest) => Some((Version::HTTP_10, rest)),
        _ => None,
    }
}

/// Splits `bytes` into the leading token and the rest. Returns `None` if the token is empty or reaches the end of `bytes`.
#[inline(always)]
fn split_token(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = bytes.iter().position(|&byte| !TOKENS[usize::from(byte)]).filter(|&length| length > 0)?;
    Some(bytes.split_at(length))
}

/// Splits `bytes` before the first byte that is below `LOWEST` or is `DELETE`. Returns `None` if there is no such byte.
#[inline(always)]
fn split_text<const LOWEST: u8>(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    const WORDS_FIRST: usize = 4;
    let is_end = |byte: u8| (byte < LOWEST) | (byte == DELETE);
    let mut rest = bytes;
    while let Some((word, after)) = rest.split_first_chunk() {
        let word = u64::from_le_bytes(*word);
        let ends = first_below(word, LOWEST) | first_below(word ^ (u64::from(DELETE) * EACH_BYTE), 1);
        if ends != 0 {
            return bytes.split_at_checked(bytes.len() - rest.len() + ends.trailing_zeros() as usize / 8);
        }
        rest = after;
        if bytes.len() - rest.len() == 8 * WORDS_FIRST {
            // The text is long, such as a cookie, so skip blocks of 32 bytes. Not `any`, whose early exit prevents
            // vectorisation.
            let is_inside = |block: &&[u8; 32]| !block.iter().fold(false, |any, &byte| any | is_end(byte));
            rest = &rest[32 * rest.as_chunks().0.iter().take_while(is_inside).count()..];
        }
    }
    bytes.split_at_checked(bytes.len() - rest.len() + rest.iter().position(|&byte| is_end(byte))?)
}

/// Returns a word whose lowest set bit is in the first byte of `word` that is below `limit`, or 0. `limit` is at most 128.
#[inline(always)]
fn first_below(word: u64, limit: u8) -> u64 {
    word.wrapping_sub(u64::from(limit) * EACH_BYTE) & !word & (0x80 * EACH_BYTE)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use httparse::{EMPTY_HEADER, Header, Status};

    use super::*;
    use crate::http1::field_list::FieldList;

    /// Returns a sample head, its prefixes, and all texts that differ from it by one replaced, added or missing byte.
    fn neighbours(first_line: &str) -> impl Iterator<Item = Vec<u8>> {
        let head = format!("{first_line}\r\nHost: a b\r\nEmpty: \r\nlong: {}\r\nZ: 1\r\n\r\n", "v".repeat(105));
        (0..=head.len()).flat_map(move |at| {
            let (before, after) = head.as_bytes().split_at(at);
            let later = after.get(1..).unwrap_or_default();
            let changed = (0..=u8::MAX).flat_map(|byte| [after, later].map(|rest| [before, &[byte], rest].concat()));
            changed.chain([before.to_vec(), [before, later].concat()]).collect::<Vec<_>>()
        })
    }

    fn assert_same_fields(list: &FieldList, expected: &[Header<'_>]) {
        let expected: Vec<_> = expected.iter().map(|field| (field.name.as_bytes(), field.value)).collect();
        assert_eq!(list.lines().map(|line| (line.name, line.value)).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn httparse_reads_every_usual_request_in_the_same_way() {
        let (mut list, mut usual) = (FieldList::default(), 0);
        for text in neighbours("GET /a?b HTTP/1.1") {
            let Some(line) = request_line(&text) else { continue };
            let Some(length) = list.read_usual(&text, line.length) else { continue };
            if str::from_utf8(line.target).is_err() {
                // Such targets are forwarded, but httparse cannot return them.
                continue;
            }
            let mut fields = [EMPTY_HEADER; 8];
            let mut expected = httparse::Request::new(&mut fields);
            assert_eq!(expected.parse(&text), Ok(Status::Complete(length)), "{}", text.escape_ascii());
            assert_eq!(line.method, expected.method.unwrap().as_bytes());
            assert_eq!(line.target, expected.path.unwrap().as_bytes());
            assert_eq!(line.version == Version::HTTP_10, expected.version == Some(0));
            assert_same_fields(&list, expected.headers);
            usual += 1;
        }
        assert!(usual > 40_000, "{usual}");
    }

    #[test]
    fn httparse_reads_every_usual_response_in_the_same_way() {
        let (mut list, mut usual) = (FieldList::default(), 0);
        for text in neighbours("HTTP/1.1 200 O") {
            let Some(line) = status_line(&text) else { continue };
            let Some(length) = list.read_usual(&text, line.length) else { continue };
            let mut fields = [EMPTY_HEADER; 8];
            let mut expected = httparse::Response::new(&mut fields);
            assert_eq!(expected.parse(&text), Ok(Status::Complete(length)), "{}", text.escape_ascii());
            assert_eq!(line.status.as_u16(), expected.code.unwrap());
            assert_eq!(line.reason, expected.reason.unwrap().as_bytes());
            assert_eq!(line.version == Version::HTTP_10, expected.version == Some(0));
            assert_same_fields(&list, expected.headers);
            usual += 1;
        }
        assert!(usual > 40_000, "{usual}");
    }
}
