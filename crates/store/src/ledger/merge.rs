//! Multi-leader replication: decides in memory which changes win. The store then commits exactly these changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_cluster::core::hybrid_clock::HybridClock;
use tidegate_cluster::core::registers::{AdoptionPlan, Presence, Registers, TOMBSTONES_MAX};
use tidegate_cluster::core::retired_origins::{self, RetiredOrigins};
use tidegate_cluster::core::writer::{Writer, WriterComparison};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::revocation::AccessChange;
use tidegate_entity::{Change, Kind, StampedChange};
use tidegate_proto::frame::{EntityRecord, Span};
use tidegate_proto::{Stamp, VersionVector};
use uuid::Uuid;

use crate::ledger::spans::{self, DecodedSpan};
use crate::{MergeCommit, ReplicatedContents};

/// Interval in ms at which expired tombstones are purged.
const PURGE_INTERVAL_MS: u64 = 3_600_000;
/// Time in ms until the next purge when there are too many tombstones. Meanwhile, peers receive the latest deletions.
const EARLY_PURGE_MS: u64 = 60_000;

/// Memory in bytes of a tombstone: 40 in a node of a B-tree, which is half full if ids ascend as those of the history do.
const TOMBSTONE_BYTES: u64 = 100;

/// Maximum number of tombstones of each ledger in this process.
pub(super) static TOMBSTONE_LIMIT: AtomicUsize = AtomicUsize::new(TOMBSTONES_MAX);

/// The state of conflict resolution, in addition to the catalog.
pub struct MergeState {
    /// Identifies the writes of this process.
    writer: Writer,
    /// Number of transactions of each origin. The retired origins have a single entry with their sum.
    pub vector: VersionVector,
    retired: Arc<RetiredOrigins>,
    clock: HybridClock,
    /// The timestamp of the latest change of each entity, including deletions.
    pub registers: Registers,
    /// Entities whose tombstones were purged from `registers`, but not yet from the store.
    purged: Vec<(String, [u8; 16])>,
    /// Unix time in ms of the next purge.
    purge_at_ms: u64,
}

/// The changes for the store to commit, and the state to apply afterwards.
pub struct MergeStep {
    pub commit: MergeCommit,
    /// The transaction for peers, if the changes are this node's own.
    pub span: Option<Span>,
    /// The writer from this step on, if it changes.
    writer: Option<Writer>,
    retired: Arc<RetiredOrigins>,
    clock: HybridClock,
    unix_ms: u64,
}

impl MergeState {
    /// Creates the state from the store's contents. Also returns all changes, for the catalog.
    pub fn new(replicated: ReplicatedContents) -> (Self, Vec<StampedChange>) {
        let ReplicatedContents { origin, next_origin, vector, changes } = replicated;
        let mut registers = Registers::default();
        let mut retired = RetiredOrigins::default();
        changes.iter().for_each(|change| set(&mut registers, change));
        registers.compact();
        changes.iter().filter_map(retirement).for_each(|origin| retired.insert(origin));
        let clock = HybridClock::resume_after(registers.latest_timestamp());
        let writer = Writer::new(origin, next_origin);
        let retired = Arc::new(retired);
        (Self { writer, vector, retired, clock, registers, purged: Vec::new(), purge_at_ms: 0 }, changes)
    }

    /// Returns the origin of this process.
    pub fn origin(&self) -> &str {
        self.writer.origin()
    }

    /// Returns the estimated memory of the tombstones.
    pub(super) fn tombstone_bytes(&self) -> u64 {
        self.registers.tombstones() as u64 * TOMBSTONE_BYTES
    }

    /// Compares the transactions of this node with those that a peer has received from it.
    pub fn compare_writer(&self, peer: &VersionVector) -> WriterComparison {
        if peer.epoch != self.vector.epoch {
            return WriterComparison::Consistent;
        }
        self.writer.compare(|origin| self.retired.count(&self.vector, origin), peer)
    }

    /// Records that the store is an older copy. Returns false if this was recorded before.
    pub fn set_outdated(&mut self) -> bool {
        self.writer.set_outdated()
    }

    /// Prepares a transaction of this node: its changes get timestamps after those they replace. If the origin of this
    /// process was retired, the transaction gets a new one, which contains `random`.
    pub fn local_write(&self, catalog: &Catalog, changes: Vec<Change>, unix_ms: u64, random: u32) -> MergeStep {
        let mut clock = self.clock.clone();
        let now_s = (unix_ms / 1_000).cast_signed();
        let stamp = |change: Change| {
            let replaced = self.registers.timestamp_of(change.kind.name, change.id.as_bytes());
            let before = catalog.get(change.kind, change.id).map(Arc::as_ref);
            let access = AccessChange::between(change.kind, before, change.entity.as_deref(), now_s);
            let time = clock.stamp_change(unix_ms, replaced, access);
            (change, time)
        };
        let changes = changes.into_iter().map(stamp).collect();
        let is_retired = self.retired.contains(self.writer.origin());
        let writer = if is_retired { self.writer.renewed(random) } else { self.writer.clone() };
        self.own_step(writer, changes, clock, unix_ms)
    }

    /// Prepares a transaction that writes all changes of this process again, with another origin and the same
    /// timestamps. For a node whose transactions peers ignore, because they have others with the same numbers.
    pub fn repeated_write(&self, catalog: &Catalog, unix_ms: u64, random: u32) -> MergeStep {
        let own = self.registers.iter_after(None).filter(|entry| entry.origin == self.writer.origin());
        let changes = own.filter_map(|entry| {
            let kind = Kind::named_or_unknown(entry.kind)?;
            let id = Uuid::from_bytes(*entry.id);
            let entity = catalog.get(kind, id).cloned();
            let is_complete = entity.is_some() == (entry.presence == Presence::Present);
            is_complete.then_some((Change { kind, id, entity }, entry.time))
        });
        self.own_step(self.writer.renewed(random), changes.collect(), self.clock.clone(), unix_ms)
    }

    /// Prepares a transaction of this node with changes that another node wrote, without those that are older than the
    /// stored version of their entity. Needed if this node has already received other changes under the number of the
    /// other node's transaction.
    pub fn forwarded_write(&self, span: DecodedSpan, unix_ms: u64) -> MergeStep {
        let mut winners = BTreeMap::new();
        for stamped in span.changes {
            let kind = stamped.change.kind;
            let id = stamped.change.id;
            if self.registers.stamp_of(kind.name, id.as_bytes()).as_ref() == Some(&stamped.stamp) {
                // This node has stored the change, but peers may not have received it.
                winners.entry((kind, id)).or_insert(stamped);
            } else {
                self.add_if_winner(&mut winners, stamped);
            }
        }
        let changes = winners.into_values().map(|stamped| (stamped.change, stamped.stamp.time)).collect();
        self.own_step(self.writer.clone(), changes, self.clock.clone(), unix_ms)
    }

    /// Returns changes that retire the origins which have been idle for the longest time. Each change creates an entity
    /// with the origin's final count, and the origin is removed from the version vector. Empty if there are few
    /// origins.
    pub fn retirements(&self, members: usize) -> Vec<Change> {
        if self.vector.counts.len() <= retired_origins::ORIGINS_KEPT + members {
            return Vec::new();
        }
        let mut used = BTreeMap::new();
        for entry in self.registers.iter_after(None) {
            let last = used.entry(entry.origin).or_insert(0);
            *last = entry.time.max(*last);
        }
        let chosen = retired_origins::choose(&self.vector, &used, self.writer.origin(), members);
        let changes = chosen.iter().filter_map(|(origin, count)| {
            let (id, text) = retired_origins::document(origin, *count);
            spans::decode_entity(retired_origins::KIND, id, &text)
        });
        changes.collect()
    }

    /// Prepares the changes of other nodes' transactions that are newer than the stored version of their entity.
    /// Ignores transactions that are already known, that follow on a missing one, that belong to another epoch, that
    /// have this process's origin, or that retire an origin of which this node lacks transactions.
    pub fn remote_spans(&self, spans: Vec<DecodedSpan>, unix_ms: u64) -> MergeStep {
        let mut vector = self.vector.clone();
        let mut winners = BTreeMap::new();
        for span in spans {
            let count = self.retired.count(&vector, &span.origin);
            let is_next = span.after <= count && count < span.upto;
            let is_foreign = !span.origin.is_empty() && span.origin != self.writer.origin();
            let has_retired = |(origin, retired): (String, u64)| self.retired.count(&vector, &origin) >= retired;
            if span.epoch == vector.epoch
                && is_next
                && is_foreign
                && span.changes.iter().filter_map(retirement).all(has_retired)
            {
                vector.advance(&span.origin, span.upto);
                span.changes.into_iter().for_each(|change| self.add_if_winner(&mut winners, change));
            }
        }
        self.foreign_step(winners.into_values().collect(), Vec::new(), vector, unix_ms)
    }

    /// Whether `remote_contents` needs more of a record than its kind and id.
    pub fn needs(&self, record: &EntityRecord) -> bool {
        let stamp = (self.vector.epoch, record.time, record.origin.as_str());
        record.kind == retired_origins::KIND || self.registers.is_newer(&record.kind, &record.id, stamp)
    }

    /// Prepares the changes in another node's complete contents that are newer than the stored version of their entity.
    /// `theirs` is the other node's version vector at the time at which it began to send them. `is_omitted` identifies
    /// the records that the node has sent too, but that are not needed.
    pub fn remote_contents(
        &self,
        theirs: &VersionVector,
        records: &[EntityRecord],
        is_omitted: &dyn Fn(&str, &[u8; 16]) -> bool,
        unix_ms: u64,
    ) -> MergeStep {
        if theirs.epoch != self.vector.epoch {
            return self.foreign_step(Vec::new(), Vec::new(), self.vector.clone(), unix_ms);
        }
        let mut their_retired = RetiredOrigins::default();
        let retirements = records.iter().filter(|record| record.kind == retired_origins::KIND);
        let retirements = retirements.filter_map(|record| retired_origins::parse(record.text.as_deref()?));
        retirements.for_each(|origin| their_retired.insert(origin));
        let mine = self.retired.expand(&self.vector);
        let theirs = their_retired.expand(theirs);
        let AdoptionPlan { winners, mut removals } =
            self.registers.plan_partial_adoption((&mine, &theirs), records, is_omitted, unix_ms);
        removals.retain(|(kind, _)| kind != retired_origins::KIND);
        let winners = winners.into_iter().filter_map(|record| spans::decode_record(theirs.epoch, record)).collect();
        let mut vector = mine;
        let foreign = theirs.counts.iter().filter(|(origin, _)| *origin != self.writer.origin());
        foreign.for_each(|(origin, count)| vector.advance(origin, *count));
        self.foreign_step(winners, removals, vector, unix_ms)
    }

    /// Applies a step that the store has committed.
    pub fn apply(&mut self, step: &MergeStep) {
        let MergeStep { commit, retired, clock, unix_ms, .. } = step;
        let MergeCommit { changes, purged, vector, .. } = commit;
        self.registers.apply_adoption(vector.epoch, &AdoptionPlan { winners: Vec::new(), removals: purged.clone() });
        changes.iter().for_each(|change| set(&mut self.registers, change));
        self.vector = vector.clone();
        self.retired = retired.clone();
        self.clock = clock.clone();
        self.apply_writer(step);
        self.purged.clear();
        let tombstones_max = TOMBSTONE_LIMIT.load(Relaxed);
        if *unix_ms >= self.purge_at_ms {
            self.purge_at_ms = unix_ms + PURGE_INTERVAL_MS;
            self.purged = self.registers.purge_tombstones_beyond(tombstones_max, *unix_ms);
        }
        if self.registers.tombstones() > tombstones_max {
            self.purge_at_ms = self.purge_at_ms.min(unix_ms + EARLY_PURGE_MS);
        }
    }

    /// Applies what another process has committed to the same store.
    pub fn copy(&mut self, commit: &MergeCommit) {
        let MergeCommit { changes, purged, vector, .. } = commit;
        self.registers.apply_adoption(vector.epoch, &AdoptionPlan { winners: Vec::new(), removals: purged.clone() });
        for change in changes {
            set(&mut self.registers, change);
            if let Some(origin) = retirement(change) {
                Arc::make_mut(&mut self.retired).insert(origin);
            }
        }
        self.vector = vector.clone();
        if !changes.is_empty() {
            self.clock = HybridClock::resume_after(self.registers.latest_timestamp());
        }
    }

    /// Applies only the new origin of this process, if the step has one.
    pub fn apply_writer(&mut self, step: &MergeStep) {
        if let Some(writer) = &step.writer {
            self.writer = writer.clone();
        }
    }

    /// Adds a change to the winners if it is later than the stored version and than other changes of the same entity.
    fn add_if_winner(&self, winners: &mut BTreeMap<(Kind, Uuid), StampedChange>, change: StampedChange) {
        let kind = change.change.kind;
        let id = change.change.id;
        let stored = self.registers.stamp_of(kind.name, id.as_bytes());
        let other = winners.get(&(kind, id)).map(|other| &other.stamp);
        if stored.as_ref().max(other).is_none_or(|stored| *stored < change.stamp) {
            winners.insert((kind, id), change);
        }
    }

    /// Returns the step that commits a transaction of `writer`, with changes and their timestamps.
    fn own_step(&self, writer: Writer, changes: Vec<(Change, u64)>, clock: HybridClock, unix_ms: u64) -> MergeStep {
        let mut vector = self.vector.clone();
        let epoch = self.vector.epoch;
        let stamped =
            |(change, time)| StampedChange { change, stamp: Stamp { epoch, time, origin: writer.origin().to_owned() } };
        let changes: Vec<_> = changes.into_iter().map(stamped).collect();
        let number = self.retired.count(&vector, writer.origin()) + 1;
        let mut span = None;
        let mut origin = None;
        if !changes.is_empty() {
            vector.advance(writer.origin(), number);
            span = Some(spans::of_own_transaction(&changes, epoch, writer.origin(), number));
            origin = (number == 1).then(|| writer.origin().to_owned());
        }
        let step = self.step(changes, Vec::new(), vector, clock, unix_ms);
        let writer = (writer.origin() != self.writer.origin()).then_some(writer);
        MergeStep { commit: MergeCommit { origin, ..step.commit }, span, writer, ..step }
    }

    /// Returns the step that commits changes of other nodes.
    fn foreign_step(
        &self,
        changes: Vec<StampedChange>,
        removals: Vec<(String, [u8; 16])>,
        vector: VersionVector,
        unix_ms: u64,
    ) -> MergeStep {
        let mut clock = self.clock.clone();
        // The timestamps of entities that decide about access are no readings of a clock.
        for stamped in changes.iter().filter(|stamped| !stamped.change.kind.decides_access()) {
            clock.observe(stamped.stamp.time, unix_ms);
        }
        self.step(changes, removals, vector, clock, unix_ms)
    }

    fn step(
        &self,
        changes: Vec<StampedChange>,
        removals: Vec<(String, [u8; 16])>,
        vector: VersionVector,
        clock: HybridClock,
        unix_ms: u64,
    ) -> MergeStep {
        let mut vector = vector;
        let mut retired = self.retired.clone();
        let retirements: Vec<_> = changes.iter().filter_map(retirement).collect();
        if !retirements.is_empty() {
            // Two nodes may have retired an origin with different numbers of transactions.
            vector = self.retired.expand(&vector);
            retirements.into_iter().for_each(|origin| Arc::make_mut(&mut retired).insert(origin));
        }
        let purged = self.purged.iter().cloned().chain(removals).collect();
        let commit = MergeCommit { changes, purged, vector: retired.reduce(vector), origin: None };
        MergeStep { commit, span: None, writer: None, retired, clock, unix_ms }
    }
}

impl MergeCommit {
    /// Applies the changes to a catalog.
    pub fn apply_to(&self, catalog: &mut Catalog) {
        let revision = self.vector.revision();
        let removals = self.purged.iter().filter_map(|(kind, id)| {
            let kind = Kind::named_or_unknown(kind)?;
            Some(Change { kind, id: Uuid::from_bytes(*id), entity: None })
        });
        catalog.apply(&removals.collect::<Vec<_>>(), revision);
        catalog.merge(self.changes.iter().cloned(), revision);
    }
}

/// Records a change in the registers.
fn set(registers: &mut Registers, StampedChange { change, stamp }: &StampedChange) {
    let presence = if change.entity.is_some() { Presence::Present } else { Presence::Deleted };
    registers.set(change.kind.name, change.id.as_bytes(), (stamp.epoch, stamp.time, &stamp.origin), presence);
}

/// Returns the origin that a change retires, with its number of transactions. `None` for all other changes.
fn retirement(StampedChange { change, .. }: &StampedChange) -> Option<(String, u64)> {
    let entity = change.entity.as_ref().filter(|_| change.kind.name == retired_origins::KIND)?;
    retired_origins::parse(&entity.text())
}
