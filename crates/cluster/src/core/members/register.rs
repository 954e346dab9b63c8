//! The records of all nodes that should run or have ended. Unlike the table of peers, it drops no node for its silence.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::order::Order;
use tidegate_proto::frame::{Extensions, extension};

use crate::core::member_record::{MemberFate, MemberRecord};
use crate::core::members::reports::push_name;

/// Extension number in `Heartbeat::extensions`: `MemberRecord`s that the receiver may lack.
pub const RECORDS: u16 = 12;
/// Maximum number of records. Those of further nodes are ignored.
const RECORDS_MAX: usize = 2_000;
/// Maximum number of records of ended processes. They refute outdated disks and gossip, so they do not expire.
const ENDED_MAX: usize = 256;
/// Greater ages in ms are reduced to this one of ten years.
const AGE_MAX_MS: u64 = 3_650 * 24 * 3_600_000;

/// The records by node id.
#[derive(Debug, Default)]
pub struct MemberRegister {
    pub entries: BTreeMap<String, RegisteredNode>,
    /// Ids of the records that have changed since they were last queued for the peers.
    pub changed: BTreeSet<String>,
}

#[derive(Debug)]
pub struct RegisteredNode {
    /// Its age is that at `aged_ms`.
    pub record: MemberRecord,
    aged_ms: u64,
    /// Time at which this node received or made the record.
    pub known_since_ms: u64,
    /// Whether frames of the process arrive here or at another member.
    pub is_present: bool,
    /// Earliest time of the next attempt to connect, while the table of peers lacks the process.
    pub next_dial_ms: u64,
}

impl RegisteredNode {
    pub fn age_ms(&self, now_ms: u64) -> u64 {
        self.record.age_ms + now_ms.saturating_sub(self.aged_ms)
    }

    pub fn current(&self, now_ms: u64) -> MemberRecord {
        MemberRecord { age_ms: self.age_ms(now_ms), ..self.record.clone() }
    }

    /// Keeps the earliest report of an end, and the latest sign of life.
    pub fn merge_age(&mut self, age_ms: u64, now_ms: u64) {
        let known_ms = self.age_ms(now_ms);
        self.record.age_ms = if self.record.has_ended() { known_ms.max(age_ms) } else { known_ms.min(age_ms) };
        self.aged_ms = now_ms;
    }

    /// Whether peers need the record. They find a running process by gossip.
    pub fn is_shared(&self) -> bool {
        !self.is_present || self.record.has_ended() || self.record.renewals > 0
    }
}

impl MemberRegister {
    /// Adds a record, unless the known one has a greater rank.
    pub fn merge(&mut self, mut record: MemberRecord, now_ms: u64) {
        record.age_ms = record.age_ms.min(AGE_MAX_MS);
        let is_full = self.entries.len() >= RECORDS_MAX;
        match self.entries.get_mut(&record.node_id) {
            Some(known) if known.record.rank() == record.rank() => return known.merge_age(record.age_ms, now_ms),
            Some(known) if known.record.rank() > record.rank() => return,
            None if is_full => return,
            Some(_) | None => {}
        }

        if record.is_valid() {
            let node_id = record.node_id.clone();
            let entry =
                RegisteredNode { record, aged_ms: now_ms, known_since_ms: now_ms, is_present: false, next_dial_ms: 0 };
            self.changed.insert(node_id.clone());
            self.entries.insert(node_id, entry);
        }
    }

    /// Records that the known process of a node ended `age_ms` ago, unless it has run since.
    pub fn end(&mut self, node_id: &str, fate: MemberFate, age_ms: u64, now_ms: u64) {
        if let Some(entry) = self.entries.get(node_id).filter(|entry| entry.age_ms(now_ms) >= age_ms) {
            self.merge(MemberRecord { fate, age_ms, ..entry.record.clone() }, now_ms);
        }
    }

    /// Refutes the end of a process that ran `age_ms` ago, unless that end is final.
    pub fn renew(&mut self, node_id: &str, age_ms: u64, now_ms: u64) {
        if let Some(entry) = self.entries.get(node_id).filter(|entry| entry.record.has_ended())
            && let Some(renewals) = entry.record.renewals.checked_add(1)
        {
            self.merge(MemberRecord { renewals, fate: MemberFate::Expected, age_ms, ..entry.record.clone() }, now_ms);
        }
    }

    /// Evicts the oldest records of ended processes beyond `ENDED_MAX`. The latest at each seed's address is evicted last.
    pub fn evict(&mut self, mut seeds: BTreeSet<String>, now_ms: u64) {
        let mut ended: Vec<_> = self.entries.values().filter(|entry| entry.record.has_ended()).collect();
        if ended.len() <= ENDED_MAX {
            return;
        }

        ended.order_by_key(|entry| entry.age_ms(now_ms));
        let (at_seeds, others): (Vec<_>, Vec<_>) = ended.into_iter().partition(|it| seeds.remove(&it.record.address));
        let evicted = at_seeds.into_iter().chain(others).skip(ENDED_MAX);
        let evicted: Vec<String> = evicted.map(|entry| entry.record.node_id.clone()).collect();
        for node_id in evicted {
            self.entries.remove(&node_id);
            self.changed.remove(&node_id);
        }
    }

    /// Encodes as many records of the nodes in `unsent` as fit into `len_max` bytes, and takes these nodes out of it.
    /// Expected nodes come first, and then the latest ends.
    pub fn encode(&self, unsent: &mut BTreeSet<String>, len_max: usize, now_ms: u64) -> Vec<u8> {
        unsent.retain(|node_id| self.entries.get(node_id).is_some_and(RegisteredNode::is_shared));
        let mut entries: Vec<_> = unsent.iter().filter_map(|node_id| self.entries.get(node_id)).collect();
        entries.order_by_key(|entry| (entry.record.has_ended(), entry.age_ms(now_ms)));

        let mut bytes = Vec::new();
        for entry in entries {
            let encoded = encode_record(&entry.current(now_ms));
            if bytes.len() + encoded.len() > len_max {
                break;
            }
            bytes.extend(encoded);
            unsent.remove(&entry.record.node_id);
        }
        bytes
    }
}

/// Returns the records in the extension `RECORDS`. The length of a heartbeat bounds their number.
pub fn records_in(extensions: &Extensions) -> Vec<MemberRecord> {
    let mut rest = extension(extensions, RECORDS).unwrap_or_default();
    std::iter::from_fn(|| take_record(&mut rest)).collect()
}

fn encode_record(record: &MemberRecord) -> Vec<u8> {
    let mut bytes = Vec::new();
    for text in [&record.node_id, &record.address, &record.region, &record.version] {
        push_name(&mut bytes, text);
    }
    bytes.extend(record.incarnation.to_le_bytes());
    bytes.extend(record.renewals.to_le_bytes());
    bytes.push(record.fate as u8);
    bytes.extend(record.age_ms.to_le_bytes());
    bytes
}

fn take_record(rest: &mut &[u8]) -> Option<MemberRecord> {
    Some(MemberRecord {
        node_id: take_text(rest)?,
        address: take_text(rest)?,
        region: take_text(rest)?,
        version: take_text(rest)?,
        incarnation: u64::from_le_bytes(take_bytes(rest)?),
        renewals: u32::from_le_bytes(take_bytes(rest)?),
        fate: MemberFate::from_number(*rest.split_off_first()?)?,
        age_ms: u64::from_le_bytes(take_bytes(rest)?),
    })
}

fn take_text(rest: &mut &[u8]) -> Option<String> {
    let len = usize::from(*rest.split_off_first()?);
    String::from_utf8(rest.split_off(..len)?.to_vec()).ok()
}

fn take_bytes<const LEN: usize>(rest: &mut &[u8]) -> Option<[u8; LEN]> {
    rest.split_off(..LEN)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn left(name: &str, age_ms: u64) -> MemberRecord {
        MemberRecord {
            node_id: name.to_owned(),
            address: name.to_uppercase(),
            region: String::new(),
            version: "1".to_owned(),
            incarnation: 7,
            renewals: 2,
            fate: MemberFate::Left,
            age_ms,
        }
    }

    #[test]
    fn records_are_sent_with_their_age_as_they_fit() {
        let mut register = MemberRegister::default();
        for record in [left("a", 50), left("a", 0), left("b", 0)] {
            register.merge(record, 100);
        }
        let mut unsent = ["a", "b", "evicted"].map(str::to_owned).into();
        let mut next = || register.encode(&mut unsent, 28, 300);
        assert_eq!(next(), b"\x01b\x01B\0\x011\x07\0\0\0\0\0\0\0\x02\0\0\0\x03\xc8\0\0\0\0\0\0\0");
        assert_eq!(records_in(&vec![(RECORDS, next())]), [left("a", 250)]);
        assert!(next().is_empty());
    }

    #[test]
    fn the_oldest_ends_are_evicted_except_at_seeds() {
        let mut register = MemberRegister::default();
        register.merge(MemberRecord { fate: MemberFate::Expected, ..left("dead", u64::MAX) }, 0);
        for number in 0..3_000 {
            register.merge(left(&number.to_string(), number), 0);
        }
        assert_eq!(register.entries.len(), RECORDS_MAX);

        register.evict(["900".to_owned()].into(), 0);
        assert_eq!(register.entries.len(), ENDED_MAX + 1);
        assert!(["dead", "0", "900"].iter().all(|node_id| register.entries.contains_key(*node_id)));
    }

    proptest! {
        #[test]
        fn what_is_read_from_arbitrary_bytes_encodes_to_them(bytes in prop::collection::vec(0..5_u8, 0..200)) {
            let records = records_in(&vec![(RECORDS, bytes.clone())]);
            prop_assert!(bytes.starts_with(&records.iter().flat_map(encode_record).collect::<Vec<_>>()));
        }
    }
}
