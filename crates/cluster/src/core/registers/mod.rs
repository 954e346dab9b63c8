//! Last-writer-wins registers: merge the writes of several nodes to the same entities into the same state on every
//! node.
//!
//! There is one register per entity. It holds the timestamp of the last write, and whether that write deleted the
//! entity; the documents themselves are in the store. Merging is commutative, associative and idempotent, so the order
//! and repetition of writes do not matter.
//!
//! The register of a deleted entity is a tombstone. It expires after `TOMBSTONE_AGE_MS`. A node that was away for
//! longer may still have the entity, which must not come back: when two complete configurations are compared, an entity
//! that exists on one side only counts as deleted if the other side has applied all transactions of the entity's writer
//! (`is_deleted`).
//!
//! Tombstones expire because frequent creation and deletion would otherwise fill the memory. Entries have no vector
//! clock as in `crdts::Map`, because a write replaces a whole document, so there is nothing to merge within one.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use crdts::{CmRDT, LWWReg};
use tidegate_proto::frame::{EntityChange, EntityRecord, Span};
use tidegate_proto::{Stamp, VersionVector};

use crate::core::hybrid_clock::{timestamp_at, unix_ms_of};

/// Time in ms after which a tombstone expires: 7 days.
pub const TOMBSTONE_AGE_MS: u64 = 7 * 24 * 3_600_000;
/// Default for the maximum number of tombstones; beyond it, the oldest expire early.
pub const TOMBSTONES_MAX: usize = 200_000;

/// Whether the last write to an entity stored or deleted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Presence {
    Present,
    Deleted,
}

/// The epoch and the name of a writer.
type StampSource = Arc<(u64, Box<str>)>;

/// The stamp of a write. Registers share the sources, because a node has a register for each entity.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SharedStamp {
    time: u64,
    source: StampSource,
}

type Register = LWWReg<Presence, SharedStamp>;
type RegistersById = BTreeMap<[u8; 16], Register>;

/// Content of one register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegisterEntry<'a> {
    pub kind: &'a str,
    pub id: &'a [u8; 16],
    /// Number of the configuration's history. The history with the greatest epoch replaces all others.
    pub epoch: u64,
    /// Timestamp of the hybrid logical clock.
    pub time: u64,
    /// Name of the writer.
    pub origin: &'a str,
    pub presence: Presence,
}

/// Changes by which the complete configuration of a peer is merged into this node's.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AdoptionPlan<'a> {
    /// Records of the peer, with documents or tombstones, that are newer than this node's registers. The caller stores
    /// them.
    pub winners: Vec<&'a EntityRecord>,
    /// Entities and tombstones that this node has to remove: the peer once had them, and has deleted them since.
    pub removals: Vec<(String, [u8; 16])>,
}

/// The registers of all entities, by kind and id.
#[derive(Clone, Debug, Default)]
pub struct Registers {
    kinds: BTreeMap<Arc<str>, RegistersById>,
    /// The sources of all stamps, by epoch and name.
    sources: BTreeMap<u64, BTreeMap<Box<str>, StampSource>>,
    /// Number of registers, tombstones included.
    len: usize,
    /// Number of tombstones.
    tombstones: usize,
}

impl Registers {
    /// Returns the stamp of the last write to an entity, also if that write deleted it. `None`: no write is known.
    pub fn stamp_of(&self, kind: &str, id: &[u8; 16]) -> Option<Stamp> {
        self.register(kind, id).map(|register| {
            let (epoch, time, origin) = register.marker.parts();
            Stamp { epoch, time, origin: origin.to_owned() }
        })
    }

    /// Returns the timestamp of the last write to an entity; 0 if no write is known. For `HybridClock::stamp`.
    pub fn timestamp_of(&self, kind: &str, id: &[u8; 16]) -> u64 {
        self.register(kind, id).map_or(0, |register| register.marker.time)
    }

    /// Whether a stamp (epoch, timestamp, writer) is newer than that of an entity's last write.
    pub fn is_newer(&self, kind: &str, id: &[u8; 16], stamp: (u64, u64, &str)) -> bool {
        self.register(kind, id).is_none_or(|register| stamp > register.marker.parts())
    }

    /// Returns the changes of a span (transactions of one writer) that are newer than this node's registers, at most
    /// one per entity, in the span's order. Changes nothing: the caller writes the changes to the disk first, and then
    /// calls `merge`.
    pub fn winners<'a>(&self, span: &'a Span) -> Vec<&'a EntityChange> {
        let mut best: BTreeMap<(&str, &[u8; 16]), usize> = BTreeMap::new();
        for (at, change) in span.changes.iter().enumerate() {
            let current = best.get(&(change.kind.as_str(), &change.id)).map(|at| span.changes[*at].time);
            let wins = match current {
                Some(time) => change.time > time,
                None => self.is_newer(&change.kind, &change.id, (span.epoch, change.time, &span.origin)),
            };
            if wins {
                best.insert((&change.kind, &change.id), at);
            }
        }
        let mut positions: Vec<usize> = best.into_values().collect();
        positions.sort_unstable();
        positions.into_iter().map(|at| &span.changes[at]).collect()
    }

    /// Merges the changes of a span (transactions of one writer), and returns how many were newer than the registers.
    pub fn merge(&mut self, span: &Span) -> usize {
        let mut merged = 0;
        for change in &span.changes {
            let stamp = (span.epoch, change.time, span.origin.as_str());
            merged += usize::from(self.set(&change.kind, &change.id, stamp, presence_of(change.text.is_some())));
        }
        merged
    }

    /// Sets the register of an entity if the stamp (epoch, timestamp, writer) is newer than the present one. Returns
    /// whether it was.
    pub fn set(&mut self, kind: &str, id: &[u8; 16], stamp: (u64, u64, &str), presence: Presence) -> bool {
        if !self.is_newer(kind, id, stamp) {
            return false;
        }
        let marker = SharedStamp { time: stamp.1, source: self.shared_source(stamp.0, stamp.2) };
        let register = Register { val: presence, marker };
        let registers = self.registers_of(kind);
        match registers.get_mut(id) {
            Some(current) => {
                let previous = current.val;
                current.apply(register);
                self.tombstones -= usize::from(previous == Presence::Deleted);
            }
            None => {
                registers.insert(*id, register);
                self.len += 1;
            }
        }
        self.tombstones += usize::from(presence == Presence::Deleted);
        true
    }

    /// Determines how the complete configuration of a peer is merged into this node's. `mine` and `theirs` are the
    /// version vectors of both. Changes nothing: the caller writes the plan to the disk first, and then calls
    /// `apply_adoption`.
    pub fn plan_adoption<'a>(
        &self,
        vectors: (&VersionVector, &VersionVector),
        records: &'a [EntityRecord],
        unix_ms: u64,
    ) -> AdoptionPlan<'a> {
        self.plan_partial_adoption(vectors, records, &|_, _| false, unix_ms)
    }

    /// As `plan_adoption`, if `records` lack some that are not newer than the registers. `is_omitted` identifies those
    /// by kind and id.
    pub fn plan_partial_adoption<'a>(
        &self,
        (mine, theirs): (&VersionVector, &VersionVector),
        records: &'a [EntityRecord],
        is_omitted: &dyn Fn(&str, &[u8; 16]) -> bool,
        unix_ms: u64,
    ) -> AdoptionPlan<'a> {
        let wins = |record: &&EntityRecord| {
            let stamp = (theirs.epoch, record.time, record.origin.as_str());
            self.is_newer(&record.kind, &record.id, stamp)
                && (self.register(&record.kind, &record.id).is_some()
                    || !is_deleted(&record.origin, record.time, (mine, theirs), unix_ms))
        };
        let received: BTreeSet<(&str, &[u8; 16])> = records.iter().map(|record| (&*record.kind, &record.id)).collect();
        let is_removal = |entry: &RegisterEntry<'_>| {
            !received.contains(&(entry.kind, entry.id))
                && !is_omitted(entry.kind, entry.id)
                && is_deleted(entry.origin, entry.time, (theirs, mine), unix_ms)
        };
        let removals = self.iter_after(None).filter(is_removal).map(|entry| (entry.kind.to_owned(), *entry.id));
        AdoptionPlan { winners: records.iter().filter(wins).collect(), removals: removals.collect() }
    }

    /// Applies a plan to the registers.
    pub fn apply_adoption(&mut self, epoch: u64, adoption: &AdoptionPlan<'_>) {
        for (kind, id) in &adoption.removals {
            self.remove(kind, id);
        }
        for record in &adoption.winners {
            let presence = presence_of(record.text.is_some());
            self.set(&record.kind, &record.id, (epoch, record.time, &record.origin), presence);
        }
    }

    /// Returns the registers in order of (kind, id), tombstones included: those after the entity `after`, or all.
    pub fn iter_after<'a>(&'a self, after: Option<(&'a str, &'a [u8; 16])>) -> impl Iterator<Item = RegisterEntry<'a>> {
        let kinds = match after {
            Some((kind, _)) => self.kinds.range::<str, _>((Bound::Included(kind), Bound::Unbounded)),
            None => self.kinds.range::<str, _>(..),
        };
        kinds.flat_map(move |(kind, registers)| {
            let from = match after {
                Some((within, id)) if within == &**kind => Bound::Excluded(*id),
                _ => Bound::Unbounded,
            };
            registers.range((from, Bound::Unbounded)).map(|(id, register)| entry(kind, id, register))
        })
    }

    /// Removes expired tombstones, and returns their entities so that the caller can remove them from the disk.
    pub fn purge_tombstones(&mut self, unix_ms: u64) -> Vec<(String, [u8; 16])> {
        self.purge_tombstones_beyond(TOMBSTONES_MAX, unix_ms)
    }

    /// As `purge_tombstones`, with another maximum number, which is at least 1.
    pub fn purge_tombstones_beyond(&mut self, max: usize, unix_ms: u64) -> Vec<(String, [u8; 16])> {
        // Without tombstones, the search below would be useless. With 100,000 registers it blocks the thread for 4 ms.
        if self.tombstones == 0 {
            return Vec::new();
        }
        let mut horizon = timestamp_at(unix_ms.saturating_sub(TOMBSTONE_AGE_MS));
        if self.tombstones > max {
            let mut times: Vec<u64> = self.iter_tombstones().map(|entry| entry.time).collect();
            let (_, nth, _) = times.select_nth_unstable(self.tombstones - max.max(1));
            horizon = horizon.max(*nth);
        }
        let old = self.iter_tombstones().filter(|entry| entry.time < horizon);
        let old: Vec<(String, [u8; 16])> = old.map(|entry| (entry.kind.to_owned(), *entry.id)).collect();
        for (kind, id) in &old {
            self.remove(kind, id);
        }
        old
    }

    /// Frees unused memory. Registers that were set in ascending order, as at a start, fill only half of each tree
    /// node.
    pub fn compact(&mut self) {
        for registers in self.kinds.values_mut() {
            *registers = std::mem::take(registers).into_iter().collect();
        }
    }

    /// Returns the greatest timestamp of all registers, for `HybridClock::resume_after`.
    pub fn latest_timestamp(&self) -> u64 {
        self.iter_after(None).map(|entry| entry.time).max().unwrap_or(0)
    }

    /// Returns the number of registers, tombstones included.
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn tombstones(&self) -> usize {
        self.tombstones
    }

    fn register(&self, kind: &str, id: &[u8; 16]) -> Option<&Register> {
        self.kinds.get(kind)?.get(id)
    }

    fn iter_tombstones(&self) -> impl Iterator<Item = RegisterEntry<'_>> {
        self.iter_after(None).filter(|entry| entry.presence == Presence::Deleted)
    }

    fn remove(&mut self, kind: &str, id: &[u8; 16]) {
        let Some(registers) = self.kinds.get_mut(kind) else { return };
        if let Some(register) = registers.remove(id) {
            self.len -= 1;
            self.tombstones -= usize::from(register.val == Presence::Deleted);
        }
        if registers.is_empty() {
            self.kinds.remove(kind);
        }
    }

    fn registers_of(&mut self, kind: &str) -> &mut RegistersById {
        if !self.kinds.contains_key(kind) {
            self.kinds.insert(kind.into(), RegistersById::new());
        }
        self.kinds.entry(kind.into()).or_default()
    }

    fn shared_source(&mut self, epoch: u64, origin: &str) -> StampSource {
        let of_epoch = self.sources.entry(epoch).or_default();
        if let Some(shared) = of_epoch.get(origin) {
            return Arc::clone(shared);
        }
        let shared = Arc::new((epoch, origin.into()));
        of_epoch.insert(origin.into(), Arc::clone(&shared));
        shared
    }
}

impl SharedStamp {
    /// Returns the epoch, the timestamp and the writer, in the order in which they decide which write is newer.
    fn parts(&self) -> (u64, u64, &str) {
        (self.source.0, self.time, &self.source.1)
    }
}

impl Ord for SharedStamp {
    fn cmp(&self, other: &Self) -> Ordering {
        self.parts().cmp(&other.parts())
    }
}

impl PartialOrd for SharedStamp {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl RegisterEntry<'_> {
    /// Returns the time in ms since the last write.
    pub fn age_ms(&self, unix_ms: u64) -> u64 {
        unix_ms.saturating_sub(unix_ms_of(self.time))
    }
}

/// Whether an entity that exists only on one of two nodes was deleted on the other one, instead of never having existed
/// there. `origin` and `time` are the writer and timestamp of its last write; `lacking` and `having` are the version
/// vectors of the node without and of the node with the entity.
///
/// - If the epochs differ, the history of the greater epoch replaces the other one.
/// - If the node without the entity has applied all transactions of the writer that the other node has, it has deleted
///   the entity.
/// - If it has applied no transaction of the writer, the entity never existed there.
/// - If the other node has all its transactions, none of them has deleted the entity.
/// - Otherwise the age of the write decides. If the write were younger than `TOMBSTONE_AGE_MS`, a deletion would have
///   left a tombstone.
fn is_deleted(origin: &str, time: u64, (lacking, having): (&VersionVector, &VersionVector), unix_ms: u64) -> bool {
    if lacking.epoch != having.epoch {
        return lacking.epoch > having.epoch;
    }
    let known = lacking.count(origin);
    let is_old = time < timestamp_at(unix_ms.saturating_sub(TOMBSTONE_AGE_MS));
    known >= having.count(origin) || (known > 0 && is_old && !having.covers(lacking))
}

fn presence_of(exists: bool) -> Presence {
    if exists { Presence::Present } else { Presence::Deleted }
}

fn entry<'a>(kind: &'a str, id: &'a [u8; 16], register: &'a Register) -> RegisterEntry<'a> {
    let (epoch, time, origin) = register.marker.parts();
    RegisterEntry { kind, id, epoch, time, origin, presence: register.val }
}

#[cfg(test)]
mod tests;
