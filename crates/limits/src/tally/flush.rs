//! Selects which slots are sent, to which peers, and when. A slot is the number of hits that one process admitted for
//! one counter in one window.
//!
//! - Urgent slots: a counter near its limit is sent at once. One datagram every few ms contains all urgent slots.
//! - Batches: each period has a batch at a fixed interval, with every counter that was hit since the last one. Batches
//!   use reliable streams. Between the batches of long periods, early batches contain the counters that changed by a
//!   considerable part of their limit, because clients see the remaining hits in response headers.
//! - Home nodes: in a cluster of more than `ALL_PEERS_MAX` nodes, or after the byte budget was exceeded, a counter is
//!   sent only to its two home nodes and to peers that are known to count it as well. A home node that receives slots
//!   of several peers relays each slot to the other peers, which from then on send to each other directly. Slots are
//!   not relayed as a sum, because hits would then be counted twice when the home nodes of a key change.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashSet;
use tidegate_proto::demand;
use tidegate_proto::frame::{Counts, Frame, Slot};

use crate::counter::{AnyPeriod, Consistency, CounterHandle, Period, ScanCursor, Window};
use crate::tally::batch::{SlotGroups, batch_interval_ms};
use crate::tally::peer_slot::PeerSlot;
use crate::tally::shared_counter::SharedCounter;
use crate::tally::sources::{CountSources, FOLDED_NODE_ID, SourceIndex};
use crate::tally::{SHARED_COUNTERS_MAX, Tally, TallyOutput, URGENT_INTERVAL_MS};

/// Largest cluster, in nodes, in which every counter is sent to all peers.
const ALL_PEERS_MAX: u64 = 64;
/// A counter of a short window that no peer shares is not sent while its count is below this part of an even share of the limit.
const WITHHELD_FRACTION: f64 = 0.02;
/// Time in ms between two early batches of a period.
const EARLY_BATCH_INTERVAL_MS: u64 = 900;
/// Early batches contain the counters whose unsent hits are at least this part of an even share of the limit.
const EARLY_FRACTION: f64 = 0.02;
/// Home nodes relay the slots of a counter when at least this part of its limit is used.
const RELAY_FRACTION: f64 = 0.1;
/// Number of home nodes per key.
const HOMES: usize = 2;
/// Estimated size of a slot in bytes, with its part of the group header.
const SLOT_LEN: u64 = 14;
/// Estimated size in bytes of everything else in a frame, with QUIC and UDP headers.
const FRAME_LEN: u64 = 80;
/// Maximum size of a frame on a stream in bytes.
const STREAM_LEN_MAX: usize = 48 << 10;
/// Minimum time in ms between two empty batches of a period. They show peers that this node counted nothing.
const EMPTY_BATCH_INTERVAL_MS: u64 = 100;

/// Peers that receive a slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Recipients {
    All,
    Some(Vec<SourceIndex>),
}

/// Slots of a batch, by recipients.
#[derive(Default)]
struct Batch {
    to_all: SlotGroups,
    to_some: BTreeMap<Recipients, SlotGroups>,
}

impl Tally {
    /// Returns the frames that are due: urgent slots, and batches.
    pub fn flush(&mut self, now_ms: u64) -> Vec<TallyOutput> {
        let mut outputs = Vec::new();
        let peers = self.sources.connected_ids();
        self.budget.refill(now_ms);
        if peers.is_empty() {
            // Without connected peers, no changes are collected: a peer receives all slots when it connects.
            self.untracked.iter_mut().for_each(HashSet::clear);
            for pending in &mut self.pending {
                pending.own.clear();
            }
            return outputs;
        }
        if now_ms >= self.last_urgent_ms + URGENT_INTERVAL_MS {
            self.flush_urgent(&peers, now_ms, &mut outputs);
        }
        for period in Period::ALL {
            let is_due = now_ms >= self.batch_due_ms[period as usize] && self.has_batch(period as usize);
            if !is_due && now_ms < self.early_batch_due_ms[period as usize] {
                continue;
            }
            self.early_batch_due_ms[period as usize] = now_ms + EARLY_BATCH_INTERVAL_MS;
            if is_due {
                self.batch_due_ms[period as usize] = now_ms + batch_interval_ms(period as usize);
                self.flush_period(period, &peers, now_ms, &mut outputs);
            } else {
                self.flush_early(period, &peers, now_ms, &mut outputs);
            }
        }
        outputs
    }

    /// Whether a batch of this period has to be sent when its time comes. Batches continue for a while after the last
    /// hit.
    pub fn has_batch(&self, period: usize) -> bool {
        let pending = &self.pending[period];
        let has_slots = !pending.own.is_empty() || !pending.relay.is_empty() || !self.untracked[period].is_empty();
        (has_slots || self.last_scan_ms < self.batches_until_ms[period]) && self.sources.connected_count() > 0
    }

    fn flush_urgent(&mut self, peers: &[String], now_ms: u64, outputs: &mut Vec<TallyOutput>) {
        let nodes = self.node_count();
        let delay_ms = self.delay_ms();
        let is_urgent = |key: &u64| self.shared.get(key).is_some_and(|counter| counter.is_urgent(nodes, delay_ms));
        let urgent: Vec<u64> = self.active.iter().copied().filter(is_urgent).collect();
        if urgent.is_empty() {
            return;
        }
        self.last_urgent_ms = now_ms;
        let mut by_recipients: BTreeMap<Recipients, SlotGroups> = BTreeMap::new();
        for key in urgent {
            let recipients = self.recipients(key, now_ms);
            let Some(counter) = self.shared.get_mut(&key) else { continue };
            counter.sent.latest = counter.current_slot();
            let slot = own_slot(key, counter);
            by_recipients.entry(recipients).or_default().add(None, counter.window, counter.limit, slot);
        }
        for (recipients, groups) in by_recipients {
            let peers = self.node_ids(&recipients, peers);
            self.send(peers, groups.into_counts(now_ms, 0), true, outputs);
        }
    }

    /// Sends the counters that changed by a considerable part of their limit. The others wait for the next batch.
    fn flush_early(&mut self, period: Period, peers: &[String], now_ms: u64, outputs: &mut Vec<TallyOutput>) {
        let nodes = self.node_count() as f64;
        let is_considerable = |key: &u64| {
            let unsent =
                |counter: &SharedCounter| counter.own.admitted.saturating_sub(counter.sent.latest.count) as f64;
            let counter = self.shared.get(key);
            counter.is_some_and(|counter| unsent(counter) >= (EARLY_FRACTION * counter.limit as f64 / nodes).max(1.0))
        };
        let pending = std::mem::take(&mut self.pending[period as usize].own);
        let (early, others): (BTreeSet<u64>, BTreeSet<u64>) = pending.into_iter().partition(is_considerable);
        self.pending[period as usize].own = early;
        let mut batch = Batch::default();
        self.collect_shared(period, self.slots_max(peers), now_ms, &mut batch);
        self.pending[period as usize].own.extend(others);
        self.send_to_some(batch.to_some, peers, now_ms, outputs);
        if !batch.to_all.is_empty() {
            self.send(peers.to_vec(), batch.to_all.into_counts(now_ms, 0), false, outputs);
        }
    }

    fn flush_period(&mut self, period: Period, peers: &[String], now_ms: u64, outputs: &mut Vec<TallyOutput>) {
        let mut batch = Batch::default();
        let slots_max = self.collect_shared(period, self.slots_max(peers), now_ms, &mut batch);
        self.collect_untracked(period, slots_max, now_ms, &mut batch);
        self.collect_relayed(period, now_ms, &mut batch);
        self.send_to_some(batch.to_some, peers, now_ms, outputs);
        let elapsed_ms = now_ms.saturating_sub(self.last_batch_ms[period as usize]);
        if !batch.to_all.is_empty() || elapsed_ms >= EMPTY_BATCH_INTERVAL_MS {
            self.last_batch_ms[period as usize] = now_ms;
            self.send(peers.to_vec(), batch.to_all.into_counts(now_ms, 1 << period as u8), false, outputs);
        }
    }

    /// Returns how many slots the byte budget allows to send to each peer. A node that shuts down sends all.
    fn slots_max(&self, peers: &[String]) -> usize {
        if self.is_draining {
            return usize::MAX;
        }
        let slots_max = self.budget.left.max(0) as u64 / SLOT_LEN / peers.len().max(1) as u64;
        usize::try_from(slots_max).unwrap_or(usize::MAX)
    }

    /// Returns the count below which a counter that no peer shares is not sent. The counts of long windows must
    /// outlast this node.
    fn withheld_max(&self, period: AnyPeriod, limit: u64) -> f64 {
        if self.is_draining || period.is_lasting() {
            0.0
        } else {
            WITHHELD_FRACTION * limit as f64 / self.node_count() as f64
        }
    }

    fn send_to_some(
        &mut self,
        batches: BTreeMap<Recipients, SlotGroups>,
        peers: &[String],
        now_ms: u64,
        outputs: &mut Vec<TallyOutput>,
    ) {
        for (recipients, groups) in batches {
            let peers = self.node_ids(&recipients, peers);
            self.send(peers, groups.into_counts(now_ms, 0), false, outputs);
        }
    }

    /// Adds this process's slots of shared counters, at most `slots_max`. If there are more, those that used most of
    /// their limit go first, and the others wait for the next batch. Returns how many further slots fit.
    fn collect_shared(&mut self, period: Period, slots_max: usize, now_ms: u64, batch: &mut Batch) -> usize {
        let mut keys: Vec<u64> = std::mem::take(&mut self.pending[period as usize].own).into_iter().collect();
        if keys.len() > slots_max {
            let weight = |key: &u64| {
                let counter = self.shared.get(key);
                counter.map_or(0.0, |counter| counter.used_fraction() * f64::from(counter.forecast.sources + 1))
            };
            keys.sort_by(|a, b| weight(b).total_cmp(&weight(a)).then(a.cmp(b)));
            self.pending[period as usize].own.extend(keys.drain(slots_max..));
            self.stats.over_budget += 1;
            self.budget.exceeded_ms = Some(now_ms);
        }
        let slots_left = slots_max - keys.len();
        for key in keys {
            let recipients = self.recipients(key, now_ms);
            let withheld_max = self.shared.get(&key).map_or(0.0, |it| self.withheld_max(it.window.period, it.limit));
            let Some(counter) = self.shared.get_mut(&key) else { continue };
            if let Some((number, count)) = counter.sent.ended_window.take() {
                let slot = Slot { key, count, demand: 0, stopped: true };
                let window = Window { number, ..counter.window };
                batch.groups(&recipients).add(None, window, counter.limit, slot);
            }
            if !counter.needs_batch() {
                continue;
            }
            // Peers that count the same key take a missing slot for an unchanged count, so they receive every change.
            let has_peer_slots = !counter.slots.is_empty();
            if !has_peer_slots && (counter.own.admitted as f64) < withheld_max {
                self.stats.withheld += 1;
                continue;
            }
            counter.sent.batch = counter.current_slot();
            counter.sent.latest = counter.sent.batch;
            batch.groups(&recipients).add(None, counter.window, counter.limit, own_slot(key, counter));
        }
        slots_left
    }

    /// Adds the slots of counters for which there is no `SharedCounter`, at most `slots_max`. The others wait for the
    /// next batch.
    fn collect_untracked(&mut self, period: Period, slots_max: usize, now_ms: u64, batch: &mut Batch) {
        let untracked = &mut self.untracked[period as usize];
        let handles: Vec<CounterHandle> = untracked.iter().copied().take(slots_max).collect();
        handles.iter().for_each(|handle| {
            untracked.remove(handle);
        });
        if !untracked.is_empty() {
            self.stats.over_budget += 1;
            self.budget.exceeded_ms = Some(now_ms);
        }
        for handle in handles {
            let Some(reading) = self.counters.read_any(handle, now_ms) else { continue };
            if (reading.own as f64) < self.withheld_max(reading.window.period, reading.limit) {
                self.stats.withheld += 1;
                continue;
            }
            let recipients = self.recipients(reading.key, now_ms);
            let slot = Slot { key: reading.key, count: reading.own, demand: 0, stopped: reading.has_refusals };
            batch.groups(&recipients).add(None, reading.window, reading.limit, slot);
        }
    }

    /// Adds, for every peer that counts a key, the slots of the other peers, if this node is a home node of the key.
    ///
    /// Each slot is relayed once per window, and a new peer receives all of them: from then on, the peers send to each
    /// other directly. Not every change is relayed: with 1,000 nodes that count the same key, a home node would send a
    /// million slots per batch.
    fn collect_relayed(&mut self, period: Period, now_ms: u64, batch: &mut Batch) {
        let keys = std::mem::take(&mut self.pending[period as usize].relay);
        if self.node_count() <= ALL_PEERS_MAX && !self.budget.is_economizing(now_ms) {
            return;
        }
        for key in keys {
            let Some(counter) = self.shared.get_mut(&key) else { continue };
            let needs_relay = std::mem::take(&mut counter.needs_relay);
            if !needs_relay || counter.slots.len() < 2 || counter.used_fraction() < RELAY_FRACTION {
                continue;
            }
            if !is_home_node(key, &self.me.node_id, &self.sources) {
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

    /// Returns all current slots of this process, for a peer that has just connected or has missed some.
    pub fn all_own_slots(&mut self, now_ms: u64) -> SlotGroups {
        let mut all = SlotGroups::default();
        for (key, counter) in &self.shared {
            let previous = counter.window.previous();
            let count = counter.own_previous();
            if count > 0 {
                all.add(None, previous, counter.limit, Slot { key: *key, count, demand: 0, stopped: true });
            }
            if counter.own.admitted > 0 {
                all.add(None, counter.window, counter.limit, own_slot(*key, counter));
            }
        }
        if self.shared.len() >= SHARED_COUNTERS_MAX {
            // `Counters::scan` marks the counters as read, so the next batches would lack their changes. The full scan
            // collects these for the other peers.
            self.start_full_scan();
            let mut cursor = ScanCursor::default();
            loop {
                let handles: Vec<_> = self.counters.scan(&mut cursor, 4_096).collect();
                if handles.is_empty() {
                    break;
                }
                for reading in handles.into_iter().filter_map(|handle| self.counters.read_any(handle, now_ms)) {
                    let is_current = Window::at(reading.window.period, now_ms / 1_000) == reading.window;
                    let is_cluster_wide = reading.consistency == Consistency::Cluster;
                    if is_current && is_cluster_wide && reading.own > 0 && !self.shared.contains_key(&reading.key) {
                        let slot =
                            Slot { key: reading.key, count: reading.own, demand: 0, stopped: reading.has_refusals };
                        all.add(None, reading.window, reading.limit, slot);
                    }
                }
            }
        }
        all
    }

    /// Adds the frames for `counts` to `outputs`, and charges them to the byte budget.
    pub fn send(&mut self, peers: Vec<String>, counts: Counts, urgent: bool, outputs: &mut Vec<TallyOutput>) {
        if peers.is_empty() {
            return;
        }
        let slots: u64 = counts.groups.iter().map(|group| group.slots.len() as u64).sum();
        self.stats.entries_sent += slots * peers.len() as u64;
        self.budget.spend((FRAME_LEN + slots * SLOT_LEN) * peers.len() as u64);
        let parts = if urgent { vec![counts] } else { counts.split(STREAM_LEN_MAX) };
        for (peers, counts) in std::iter::repeat_n(peers, parts.len()).zip(parts) {
            outputs.push(TallyOutput::Send { peers, frame: Frame::Counts(counts), urgent });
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
        some.extend(home_nodes(key, &self.me.node_id, &self.sources));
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

fn own_slot(key: u64, counter: &SharedCounter) -> Slot {
    let own = &counter.own;
    Slot { key, count: own.admitted, demand: demand::encode(own.rate.per_ms() * 1e3), stopped: own.stopped }
}

/// Returns the home nodes of a key by rendezvous hashing: of all connected nodes and this one, those with the greatest
/// hash of key and node id. This node is not part of the result.
fn home_nodes(key: u64, me: &str, sources: &CountSources) -> Vec<SourceIndex> {
    let mut greatest: Vec<(u64, Option<SourceIndex>)> = vec![(home_weight(key, me), None)];
    for (index, source) in sources.connected_sources() {
        greatest.push((home_weight(key, &source.node_id), Some(index)));
        greatest.sort_unstable_by(|a, b| b.cmp(a));
        greatest.truncate(HOMES);
    }
    greatest.into_iter().filter_map(|(_, index)| index).collect()
}

/// Whether the node `me` is one of the home nodes of a key. Usually decided after a few peers.
fn is_home_node(key: u64, me: &str, sources: &CountSources) -> bool {
    let own = home_weight(key, me);
    sources.connected_sources().filter(|(_, source)| home_weight(key, &source.node_id) >= own).nth(HOMES - 1).is_none()
}

fn home_weight(key: u64, node_id: &str) -> u64 {
    let mut hash = key ^ 0x9e37_79b9_7f4a_7c15;
    for byte in node_id.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash ^= hash >> 32;
    hash.wrapping_mul(0xd6e8_feb8_6659_fd93)
}
