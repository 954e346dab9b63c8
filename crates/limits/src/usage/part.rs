//! Reads and writes a part: the usage of one process on one day.
//!
//! The file of a part has three sections: the *front*, with the head and an index of the blocks; *blocks* of lines,
//! sorted by consumer; and the increments that were appended since the last rewrite. So a report reads only the blocks
//! of the consumers on its page, and a change is one short append.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use memchr::memmem;
use tidegate_base::record;
use uuid::Uuid;

use crate::usage::erasures::ErasedCustomers;
use crate::usage::head::{PartDetails, damage};
pub use crate::usage::head::{PartHead, PartId};
use crate::usage::record::{IndexEntry, PartIncrement, PartMessage, unpack};
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_counters::usage::cuts::DayCuts;
use tidegate_counters::usage::entry::UsageEntry;
use tidegate_counters::usage::line::{LineKey, UsageLine};

/// The first bytes of a part, with the version of its format.
const HEADER: &[u8] = b"tidegate usage 1\n";
/// Number of lines in a block.
const BLOCK_LINES: usize = 128;
/// Maximum number of candidate records that `has_later_increment` tries to decode. Each costs a checksum.
const SEARCHED_RECORDS_MAX: usize = 256;

/// Reads an encoded part.
pub struct PartReader<R> {
    source: R,
    /// Reading an increment updates the head and the details.
    pub head: PartHead,
    pub details: PartDetails,
    /// The periods that the blocks mention.
    pub(super) periods: Vec<LimitPeriod>,
    blocks: Vec<BlockPlace>,
    /// Number of bytes before the increments.
    pub(super) sorted_len: u64,
}

struct BlockPlace {
    last_consumer: Uuid,
    bytes: Range<u64>,
    notes_until_s: u64,
}

/// Encodes a part.
#[derive(Default)]
pub struct PartWriter {
    /// The lines from `add_unsorted` that are not yet merged into a block.
    later: BTreeMap<LineKey, UsageLine>,
    folds_at: Option<DayCuts>,
    stub_at_s: Option<u64>,
    erased: ErasedCustomers,
    block: Vec<UsageLine>,
    index: Vec<IndexEntry>,
    periods: BTreeSet<LimitPeriod>,
    blocks: Vec<u8>,
}

/// The changes to apply when a part is rewritten.
#[derive(Default)]
pub(super) struct PartChange {
    pub next: Option<PartIncrement>,
    /// If set, the hourly totals are summed up, to one sum for each interval between these times of day.
    pub folds_at: Option<DayCuts>,
    /// If set, the part becomes a stub: all lines are dropped, except the notes that still apply after this Unix time
    /// in seconds.
    pub stub_at_s: Option<u64>,
}

/// An encoded part without increments.
pub(super) struct WholePart {
    pub head: PartHead,
    pub details: PartDetails,
    pub bytes: Vec<u8>,
}

/// An increment with plain counts only. `PartIncrement` is the full form.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    pub after: u64,
    pub head: PartHead,
    pub entries: Vec<UsageEntry>,
}

impl<R: Read + Seek> PartReader<R> {
    /// Reads and validates the start of the file: the head and the index of the blocks.
    pub fn new(mut source: R) -> io::Result<Self> {
        let mut start = [0; HEADER.len() + record::PREFIX_LEN];
        source.read_exact(&mut start)?;
        let mut front = start.strip_prefix(HEADER).ok_or_else(|| damage("the format is unknown"))?.to_vec();
        source.by_ref().take(record::message_len(&front)).read_to_end(&mut front)?;
        let PartMessage { head, index, details, periods, .. } = PartMessage::from_record(&mut &front[..])?;

        let mut sorted_len = (HEADER.len() + front.len()) as u64;
        let blocks = index.iter().map(|block| {
            let bytes = sorted_len..sorted_len + u64::from(block.len);
            sorted_len = bytes.end;
            let last_consumer = Uuid::from_slice(&block.last_consumer).ok()?;
            Some(BlockPlace { last_consumer, bytes, notes_until_s: block.notes_until_s })
        });
        match (head.filter(PartHead::is_valid), blocks.collect()) {
            (Some(head), Some(blocks)) if periods.iter().all(LimitPeriod::is_valid) => {
                Ok(Self { source, head, details: details.unwrap_or_default(), periods, blocks, sorted_len })
            }
            _ => Err(damage("the front is invalid")),
        }
    }

    /// Returns the lines of the blocks in order, from the first block that may have this consumer.
    pub fn blocks_from(&mut self, first: Uuid) -> impl Iterator<Item = io::Result<Vec<UsageLine>>> {
        (self.first_block_of(first)..self.blocks.len()).map(|number| self.block(number, ""))
    }

    /// Returns the blocks that may have one of these consumers.
    pub(super) fn blocks_of(&mut self, consumers: &BTreeSet<Uuid>) -> impl Iterator<Item = io::Result<Vec<UsageLine>>> {
        let mut numbers = BTreeSet::new();
        for consumer in consumers {
            let last = self.blocks.partition_point(|block| block.last_consumer <= *consumer);
            numbers.extend(self.first_block_of(*consumer)..self.blocks.len().min(last + 1));
        }
        numbers.into_iter().map(|number| self.block(number, ""))
    }

    /// Returns the blocks with notes that apply after a Unix time in seconds.
    pub(super) fn blocks_with_notes(&mut self, now_s: u64) -> impl Iterator<Item = io::Result<Vec<UsageLine>>> {
        let numbers =
            Vec::from_iter((0..self.blocks.len()).filter(|number| self.blocks[*number].notes_until_s > now_s));
        numbers.into_iter().map(|number| self.block(number, ""))
    }

    /// Returns the earliest Unix time in seconds at which all notes of some block are obsolete; `u64::MAX` without
    /// blocks.
    pub(super) fn first_notes_end_s(&self) -> u64 {
        self.blocks.iter().map(|block| block.notes_until_s).min().unwrap_or(u64::MAX)
    }

    /// Returns the lines of each block whose bytes contain `text`. Other blocks are not decoded, and yield an empty
    /// list.
    pub(super) fn blocks_with_text(&mut self, text: &str) -> impl Iterator<Item = io::Result<Vec<UsageLine>>> {
        (0..self.blocks.len()).map(|number| self.block(number, text))
    }

    /// Calls `visit` with the lines of each appended increment, and updates `head`. Returns the total length of the
    /// increments in bytes; `None` if an incomplete write follows them. Call it only once.
    pub(super) fn increments(&mut self, mut visit: impl FnMut(Vec<UsageLine>)) -> io::Result<Option<usize>> {
        let tail = self.read(self.sorted_len, u64::MAX)?;
        let mut rest = &tail[..];
        while !rest.is_empty() {
            let is_next = |next: &PartIncrement| next.after == self.head.version && next.head.id() == self.head.id();
            let unread = rest;
            let Some(next) = PartIncrement::decode(&mut rest).ok().filter(is_next) else {
                return if self.has_later_increment(unread) {
                    Err(damage("an increment is unreadable"))
                } else {
                    Ok(None)
                };
            };
            self.head = next.head;
            self.details.follow(next.details);
            visit(next.lines);
        }
        Ok(Some(tail.len()))
    }

    /// Returns the part with `change` applied, all increments merged into the blocks, and the names of erased customers
    /// removed. Every line that is kept is decoded and validated on the way.
    pub(super) fn rewritten(mut self, change: PartChange, erased: &ErasedCustomers) -> io::Result<WholePart> {
        let mut writer = PartWriter { erased: erased.clone(), stub_at_s: change.stub_at_s, ..PartWriter::default() };
        writer.add_periods(std::mem::take(&mut self.periods));
        let was_folded = self.head.is_folded;
        self.increments(|lines| writer.add_unsorted(lines))?;
        if let Some(next) = change.next.filter(|next| next.after == self.head.version) {
            self.head = next.head;
            self.details.follow(next.details);
            writer.add_unsorted(next.lines);
        }

        if let Some(cuts) = change.folds_at.filter(|_| !was_folded) {
            self.details.add_cuts(cuts.times().map(|time_s| self.details.floor(time_s)).collect());
            writer.folds_at = Some(self.details.day_cuts());
        }
        self.head.is_folded = was_folded || writer.folds_at.is_some();

        for number in 0..self.blocks.len() {
            if change.stub_at_s.is_none_or(|at_s| self.blocks[number].notes_until_s > at_s) {
                writer.add_sorted(self.block(number, "")?);
            }
        }
        Ok(writer.into_whole(self.head, self.details))
    }

    fn first_block_of(&self, consumer: Uuid) -> usize {
        self.blocks.partition_point(|block| block.last_consumer < consumer)
    }

    /// Returns the lines of a block, if it contains this text.
    fn block(&mut self, number: usize, text: &str) -> io::Result<Vec<UsageLine>> {
        let Range { start, end } = self.blocks[number].bytes;
        let bytes = self.read(start, end - start)?;
        let plain = unpack(&mut &bytes[..])?;
        match memmem::find(&plain, text.as_bytes()) {
            Some(_) => PartMessage::from_plain(&plain)?.into_lines(),
            None => Ok(Vec::new()),
        }
    }

    /// Whether an intact later increment of this part begins anywhere in `bytes`. A crash can truncate only the last
    /// increment, so an intact one after an unreadable one means that the file is damaged.
    fn has_later_increment(&self, bytes: &[u8]) -> bool {
        let ends = (0..bytes.len()).map(|start| &bytes[start..]);
        let records = ends.filter(|end| (1..end.len() as u64).contains(&record::message_len(end)));
        records
            .take(SEARCHED_RECORDS_MAX)
            .filter_map(|mut record| PartIncrement::decode(&mut record).ok())
            .any(|later| later.head.id() == self.head.id() && later.after > self.head.version)
    }

    fn read(&mut self, start: u64, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(if len < 1 << 20 { len as usize } else { 0 });
        self.source.seek(SeekFrom::Start(start))?;
        self.source.by_ref().take(len).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

impl PartWriter {
    /// Adds the lines of an increment. Call it for each increment, the oldest first, before any call of `add_sorted`.
    pub fn add_unsorted(&mut self, lines: impl IntoIterator<Item = UsageLine>) {
        for line in lines {
            match self.later.entry(line.sort_key()) {
                Entry::Occupied(earlier) => earlier.into_mut().merge(line),
                Entry::Vacant(place) => _ = place.insert(line),
            }
        }
    }

    /// Adds lines that are sorted by key. Their keys must follow the keys of earlier calls.
    pub fn add_sorted(&mut self, lines: impl IntoIterator<Item = UsageLine>) {
        for mut line in lines {
            let key = line.sort_key();
            while let Some(first) = self.later.first_entry().filter(|first| *first.key() <= key) {
                let (later_key, later) = first.remove_entry();
                if later_key == key { line.merge(later) } else { self.write(later) }
            }
            self.write(line);
        }
    }

    /// Lists quota periods in the part's index even if no written line mentions them, as a stub requires.
    pub fn add_periods(&mut self, periods: impl IntoIterator<Item = LimitPeriod>) {
        self.periods.extend(periods);
    }

    pub fn into_bytes(mut self, head: PartHead, details: PartDetails) -> Vec<u8> {
        for line in std::mem::take(&mut self.later).into_values() {
            self.write(line);
        }
        self.end_block();

        let front = PartMessage {
            head: Some(head),
            details: Some(details),
            index: self.index,
            periods: self.periods.into_iter().collect(),
            ..PartMessage::default()
        };
        [HEADER, &front.to_record(), &self.blocks].concat()
    }

    pub(super) fn into_whole(self, head: PartHead, details: PartDetails) -> WholePart {
        WholePart { bytes: self.into_bytes(head.clone(), details.clone()), head, details }
    }

    fn write(&mut self, mut line: UsageLine) {
        if self.stub_at_s.is_some_and(|at_s| !line.is_note() || applies_until_s(&line) <= at_s) {
            return self.add_periods(line.limits().iter().map(|terms| terms.period.clone()));
        }
        if let Some(cuts) = self.folds_at {
            line.fold(cuts);
        }
        self.erased.apply(&mut line);
        self.block.push(line);
        if self.block.len() >= BLOCK_LINES {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        let Some(last_consumer) = self.block.last().map(|last| last.key.consumer.into()) else { return };
        let notes_until_s = self.block.iter().filter(|line| line.is_note()).map(applies_until_s).max().unwrap_or(0);
        let block = PartMessage::of(self.block.drain(..));
        let record = block.to_record();

        self.periods.extend(block.contexts.into_iter().flat_map(|context| context.limits).map(|terms| terms.period));
        self.index.push(IndexEntry { last_consumer, len: record.len() as u32, notes_until_s });
        self.blocks.extend(record);
    }
}

fn applies_until_s(note: &UsageLine) -> u64 {
    if note.is_erasure() { u64::MAX } else { note.limits().iter().map(|terms| terms.period.end_s).max().unwrap_or(0) }
}
