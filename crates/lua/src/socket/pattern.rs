//! What code reads from a socket, and where that ends in the received bytes.

use bytes::{Buf, BytesMut};
use memchr::{memchr, memmem};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReadPattern {
    /// Up to a line feed, without it and without carriage returns.
    Line,
    /// Up to the end of the stream.
    All,
    Exactly(usize),
    /// Whatever has arrived, up to this length.
    Any(usize),
    /// Up to a delimiter, in pieces of at most `piece_max` bytes.
    Until {
        delimiter: Vec<u8>,
        is_inclusive: bool,
        piece_max: usize,
    },
}

/// Bytes that a pattern has matched.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Received {
    pub(super) bytes: BytesMut,
    /// Whether further pieces follow before the delimiter.
    pub(super) is_piece: bool,
}

impl ReadPattern {
    /// Removes the match from the beginning of `buffer`; `None` if it needs more bytes. `searched` is the length that
    /// `buffer` had at the last attempt, so that a long search takes linear time.
    pub(super) fn take(&self, buffer: &mut BytesMut, searched: usize) -> Option<Received> {
        let whole = |bytes| Some(Received { bytes, is_piece: false });
        match self {
            Self::Line => {
                let mut line = buffer.split_to(searched + memchr(b'\n', &buffer[searched..])?);
                buffer.advance(1);
                line.truncate(line.len() - usize::from(line.ends_with(b"\r")));
                whole(if line.contains(&b'\r') { line.iter().filter(|byte| **byte != b'\r').collect() } else { line })
            }
            Self::Exactly(len) if buffer.len() >= *len => whole(buffer.split_to(*len)),
            Self::Any(len) if !buffer.is_empty() => whole(buffer.split_to(buffer.len().min(*len))),
            Self::All | Self::Exactly(_) | Self::Any(_) => None,
            Self::Until { delimiter, is_inclusive, piece_max } => {
                let from = searched.saturating_sub(delimiter.len());
                let end = buffer.len().min(piece_max.saturating_add(delimiter.len()));
                match memmem::find(&buffer[from..end], delimiter) {
                    Some(at) => {
                        let mut bytes = buffer.split_to(from + at + delimiter.len());
                        bytes.truncate(if *is_inclusive { bytes.len() } else { from + at });
                        whole(bytes)
                    }
                    None if end.saturating_sub(delimiter.len()) < *piece_max => None,
                    None => Some(Received { bytes: buffer.split_to(*piece_max), is_piece: true }),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the matches in a stream that arrives in pieces of `step` bytes.
    fn matches(pattern: &ReadPattern, stream: &str, step: usize) -> Vec<String> {
        let (mut buffer, mut found) = (BytesMut::new(), Vec::new());
        for piece in stream.as_bytes().chunks(step) {
            let mut searched = buffer.len();
            buffer.extend_from_slice(piece);
            while let Some(received) = pattern.take(&mut buffer, std::mem::take(&mut searched)) {
                found.push(
                    String::from_utf8_lossy(&received.bytes).into_owned() + ["", "+"][usize::from(received.is_piece)],
                );
            }
        }
        found
    }

    fn until(is_inclusive: bool, piece_max: usize) -> ReadPattern {
        ReadPattern::Until { delimiter: b"--a".to_vec(), is_inclusive, piece_max }
    }

    #[test]
    fn patterns_end_where_openresty_ends_them() {
        assert_eq!(matches(&ReadPattern::Line, "a\r\n\nb\rc\nd", 99), ["a", "", "bc"]);
        assert_eq!(matches(&ReadPattern::Exactly(2), "abcde", 99), ["ab", "cd"]);
        assert_eq!(matches(&ReadPattern::Any(2), "abcde", 3), ["ab", "c", "de"]);
        assert_eq!(matches(&until(false, usize::MAX), "x---ay--a-", 99), ["x-", "y"]);
        assert_eq!(matches(&until(true, usize::MAX), "x--a", 99), ["x--a"]);
        assert_eq!(matches(&until(false, 2), "12345--a12--a", 99), ["12+", "34+", "5", "12"]);
    }

    proptest! {
        #[test]
        fn matches_do_not_depend_on_how_the_bytes_arrive(stream in "[-a\r\n]{0,40}", step in 1..5_usize) {
            for pattern in [ReadPattern::Line, until(false, usize::MAX), until(true, 3), until(false, 1)] {
                prop_assert_eq!(matches(&pattern, &stream, step), matches(&pattern, &stream, 99));
            }
        }
    }
}
