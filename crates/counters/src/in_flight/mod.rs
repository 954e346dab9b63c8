//! The amounts in flight: what the running requests of all nodes occupy. Unlike a count, such an amount can shrink.
//!
//! There are two kinds. Nodes report both in one stream (`tidegate_limits::in_flight`). The
//! reports of a peer count until its [`PeerAmounts`] is dropped.
//!
//! - **Concurrency slots.** A request has a [`HeldSlot`] and frees it by dropping it, so every way in which an exchange
//!   can end frees the slot exactly once. A request may wait for a slot in a queue of its node. For limits of the whole
//!   cluster, each node reports how many slots it holds and wants ([`InProgress::report`]), and computes its own part
//!   from the reports of its peers (`share`). A reported slot may have been freed since. So a request that is blocked
//!   only by the slots of other processes waits for their next report, even without a queue. So does a request whose
//!   slot the peers have yet to confirm (`burst`).
//! - **Units** that a request holds in the window of a limit until its price is final. The units of this node are in
//!   `counter::reserved`, and those of peers are here (`units`).
//!
//! A subject is in the table only while a node holds or wants something of it, so the number of own subjects is bounded
//! by the number of open requests.

mod barrier;
mod draining;
mod homes;
mod questions;
mod queued;
mod share;
pub(crate) mod signal;
mod subject;
pub(crate) mod units;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

pub use crate::in_flight::share::SlotReport;
#[doc(hidden)]
pub use crate::in_flight::units::{UnitReport, UnitWindow};

use tidegate_base::lock::Lock;

use crate::in_flight::barrier::{Barrier, Surroundings};
use crate::in_flight::draining::DrainSignal;
use crate::in_flight::share::{Lottery, allowance};
use crate::in_flight::signal::ReportSignal;
use crate::in_flight::subject::SubjectSlots;
use crate::in_flight::units::PeerUnits;

#[doc(hidden)]
pub use crate::in_flight::{
    HeldSlot as Place, PeerAmounts as PeerPlaces, QueuedSlot as QueuedPlace, SlotLimit as PlaceLimit,
    SlotOutcome as PlaceOutcome, SlotReport as PlaceReport, SlotStats as PlaceStats,
};

const SHARDS: usize = 32;
/// Maximum number of peers' slot reports per shard, about 500,000 in all. Further reports are ignored.
const PEER_REPORTS_MAX: usize = 1 << 14;
/// Interval in ms at which the slots left over from an equal division are assigned to nodes anew.
const LOTTERY_ROUND_MS: u64 = 2_000;

/// The amounts in flight of all subjects, shared by the worker threads of a node.
#[derive(Default)]
pub struct InProgress {
    shards: [Mutex<Shard>; SHARDS],
    pub(crate) peer_units: PeerUnits,
    pub(crate) signal: ReportSignal,
    pub(crate) draining: DrainSignal,
    /// Time in ms within which this process sees that another process has freed a slot. With 0, no request waits for
    /// that.
    report_delay_ms: AtomicU64,
    /// Never locked while a shard is.
    barrier: Mutex<Barrier>,
}

/// Maximum number of requests in progress of one subject.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SlotLimit {
    pub places: u32,
    /// Maximum number of requests that wait on this node.
    pub queue_len: usize,
    /// Whether `places` applies to all nodes together.
    pub is_shared: bool,
}

/// The decision about one request.
pub enum SlotOutcome {
    /// The request may start. The number is how many further slots this node may still fill.
    Taken(HeldSlot, u32),
    Queued(QueuedSlot),
    Refused,
}

/// The slot of one request. Dropping it frees the slot.
pub struct HeldSlot {
    table: Arc<InProgress>,
    subject: u64,
    /// The request's key in the queue, if it had to wait. While the queue contains this key, the request has no slot
    /// yet.
    ticket: Option<u64>,
}

/// A request in the queue. Dropping it leaves the queue.
pub struct QueuedSlot {
    slot: HeldSlot,
    turn: oneshot::Receiver<()>,
    /// Whether the request fits within `SlotLimit::queue_len`. If not, it waits only for reports.
    is_in_queue: bool,
    /// Whether only the slots of other processes are in its way, so that it waits for their next reports.
    awaits_reports: bool,
}

/// The slots and units that one peer has reported. Dropping the value removes them from this node's decisions.
pub struct PeerAmounts {
    table: Arc<InProgress>,
    peer: u64,
    /// The subjects for which the peer wants slots.
    subjects: HashSet<u64>,
    /// The windows in which the peer holds units.
    windows: HashSet<UnitWindow>,
}

/// Statistics of the requests under concurrency limits on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlotStats {
    pub held: u64,
    pub waiting: u64,
    /// Requests refused since the start of the process, at once or after waiting.
    pub refused: u64,
}

#[derive(Default)]
struct Shard {
    /// Subjects are keyed hashes, so clients cannot cause collisions.
    subjects: HashMap<u64, SubjectSlots, FixedState>,
    /// The subjects that the next call of `report` has to check for changes.
    pending: HashSet<u64, FixedState>,
    around: Surroundings,
    next_ticket: u64,
    peer_reports: usize,
    refused: u64,
}

impl InProgress {
    /// Gives a request a slot, or puts it into the queue, or refuses it. `subject` is from `Counters::subject`.
    pub fn take(self: &Arc<Self>, subject: u64, limit: SlotLimit) -> SlotOutcome {
        let mut guard = self.shard(subject);
        let shard = &mut *guard;
        let is_shared = limit.is_shared && shard.around.lottery.is_some();
        let slots = shard.subjects.entry(subject).or_default();
        if (slots.limit, slots.is_shared) != (limit.places, is_shared) || slots.free() == 0 {
            slots.limit = limit.places;
            slots.is_shared = is_shared;
            slots.divide(subject, &shard.around);
        }
        let slot = |ticket| HeldSlot { table: Arc::clone(self), subject, ticket };
        let is_in_queue = slots.waiting.len() < limit.queue_len;
        let may_report = self.report_delay_ms.load(Relaxed) > 0 || slots.lacks_confirmation();
        let awaits_reports = slots.has_room_without_others() && may_report;
        let outcome = if slots.free() > 0 {
            slots.held += 1;
            SlotOutcome::Taken(slot(None), slots.spare())
        } else if is_in_queue || awaits_reports {
            let (sender, turn) = oneshot::channel();
            shard.next_ticket += 1;
            slots.waiting.insert(shard.next_ticket, sender);
            SlotOutcome::Queued(QueuedSlot { slot: slot(Some(shard.next_ticket)), turn, is_in_queue, awaits_reports })
        } else {
            slots.record_refusal();
            shard.refused += 1;
            SlotOutcome::Refused
        };
        self.after_change(shard, subject);
        outcome
    }

    /// Sets the time within which a slot freed by a peer or a draining process is reported to this process. A request
    /// that is blocked only by their slots waits this long.
    #[doc(hidden)]
    pub fn set_report_delay(&self, delay: Duration) {
        self.report_delay_ms.store(delay.as_millis() as u64, Relaxed);
    }

    /// Returns the numbers of a subject's requests on this node: those in progress, and those that wait.
    pub fn read(&self, subject: u64) -> (u64, u64) {
        let shard = self.shard(subject);
        shard.subjects.get(&subject).map_or((0, 0), |slots| (slots.held.into(), slots.waiting.len() as u64))
    }

    /// Returns the number of slots that this node may still fill under a limit, and takes none.
    pub(crate) fn free(&self, subject: u64, limit: u32, is_shared: bool) -> u32 {
        let shard = self.shard(subject);
        let Some(slots) = shard.subjects.get(&subject) else { return limit };
        let lottery = shard.around.lottery.filter(|_| is_shared);
        lottery.map_or(limit, |lottery| allowance(limit, &slots.peers, lottery)).saturating_sub(slots.held)
    }

    pub fn stats(&self) -> SlotStats {
        let mut stats = SlotStats::default();
        for shard in &self.shards {
            let shard = shard.locked();
            stats.refused += shard.refused;
            for slots in shard.subjects.values() {
                stats.held += u64::from(slots.held);
                stats.waiting += slots.waiting.len() as u64;
            }
        }
        stats
    }

    /// Makes shared limits count the requests of peers. From then on, the caller must call `report` whenever `changed`
    /// returns.
    pub fn join(&self, node_id: &str) {
        let lottery = Lottery { me: node_hash(node_id), round: 0 };
        self.shards.iter().for_each(|shard| shard.locked().around.lottery = Some(lottery));
    }

    /// Waits until there may be changes to report to peers.
    pub async fn changed(&self) {
        self.signal.raised().await;
    }

    /// Whether there may be changes to report to peers.
    #[doc(hidden)]
    pub fn has_changed(&self) -> bool {
        self.signal.is_raised()
    }

    /// Whether this node or a peer may hold units. If so, the caller must call `Counters::units_in_flight` with
    /// `is_review` at intervals.
    #[doc(hidden)]
    pub fn needs_review(&self) -> bool {
        self.signal.needs_review()
    }

    /// Whether a peer has reported units that still take room.
    #[doc(hidden)]
    pub fn has_peer_units(&self) -> bool {
        !self.peer_units.is_empty()
    }

    /// Returns this node's slot reports that have changed since the last call, by subject. `now_ms` is cluster time.
    pub fn report(&self, now_ms: u64) -> Vec<(u64, SlotReport)> {
        self.signal.lower();
        let neighbours = Arc::clone(&self.shards[0].locked().around.neighbours);
        let confirmed = self.barrier.locked().confirmed(&neighbours, now_ms);
        let mut changes = Vec::new();
        let mut is_question_due = false;
        for shard in &self.shards {
            let Shard { subjects, pending, around, .. } = &mut *shard.locked();
            let Some(lottery) = &mut around.lottery else { continue };
            lottery.round = now_ms / LOTTERY_ROUND_MS;
            around.confirmed = confirmed;
            pending.retain(|subject| {
                let Some(slots) = subjects.get_mut(subject) else { return false };
                slots.divide(*subject, around);
                let report = slots.report(now_ms);
                slots.announce(*subject, report, around, now_ms);
                if std::mem::replace(&mut slots.reported, report) != report {
                    changes.push((*subject, report));
                }
                is_question_due |= !slots.waiting.is_empty() && slots.lacks_confirmation();
                let stays = slots.changes_with_time();
                if slots.is_unused() {
                    subjects.remove(subject);
                }
                stays
            });
            if !pending.is_empty() {
                self.signal.raise();
            }
        }

        let mut barrier = self.barrier.locked();
        barrier.is_question_due = is_question_due;
        // A question that came in during this report is answered behind the next one.
        if !barrier.unanswered.is_empty() {
            self.signal.raise();
        }
        changes
    }

    /// Returns the latest report about each subject for which this node wants slots.
    pub fn reported(&self) -> Vec<(u64, SlotReport)> {
        let mut reports = Vec::new();
        for shard in &self.shards {
            let shard = shard.locked();
            let all = shard.subjects.iter().map(|(subject, slots)| (*subject, slots.reported));
            reports.extend(all.filter(|(_, report)| report.wanted > 0));
        }
        reports
    }

    /// Returns the receiver for the reports of a peer. There must be at most one for each peer at a time.
    pub fn peer(self: &Arc<Self>, node_id: &str) -> PeerAmounts {
        let peer = node_hash(node_id);
        self.barrier.locked().answered.insert(peer, None);
        for shard in &self.shards {
            shard.locked().around.homes.end_all();
        }
        PeerAmounts { table: Arc::clone(self), peer, subjects: HashSet::new(), windows: HashSet::new() }
    }

    pub(crate) fn on_count_merged(&self, node_id: &str, window: UnitWindow, count: u64) {
        if self.peer_units.may_have(window.subject) {
            self.peer_units.on_merged(node_hash(node_id), window, count);
        }
    }

    /// Visits each subject with the slots that this node holds, and whether its limit is shared.
    pub(crate) fn visit_held(&self, mut visit: impl FnMut(u64, u32, bool)) {
        for shard in &self.shards {
            for (subject, slots) in &shard.locked().subjects {
                visit(*subject, slots.held, slots.is_shared);
            }
        }
    }

    /// Returns a slot that the successor of this process has given to a request.
    pub(crate) fn adopt(self: &Arc<Self>, subject: u64, limit: SlotLimit) -> HeldSlot {
        let mut shard = self.shard(subject);
        let slots = shard.subjects.entry(subject).or_default();
        slots.is_shared = limit.is_shared;
        slots.held += 1;
        HeldSlot { table: Arc::clone(self), subject, ticket: None }
    }

    /// Changes the number of slots that requests in draining processes hold for a subject, from `before` to `after`.
    pub(crate) fn replace_held(&self, subject: u64, (before, after): (u32, u32), is_shared: bool) {
        let mut guard = self.shard(subject);
        let shard = &mut *guard;
        let slots = shard.subjects.entry(subject).or_default();
        if slots.limit == 0 {
            slots.is_shared = is_shared && shard.around.lottery.is_some();
        }
        slots.held = slots.held.saturating_sub(before).saturating_add(after);
        slots.inherited = after;
        slots.admit_waiting();
        self.after_change(shard, subject);
    }

    /// Replaces the report of a peer about a subject. Returns whether a report is stored now.
    fn store(&self, peer: u64, subject: u64, report: SlotReport) -> bool {
        let mut guard = self.shard(subject);
        let shard = &mut *guard;
        let slots = shard.subjects.entry(subject).or_default();
        shard.peer_reports -= slots.peers.len();
        slots.peers.retain(|(other, _)| *other != peer);
        let is_stored = report.wanted > 0 && shard.peer_reports + slots.peers.len() < PEER_REPORTS_MAX;
        slots.peers.extend(is_stored.then_some((peer, report)));
        shard.peer_reports += slots.peers.len();
        if report.wanted > 0 {
            shard.around.homes.on_peer_report(subject, shard.around.neighbours.contains(&peer));
        }
        let held = slots.held;
        slots.divide(subject, &shard.around);
        if slots.held != held || slots.is_unused() {
            self.after_change(shard, subject);
        }
        is_stored
    }

    /// Removes a subject that is no longer used, or lists it for the next report.
    fn after_change(&self, shard: &mut Shard, subject: u64) {
        let Some(slots) = shard.subjects.get(&subject) else { return };
        if slots.is_unused() {
            shard.subjects.remove(&subject);
            shard.pending.remove(&subject);
        } else if (slots.is_shared || slots.reported.wanted > 0) && shard.pending.insert(subject) {
            self.signal.raise();
        }
    }

    fn shard(&self, subject: u64) -> MutexGuard<'_, Shard> {
        self.shards[subject as usize % SHARDS].locked()
    }
}

impl Drop for HeldSlot {
    fn drop(&mut self) {
        let mut shard = self.table.shard(self.subject);
        let Some(slots) = shard.subjects.get_mut(&self.subject) else { return };
        if self.ticket.and_then(|ticket| slots.waiting.remove(&ticket)).is_none() {
            slots.held = slots.held.saturating_sub(1);
            slots.admit_waiting();
            self.table.draining.on_change();
        }
        self.table.after_change(&mut shard, self.subject);
    }
}

impl PeerAmounts {
    /// Replaces the peer's report about the slots of a subject.
    pub fn receive(&mut self, subject: u64, report: SlotReport) {
        let report = SlotReport { wanted: report.wanted.max(report.held), ..report };
        if self.table.store(self.peer, subject, report) {
            self.subjects.insert(subject);
        } else {
            self.subjects.remove(&subject);
        }
    }

    /// Replaces the peer's report about its units in a window.
    #[doc(hidden)]
    pub fn receive_units(&mut self, window: UnitWindow, report: UnitReport) {
        if self.table.peer_units.store(self.peer, window, report) {
            // A peer reports units only near the limit. So after its first report about a window, this node reports its
            // own units of the subject at once.
            self.table.signal.on_units(self.windows.insert(window));
        } else {
            self.windows.remove(&window);
        }
    }

    /// Returns the peer's latest reports about slots, by subject.
    #[doc(hidden)]
    pub fn slots(&self) -> Vec<(u64, SlotReport)> {
        let report = |subject: &u64| {
            let shard = self.table.shard(*subject);
            let (_, report) = shard.subjects.get(subject)?.peers.iter().find(|(peer, _)| *peer == self.peer)?;
            Some((*subject, *report))
        };
        self.subjects.iter().filter_map(report).collect()
    }

    /// Returns the peer's latest reports about units.
    #[doc(hidden)]
    pub fn units(&self) -> Vec<(UnitWindow, UnitReport)> {
        let report = |window: &UnitWindow| Some((*window, self.table.peer_units.report(self.peer, *window)?));
        self.windows.iter().filter_map(report).collect()
    }

    /// Removes the peer's report about its units in a window.
    #[doc(hidden)]
    pub fn remove_units(&mut self, window: UnitWindow) {
        self.windows.remove(&window);
        self.table.peer_units.remove(self.peer, window);
    }

    /// Whether the peer holds and wants nothing.
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty() && self.windows.is_empty()
    }
}

impl Drop for PeerAmounts {
    fn drop(&mut self) {
        self.table.barrier.locked().answered.remove(&self.peer);
        for subject in &self.subjects {
            self.table.store(self.peer, *subject, SlotReport::default());
        }
        for window in &self.windows {
            self.table.peer_units.remove(self.peer, *window);
        }
    }
}

fn node_hash(node_id: &str) -> u64 {
    xxh3_64(node_id.as_bytes())
}

#[cfg(test)]
mod tests;
