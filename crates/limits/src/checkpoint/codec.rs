//! The encoding of a checkpoint in files, in the database and between nodes. `proto/README.md` specifies it.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{decode_varint, encode_varint};
use tidegate_base::record::{self, RecordDefect};
use tidegate_proto::frame::COUNT_MAX;

use crate::checkpoint::processes::{CountingProcess, FOLDED, ProcessId, ProcessTable};
use crate::checkpoint::run::RunBuilder;
use crate::checkpoint::total::TotalGroup;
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
    /// Position in `CheckpointMessage::processes`, from 1; 0 for the folded totals.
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
}

/// The keys and the counts of each group, as in `GroupMessage`.
type Columns = BTreeMap<TotalGroup, [Vec<u8>; 2]>;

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
        let columns = self.columns(is_selected);
        let mut processes = self.processes.needed_for(columns.keys().map(TotalGroup::part));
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
        let CheckpointMessage { key, key_created_ms, processes, groups } = known;
        let mut table = ProcessTable::default();
        let mut ids = vec![FOLDED];
        for ProcessMessage { node_id, incarnation, seen_ms, ended_ms, folded_ms } in processes {
            if !node_name::is_valid(&node_id) {
                return Err("a node id is invalid");
            }
            ids.push(table.insert(CountingProcess { node_id, incarnation, seen_ms, ended_ms, folded_ms }));
        }
        let mut builder = RunBuilder::with_capacity(groups.iter().map(|group| group.keys.len() / 8).sum());
        for GroupMessage { process, period, window, limit, is_local, keys, counts } in groups {
            let process = *ids.get(process as usize).ok_or("a group names no process")?;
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

    fn columns(&self, is_selected: impl Fn(&TotalGroup) -> bool) -> Columns {
        let mut columns = Columns::new();
        if !self.groups().any(&is_selected) {
            return columns;
        }
        for total in self.iter().filter(|total| is_selected(&total.group())) {
            let [keys, counts] = columns.entry(total.group()).or_default();
            keys.extend(total.counter.key.to_le_bytes());
            encode_varint(total.count, counts);
        }
        columns
    }
}

fn encode(key: Option<HashKey>, processes: &ProcessTable, columns: Columns) -> Vec<u8> {
    let ids = std::iter::once(FOLDED).chain(processes.iter().map(|(id, _)| id));
    let positions: BTreeMap<ProcessId, u32> = ids.zip(0..).collect();
    let groups = columns.into_iter().filter_map(|(TotalGroup { process, window, limit, is_local }, [keys, counts])| {
        let process = *positions.get(&process)?;
        let period = window.period.code();
        let (keys, counts) = (keys.into(), counts.into());
        Some(GroupMessage { process, period, window: window.number, limit, is_local, keys, counts })
    });
    let processes = processes.iter().map(|(_, process)| {
        let CountingProcess { node_id, incarnation, seen_ms, ended_ms, folded_ms } = process.clone();
        ProcessMessage { node_id, incarnation, seen_ms, ended_ms, folded_ms }
    });
    let message = CheckpointMessage {
        key: key.map(|key| key.bytes.to_vec()).unwrap_or_default(),
        key_created_ms: key.map_or(0, |key| key.created_ms),
        processes: processes.collect(),
        groups: groups.collect(),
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
