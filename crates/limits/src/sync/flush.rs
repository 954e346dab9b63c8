//! Selects which slots are sent, to which peers, and when. A slot is the number of hits that one process admitted for
//! one counter in one window.
//!
//! - Urgent slots: a counter near its limit is sent at once. One datagram every few ms contains all urgent slots.
//! - Batches: while a counter of a brief window is contended, the hot ones that were hit are sent every 20 ms. Batches
//!   and rounds (`round`) use reliable streams.
//! - Hubs: in a cluster of more than `ALL_PEERS_MAX` nodes, or after the byte budget was exceeded, the slot of a hot
//!   counter is sent only to the key's two *hubs* and to peers that count the same key. A hub that receives slots
//!   of several peers relays each slot to the other peers, which from then on send to each other directly. Slots are
//!   not relayed as a sum, because hits would then be counted twice when the hubs of a key change.

use std::collections::BTreeMap;

use tidegate_proto::demand;
use tidegate_proto::frame::{Counts, Frame, Slot};

use crate::counter::{Period, Window, withheld_max};
use crate::sync::batch::{Lane, Remark, SlotGroups, question_number};
use crate::sync::peer_slot::PeerSlot;
use crate::sync::sources::{CountSources, FOLDED_NODE_ID, SourceIndex};
use crate::sync::{ALL_PEERS_MAX, CounterSync, SyncOutput, URGENT_INTERVAL_MS};

/// A hub (a node that relays the slots of a key in a large cluster) does so only when at least this fraction of the
/// limit is used.
const RELAY_FRACTION: f64 = 0.1;
/// Number of hubs per key: the nodes that receive its slots and relay them when slots are not sent to all peers.
const HUBS: usize = 2;
/// Estimated size of a slot in bytes, with its part of the group header.
const SLOT_LEN: u64 = 14;
/// Estimated size in bytes of everything else in a frame, with QUIC and UDP headers.
const FRAME_LEN: u64 = 80;
/// Maximum size of a frame on a stream in bytes.
const STREAM_LEN_MAX: usize = 48 << 10;
/// Minimum time in ms between two empty batches. They show peers that this node counted nothing.
const EMPTY_BATCH_INTERVAL_MS: u64 = 100;

/// The peers to which this node sends its count of one counter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Recipients {
    All,
    Some(Vec<SourceIndex>),
}

/// Slots of a batch or a round, by recipients.
#[derive(Default)]
pub(super) struct Batch {
    pub to_all: SlotGroups,
    pub to_some: BTreeMap<Recipients, SlotGroups>,
}

impl CounterSync {
    /// Returns the frames that are due: urgent slots, a batch, and a round.
    pub fn flush(&mut self, now_ms: u64) -> Vec<SyncOutput> {
        let mut outputs = Vec::new();
        let peers = self.sources.connected_ids();
        self.budget.refill(now_ms);
        self.answer_questions(now_ms, &mut outputs);
        if !peers.is_empty() && now_ms >= self.last_urgent_ms + URGENT_INTERVAL_MS {
            self.flush_urgent(&peers, now_ms, &mut outputs);
        }
        if !peers.is_empty() && now_ms >= self.rounds.batch_due_ms() {
            self.flush_batch(&peers, now_ms, &mut outputs);
        }
        // The round also runs without connected peers. Nothing is lost, because a peer receives all slots when it
        // connects.
        if now_ms >= self.round_due_ms() {
            self.round(&peers, now_ms, &mut outputs);
        }
        outputs
    }

    /// Whether a batch or a round is scheduled, and a peer is connected. `_period` is ignored, because a round covers
    /// all periods.
    #[doc(hidden)]
    pub fn has_batch(&self, _period: usize) -> bool {
        self.rounds.batch_due_ms().min(self.round_due_ms()) < u64::MAX && self.sources.connected_count() > 0
    }

    /// Whether a slot is sent only to the hubs of its key and to the peers that count that key, and not to all peers.
    /// True in large clusters, and after the byte budget was exceeded.
    pub(super) fn is_sparse(&self, now_ms: u64) -> bool {
        self.node_count() > ALL_PEERS_MAX || self.budget.is_economizing(now_ms)
    }

    fn flush_urgent(&mut self, peers: &[String], now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        let nodes = self.node_count();
        let delay_ms = self.delay_ms();
        let is_urgent = |key: &u64| self.shared.get(key).is_some_and(|counter| counter.is_urgent(nodes, delay_ms));
        let urgent: Vec<u64> = self.active.iter().copied().filter(is_urgent).collect();
        if urgent.is_empty() {
            return;
        }
        self.last_urgent_ms = now_ms;
        let mut by_recipients: BTreeMap<Recipients, SlotGroups> = BTreeMap::new();
        let mut has_asked = false;
        for key in urgent {
            let recipients = self.recipients(key, now_ms);
            let Some(counter) = self.shared.get_mut(&key) else { continue };
            counter.sent.latest = counter.current_slot();
            counter.confirmation.on_sent(counter.whole_claim(), now_ms);
            let groups = by_recipients.entry(recipients).or_default();
            counter.add_own_slot(key, groups);
            if counter.confirmation.is_question_due {
                has_asked = true;
                counter.confirmation.on_asked(now_ms);
                groups.add_remark(Remark::Question, counter.window.number, key, question_number(now_ms));
            }
        }
        if has_asked {
            self.sources.on_asked(now_ms);
        }
        for (recipients, groups) in by_recipients {
            let peers = self.node_ids(&recipients, peers);
            self.send(peers, groups.into_counts(now_ms, 0), true, outputs);
        }
    }

    fn flush_batch(&mut self, peers: &[String], now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        self.rounds.on_batch(now_ms);
        let mut batch = Batch::default();
        self.collect_shared(Lane::Brief, self.slots_max(peers), now_ms, &mut batch);
        self.collect_relayed(Lane::Brief, &mut batch);
        self.send_to_some(batch.to_some, peers, now_ms, outputs);

        if !batch.to_all.is_empty() || now_ms >= self.rounds.last_batch_ms + EMPTY_BATCH_INTERVAL_MS {
            self.rounds.last_batch_ms = now_ms;
            self.send(peers.to_vec(), batch.to_all.into_counts(now_ms, 1 << Period::Second as u8), false, outputs);
        }
    }

    /// Returns how many slots the byte budget allows to send to each peer. A node that shuts down sends all.
    pub(super) fn slots_max(&self, peers: &[String]) -> usize {
        if self.is_draining || peers.is_empty() {
            return usize::MAX;
        }
        let slots_max = self.budget.left.max(0) as u64 / SLOT_LEN / peers.len() as u64;
        usize::try_from(slots_max).unwrap_or(usize::MAX)
    }

    pub(super) fn send_to_some(
        &mut self,
        batches: BTreeMap<Recipients, SlotGroups>,
        peers: &[String],
        now_ms: u64,
        outputs: &mut Vec<SyncOutput>,
    ) {
        for (recipients, groups) in batches {
            let peers = self.node_ids(&recipients, peers);
            self.send(peers, groups.into_counts(now_ms, 0), false, outputs);
        }
    }

    /// Adds this process's slots of hot counters, at most `slots_max`. If there are more, those that used most of
    /// their limit go first, and the others wait for the next batch. Returns how many further slots fit.
    pub(super) fn collect_shared(&mut self, lane: Lane, slots_max: usize, now_ms: u64, batch: &mut Batch) -> usize {
        let mut keys: Vec<u64> = std::mem::take(&mut self.pending[lane as usize].own).into_iter().collect();
        if keys.len() > slots_max {
            let weight = |key: &u64| {
                let counter = self.shared.get(key);
                counter.map_or(0.0, |counter| counter.used_fraction() * f64::from(counter.forecast.sources + 1))
            };
            keys.sort_by(|a, b| weight(b).total_cmp(&weight(a)).then(a.cmp(b)));
            self.pending[lane as usize].own.extend(keys.drain(slots_max..));
            self.stats.over_budget += 1;
            self.budget.exceeded_ms = Some(now_ms);
        }
        let slots_left = slots_max - keys.len();
        let nodes = self.node_count();
        for key in keys {
            let recipients = if lane == Lane::Brief { self.recipients(key, now_ms) } else { Recipients::All };
            let Some(counter) = self.shared.get_mut(&key) else { continue };
            if let Some((number, count)) = counter.sent.ended_window.take() {
                let slot = Slot { key, count, demand: 0, stopped: true };
                let window = Window { number, ..counter.window };
                batch.groups(&recipients).add(None, window, counter.limit, slot);
            }
            if !counter.needs_batch() {
                continue;
            }
            // A count is withheld only if no peer counts this key. A peer that does would take a missing slot to mean
            // that the count has not changed.
            let has_peer_slots = !counter.slots.is_empty();
            let is_small = (counter.own.admitted as f64) < withheld_max(counter.window.period, counter.limit, nodes);
            if is_small && !has_peer_slots && !self.is_draining {
                self.stats.withheld += 1;
                continue;
            }
            counter.sent.batch = counter.current_slot();
            counter.sent.latest = counter.sent.batch;
            counter.confirmation.on_sent(counter.whole_claim(), now_ms);
            counter.add_own_slot(key, batch.groups(&recipients));
        }
        slots_left
    }

    /// Adds, for every peer that counts a key, the slots of the other peers, if this node is a hub of the key.
    ///
    /// Each slot is relayed once per window, and a new peer receives all of them: from then on, the peers send to each
    /// other directly. Not every change is relayed: with 1,000 nodes that count the same key, a hub would send a
    /// million slots per batch.
    pub(super) fn collect_relayed(&mut self, lane: Lane, batch: &mut Batch) {
        let keys = std::mem::take(&mut self.pending[lane as usize].relay);
        for key in keys {
            let Some(counter) = self.shared.get_mut(&key) else { continue };
            let needs_relay = std::mem::take(&mut counter.needs_relay);
            if !needs_relay || counter.slots.len() < 2 || counter.used_fraction() < RELAY_FRACTION {
                continue;
            }
            if !is_hub(key, &self.me.node_id, &self.sources) {
                continue;
            }
            let window = counter.window.number;
            let is_new = |slot: &PeerSlot| slot.window == window && slot.relayed_window != Some(window);
            if !counter.slots.iter().any(is_new) {
                continue;
            }
            for receiver in &counter.slots {
                if !self.sources.source(receiver.source).is_some_and(|source| source.connected) {
                    continue;
                }
                let lacks = |other: &&PeerSlot| {
                    other.source != receiver.source
                        && other.window == window
                        && (is_new(other) || receiver.relayed_window.is_none())
                };
                for other in counter.slots.iter().filter(lacks) {
                    let source = self.sources.source(other.source).filter(|source| source.node_id != FOLDED_NODE_ID);
                    let Some(source) = source else { continue };
                    let slot = Slot {
                        key,
                        count: other.count,
                        demand: demand::encode(other.demand_per_ms * 1e3),
                        stopped: other.stopped,
                    };
                    let process = Some((source.node_id.clone(), source.incarnation));
                    let recipients = Recipients::Some(vec![receiver.source]);
                    batch.groups(&recipients).add(process, counter.window, counter.limit, slot);
                }
            }
            counter.slots.iter_mut().filter(|slot| slot.window == window).for_each(|slot| {
                slot.relayed_window = Some(window);
            });
        }
    }

    /// Returns this process's slots of all hot counters, for a peer that has just connected or has missed some.
    pub(super) fn hot_slots(&self) -> SlotGroups {
        let mut all = SlotGroups::default();
        for (key, counter) in &self.shared {
            let previous = counter.window.previous();
            let count = counter.own_previous();
            if count > 0 {
                all.add(None, previous, counter.limit, Slot { key: *key, count, demand: 0, stopped: true });
            }
            if counter.own.admitted > 0 {
                counter.add_own_slot(*key, &mut all);
            }
        }
        all
    }

    /// Adds the frames for `counts` to `outputs`, and charges them to the byte budget.
    pub fn send(&mut self, peers: Vec<String>, counts: Counts, urgent: bool, outputs: &mut Vec<SyncOutput>) {
        if peers.is_empty() {
            return;
        }
        let slots: u64 = counts.groups.iter().map(|group| group.slots.len() as u64).sum();
        self.stats.entries_sent += slots * peers.len() as u64;
        self.budget.spend((FRAME_LEN + slots * SLOT_LEN) * peers.len() as u64);
        let parts = if urgent { vec![counts] } else { counts.split(STREAM_LEN_MAX) };
        for (peers, counts) in std::iter::repeat_n(peers, parts.len()).zip(parts) {
            outputs.push(SyncOutput::Send { peers, frame: Frame::Counts(counts), urgent });
        }
    }

    /// Returns the peers that receive this process's slot of a key.
    fn recipients(&self, key: u64, now_ms: u64) -> Recipients {
        let is_small_cluster = self.node_count() <= ALL_PEERS_MAX;
        let counter = self.shared.get(&key);
        let has_peer_slots = counter.is_some_and(|counter| !counter.slots.is_empty());
        if is_small_cluster && (has_peer_slots || !self.budget.is_economizing(now_ms)) {
            return Recipients::All;
        }
        let counting = counter.into_iter().flat_map(|counter| &counter.slots).map(|slot| slot.source);
        let is_connected = |index: &SourceIndex| self.sources.source(*index).is_some_and(|source| source.connected);
        let mut some: Vec<SourceIndex> = counting.filter(is_connected).collect();
        if some.len() == self.sources.connected_count() {
            return Recipients::All;
        }
        some.extend(hubs_of(key, &self.me.node_id, &self.sources));
        some.sort_unstable();
        some.dedup();
        Recipients::Some(some)
    }

    fn node_ids(&self, recipients: &Recipients, all: &[String]) -> Vec<String> {
        match recipients {
            Recipients::All => all.to_vec(),
            Recipients::Some(indexes) => {
                indexes.iter().filter_map(|index| Some(self.sources.source(*index)?.node_id.clone())).collect()
            }
        }
    }
}

impl Batch {
    fn groups(&mut self, recipients: &Recipients) -> &mut SlotGroups {
        match recipients {
            Recipients::All => &mut self.to_all,
            Recipients::Some(_) => self.to_some.entry(recipients.clone()).or_default(),
        }
    }
}

/// Returns the hubs of a key by rendezvous hashing: of all connected nodes and this one, those with the greatest
/// hash of key and node id. This node is not part of the result.
fn hubs_of(key: u64, me: &str, sources: &CountSources) -> Vec<SourceIndex> {
    let mut greatest: Vec<(u64, Option<SourceIndex>)> = vec![(hub_weight(key, me), None)];
    for (index, source) in sources.connected_sources() {
        greatest.push((hub_weight(key, &source.node_id), Some(index)));
        greatest.sort_unstable_by(|a, b| b.cmp(a));
        greatest.truncate(HUBS);
    }
    greatest.into_iter().filter_map(|(_, index)| index).collect()
}

/// Whether the node `me` is one of the hubs of a key. Usually decided after a few peers.
fn is_hub(key: u64, me: &str, sources: &CountSources) -> bool {
    let own = hub_weight(key, me);
    sources.connected_sources().filter(|(_, source)| hub_weight(key, &source.node_id) >= own).nth(HUBS - 1).is_none()
}

fn hub_weight(key: u64, node_id: &str) -> u64 {
    let mut hash = key ^ 0x9e37_79b9_7f4a_7c15;
    for byte in node_id.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash ^= hash >> 32;
    hash.wrapping_mul(0xd6e8_feb8_6659_fd93)
}
