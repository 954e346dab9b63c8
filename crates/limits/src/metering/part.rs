//! A part, the usage of one process on one day, and its encoding in files and between nodes. `proto/README.md` specifies it.
//!
//! A part is a front with an index, blocks of sorted entries, and the increments that were appended since. So a report
//! reads only the blocks of the consumers on its page, and a change is one short write.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};

use prost::Message;
use tidegate_base::record;
use uuid::Uuid;

use crate::books::{CountingProcess, ProcessId};
use crate::meter::entry::{DAY_S, EntryMessage, UsageEntry, UsageKey};
use crate::node_name;

/// The first bytes of a part, with the version of its format.
const HEADER: &[u8] = b"tidegate usage 1\n";
/// Number of entries in a block.
const BLOCK_ENTRIES: usize = 128;
/// Length in bytes from which a message is compressed.
const COMPRESSED_MIN: usize = 512;
/// Maximum length of a message in bytes, before compression.
const MESSAGE_LEN_MAX: usize = 64 << 20;
/// Maximum number of checksums that the search for an intact increment behind an unreadable one computes.
const SEARCHED_RECORDS_MAX: usize = 256;
/// The last day of the year 9999.
const DAY_MAX: u32 = 2_932_896;

/// Parts are ordered by day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartId {
    /// Days since 1970, in UTC.
    pub day: u32,
    pub process: ProcessId,
}

/// What a part has besides its entries.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartHead {
    #[prost(uint32, tag = "1")]
    pub day: u32,
    #[prost(string, tag = "2")]
    pub node_id: String,
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    #[prost(string, tag = "4")]
    pub region: String,
    /// Number of increments that the process had made.
    #[prost(uint64, tag = "5")]
    pub version: u64,
    /// The process adds nothing more to the hours before this Unix time in seconds.
    #[prost(uint64, tag = "6")]
    pub closed_s: u64,
    /// Whether the process has stopped regularly, and this is its last version.
    #[prost(bool, tag = "7")]
    pub has_ended: bool,
    /// The nodes that an operator has removed at this process, each with the Unix time in ms.
    #[prost(btree_map = "string, uint64", tag = "8")]
    pub removed: BTreeMap<String, u64>,
    /// Whether this copy has the sum of the day in place of the hours.
    #[prost(bool, tag = "9")]
    pub is_folded: bool,
}

/// What a process has added between two versions of a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    /// The version to which it applies.
    pub after: u64,
    /// The head that results.
    pub head: PartHead,
    pub entries: Vec<UsageEntry>,
}

/// Reads an encoded part.
pub struct PartReader<R> {
    source: R,
    /// The header of the part. Reading an increment replaces it with that of the increment.
    pub head: PartHead,
    /// The last consumer of each block, and the position after it.
    blocks: Vec<(Uuid, u64)>,
    blocks_start: u64,
}

/// Encodes a part.
#[derive(Default)]
pub struct PartWriter {
    /// The entries of increments that no block has yet.
    later: BTreeMap<UsageKey, UsageEntry>,
    is_folding: bool,
    block: Vec<UsageEntry>,
    index: Vec<IndexEntry>,
    blocks: Vec<u8>,
}

/// A front, a block or an increment.
#[derive(Clone, PartialEq, Message)]
struct PartMessage {
    #[prost(message, optional, tag = "1")]
    head: Option<PartHead>,
    #[prost(message, repeated, tag = "2")]
    index: Vec<IndexEntry>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<EntryMessage>,
    #[prost(uint64, tag = "4")]
    after: u64,
}

#[derive(Clone, PartialEq, Message)]
struct IndexEntry {
    #[prost(bytes = "vec", tag = "1")]
    last_consumer: Vec<u8>,
    #[prost(uint32, tag = "2")]
    len: u32,
}

impl PartHead {
    pub fn id(&self) -> PartId {
        PartId { day: self.day, process: CountingProcess::id_of(&self.node_id, self.incarnation) }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    pub fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        Self::decode(bytes).ok().filter(Self::is_valid).ok_or_else(|| damage("a head is invalid"))
    }

    /// Returns the Unix time in seconds at which the day ends.
    pub(super) fn end_s(&self) -> u64 {
        (u64::from(self.day) + 1) * DAY_S
    }

    fn is_valid(&self) -> bool {
        let names = [&self.node_id, &self.region].into_iter().chain(self.removed.keys());
        let are_small =
            i64::try_from(self.incarnation | self.version).is_ok() && self.closed_s / DAY_S <= DAY_MAX.into();
        self.day <= DAY_MAX && are_small && names.map(String::as_str).all(node_name::is_valid)
    }
}

impl Increment {
    pub fn encode(self) -> Vec<u8> {
        let entries = self.entries.into_iter().map(Into::into).collect();
        PartMessage { head: Some(self.head), index: Vec::new(), entries, after: self.after }.to_record()
    }

    /// Decodes the increment at the start of `bytes`, and advances `bytes` to its end.
    pub fn decode(bytes: &mut &[u8]) -> io::Result<Self> {
        let PartMessage { head, entries, after, .. } = PartMessage::from_record(bytes)?;
        let head =
            head.filter(|head| head.is_valid() && head.version > after).ok_or_else(|| damage("a head is invalid"))?;
        Ok(Self { after, head, entries: checked(entries)? })
    }
}

impl<R: Read + Seek> PartReader<R> {
    /// Reads the front.
    pub fn new(mut source: R) -> io::Result<Self> {
        let mut start = [0; HEADER.len() + record::PREFIX_LEN];
        source.read_exact(&mut start)?;
        let mut front = start.strip_prefix(HEADER).ok_or_else(|| damage("the format is unknown"))?.to_vec();
        source.by_ref().take(record::message_len(&front)).read_to_end(&mut front)?;
        let PartMessage { head, index, .. } = PartMessage::from_record(&mut &front[..])?;
        let blocks_start = (HEADER.len() + front.len()) as u64;
        let mut end = blocks_start;
        let blocks = index.iter().map(|block| {
            end += u64::from(block.len);
            Uuid::from_slice(&block.last_consumer).ok().map(|last| (last, end))
        });
        match (head.filter(PartHead::is_valid), blocks.collect()) {
            (Some(head), Some(blocks)) => Ok(Self { source, head, blocks, blocks_start }),
            _ => Err(damage("the front is invalid")),
        }
    }

    /// Returns the blocks in order, from the first that may have this consumer.
    pub fn blocks(&mut self, first: Uuid) -> impl Iterator<Item = io::Result<Vec<UsageEntry>>> {
        (self.blocks.partition_point(|(last, _)| *last < first)..self.blocks.len()).map(|number| {
            let start = number.checked_sub(1).map_or(self.blocks_start, |before| self.blocks[before].1);
            let bytes = self.read(start, self.blocks[number].1 - start)?;
            checked(PartMessage::from_record(&mut &bytes[..])?.entries)
        })
    }

    /// Passes on the entries of each appended increment, and updates `head`. Returns the number of their bytes; `None` if
    /// an incomplete write follows them. Call it once.
    pub(super) fn increments(&mut self, mut visit: impl FnMut(Vec<UsageEntry>)) -> io::Result<Option<usize>> {
        let tail = self.read(self.sorted_len(), u64::MAX)?;
        let mut rest = &tail[..];
        while !rest.is_empty() {
            let is_next = |next: &Increment| next.after == self.head.version && next.head.id() == self.head.id();
            let unread = rest;
            let Some(next) = Increment::decode(&mut rest).ok().filter(is_next) else {
                return if self.has_later_increment(unread) {
                    Err(damage("an increment is unreadable"))
                } else {
                    Ok(None)
                };
            };
            self.head = next.head;
            visit(next.entries);
        }
        Ok(Some(tail.len()))
    }

    /// Returns the number of bytes before the increments.
    pub(super) fn sorted_len(&self) -> u64 {
        self.blocks.last().map_or(self.blocks_start, |(_, end)| *end)
    }

    /// Returns the head, and the encoded part with all its increments and `next` merged into the blocks. That reads and
    /// checks everything.
    pub(super) fn rewritten(mut self, next: Option<Increment>, is_folding: bool) -> io::Result<(PartHead, Vec<u8>)> {
        let mut writer = PartWriter { is_folding, ..PartWriter::default() };
        let was_folded = self.head.is_folded;
        self.increments(|entries| writer.add_later(entries))?;
        if let Some(next) = next.filter(|next| next.after == self.head.version) {
            self.head = next.head;
            writer.add_later(next.entries);
        }
        for block in self.blocks(Uuid::nil()) {
            for entry in block? {
                writer.push(entry);
            }
        }
        self.head.is_folded = was_folded || is_folding;
        Ok((self.head.clone(), writer.finish(self.head)))
    }

    /// Whether an intact increment begins anywhere in `bytes`. A crash cuts only the last one short, so this tells
    /// damage from an incomplete write.
    fn has_later_increment(&self, bytes: &[u8]) -> bool {
        let ends = (0..bytes.len()).map(|start| &bytes[start..]);
        let records = ends.filter(|end| (1..end.len() as u64).contains(&record::message_len(end)));
        records
            .take(SEARCHED_RECORDS_MAX)
            .filter_map(|mut record| Increment::decode(&mut record).ok())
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
    /// Adds the entries of an increment. Call it for each increment, the oldest first, before any call of `push`.
    pub fn add_later(&mut self, entries: impl IntoIterator<Item = UsageEntry>) {
        for entry in entries {
            self.later.entry(entry.key).or_default().merge(entry);
        }
    }

    /// Adds an entry whose key is not smaller than those that were pushed before.
    pub fn push(&mut self, mut entry: UsageEntry) {
        while let Some(first) = self.later.first_entry().filter(|first| *first.key() <= entry.key) {
            let later = first.remove();
            if later.key == entry.key { entry.merge(later) } else { self.write(later) }
        }
        self.write(entry);
    }

    pub fn finish(mut self, head: PartHead) -> Vec<u8> {
        for entry in std::mem::take(&mut self.later).into_values() {
            self.write(entry);
        }
        self.end_block();
        let front = PartMessage { head: Some(head), index: self.index, ..PartMessage::default() };
        [HEADER, &front.to_record(), &self.blocks].concat()
    }

    fn write(&mut self, mut entry: UsageEntry) {
        if self.is_folding {
            entry.fold();
        }
        self.block.push(entry);
        if self.block.len() >= BLOCK_ENTRIES {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        let Some(last_consumer) = self.block.last().map(|last| last.key.consumer.into()) else { return };
        let block = PartMessage { entries: self.block.drain(..).map(Into::into).collect(), ..PartMessage::default() };
        let record = block.to_record();
        self.index.push(IndexEntry { last_consumer, len: record.len() as u32 });
        self.blocks.extend(record);
    }
}

impl PartMessage {
    /// The record begins with a byte that tells whether the rest is compressed.
    fn to_record(&self) -> Vec<u8> {
        let plain = self.encode_to_vec();
        let compressed = (plain.len() >= COMPRESSED_MIN).then(|| zstd::bulk::compress(&plain, 1).ok()).flatten();
        record::frame(&[&[u8::from(compressed.is_some())], &compressed.unwrap_or(plain)[..]].concat())
    }

    fn from_record(bytes: &mut &[u8]) -> io::Result<Self> {
        let decoded = match record::take(bytes).map_err(|defect| damage(defect.as_str()))? {
            [0, plain @ ..] => Self::decode(plain),
            [1, compressed @ ..] => {
                let len = zstd::zstd_safe::get_frame_content_size(compressed).ok().flatten().unwrap_or(0);
                let plain = zstd::bulk::decompress(compressed, MESSAGE_LEN_MAX.min(len as usize));
                Self::decode(&plain.map_err(|_| damage("a record cannot be decompressed"))?[..])
            }
            _ => return Err(damage("a record has an unknown encoding")),
        };
        decoded.map_err(|_| damage("a message is malformed"))
    }
}

/// Whether an error means that the bytes are no part, and not that they could not be read.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

pub(super) fn damage(defect: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, defect)
}

fn checked(entries: Vec<EntryMessage>) -> io::Result<Vec<UsageEntry>> {
    entries.into_iter().map(|entry| entry.checked().ok_or_else(|| damage("an entry is invalid"))).collect()
}
