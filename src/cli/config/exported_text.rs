//! Extracts the YAML text from the answer to `GET /config` while it arrives. serde would need the whole string.

use std::io::{self, Write};

/// What precedes the text in the JSON of an `ExportedConfig`.
const OPENING: &[u8] = br#"{"config":""#;
/// Maximum length in bytes of an escaped line. No entity is larger than a request to the Admin API.
const LINE_BYTES_MAX: usize = 256 << 20;

/// Takes the JSON, and writes the text to `out` line by line.
pub(super) struct ExportedText<W> {
    out: W,
    place: Place,
    /// The opening quotation mark and the escaped bytes of the current line.
    line: Vec<u8>,
}

/// The part of the JSON response to which the next byte belongs.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// At this position in `OPENING`.
    Opening(usize),
    Text,
    AfterBackslash,
    /// Further members may follow the text.
    AfterText,
}

impl<W: Write> ExportedText<W> {
    pub(super) fn new(out: W) -> Self {
        Self { out, place: Place::Opening(0), line: vec![b'"'] }
    }

    /// Returns an error unless the whole text has arrived.
    pub(super) fn finish(self) -> io::Result<()> {
        if self.place == Place::AfterText { Ok(()) } else { Err(unexpected()) }
    }

    fn take(&mut self, byte: u8) -> io::Result<Place> {
        Ok(match (self.place, byte) {
            (Place::Opening(at), _) if OPENING.get(at) != Some(&byte) => return Err(unexpected()),
            (Place::Opening(at), _) if at + 1 < OPENING.len() => Place::Opening(at + 1),
            (Place::Opening(_), _) => Place::Text,
            (Place::Text, b'"') => {
                self.end_line()?;
                Place::AfterText
            }
            (Place::Text, _) => {
                self.line.push(byte);
                if byte == b'\\' { Place::AfterBackslash } else { Place::Text }
            }
            (Place::AfterBackslash, _) => {
                self.line.push(byte);
                if byte == b'n' {
                    self.end_line()?;
                }
                Place::Text
            }
            (Place::AfterText, _) => Place::AfterText,
        })
    }

    fn end_line(&mut self) -> io::Result<()> {
        self.line.push(b'"');
        let text: String = serde_json::from_slice(&self.line).map_err(|_| unexpected())?;
        self.line.truncate(1);
        self.out.write_all(text.as_bytes())
    }
}

impl<W: Write> Write for ExportedText<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for &byte in bytes {
            self.place = self.take(byte)?;
        }
        if self.line.len() > LINE_BYTES_MAX { Err(unexpected()) } else { Ok(bytes.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn unexpected() -> io::Error {
    io::Error::other("GET /config returned an unexpected answer: check that the URL is that of a node")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    fn extracted(answer: &[u8], part_len: usize) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        let mut exported = ExportedText::new(&mut text);
        answer.chunks(part_len).try_for_each(|part| exported.write_all(part))?;
        exported.finish().map(|()| text)
    }

    proptest::proptest! {
        #[test]
        fn any_text_arrives_whole_or_is_an_error(text in "([\\\\n\"\n\u{1}]|.){0,40}", part_len in 1..20_usize) {
            let answer = json!({ "config": text }).to_string().into_bytes();
            assert_eq!(extracted(&answer, part_len).unwrap(), text.as_bytes());
            for len in 0..answer.len() - 1 {
                assert!(extracted(&answer[..len], part_len).is_err());
            }
        }
    }

    #[test]
    fn the_page_of_another_server_is_an_error() {
        assert!(extracted(b"<html></html>", 4).is_err());
    }
}
