//! Exchange of complete counts after a process starts or a connection opens.
//!
//! A slot is the number of hits that one process admitted for one counter in one window. Every process sends all its
//! own slots to each newly connected peer. Slots of processes that no longer run, such as the predecessor of a
//! restarted process, exist only at their former peers: a starting process requests them from the two nearest.
//! They are not requested from all peers, because all of them would send the same slots.

use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use tidegate_proto::demand;
use tidegate_proto::frame::{CountsPull, Frame, Slot};

use crate::counter::{AnyWindow, ScanCursor, StoredCount};
use crate::sync::backlog::{PART_INTERVAL_MS, TablePass};
use crate::sync::batch::{ALL_PERIODS, Remark, SlotGroups};
use crate::sync::recovery::{FIRST_REQUEST_MS, REPLY_MARGIN_MS};
use crate::sync::round::add_cold_slots;
use crate::sync::sources::{CountSource, FOLDED_NODE_ID};
use crate::sync::{CounterSync, SyncOutput, URGENT_INTERVAL_MS};

/// Bounds of the number of slots in one chunk when all totals are resent to a peer. Within them, a chunk takes half of
/// the remaining byte budget.
const PART_LEN_MIN: usize = 1_024;
const PART_LEN_MAX: usize = 16_384;
/// Maximum number of cold totals of other processes in one reply; half of what the queue of a peer holds.
const RELAYED_COLD_MAX: usize = 40_000;

impl CounterSync {
    /// Sends complete counts to the peers that need them, replies to requests, and sends this process's own requests.
    pub fn resync(&mut self, now_ms: u64) -> Vec<SyncOutput> {
        let mut outputs = Vec::new();
        if now_ms >= self.resync.due_ms && !self.resync.is_empty() {
            let mut backlog = std::mem::take(&mut self.resync);
            self.continue_pass(&mut backlog.short, false, now_ms, &mut outputs);
            self.continue_pass(&mut backlog.lasting, true, now_ms, &mut outputs);
            backlog.due_ms = if backlog.is_empty() { 0 } else { now_ms + PART_INTERVAL_MS };
            self.resync = backlog;
        }
        if self.slot_replies.is_due() {
            let peers = self.slot_replies.take_due();
            let slots = self.slots_of(|source| !source.connected && source.node_id != FOLDED_NODE_ID);
            if !slots.is_empty() {
                self.send(peers, slots.into_counts(now_ms, 0), false, &mut outputs);
            }
        }
        self.request_slots(now_ms, &mut outputs);
        outputs
    }

    /// Returns all current slots of this process at once. Peers receive the same slots in chunks, from `resync`.
    pub fn all_own_slots(&mut self, now_ms: u64) -> SlotGroups {
        let mut slots = self.hot_slots();
        for is_lasting in [false, true] {
            self.add_part(&mut ScanCursor::default(), is_lasting, usize::MAX, now_ms, &mut slots);
        }
        slots
    }

    /// Whether a starting process has the slots of all connected peers, and those of stopped processes. The reply with
    /// the latter has no end marker, so it counts as complete two round trips after the request.
    pub fn has_peer_slots(&self, now_ms: u64) -> bool {
        let has_replies = self.slot_requests.is_answered(now_ms);
        has_replies && self.sources.connected_sources().all(|(_, peer)| peer.watermarks.iter().all(|at_ms| *at_ms > 0))
    }

    /// Sets the peers that forward counts to this node, by the id of the node whose counts they forward.
    pub fn set_upstreams(&mut self, upstreams: BTreeMap<String, String>) {
        self.forwarding.set_upstreams(upstreams);
    }

    /// Records that a peer process runs, but is reached only through other peers. It counts among the nodes that share
    /// the limits until it departs.
    pub fn on_indirect(&mut self, peer: &str, incarnation: u64, now_ms: u64) {
        let is_member = |source: &CountSource| {
            source.connected || source.incarnation >= incarnation && (source.gone_ms.is_none() || source.has_ended)
        };
        if !self.sources.peer(peer).is_some_and(|(_, source)| is_member(source)) {
            self.sources.connect(peer, incarnation, now_ms);
            self.sources.disconnect(peer);
            self.update_parameters();
        }
    }

    /// Whether counts of a peer wait to be forwarded.
    pub fn is_forwarding(&self) -> bool {
        self.forwarding.wake_ms() != u64::MAX
    }

    /// Adds the frames that are forwarded to peers without a connection to their sender.
    pub fn forward(&mut self, now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        for (receivers, counts) in self.forwarding.take_waiting() {
            outputs.push(SyncOutput::Send { peers: receivers, frame: Frame::Counts(counts), urgent: false });
        }
        if let Some((node, receivers)) = self.forwarding.take_incomplete(now_ms) {
            let slots = self.slots_of(|source| source.node_id == node && node != FOLDED_NODE_ID);
            if !slots.is_empty() {
                self.send(receivers, slots.into_counts(now_ms, 0), false, outputs);
            }
        }
    }

    /// Sends the next chunk of a pass that resends all totals. The pass over short windows begins with the hot
    /// counters, and its last frame marks the counts as complete.
    fn continue_pass(&mut self, pass: &mut TablePass, is_lasting: bool, now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        let has_begun = pass.begin(|peer| self.sources.peer(peer).is_some_and(|(_, source)| source.connected));
        if pass.peers.is_empty() {
            return;
        }
        if has_begun && !is_lasting && now_ms < self.relays_until_ms {
            let inherited = self.slots_of(|source| source.node_id == self.me.node_id);
            if !inherited.is_empty() {
                self.send(pass.peers.clone(), inherited.into_counts(now_ms, 0), false, outputs);
            }
        }

        let mut slots = if has_begun && !is_lasting { self.hot_slots() } else { SlotGroups::default() };
        let len_max = (self.slots_max(&pass.peers) / 2).clamp(PART_LEN_MIN, PART_LEN_MAX);
        let is_last = self.add_part(&mut pass.cursor, is_lasting, len_max, now_ms, &mut slots);

        let peers = if is_last { std::mem::take(&mut pass.peers) } else { pass.peers.clone() };
        let complete_periods = if is_last && !is_lasting { ALL_PERIODS } else { 0 };
        // An answer about no counter shows the peers that they can wait for answers.
        if complete_periods != 0 {
            slots.add_remark(Remark::Answer, 0, 0, 0);
        }
        if !slots.is_empty() || complete_periods != 0 {
            self.send(peers, slots.into_counts(now_ms, complete_periods), false, outputs);
        }
    }

    /// Adds the next `len_max` or so totals of cold counters from `cursor` on: those of windows of an hour or longer if
    /// `is_lasting`, and else the others. Returns whether the end of the table was reached.
    fn add_part(
        &self,
        cursor: &mut ScanCursor,
        is_lasting: bool,
        len_max: usize,
        now_ms: u64,
        slots: &mut SlotGroups,
    ) -> bool {
        let mut len = 0;
        while let Some(readings) = self.counters.read_chunk(cursor, now_ms) {
            for reading in readings.iter().filter(|it| it.counts.window.period.is_lasting() == is_lasting) {
                if !self.shared.contains_key(&reading.counts.key) {
                    len += add_cold_slots(reading, now_ms, slots);
                }
            }
            if len >= len_max {
                return false;
            }
        }
        true
    }

    /// Requests the slots of stopped processes from the nearest peers that have not received a request.
    fn request_slots(&mut self, now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        if now_ms < self.slot_requests.wake_ms() {
            return;
        }
        self.slot_requests.due_ms = now_ms + URGENT_INTERVAL_MS.max(FIRST_REQUEST_MS);
        if now_ms > self.slot_requests.end_ms {
            self.slot_requests.has_expired = true;
            return;
        }

        let mut nearest: Vec<(u64, String)> = Vec::new();
        for (_, source) in self.sources.connected_sources() {
            nearest.push((source.one_way_ms, source.node_id.clone()));
        }
        nearest.sort_unstable();

        let donors = self.slot_requests.select_donors(nearest.into_iter().map(|(_, peer)| peer));
        if !donors.is_empty() {
            self.slot_requests.replied_ms = now_ms + 4 * self.sources.one_way_max_ms() + REPLY_MARGIN_MS;
            let frame = Frame::CountsPull(CountsPull { extensions: Vec::new() });
            outputs.push(SyncOutput::Send { peers: donors, frame, urgent: false });
        }
    }

    /// Returns the slots that the selected processes have reported, in the windows that count now.
    pub fn slots_of(&self, is_selected: impl Fn(&CountSource) -> bool) -> SlotGroups {
        let mut all = SlotGroups::default();
        for (key, counter) in &self.shared {
            let window = counter.window;
            for slot in counter.slots.iter().filter(|slot| slot.window == window.number && slot.count > 0) {
                let Some(source) = self.sources.source(slot.source).filter(|source| is_selected(source)) else {
                    continue;
                };
                let demand = if source.has_ended { 0 } else { demand::encode(slot.demand_per_ms * 1e3) };
                let relayed = Slot { key: *key, count: slot.count, demand, stopped: slot.stopped };
                let process = Some((source.node_id.clone(), source.incarnation));
                all.add(process, window, counter.limit, relayed);
            }
            for (index, count) in counter.previous_slots() {
                let Some(source) = self.sources.source(index).filter(|source| is_selected(source)) else { continue };
                let process = Some((source.node_id.clone(), source.incarnation));
                all.add(process, window.previous(), counter.limit, Slot { key: *key, count, demand: 0, stopped: true });
            }
        }
        self.add_received(is_selected, &mut all);
        all
    }

    /// Adds the totals of cold counters that the selected processes have reported. Older totals of long windows are
    /// missing, because they have moved to the checkpoint.
    fn add_received(&self, is_selected: impl Fn(&CountSource) -> bool, slots: &mut SlotGroups) {
        let received = self.counters.received();
        let mut selections = HashMap::with_hasher(FixedState::default());
        let totals = received.iter().filter(|(sender, total)| {
            let select = || is_selected(&self.sources.of_sender(sender));
            let current = AnyWindow::at(total.window.period, self.last_scan_ms / 1_000);
            *selections.entry(sender.id).or_insert_with(select)
                && StoredCount::position(total.window, current).is_some()
                && !self.shared.contains_key(&total.key)
                && !self.is_folded(sender.id, total.window)
        });
        for (sender, total) in totals.take(RELAYED_COLD_MAX) {
            let slot = Slot { key: total.key, count: total.count, demand: 0, stopped: false };
            slots.add(Some((sender.node_id.clone(), sender.incarnation)), total.window, total.limit, slot);
        }
    }
}
