//! The lines that wait for the log thread.

use std::time::Instant;

use crate::listen::access_log::formatter::Formatter;
use crate::listen::access_log::line::BorrowedLine;
use crate::listen::access_log::values::LineValues;

/// Size in bytes from which a batch takes no further lines.
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The access log lines that one worker or listener has formatted, and that the log thread has not taken yet.
#[derive(Debug)]
pub(super) struct Batch {
    formatter: Formatter,
    lines_max: usize,
    lines: FormattedLines,
}

/// Log lines as text.
#[derive(Debug, Default)]
pub(super) struct FormattedLines {
    pub(super) text: Vec<u8>,
    /// For each line of `text`: when it was added, and its length in bytes. `merge` sorts the lines by that time.
    lengths: Vec<(Instant, usize)>,
}

impl Batch {
    pub(super) fn new(formatter: Formatter, lines_max: usize) -> Self {
        Self { formatter, lines_max, lines: FormattedLines::default() }
    }

    /// Adds a line, and returns the number of lines. `None`: the batch is full.
    pub(super) fn push(&mut self, line: &BorrowedLine<'_>, values: Option<&LineValues>, now: Instant) -> Option<usize> {
        let FormattedLines { text, lengths } = &mut self.lines;
        let start = text.len();
        if lengths.len() >= self.lines_max || start >= BATCH_BYTES_MAX {
            return None;
        }
        self.formatter.append(text, line, values);
        lengths.push((now, text.len() - start));
        Some(lengths.len())
    }

    /// Removes all lines, and leaves memory for as many.
    pub(super) fn take(&mut self) -> FormattedLines {
        let FormattedLines { text, lengths } = &self.lines;
        let next = FormattedLines { text: Vec::with_capacity(text.len()), lengths: Vec::with_capacity(lengths.len()) };
        std::mem::replace(&mut self.lines, next)
    }
}

impl FormattedLines {
    /// Joins the lines of several writers in the order of their times.
    pub(super) fn merge(mut parts: Vec<Self>) -> Self {
        parts.retain(|part| part.count() > 0);
        if parts.len() <= 1 {
            return parts.pop().unwrap_or_default();
        }
        let mut lines: Vec<_> = parts.iter().flat_map(Self::lines).collect();
        lines.sort_by_key(|(at, _)| *at);
        let mut text = Vec::with_capacity(parts.iter().map(|part| part.text.len()).sum());
        lines.iter().for_each(|(_, line)| text.extend_from_slice(line));
        Self { text, lengths: lines.iter().map(|(at, line)| (*at, line.len())).collect() }
    }

    pub(super) fn count(&self) -> usize {
        self.lengths.len()
    }

    fn lines(&self) -> impl Iterator<Item = (Instant, &[u8])> {
        let mut rest = &self.text[..];
        self.lengths.iter().filter_map(move |(at, length)| Some((*at, rest.split_off(..*length)?)))
    }
}
