//! The checksummed records that make up the file of a part: the *front* (head and index), the *blocks* of sorted lines,
//! and the appended increments. `proto/README.md` specifies them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use prost::Message;
use tidegate_base::record;
use uuid::Uuid;

use crate::usage::head::{PartDetails, PartHead, damage};
use tidegate_counters::usage::context::{LimitPeriod, UsageContext};
use tidegate_counters::usage::entry::{TOTAL_MAX, UsageCounts, UsageKey, UsageNames};
use tidegate_counters::usage::line::{UsageDoubts, UsageLine, UsageTotals};

/// Length in bytes from which a message is compressed.
const COMPRESSED_MIN: usize = 512;
/// Maximum length of a message in bytes, before compression.
const MESSAGE_LEN_MAX: usize = 64 << 20;

/// What a process has added between two versions of a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartIncrement {
    /// The version of the part to which this increment applies.
    pub after: u64,
    /// The head of the part after this increment.
    pub head: PartHead,
    pub details: PartDetails,
    pub lines: Vec<UsageLine>,
}

/// Numbers the distinct contexts (route and limits) of a set of lines from 1, so that each context is stored once.
#[derive(Default)]
pub struct ContextTable {
    contexts: Vec<UsageContext>,
    numbers: BTreeMap<Arc<UsageContext>, u32>,
}

/// The protobuf message of any record in a part's file: the front (head and index), a block of lines, or an increment.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PartMessage {
    #[prost(message, optional, tag = "1")]
    pub head: Option<PartHead>,
    #[prost(message, repeated, tag = "2")]
    pub index: Vec<IndexEntry>,
    #[prost(message, repeated, tag = "3")]
    pub lines: Vec<LineMessage>,
    #[prost(uint64, tag = "4")]
    pub after: u64,
    #[prost(message, optional, tag = "5")]
    pub details: Option<PartDetails>,
    #[prost(message, repeated, tag = "6")]
    pub contexts: Vec<UsageContext>,
    /// Only in the first record of a file: the quota periods that the blocks mention.
    #[prost(message, repeated, tag = "7")]
    pub periods: Vec<LimitPeriod>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct IndexEntry {
    #[prost(bytes = "vec", tag = "1")]
    pub last_consumer: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub len: u32,
    /// Unix time in seconds until which a note of the block applies; 0 without notes.
    #[prost(uint64, tag = "3")]
    pub notes_until_s: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct LineMessage {
    /// The ids of consumer, credential and service.
    #[prost(bytes = "vec", tag = "1")]
    ids: Vec<u8>,
    #[prost(message, required, tag = "2")]
    names: UsageNames,
    /// One bit for each hour that has `counts`.
    #[prost(uint32, tag = "3")]
    hours: u32,
    #[prost(message, repeated, tag = "4")]
    counts: Vec<UsageCounts>,
    /// Position of the line's context in `PartMessage::contexts`, counted from 1; 0 if the line has no context.
    #[prost(uint32, tag = "5")]
    context: u32,
    #[prost(fixed64, tag = "6")]
    as_of_ms: u64,
    /// The failed and estimated usage of each entry of `counts`. Trailing entries that are all zero are omitted.
    #[prost(message, repeated, tag = "7")]
    doubts: Vec<UsageDoubts>,
}

impl PartIncrement {
    pub fn encode(self) -> Vec<u8> {
        let Self { after, head, details, lines } = self;
        PartMessage { head: Some(head), details: Some(details), after, ..PartMessage::of(lines) }.to_record()
    }

    /// Decodes the increment at the start of `bytes`, and advances `bytes` to its end.
    pub fn decode(bytes: &mut &[u8]) -> io::Result<Self> {
        let mut message = PartMessage::from_record(bytes)?;
        let after = message.after;
        let head = message.head.take().filter(|head| head.is_valid() && head.version > after);
        let head = head.ok_or_else(|| damage("a head is invalid"))?;
        let details = message.details.take().unwrap_or_default();
        Ok(Self { after, head, details, lines: message.into_lines()? })
    }
}

impl ContextTable {
    /// Returns the number of a line's context; 0 if it has none.
    pub fn number(&mut self, line: &UsageLine) -> u32 {
        let Some(context) = &line.context else { return 0 };
        *self.numbers.entry(Arc::clone(context)).or_insert_with(|| {
            self.contexts.push(UsageContext::clone(context));
            self.contexts.len() as u32
        })
    }

    pub fn contexts(&self) -> &[UsageContext] {
        &self.contexts
    }
}

impl PartMessage {
    pub(super) fn of(lines: impl IntoIterator<Item = UsageLine>) -> Self {
        let mut table = ContextTable::default();
        let lines = lines.into_iter().map(|line| LineMessage::new(table.number(&line), line)).collect();
        Self { lines, contexts: table.contexts, ..Self::default() }
    }

    pub(super) fn into_lines(self) -> io::Result<Vec<UsageLine>> {
        if !self.contexts.iter().all(UsageContext::is_valid) {
            return Err(damage("a context is invalid"));
        }
        let contexts = Vec::from_iter(self.contexts.into_iter().map(Arc::new));
        self.lines
            .into_iter()
            .map(|line| line.checked(&contexts).ok_or_else(|| damage("an entry is invalid")))
            .collect()
    }

    /// Encodes the message as a checksummed record. The first byte of the payload is 1 if the rest is compressed, and
    /// else 0.
    pub(super) fn to_record(&self) -> Vec<u8> {
        let plain = self.encode_to_vec();
        let compressed = (plain.len() >= COMPRESSED_MIN).then(|| zstd::bulk::compress(&plain, 1).ok()).flatten();
        record::frame(&[&[u8::from(compressed.is_some())], &compressed.unwrap_or(plain)[..]].concat())
    }

    pub(super) fn from_record(bytes: &mut &[u8]) -> io::Result<Self> {
        Self::from_plain(&unpack(bytes)?)
    }

    pub(super) fn from_plain(plain: &[u8]) -> io::Result<Self> {
        Self::decode(plain).map_err(|_| damage("a message is malformed"))
    }
}

impl LineMessage {
    fn new(context: u32, UsageLine { key, names, as_of_ms, hours, .. }: UsageLine) -> Self {
        let doubted = hours.iter().rposition(|(_, it)| it.doubts != UsageDoubts::default()).map_or(0, |last| last + 1);
        Self {
            ids: [key.consumer, key.credential, key.service].map(Uuid::into_bytes).as_flattened().to_vec(),
            names,
            hours: hours.iter().map(|(hour, _)| 1 << (hour % 24)).fold(0, |all, bit| all | bit),
            counts: hours.iter().map(|(_, totals)| totals.counts).collect(),
            context,
            as_of_ms,
            doubts: hours[..doubted].iter().map(|(_, totals)| totals.doubts).collect(),
        }
    }

    /// Returns the line; `None` if the message is invalid.
    fn checked(self, contexts: &[Arc<UsageContext>]) -> Option<UsageLine> {
        let (&[consumer, credential, service], []) = self.ids.as_chunks() else { return None };
        let [consumer, credential, service] = [consumer, credential, service].map(Uuid::from_bytes);
        if self.hours >= 1 << 24 || self.hours.count_ones() as usize != self.counts.len() || self.as_of_ms > TOTAL_MAX {
            return None;
        }
        let context = match self.context.checked_sub(1) {
            Some(at) => Some(Arc::clone(contexts.get(at as usize)?)),
            None => None,
        };

        let mut later_hours = self.hours;
        let hours = self.counts.iter().enumerate().map(|(at, &counts)| {
            let hour = later_hours.trailing_zeros() as u8;
            later_hours &= later_hours - 1;
            (hour, UsageTotals { counts, doubts: self.doubts.get(at).copied().unwrap_or_default() })
        });
        let key = UsageKey { consumer, credential, service };
        let mut line = UsageLine::default();
        line.key = key;
        line.context = context;
        line.hours = hours.collect();
        line.names = self.names;
        line.as_of_ms = self.as_of_ms;
        Some(line)
    }
}

/// Returns the message of the record at the start of `bytes`, and advances `bytes` to its end.
pub(super) fn unpack<'a>(bytes: &mut &'a [u8]) -> io::Result<Cow<'a, [u8]>> {
    match record::take(bytes).map_err(|defect| damage(defect.as_str()))? {
        [0, plain @ ..] => Ok(plain.into()),
        [1, compressed @ ..] => {
            let len = zstd::zstd_safe::get_frame_content_size(compressed).ok().flatten().unwrap_or(0);
            let plain = zstd::bulk::decompress(compressed, MESSAGE_LEN_MAX.min(len as usize));
            Ok(plain.map_err(|_| damage("a record cannot be decompressed"))?.into())
        }
        _ => Err(damage("a record has an unknown encoding")),
    }
}
