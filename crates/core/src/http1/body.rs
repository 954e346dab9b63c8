//! Decodes message bodies in place.
//!
//! The decoder copies no data. It returns the positions of the data in the read buffer, and skips the chunk framing
//! between them.

use http::HeaderMap;
use smallvec::SmallVec;

use crate::http1::FIELDS_MAX;
use crate::http1::chunked::{Chunk, ChunkReader};
use crate::http1::field_list::FieldList;
use crate::http1::framing::Framing;

/// Maximum number of segments that are decoded before the caller consumes them. Further bytes stay undecoded in the
/// buffer.
pub const SEGMENTS_MAX: usize = 16;

/// Data of a body as consecutive slices.
pub type Slices<'a> = SmallVec<[&'a [u8]; SEGMENTS_MAX]>;

/// Positions of a body's data in a buffer: start and length of each segment.
pub type Segments = SmallVec<[(u32, u32); SEGMENTS_MAX]>;

/// Appends the slices of `buffer` at the positions `segments`.
#[inline]
pub fn slices_at<'a>(segments: &Segments, buffer: &'a [u8], into: &mut Slices<'a>) {
    for (start, length) in segments {
        into.push(buffer.get(*start as usize..(*start + *length) as usize).unwrap_or_default());
    }
}

/// Decoder of one message body. The caller's buffer always starts with the first byte that was not consumed.
#[derive(Debug, Default)]
pub struct BodyDecoder {
    pub(crate) rest: Remaining,
    /// Decoded data that was not consumed: start in the buffer, and length.
    segments: Segments,
    /// Number of bytes of the buffer that were decoded, including framing.
    decoded: usize,
    /// Number of bytes in all segments.
    ready: usize,
}

/// Part of the body that is still to be decoded.
#[derive(Debug, Default)]
pub(crate) enum Remaining {
    #[default]
    Nothing,
    Length(u64),
    Chunks(ChunkReader),
    UntilClose,
    /// The last chunk was decoded. These are the trailer field lines, which `take_trailers` has not returned yet.
    Trailers(Box<[u8]>),
}

impl BodyDecoder {
    #[inline]
    pub fn new(framing: Framing) -> Self {
        let rest = match framing {
            Framing::None | Framing::Length(0) => Remaining::Nothing,
            Framing::Length(length) => Remaining::Length(length),
            Framing::Chunked => Remaining::Chunks(ChunkReader::default()),
            Framing::UntilClose => Remaining::UntilClose,
        };
        Self { rest, ..Self::default() }
    }

    /// Decodes the new bytes of the buffer, up to `SEGMENTS_MAX` segments. The error is the reason, for logs.
    pub fn decode(&mut self, buffer: &[u8]) -> Result<(), &'static str> {
        while self.decoded < buffer.len() && self.segments.len() < SEGMENTS_MAX {
            let fresh = &buffer[self.decoded..];
            match &mut self.rest {
                Remaining::Nothing | Remaining::Trailers(_) => return Ok(()),
                Remaining::Length(left) => {
                    let length = fresh.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                    *left -= length as u64;
                    if *left == 0 {
                        self.rest = Remaining::Nothing;
                    }
                    self.push(0, length);
                }
                Remaining::UntilClose => self.push(0, fresh.len()),
                Remaining::Chunks(chunks) => match chunks.next(fresh)? {
                    Chunk::Data { skip, length } => self.push(skip, length),
                    Chunk::Framing => self.decoded = buffer.len(),
                    Chunk::End(length) => {
                        self.rest = match chunks.trailers() {
                            [] => Remaining::Nothing,
                            lines => Remaining::Trailers(lines.into()),
                        };
                        self.decoded += length;
                    }
                },
            }
        }
        Ok(())
    }

    /// Adds a segment, or extends the last one if the data follows it directly.
    fn push(&mut self, skip: usize, length: usize) {
        let start = self.decoded + skip;
        (self.decoded, self.ready) = (start + length, self.ready + length);
        // The casts are lossless: buffers are far smaller than 4 GiB.
        let start = start as u32;
        let length = length as u32;
        match self.segments.last_mut() {
            Some((last, before)) if *last + *before == start => *before += length,
            _ => self.segments.push((start, length)),
        }
    }

    /// Number of bytes of decoded data that were not consumed.
    #[inline]
    pub fn ready(&self) -> usize {
        self.ready
    }

    /// Appends the decoded data to `into`.
    #[inline]
    pub fn slices<'a>(&self, buffer: &'a [u8], into: &mut Slices<'a>) {
        slices_at(&self.segments, buffer, into);
    }

    /// Consumes `length` bytes of data. Returns the number of bytes that the caller must remove from the start of the
    /// buffer.
    #[must_use]
    #[inline]
    pub fn consume(&mut self, length: usize) -> usize {
        if length >= self.ready {
            self.segments.clear();
            self.ready = 0;
            return std::mem::take(&mut self.decoded);
        }
        self.consume_part(length)
    }

    /// As `consume`, for less than all data that is ready.
    fn consume_part(&mut self, length: usize) -> usize {
        let mut left = length as u32;
        self.ready -= left as usize;
        let mut used = 0;
        for (start, length) in &mut self.segments {
            let taken = left.min(*length);
            (*start, *length, left) = (*start + taken, *length - taken, left - taken);
            if *length > 0 {
                break;
            }
            used += 1;
        }
        self.segments.drain(..used);
        // Framing before the next data is removed together with the data before it.
        let dropped = self.segments.first().map_or(self.decoded, |(start, _)| *start as usize);
        self.segments.iter_mut().for_each(|(start, _)| *start -= dropped as u32);
        self.decoded -= dropped;
        dropped
    }

    /// Returns the number of bytes of the buffer that were decoded, including framing.
    #[inline]
    pub fn decoded(&self) -> usize {
        self.decoded
    }

    /// Returns the segments of a completely decoded body, and the number of bytes that the body takes up in the buffer.
    /// Resets both.
    pub fn take_segments(&mut self) -> (Segments, usize) {
        self.ready = 0;
        (std::mem::take(&mut self.segments), std::mem::take(&mut self.decoded))
    }

    /// Whether the whole body was decoded. `ready` bytes of it may not have been consumed yet.
    #[inline]
    pub fn is_decoded(&self) -> bool {
        matches!(self.rest, Remaining::Nothing | Remaining::Trailers(_))
    }

    /// Whether neither data nor trailers follow the data that is ready.
    #[inline]
    pub fn is_last(&self) -> bool {
        matches!(self.rest, Remaining::Nothing)
    }

    /// Whether the whole body was decoded and consumed.
    #[inline]
    pub fn is_ended(&self) -> bool {
        self.ready == 0 && self.is_decoded()
    }

    /// Reports the end of the connection. Fails if the body is incomplete; the error is the reason, for logs.
    pub fn connection_closed(&mut self) -> Result<(), &'static str> {
        match self.rest {
            Remaining::Nothing | Remaining::Trailers(_) => Ok(()),
            Remaining::UntilClose => {
                self.rest = Remaining::Nothing;
                Ok(())
            }
            Remaining::Length(_) | Remaining::Chunks(_) => Err("connection closed in the middle of a body"),
        }
    }

    /// Returns the number of bytes that were not consumed, including those not yet received. `None` if the length is
    /// unknown.
    #[inline]
    pub fn remaining(&self) -> Option<u64> {
        match self.rest {
            Remaining::Nothing | Remaining::Trailers(_) => Some(self.ready as u64),
            Remaining::Length(left) => Some(left + self.ready as u64),
            Remaining::Chunks(_) | Remaining::UntilClose => None,
        }
    }

    /// Returns the trailer fields after the end of the body; a second call returns `None`. Leaves out fields that are
    /// not allowed in trailers. If one line is invalid, all trailers are dropped.
    #[inline]
    pub fn take_trailers(&mut self) -> Option<HeaderMap> {
        match std::mem::replace(&mut self.rest, Remaining::Nothing) {
            Remaining::Trailers(lines) => parse_trailers(&lines),
            _ => None,
        }
    }
}

fn parse_trailers(lines: &[u8]) -> Option<HeaderMap> {
    let mut parsed = vec![httparse::EMPTY_HEADER; FIELDS_MAX];
    let Ok(httparse::Status::Complete((_, parsed))) = httparse::parse_headers(lines, &mut parsed) else {
        return None;
    };
    let mut list = FieldList::default();
    list.read(lines, parsed)?;
    let mut map = list.to_map();
    for name in FORBIDDEN_TRAILERS {
        map.remove(name);
    }
    (!map.is_empty()).then_some(map)
}

/// Fields that are not allowed in trailers, because a recipient needs them before the body: framing, routing,
/// connection and content fields (RFC 9110 §6.5.1).
const FORBIDDEN_TRAILERS: [&str; 10] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Decodes `text`, which arrives in pieces of `size` bytes, and consumes at most `taken` bytes at a time. Returns
    /// the body and the number of bytes after its end.
    fn read(framing: Framing, text: &[u8], size: usize, taken: usize) -> Result<(Vec<u8>, usize), &'static str> {
        let (mut decoder, mut buffer, mut body) = (BodyDecoder::new(framing), Vec::new(), Vec::new());
        let mut pieces = text.chunks(size);
        loop {
            decoder.decode(&buffer)?;
            if decoder.ready() > 0 {
                let mut slices = Slices::new();
                decoder.slices(&buffer, &mut slices);
                let data = slices.concat();
                drop(slices);
                assert_eq!(data.len(), decoder.ready());
                let used = data.len().min(taken);
                body.extend_from_slice(&data[..used]);
                let dropped = decoder.consume(used);
                buffer.drain(..dropped);
                continue;
            }
            let dropped = decoder.consume(0);
            buffer.drain(..dropped);
            if decoder.is_ended() {
                return Ok((body, buffer.len() + pieces.map(<[u8]>::len).sum::<usize>()));
            }
            match pieces.next() {
                Some(piece) => buffer.extend_from_slice(piece),
                None => decoder.connection_closed()?,
            }
        }
    }

    #[test]
    fn decoding_does_not_depend_on_the_size_of_reads_and_consumptions() {
        let mut chunked = b"1\r\na\r\n".repeat(40);
        chunked.extend_from_slice(b"5;x=y\r\nhello\r\n0\r\nT: 1\r\n\r\nGET");
        let expected = [&b"a".repeat(40)[..], b"hello"].concat();
        for size in [1, 2, 3, 7, 64, 1_000] {
            for taken in [1, 2, 5, 100] {
                assert_eq!(read(Framing::Chunked, &chunked, size, taken), Ok((expected.clone(), 3)));
                assert_eq!(read(Framing::Length(5), b"helloGET", size, taken), Ok((b"hello".to_vec(), 3)));
                assert_eq!(read(Framing::UntilClose, b"hello", size, taken), Ok((b"hello".to_vec(), 0)));
                assert_eq!(read(Framing::None, b"GET", size, taken), Ok((Vec::new(), 3)));
                assert!(read(Framing::Length(9), b"hello", size, taken).is_err());
                assert!(read(Framing::Chunked, b"5\r\nhel", size, taken).is_err());
            }
        }
    }

    #[test]
    fn forbidden_trailer_fields_are_left_out() {
        let mut decoder = BodyDecoder::new(Framing::Chunked);
        decoder.decode(b"0\r\nX-Sum: 6\r\nContent-Length: 3\r\nHost: x\r\n\r\n").unwrap();
        let trailers = decoder.take_trailers().unwrap();
        assert_eq!((trailers.len(), &trailers["x-sum"]), (1, &"6".parse().unwrap()));
        assert!(decoder.is_ended() && decoder.take_trailers().is_none());
    }
}
