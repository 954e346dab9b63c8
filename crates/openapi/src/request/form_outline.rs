//! Reduces a multipart body to its text fields, so that a form with large files is checked without being loaded.
//!
//! The outline is the body with a *gap* in each large file. It keeps every occurrence of the delimiter with the bytes
//! around it, so the one parser of multipart bodies reads it as it would read the whole body.

use memchr::memmem::{self, Finder};

/// Maximum length in bytes of an outline. A form with more text is loaded whole.
const OUTLINE_BYTES_MAX: usize = 64 << 10;
/// Number of bytes after a delimiter that are kept; enough for the headers of a part.
const START_BYTES: usize = 1024;
/// Number of bytes before a delimiter that are kept: its line break.
const END_BYTES: usize = 2;

pub(crate) struct FormOutline {
    delimiter: Finder<'static>,
    kept: Vec<u8>,
    gaps: Vec<FormGap>,
    /// Position in `kept` after the last delimiter.
    part_start: usize,
    /// Position in `kept` before which no further delimiter begins.
    searched: usize,
    is_too_long: bool,
}

/// Bytes of a body that its outline lacks.
#[derive(Clone, Copy)]
pub(crate) struct FormGap {
    /// Position in the outline.
    pub at: usize,
    pub length: usize,
}

impl FormOutline {
    /// Returns `None` for a boundary that is much longer than RFC 2046 allows.
    pub(crate) fn new(boundary: &str) -> Option<Self> {
        if boundary.len() > START_BYTES / 4 {
            return None;
        }
        let delimiter = Finder::new(&["--", boundary].concat()).into_owned();
        Some(Self { delimiter, kept: Vec::new(), gaps: Vec::new(), part_start: 0, searched: 0, is_too_long: false })
    }

    /// Adds the next piece of the body.
    pub(crate) fn push(&mut self, piece: &[u8]) {
        if self.is_too_long {
            return;
        }
        self.kept.extend_from_slice(piece);
        let length = self.delimiter.needle().len();
        while let Some(offset) = self.delimiter.find(&self.kept[self.searched..]) {
            let found = self.shorten_part(self.searched + offset);
            self.part_start = found + length;
            self.searched = self.part_start;
        }

        // The next delimiter may have begun in the last bytes.
        let open = self.kept.len().saturating_sub(length - 1).max(self.searched);
        self.searched = self.shorten_part(open);
        self.is_too_long = self.kept.len() > OUTLINE_BYTES_MAX;
    }

    /// Returns the outline and its gaps; `None` if the form has too much text.
    pub(crate) fn finish(&mut self) -> Option<(Vec<u8>, Vec<FormGap>)> {
        let mut kept = std::mem::take(&mut self.kept);
        kept.shrink_to_fit();
        (!self.is_too_long).then(|| (kept, std::mem::take(&mut self.gaps)))
    }

    /// Removes the middle of the present part, up to shortly before `end`. Returns the new position of `end`.
    fn shorten_part(&mut self, end: usize) -> usize {
        let at = self.part_start + START_BYTES;
        // Only the schema says what a file is. A part that merely looks like one makes the check load the body.
        if end <= at + END_BYTES || memmem::find(&self.kept[self.part_start..at], b"filename").is_none() {
            return end;
        }

        let length = self.kept.drain(at..end - END_BYTES).len();
        match self.gaps.last_mut() {
            Some(gap) if gap.at == at => gap.length += length,
            _ => self.gaps.push(FormGap { at, length }),
        }
        at + END_BYTES
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;
    use tidegate_plugin_kit::decode::body::split_multipart;

    use super::*;

    const FILE: &str = "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n";
    const TEXT: &str = "--b\r\nContent-Disposition: form-data; name=\"text\"\r\n\r\n";

    /// Returns the name and the length of each part; `None` if the body is invalid, or a gap is outside of the values.
    fn parts(body: &[u8], gaps: &[FormGap]) -> Option<Vec<(Vec<u8>, usize)>> {
        let (_, parts) = split_multipart("boundary=b", body)?;
        let mut parts = Vec::from_iter(parts.into_iter().map(|part| (part.value.len(), part)));
        for gap in gaps {
            parts.iter_mut().find(|(_, part)| (part.value.start..=part.value.end).contains(&gap.at))?.0 += gap.length;
        }
        Some(Vec::from_iter(parts.into_iter().map(|(length, part)| (part.name, length))))
    }

    proptest! {
        #[test]
        fn an_outline_has_the_parts_of_its_body(
            contents in prop::collection::vec(
                (any::<bool>(), 930..1_000_usize, prop::collection::vec(0..40_usize, 0..6), 0..3_000_usize),
                1..4,
            ),
            piece_bytes in 1..2_000_usize,
        ) {
            // Whatever resembles a delimiter stands near the start of a gap, and at its end.
            let odd = ["\r\n", "\n", "-", "--", "b", "\r\n--", "--b", "\r\n--b--\r\n", TEXT];
            let mut body = String::new();
            for (is_file, before, numbers, after) in &contents {
                let oddities = String::from_iter(numbers.iter().map(|number| *odd.get(*number).unwrap_or(&"y")));
                let head = if *is_file { FILE } else { TEXT };
                body.extend([head, &"x".repeat(*before), &oddities, &"z".repeat(*after), &oddities, "\r\n"]);
            }
            body += "--b--\r\n";

            let mut outline = FormOutline::new("b").unwrap();
            body.as_bytes().chunks(piece_bytes).for_each(|piece| outline.push(piece));
            let (kept, gaps) = outline.finish().unwrap();
            prop_assert_eq!(kept.len() + gaps.iter().map(|gap| gap.length).sum::<usize>(), body.len());
            let outlined = parts(&kept, &gaps);
            let is_plain = contents.iter().flat_map(|content| &content.2).all(|number| *number >= odd.len());
            if outlined.is_some() || is_plain {
                prop_assert_eq!(outlined, parts(body.as_bytes(), &[]));
            }
        }
    }
}
