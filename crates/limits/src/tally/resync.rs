//! Exchange of complete counts after a process starts or a connection opens.
//!
//! A slot is the number of hits that one process admitted for one counter in one window. Every process sends all its
//! own slots to each newly connected peer. Slots of processes that no longer run, such as the predecessor of a
//! restarted process, exist only at their former peers: a starting process requests them from the two nearest.
//! They are not requested from all peers, because all of them would send the same slots.

use tidegate_proto::demand;
use tidegate_proto::frame::{CountsPull, Frame, Slot};

use crate::tally::batch::{ALL_PERIODS, SlotGroups};
use crate::tally::recovery::{FIRST_REQUEST_MS, REPLY_MARGIN_MS};
use crate::tally::sources::{CountSource, FOLDED_NODE_ID};
use crate::tally::{Tally, TallyOutput, URGENT_INTERVAL_MS};

impl Tally {
    /// Sends complete counts to the peers that need them, replies to requests, and sends this process's own requests.
    pub fn resync(&mut self, now_ms: u64) -> Vec<TallyOutput> {
        let mut outputs = Vec::new();
        if now_ms >= self.full_sync_due_ms && !self.full_sync_peers.is_empty() {
            let peers: Vec<String> = std::mem::take(&mut self.full_sync_peers).into_iter().collect();
            let is_connected = |peer: &String| self.sources.peer(peer).is_some_and(|(_, source)| source.connected);
            let peers: Vec<String> = peers.into_iter().filter(is_connected).collect();
            let counts = self.all_own_slots(now_ms).into_counts(now_ms, ALL_PERIODS);
            self.send(peers, counts, false, &mut outputs);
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

    /// Whether a starting process has the slots of all connected peers, and those of stopped processes. A reply to the
    /// request for these has no end mark, so it counts as complete after two round trips.
    pub fn has_peer_slots(&self, now_ms: u64) -> bool {
        let has_replies = self.slot_requests.is_answered(now_ms);
        has_replies && self.sources.connected_sources().all(|(_, peer)| peer.watermarks.iter().all(|at_ms| *at_ms > 0))
    }

    /// Whether counts of a peer wait to be forwarded.
    pub fn is_forwarding(&self) -> bool {
        self.forwarding.wake_ms() != u64::MAX
    }

    /// Adds the frames that are forwarded to peers without a connection to their sender.
    pub fn forward(&mut self, now_ms: u64, outputs: &mut Vec<TallyOutput>) {
        for (receivers, counts) in self.forwarding.take_waiting() {
            outputs.push(TallyOutput::Send { peers: receivers, frame: Frame::Counts(counts), urgent: false });
        }
        if let Some((receiver, node)) = self.forwarding.take_incomplete(now_ms) {
            let slots = self.slots_of(|source| source.node_id == node && node != FOLDED_NODE_ID);
            if !slots.is_empty() {
                self.send(vec![receiver], slots.into_counts(now_ms, 0), false, outputs);
            }
        }
    }

    /// Requests the slots of stopped processes from the nearest peers that have not received a request.
    fn request_slots(&mut self, now_ms: u64, outputs: &mut Vec<TallyOutput>) {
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
            outputs.push(TallyOutput::Send { peers: donors, frame, urgent: false });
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
        all
    }
}
