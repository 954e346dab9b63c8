//! The encoding of a count book in files, in the database and between nodes. `proto/README.md` specifies it.

use std::collections::BTreeMap;

use prost::Message;
use tidegate_base::record::{self, RecordDefect};
use tidegate_proto::frame::COUNT_MAX;

use crate::books::processes::{CountingProcess, FOLDED, ProcessId, ProcessTable};
use crate::books::total::{CounterId, Total};
use crate::books::{CountBook, HashKey};
use crate::counter::{AnyPeriod, AnyWindow, Window};
use crate::node_name;

#[derive(Clone, PartialEq, Message)]
struct BookMessage {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    key_created_ms: u64,
    #[prost(message, repeated, tag = "3")]
    processes: Vec<ProcessMessage>,
    #[prost(message, repeated, tag = "4")]
    groups: Vec<GroupMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct ProcessMessage {
    #[prost(string, tag = "1")]
    node_id: String,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    seen_ms: u64,
    #[prost(uint64, tag = "4")]
    ended_ms: u64,
    #[prost(uint64, tag = "5")]
    folded_ms: u64,
}

/// The totals of one process in one window, with one limit.
#[derive(Clone, PartialEq, Message)]
struct GroupMessage {
    /// Position in `BookMessage::processes`, from 1; 0 for the folded totals.
    #[prost(uint32, tag = "1")]
    process: u32,
    #[prost(uint32, tag = "2")]
    period: u32,
    #[prost(uint32, tag = "3")]
    window: u32,
    #[prost(uint64, tag = "4")]
    limit: u64,
    #[prost(bool, tag = "5")]
    is_local: bool,
    #[prost(fixed64, repeated, tag = "6")]
    keys: Vec<u64>,
    #[prost(uint64, repeated, tag = "7")]
    counts: Vec<u64>,
}

impl CountBook {
    /// Returns the book as a record: the length and the checksum of its message, and the message.
    pub fn encode(&self) -> Vec<u8> {
        let mut columns: BTreeMap<(ProcessId, AnyWindow, u64, bool), [Vec<u64>; 2]> = BTreeMap::new();
        for Total { counter, process, count, limit } in self.totals() {
            let [keys, counts] = columns.entry((*process, counter.window, *limit, counter.is_local)).or_default();
            keys.push(counter.key);
            counts.push(*count);
        }
        let ids = std::iter::once(FOLDED).chain(self.processes.iter().map(|(id, _)| id));
        let positions: BTreeMap<ProcessId, u32> = ids.zip(0..).collect();
        let groups = columns.into_iter().filter_map(|((process, window, limit, is_local), [keys, counts])| {
            let process = *positions.get(&process)?;
            let period = window.period.code();
            Some(GroupMessage { process, period, window: window.number, limit, is_local, keys, counts })
        });
        let processes = self.processes.iter().map(|(_, process)| {
            let CountingProcess { node_id, incarnation, seen_ms, ended_ms, folded_ms } = process.clone();
            ProcessMessage { node_id, incarnation, seen_ms, ended_ms, folded_ms }
        });
        let message = BookMessage {
            key: self.key.map(|key| key.bytes.to_vec()).unwrap_or_default(),
            key_created_ms: self.key.map_or(0, |key| key.created_ms),
            processes: processes.collect(),
            groups: groups.collect(),
        }
        .encode_to_vec();
        record::frame(&message)
    }

    /// Decodes the record at the start of `bytes`, and advances `bytes` to its end. The error names the defect.
    pub fn decode(bytes: &mut &[u8]) -> Result<Self, &'static str> {
        Self::decode_known(bytes).map(|(book, _)| book)
    }

    /// Like `decode`. Also returns whether that is all, because a later version may have further fields and periods.
    pub(crate) fn decode_known(bytes: &mut &[u8]) -> Result<(Self, bool), &'static str> {
        let message = record::take(bytes).map_err(RecordDefect::as_str)?;
        let known = BookMessage::decode(message).map_err(|_| "the message is malformed")?;
        let mut is_whole = known.encoded_len() >= message.len();
        let BookMessage { key, key_created_ms, processes, groups } = known;
        let mut table = ProcessTable::default();
        let mut ids = vec![FOLDED];
        for ProcessMessage { node_id, incarnation, seen_ms, ended_ms, folded_ms } in processes {
            if !node_name::is_valid(&node_id) {
                return Err("a node id is invalid");
            }
            ids.push(table.insert(CountingProcess { node_id, incarnation, seen_ms, ended_ms, folded_ms }));
        }
        let mut totals = Vec::with_capacity(groups.iter().map(|group| group.keys.len()).sum());
        for GroupMessage { process, period, window, limit, is_local, keys, counts } in groups {
            let process = *ids.get(process as usize).ok_or("a group names no process")?;
            if keys.len() != counts.len() || keys.contains(&0) || counts.iter().any(|count| *count > COUNT_MAX) {
                return Err("a group has invalid keys or counts");
            }
            is_whole &= AnyPeriod::from_code(period).is_some();
            let Some(period) = AnyPeriod::from_code(period) else { continue };
            let window = Window { period, number: window };
            let limit = limit.min(COUNT_MAX);
            let total = |(key, count)| Total { counter: CounterId { key, window, is_local }, process, count, limit };
            totals.extend(keys.into_iter().zip(counts).map(total));
        }
        let key = key.try_into().ok().map(|bytes| HashKey { created_ms: key_created_ms, bytes });
        Ok((Self::new(key, table, totals), is_whole))
    }
}
