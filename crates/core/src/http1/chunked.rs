//! Decoder and encoder of the chunked transfer coding (RFC 9112 §7.1).

/// Maximum number of bytes of chunk extensions, blanks and trailers in one body.
const OVERHEAD_BYTES_MAX: u32 = 16 * 1024;
/// Maximum number of hexadecimal digits in a chunk size; 16 digits are 64 bits.
const SIZE_DIGITS_MAX: u32 = 16;

/// Decoder of a chunked body. Accepts input in pieces of any length.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChunkReader {
    state: ChunkState,
    /// While the size line is read: the size so far. Afterwards: the number of bytes of the chunk that are still
    /// missing.
    size: u64,
    /// Number of digits of the current chunk size.
    size_digits: u32,
    /// Number of bytes that count towards `OVERHEAD_BYTES_MAX`.
    overhead: u32,
    /// Trailer field lines with their line ends, and the empty line after them.
    trailers: Vec<u8>,
}

/// Result of decoding one piece of input.
#[derive(Debug, PartialEq, Eq)]
pub enum Chunk {
    /// `skip` bytes of framing, then `length` bytes of data.
    Data { skip: usize, length: usize },
    /// The whole input is framing.
    Framing,
    /// The body ends after this many bytes, all of which are framing.
    End(usize),
}

/// Position within the chunk framing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ChunkState {
    #[default]
    Size,
    /// Blanks between the size and the line end or an extension.
    Blank,
    Extension,
    /// After the CR of the size line.
    SizeEnd,
    Data,
    /// After the data of a chunk, before its CR.
    DataReturn,
    /// After the CR that follows the data of a chunk.
    DataEnd,
    /// At the start of a trailer line.
    Trailer,
    TrailerLine,
    /// After the CR of a trailer line.
    TrailerReturn,
    /// After the CR of the empty line that ends the body.
    TrailerEnd,
    End,
}

impl ChunkReader {
    /// Decodes `bytes`, which follow the input of the last call, up to the end of the next data or of the body. The
    /// error is the reason, for logs.
    pub fn next(&mut self, bytes: &[u8]) -> Result<Chunk, &'static str> {
        let mut skip = 0;
        while let Some(&byte) = bytes.get(skip) {
            if self.state == ChunkState::Data {
                let length = (bytes.len() - skip).min(usize::try_from(self.size).unwrap_or(usize::MAX));
                self.size -= length as u64;
                if self.size == 0 {
                    self.state = ChunkState::DataReturn;
                }
                return Ok(Chunk::Data { skip, length });
            }
            skip += 1;
            self.state = self.next_state(byte).ok_or("invalid chunk framing")?;
            if self.state == ChunkState::End {
                return Ok(Chunk::End(skip));
            }
        }
        Ok(Chunk::Framing)
    }

    /// Returns the trailer field lines after the body ended; empty if there are none.
    pub fn trailers(&self) -> &[u8] {
        if self.state == ChunkState::End && self.trailers.len() > 2 { &self.trailers } else { &[] }
    }

    /// Returns the state after `byte`, or `None` if the byte is invalid in this state.
    fn next_state(&mut self, byte: u8) -> Option<ChunkState> {
        Some(match (self.state, byte) {
            (ChunkState::Size, _) if byte.is_ascii_hexdigit() && self.size_digits < SIZE_DIGITS_MAX => {
                self.size_digits += 1;
                self.size = self.size << 4 | u64::from(char::from(byte).to_digit(16)?);
                ChunkState::Size
            }
            (ChunkState::Size, b';') if self.size_digits > 0 => ChunkState::Extension,
            (ChunkState::Size, b' ' | b'\t') if self.size_digits > 0 => ChunkState::Blank,
            (ChunkState::Blank, b' ' | b'\t') => self.count_overhead(ChunkState::Blank)?,
            (ChunkState::Blank, b';') => ChunkState::Extension,
            (ChunkState::Size, b'\r') if self.size_digits > 0 => ChunkState::SizeEnd,
            (ChunkState::Blank | ChunkState::Extension, b'\r') => ChunkState::SizeEnd,
            (ChunkState::SizeEnd, b'\n') => {
                self.size_digits = 0;
                if self.size == 0 { ChunkState::Trailer } else { ChunkState::Data }
            }
            (ChunkState::DataReturn, b'\r') => ChunkState::DataEnd,
            (ChunkState::DataEnd, b'\n') => ChunkState::Size,
            (ChunkState::Trailer, b'\r') => self.keep_trailer(byte, ChunkState::TrailerEnd)?,
            (ChunkState::TrailerEnd, b'\n') => self.keep_trailer(byte, ChunkState::End)?,
            // A bare LF is rejected: a recipient that requires CRLF would find the end of the body at another place.
            (ChunkState::TrailerLine, b'\r') => self.keep_trailer(byte, ChunkState::TrailerReturn)?,
            (ChunkState::TrailerReturn, b'\n') => self.keep_trailer(byte, ChunkState::Trailer)?,
            (ChunkState::Extension, _) if byte != b'\n' => self.count_overhead(ChunkState::Extension)?,
            (ChunkState::Trailer | ChunkState::TrailerLine, _) if byte != b'\n' => {
                self.keep_trailer(byte, ChunkState::TrailerLine)?
            }
            _ => return None,
        })
    }

    /// Returns `then`, or `None` if the body exceeds `OVERHEAD_BYTES_MAX`.
    fn count_overhead(&mut self, then: ChunkState) -> Option<ChunkState> {
        self.overhead += 1;
        (self.overhead <= OVERHEAD_BYTES_MAX).then_some(then)
    }

    /// Stores a byte of the trailers. Returns `then`, or `None` if the body exceeds `OVERHEAD_BYTES_MAX`.
    fn keep_trailer(&mut self, byte: u8, then: ChunkState) -> Option<ChunkState> {
        self.trailers.push(byte);
        self.count_overhead(then)
    }
}

/// Appends the size line of a chunk with `length` bytes.
pub fn write_size(out: &mut Vec<u8>, length: usize) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let size_digits = (usize::BITS - length.leading_zeros()).div_ceil(4).max(1);
    out.extend((0..size_digits).rev().map(|digit| HEX[length >> (4 * digit) & 15]));
    out.extend_from_slice(b"\r\n");
}

/// The last chunk of a body without trailers.
pub const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Decodes `text` in pieces of `size` bytes. Returns the body, the trailers, and the number of bytes after the end
    /// of the body.
    fn read(text: &str, size: usize) -> Result<(String, String, usize), &'static str> {
        let (mut chunks, mut body, mut rest) = (ChunkReader::default(), Vec::new(), text.as_bytes());
        loop {
            let piece = &rest[..rest.len().min(size)];
            let used = match chunks.next(piece)? {
                Chunk::Data { skip, length } => {
                    body.extend_from_slice(&piece[skip..skip + length]);
                    skip + length
                }
                Chunk::End(used) => {
                    let trailers = String::from_utf8(chunks.trailers().to_vec()).unwrap();
                    return Ok((String::from_utf8(body).unwrap(), trailers, rest.len() - used));
                }
                Chunk::Framing if piece.len() == rest.len() => return Err("incomplete body"),
                Chunk::Framing => piece.len(),
            };
            rest = &rest[used..];
        }
    }

    #[test]
    fn decoding_does_not_depend_on_the_split_into_reads() {
        let text = "3\r\nabc\r\nA ;x=\"y\"\r\n0123456789\r\n00\r\nT: 1\r\nU: 2\r\n\r\nHTTP";
        for size in 1..text.len() {
            let expected = ("abc0123456789".to_owned(), "T: 1\r\nU: 2\r\n\r\n".to_owned(), 4);
            assert_eq!(read(text, size), Ok(expected), "{size}");
        }
        assert_eq!(read("0\r\n\r\n", 9), Ok((String::new(), String::new(), 0)));
    }

    #[test]
    fn invalid_framing_is_rejected() {
        let wrong = [
            "zz\r\n",
            "-1\r\n",
            "\r\n",
            ";\r\n",
            "3\r\nabcd\r\n0\r\n\r\n",
            "3\nabc\r\n0\r\n\r\n",
            "3\r\nabc\n0\r\n\r\n",
            "3;x\nabc\r\n0\r\n\r\n",
            "3 x\r\nabc\r\n0\r\n\r\n",
            "0\r\n\n",
            "0\r\nT: 1\n\r\n",
            "0\r\nT: 1\rU: 2\r\n\r\n",
            "0\r\nT: 1\r\r\n\r\n",
            "11111111111111111\r\n",
        ];
        for text in wrong {
            for size in [1, 100] {
                assert_eq!(read(text, size), Err("invalid chunk framing"), "{text:?}");
            }
        }
        assert!(read(&format!("1;{}\r\n", "x".repeat(20_000)), 100).is_err());
        assert!(read(&format!("0\r\n{}\r\n", "x: y\r\n".repeat(4_000)), 100).is_err());
    }

    #[test]
    fn sizes_are_written_as_hexadecimal_numbers() {
        for length in [0, 1, 9, 10, 15, 16, 255, 256, 65_536, 0xdead_beef] {
            let mut out = Vec::new();
            write_size(&mut out, length);
            assert_eq!(String::from_utf8(out).unwrap(), format!("{length:x}\r\n"));
        }
    }
}
