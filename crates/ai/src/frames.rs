//! Splits a response body into frames, wherever reads divide it: server-sent events, JSON documents, or the binary
//! events of AWS.

use std::borrow::Cow;

/// Maximum length of a frame in bytes. One event can contain a whole answer with images.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// Capacity in bytes that the buffer keeps between frames.
const KEPT_BYTES_MAX: usize = 4 << 10;

/// One event or document.
pub(crate) struct StreamFrame<'a> {
    /// The bytes since the previous frame. Together they are the whole body.
    pub raw: &'a [u8],
    /// The type of an event of AWS; otherwise empty.
    pub name: &'a str,
    /// The JSON text or other payload; empty for a comment.
    pub data: Cow<'a, [u8]>,
}

pub(crate) struct FrameReader {
    syntax: Syntax,
    /// The beginning of a frame.
    buffer: Vec<u8>,
    /// Number of bytes of the current frame in which its end was not found.
    scanned: usize,
}

enum Syntax {
    ServerSent,
    /// Objects in a list, on lines of their own, or a single one.
    Documents {
        depth: usize,
        in_string: bool,
        is_escaped: bool,
    },
    Aws,
}

impl FrameReader {
    /// Returns the reader for a `Content-Type` that stands for a stream of events.
    pub(crate) fn for_events(content_type: &[u8]) -> Option<Self> {
        let is = |name: &str| content_type.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
        let syntax = match is("text/event-stream") {
            true => Syntax::ServerSent,
            false => is("application/vnd.amazon.eventstream").then_some(Syntax::Aws)?,
        };
        Some(Self { syntax, buffer: Vec::new(), scanned: 0 })
    }

    pub(crate) fn for_documents() -> Self {
        let syntax = Syntax::Documents { depth: 0, in_string: false, is_escaped: false };
        Self { syntax, buffer: Vec::new(), scanned: 0 }
    }

    /// Calls `each` with the frames that `chunk` completes, and after the last chunk with the rest.
    pub(crate) fn read(
        &mut self,
        chunk: &[u8],
        is_last: bool,
        mut each: impl FnMut(StreamFrame<'_>),
    ) -> Result<(), &'static str> {
        self.buffer.extend_from_slice(chunk);
        let mut start = 0;
        while let Some(length) = self.syntax.frame_length(&self.buffer[start..], self.scanned)? {
            each(self.syntax.frame(&self.buffer[start..start + length])?);
            (start, self.scanned) = (start + length, 0);
        }
        self.buffer.drain(..start);
        self.scanned = self.buffer.len();
        if self.buffer.len() > FRAME_BYTES_MAX {
            return Err("an event of the provider is longer than 16 MiB");
        }
        if is_last && !self.buffer.is_empty() {
            let raw = &self.buffer;
            each(StreamFrame {
                raw,
                name: "",
                data: matches!(self.syntax, Syntax::ServerSent).then(|| data(raw)).unwrap_or_default(),
            });
        }
        if self.buffer.is_empty() {
            self.buffer.shrink_to(KEPT_BYTES_MAX);
        }
        Ok(())
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.capacity()
    }
}

impl Syntax {
    /// Returns the length of the frame at the start of `bytes`, whose first `scanned` bytes do not contain its end.
    fn frame_length(&mut self, bytes: &[u8], scanned: usize) -> Result<Option<usize>, &'static str> {
        match self {
            Self::ServerSent => {
                let ends = memchr::memchr_iter(b'\n', &bytes[scanned..]).map(|at| scanned + at + 1);
                let is_empty_line =
                    |end: &usize| bytes[..*end].ends_with(b"\n\n") || bytes[..*end].ends_with(b"\n\r\n");
                Ok(ends.into_iter().find(is_empty_line))
            }
            Self::Documents { depth, in_string, is_escaped } => {
                let ends_document = |byte: &u8| {
                    match (*in_string, std::mem::take(is_escaped), byte) {
                        (true, false, b'\\') => *is_escaped = true,
                        (_, false, b'"') => *in_string = !*in_string,
                        (false, _, b'{') => *depth += 1,
                        (false, _, b'}') if *depth > 0 => {
                            *depth -= 1;
                            return *depth == 0;
                        }
                        _ => {}
                    }
                    false
                };
                Ok(bytes[scanned..].iter().position(ends_document).map(|at| scanned + at + 1))
            }
            Self::Aws => match bytes.first_chunk::<12>() {
                None => Ok(None),
                Some(prelude) if !has_checksum(prelude) || number(prelude) < 16 => Err(CORRUPT),
                Some(prelude) => Ok(Some(number(prelude)).filter(|length| *length <= bytes.len())),
            },
        }
    }

    fn frame<'a>(&self, raw: &'a [u8]) -> Result<StreamFrame<'a>, &'static str> {
        let (name, data) = match self {
            Self::ServerSent => ("", data(raw)),
            Self::Documents { .. } => ("", raw[memchr::memchr(b'{', raw).unwrap_or(0)..].into()),
            Self::Aws => {
                let content = raw.get(12..raw.len() - 4).filter(|_| has_checksum(raw));
                let (headers, payload) =
                    content.and_then(|it| it.split_at_checked(number(&raw[4..]))).ok_or(CORRUPT)?;
                (aws_event_name(headers).unwrap_or_default(), payload.into())
            }
        };
        Ok(StreamFrame { raw, name, data })
    }
}

const CORRUPT: &str = "an event of the provider is corrupt";

/// Returns the `data` of a server-sent event.
fn data(event: &[u8]) -> Cow<'_, [u8]> {
    let lines = event.split(|byte| *byte == b'\n');
    let mut values = lines.filter_map(|line| Some(line.strip_prefix(b"data:")?.trim_ascii()));
    let first = Cow::Borrowed(values.next().unwrap_or_default());
    values.fold(first, |mut joined, value| {
        joined.to_mut().extend([b"\n", value].concat());
        joined
    })
}

/// Returns the big-endian number in the first four bytes.
fn number(bytes: &[u8]) -> usize {
    bytes.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes) as usize)
}

/// Whether the last four bytes are the CRC-32 of the others.
fn has_checksum(bytes: &[u8]) -> bool {
    bytes.split_last_chunk().is_some_and(|(content, sum)| {
        let mut crc = flate2::Crc::new();
        crc.update(content);
        crc.sum() == u32::from_be_bytes(*sum)
    })
}

/// Returns the type of an event or exception from the headers of its frame.
fn aws_event_name(mut headers: &[u8]) -> Option<&str> {
    loop {
        let (length, rest) = headers.split_first()?;
        let (name, rest) = rest.split_at_checked(usize::from(*length))?;
        let (length, rest) = match rest.split_first()? {
            (6 | 7, [high, low, rest @ ..]) => (usize::from(u16::from_be_bytes([*high, *low])), rest),
            // Booleans, numbers of one to eight bytes, a time and a UUID.
            (kind, rest) => (*[0, 0, 1, 2, 4, 8, 0, 0, 8, 16].get(usize::from(*kind))?, rest),
        };
        let value;
        (value, headers) = rest.split_at_checked(length)?;
        if matches!(name, b":event-type" | b":exception-type") {
            return str::from_utf8(value).ok();
        }
    }
}

/// Appends a server-sent event. `name` may be empty, and `data` has no line break.
pub(crate) fn write_event(name: &str, data: impl std::fmt::Display, out: &mut Vec<u8>) {
    use std::io::Write;

    if !name.is_empty() {
        let _ = writeln!(out, "event: {name}");
    }
    let _ = write!(out, "data: {data}\n\n");
}
