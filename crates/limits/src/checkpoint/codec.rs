//! The encoding of a checkpoint in files, in the database and between nodes. `proto/README.md` specifies it.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{decode_varint, encode_varint};
use tidegate_base::record::{self, RecordDefect};
use tidegate_proto::frame::COUNT_MAX;

use crate::checkpoint::processes::{CountingProcess, FOLDED, ProcessId, ProcessTable, is_sum};
use crate::checkpoint::run::RunBuilder;
use crate::checkpoint::total::{Total, TotalGroup};
use crate::checkpoint::{Checkpoint, HashKey};
use crate::counter::{AnyPeriod, Window};
use crate::node_name;

#[derive(Clone, PartialEq, Message)]
struct CheckpointMessage {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    key_created_ms: u64,
    #[prost(message, repeated, tag = "3")]
    processes: Vec<ProcessMessage>,
    #[prost(message, repeated, tag = "4")]
    groups: Vec<GroupMessage>,
    /// The shared totals of each sum; empty if the archive is the only one. Releases before 0.6 skip this field, and
    /// read the total of all sums from `groups`.
    #[prost(message, repeated, tag = "5")]
    sums: Vec<GroupMessage>,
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
    #[prost(fixed64, tag = "6")]
    sum: u64,
}

/// The totals of one process in one window, with one limit.
#[derive(Clone, PartialEq, Message)]
struct GroupMessage {
    /// Position in `CheckpointMessage::processes`, from 1; 0 for a sum.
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
    /// The packed encodings of `repeated fixed64` and `repeated uint64`. Decoded lists would take twice the memory.
    #[prost(bytes = "bytes", tag = "6")]
    keys: Bytes,
    #[prost(bytes = "bytes", tag = "7")]
    counts: Bytes,
    /// The id of the sum, in `CheckpointMessage::sums`.
    #[prost(fixed64, tag = "8")]
    sum: u64,
}

/// The keys and the counts of each group, as in `GroupMessage`.
#[derive(Default)]
struct Columns(BTreeMap<TotalGroup, [Vec<u8>; 2]>);

/// The contents of `CheckpointMessage::groups` and `CheckpointMessage::sums`.
#[derive(Default)]
struct MessageColumns {
    groups: Columns,
    sums: Columns,
}

impl Checkpoint {
    /// Returns the checkpoint as a record: the length and the checksum of its message, and the message.
    pub fn encode(&self) -> Vec<u8> {
        encode(self.key, &self.processes, self.columns(|_| true))
    }

    /// Like `encode`, for the selected totals only, and without building a second checkpoint. Adds `sender` to the
    /// record's processes.
    pub(crate) fn encode_excerpt(
        &self,
        is_selected: impl Fn(&TotalGroup) -> bool,
        sender: &CountingProcess,
    ) -> Vec<u8> {
        let columns = self.columns(&is_selected);
        let mut processes = self.processes.needed_for(self.groups().filter(|it| is_selected(it)).map(TotalGroup::part));
        processes.insert(sender.clone());
        encode(self.key, &processes, columns)
    }

    /// Decodes the record at the start of `bytes`, and advances `bytes` to its end. The error names the defect.
    pub fn decode(bytes: &mut &[u8]) -> Result<Self, &'static str> {
        let message = record::take(bytes).map_err(RecordDefect::as_str)?;
        Self::decode_message(message).map(|(checkpoint, _)| checkpoint)
    }

    /// Like `decode`, without a copy of the keys and counts. Also returns false if the record has fields or periods from
    /// a later release, which were skipped.
    pub(crate) fn decode_known(bytes: &Bytes) -> Result<(Self, bool), &'static str> {
        let message = record::take(&mut &bytes[..]).map_err(RecordDefect::as_str)?;
        Self::decode_message(bytes.slice_ref(message))
    }

    fn decode_message(message: impl Buf) -> Result<(Self, bool), &'static str> {
        let len = message.remaining();
        let known = CheckpointMessage::decode(message).map_err(|_| "the message is malformed")?;
        let mut is_whole = known.encoded_len() >= len;
        let CheckpointMessage { key, key_created_ms, processes, mut groups, sums } = known;
        let mut table = ProcessTable::default();
        let mut ids = Vec::new();
        for ProcessMessage { node_id, incarnation, seen_ms, ended_ms, folded_ms, sum } in processes {
            if !node_name::is_valid(&node_id) {
                return Err("a node id is invalid");
            }
            let process = CountingProcess { node_id, incarnation, seen_ms, ended_ms, folded_ms };
            ids.push(table.insert_into(process, valid_sum(sum)?));
        }
        if !sums.is_empty() {
            groups.retain(|group| group.process != 0 || group.is_local);
            groups.extend(sums);
        }
        let mut builder = RunBuilder::with_capacity(groups.iter().map(|group| group.keys.len() / 8).sum());
        for GroupMessage { process, period, window, limit, is_local, keys, counts, sum } in groups {
            let process = match process.checked_sub(1) {
                Some(at) => *ids.get(at as usize).ok_or("a group names no process")?,
                None => valid_sum(sum)?,
            };
            let window = AnyPeriod::from_code(period).map(|period| Window { period, number: window });
            is_whole &= window.is_some();

            let group = window.map(|window| TotalGroup { process, window, limit: limit.min(COUNT_MAX), is_local });
            let index = group.and_then(|group| builder.index_of(group));
            let add = |key, count| index.filter(|_| count > 0).map_or((), |index| builder.push_row(key, index, count));
            decode_rows(&keys, &counts, add).ok_or("a group has invalid keys or counts")?;
        }
        let key = key.try_into().ok().map(|bytes| HashKey { created_ms: key_created_ms, bytes });
        Ok((Self::of_run(key, table, builder.sort()), is_whole))
    }

    fn columns(&self, is_selected: impl Fn(&TotalGroup) -> bool) -> MessageColumns {
        let mut columns = MessageColumns::default();
        if !self.groups().any(&is_selected) {
            return columns;
        }
        let has_node_sums = self.groups().any(|it| is_sum(it.process) && it.process != FOLDED && is_selected(it));
        let is_listed_apart = |total: &Total| has_node_sums && is_sum(total.process) && !total.counter.is_local;

        for totals in self.keys() {
            let totals = totals.select(|total| is_selected(&total.group()));
            for of_counter in totals.chunk_by(|a, b| a.counter == b.counter) {
                let mut all_sums: Option<Total> = None;
                for total in of_counter {
                    if is_listed_apart(total) {
                        columns.sums.push(total);
                        let count = all_sums.map_or(0, |it| it.count).saturating_add(total.count).min(COUNT_MAX);
                        all_sums = Some(Total { process: FOLDED, count, ..*total });
                    } else {
                        columns.groups.push(total);
                    }
                }
                if let Some(total) = &all_sums {
                    columns.groups.push(total);
                }
            }
        }
        columns
    }
}

impl Columns {
    fn push(&mut self, total: &Total) {
        let [keys, counts] = self.0.entry(total.group()).or_default();
        keys.extend(total.counter.key.to_le_bytes());
        encode_varint(total.count, counts);
    }

    /// `positions` has the position of each process in the message. Totals of other processes are left out.
    fn into_messages(self, positions: &BTreeMap<ProcessId, u32>) -> Vec<GroupMessage> {
        let messages = self.0.into_iter().filter_map(|(group, [keys, counts])| {
            let TotalGroup { process: id, window, limit, is_local } = group;
            let (process, sum) = if is_sum(id) { (0, id) } else { (*positions.get(&id)?, 0) };
            let period = window.period.code();
            let (keys, counts) = (keys.into(), counts.into());
            Some(GroupMessage { process, period, window: window.number, limit, is_local, keys, counts, sum })
        });
        messages.collect()
    }
}

fn valid_sum(id: u64) -> Result<ProcessId, &'static str> {
    if is_sum(id) { Ok(id) } else { Err("the id of a sum is invalid") }
}

fn encode(key: Option<HashKey>, table: &ProcessTable, columns: MessageColumns) -> Vec<u8> {
    let positions: BTreeMap<ProcessId, u32> = table.iter().map(|(id, _)| id).zip(1..).collect();
    let processes = table.iter().map(|(id, process)| {
        let CountingProcess { node_id, incarnation, seen_ms, ended_ms, folded_ms } = process.clone();
        ProcessMessage { node_id, incarnation, seen_ms, ended_ms, folded_ms, sum: table.sum_of(id).unwrap_or(FOLDED) }
    });
    let message = CheckpointMessage {
        key: key.map(|key| key.bytes.to_vec()).unwrap_or_default(),
        key_created_ms: key.map_or(0, |key| key.created_ms),
        processes: processes.collect(),
        groups: columns.groups.into_messages(&positions),
        sums: columns.sums.into_messages(&positions),
    };
    // Encoding fails only for lack of room, and a `Vec` grows.
    record::frame_with(message.encoded_len(), |record| _ = message.encode(record))
}

/// Passes each key with its count to `add`. `None` if one is invalid, or if their numbers differ.
fn decode_rows(keys: &[u8], mut counts: &[u8], mut add: impl FnMut(u64, u64)) -> Option<()> {
    let (keys, []) = keys.as_chunks() else { return None };
    for key in keys {
        let key = Some(u64::from_le_bytes(*key)).filter(|key| *key != 0)?;
        add(key, decode_varint(&mut counts).ok().filter(|count| *count <= COUNT_MAX)?);
    }
    counts.is_empty().then_some(())
}
