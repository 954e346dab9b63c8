//! Merges the counts that peers send into the counters. A slot is the number of hits that one process admitted
//! for one counter in one window.

use std::collections::BTreeSet;

use tidegate_proto::demand;
use tidegate_proto::frame::{COUNT_MAX, Counts, Slot, SlotGroup};

use crate::checkpoint::CountingProcess;
use crate::counter::{AnyPeriod, AnyWindow, Consistency, ReceivedCount, Sender, Window, WindowCounts};
use crate::sync::batch::{Lane, Remark};
use crate::sync::heat::is_heavy;
use crate::sync::peer_slot::{SlotChange, SlotReport};
use crate::sync::questions::asked_keys;
use crate::sync::rate::Rate;
use crate::sync::sources::SourceIndex;
use crate::sync::{AGE_MAX_MS, CounterSync, SLOTS_UPDATED_AT_ONCE, URGENT_INTERVAL_MS};

/// Maximum difference in ms between a frame's timestamp and this node's time for which the frame's counts of the
/// previous and the next window are accepted too. Beyond it, only counts of the current window are.
const CLOCKS_APART_MAX_MS: u64 = 5_000;
/// Time in ms after a local count was converted to a shared one in which that is not done again for the counter. Longer
/// than the peers take to answer; otherwise nodes whose limit has just become local would trigger each other's
/// conversions for ever.
const SHARE_PAUSE_MS: u64 = 30_000;

/// What the slots of a received group have in common.
struct ReceivedGroup {
    source: SourceIndex,
    window: AnyWindow,
    /// The window of the same period that is current on this node.
    current: AnyWindow,
    limit: u64,
    /// Whether the sender counted these slots itself, as opposed to relaying them.
    is_direct: bool,
    /// Cluster time at which the sender read the slots, in Unix ms.
    at_ms: u64,
}

impl CounterSync {
    /// Merges a `Counts` frame from a connected peer, and publishes the result to the request path.
    pub fn receive_counts(&mut self, peer: &str, counts: &Counts, now_ms: u64) {
        let Some((index, source)) = self.sources.peer(peer).filter(|(_, source)| source.connected) else { return };
        self.forwarding.add(peer, source.incarnation, counts);
        // The peer's clock may be wrong, so its time is limited to what the network delay allows.
        let one_way_ms = source.one_way_ms;
        let earliest_ms = now_ms.saturating_sub(one_way_ms.saturating_mul(2).saturating_add(AGE_MAX_MS));
        let at_ms = counts.time_ms.clamp(earliest_ms, now_ms.saturating_sub(one_way_ms / 2).max(earliest_ms));
        let mut changed = Vec::new();
        // Accept adjacent windows only if the clocks roughly agree, because a count of the next window ends the current
        // window on this node.
        let distance_max = u32::from(counts.time_ms.abs_diff(now_ms) <= CLOCKS_APART_MAX_MS);
        let mut has_foreign = false;
        let asked = asked_keys(counts);
        for group in &counts.groups {
            let current = AnyPeriod::from_wire(group.period, group.limit).map(|it| Window::at(it.0, now_ms / 1_000));
            if current.is_some_and(|current| current.number.abs_diff(group.window) > distance_max) {
                self.stats.foreign_windows += group.slots.len() as u64;
                has_foreign = true;
            } else if let Some(remark) = Remark::of(group) {
                self.merge_remarks((index, at_ms), (remark, group), now_ms, &mut changed);
            } else {
                self.merge_group((index, at_ms), (group, &asked), now_ms, &mut changed);
            }
        }
        if has_foreign {
            self.set_aside(peer, counts);
        }
        if let Some(source) = self.sources.source_mut(index) {
            source.last_frame_ms = now_ms;
            source.unanswered_ms = None;
            for (period, watermark) in source.watermarks.iter_mut().enumerate() {
                if counts.complete_periods & (1 << period) != 0 {
                    *watermark = at_ms.max(*watermark);
                }
            }
        }
        // A peer's complete counts cover the windows that began before this process started, so the startup guard can
        // end.
        if counts.complete_periods != 0 && now_ms < self.guard_until_ms {
            self.guard_until_ms = now_ms;
            self.update_parameters();
        }
        let can_wait = |key: &mut u64| {
            self.shared.get(key).is_some_and(|counter| {
                counter.slots.len() > SLOTS_UPDATED_AT_ONCE && now_ms < counter.updated_ms + URGENT_INTERVAL_MS
            })
        };
        changed.sort_unstable();
        changed.dedup();
        self.outdated.extend(changed.extract_if(.., can_wait));
        self.update_counters(changed, now_ms);
        self.announce_merged(peer, counts);
    }

    /// Merges one group of slots, and adds the keys of its hot counters to `changed`. The counters in `asked` become hot,
    /// because only a hot counter reserves room for a claim.
    fn merge_group(
        &mut self,
        (peer, at_ms): (SourceIndex, u64),
        (group, asked): (&SlotGroup, &BTreeSet<u64>),
        now_ms: u64,
        changed: &mut Vec<u64>,
    ) {
        let Some((period, limit)) = AnyPeriod::from_wire(group.period, group.limit) else { return };
        let window = Window { period, number: group.window };
        let current = Window::at(period, now_ms / 1_000);
        let index = match &group.source {
            None => peer,
            Some((node_id, incarnation)) => {
                if *node_id == self.me.node_id && *incarnation == self.me.incarnation {
                    return;
                }
                let Some(index) = self.sources.find_or_insert(node_id, *incarnation, now_ms) else { return };
                index
            }
        };
        let Some(source) = self.sources.source(index) else { return };
        // The checkpoint has folded this process, that is, treats it as ended, and ignores its totals. If it
        // still runs, its hits must count. Only a hot counter can hold them.
        let is_folded = self.is_folded(source.id, window);
        if is_folded && !self.has_outlived_fold(source) {
            return;
        }
        let sender = Sender { id: source.id, node_id: source.node_id.clone(), incarnation: source.incarnation };
        if period.is_lasting() && !is_folded {
            let seen_ms = if source.connected { now_ms } else { source.incarnation };
            self.received_from.insert(CountingProcess::new(&sender.node_id, sender.incarnation, seen_ms));
        }

        let common = ReceivedGroup { source: index, window, current, limit, is_direct: group.source.is_none(), at_ms };
        self.stats.entries_received += group.slots.len() as u64;
        for slot in group.slots.iter().filter(|slot| slot.key != 0) {
            if is_folded || asked.contains(&slot.key) || self.needs_heat(slot, &common, now_ms) {
                self.heat_for_peer(slot.key, current.max(window), limit, now_ms);
            }
            let is_hot = self.merge_slot(slot, &common, now_ms).is_some();
            let is_cold = !is_folded && !period.is_brief() && self.keep_total(&sender, slot, &common);
            if is_hot {
                changed.push(slot.key);
            } else if is_cold {
                self.counters.refresh(slot.key, current, now_ms);
            }
        }
    }

    /// Whether a received slot should make its cold counter hot: the peer is near the limit, the counter is local here,
    /// or there is no space for the received total.
    fn needs_heat(&self, slot: &Slot, group: &ReceivedGroup, now_ms: u64) -> bool {
        if self.shared.contains_key(&slot.key) {
            return false;
        }
        let own = self.counters.find(slot.key).and_then(|handle| self.counters.read_any(handle, now_ms));
        // Most slots are cold totals, for which the stored counts need not be read.
        let stored = (slot.demand != 0 || self.has_local_counts).then(|| self.counters.stored(slot.key, group.current));
        let stored = stored.flatten().unwrap_or_default();

        let is_local = own.map_or(stored.is_local, |own| own.consistency == Consistency::Local);
        let lacks_room = own.is_some() && self.counters.received().len() >= self.received_max();
        let own_count = own.filter(|own| own.window == group.current).map_or(0, |own| own.own);
        let current = own_count.saturating_add(stored.others[1].max(slot.count));
        let usage = WindowCounts { window: group.current, current, previous: stored.others[0], at_ms: now_ms }.usage();

        let room = group.limit.saturating_sub(usage);
        is_local || lacks_room || is_heavy(slot, group.window.period, room, self.allowance_divisor())
    }

    /// Merges a received slot into its hot counter. `None` if the counter is not hot.
    fn merge_slot(&mut self, slot: &Slot, group: &ReceivedGroup, now_ms: u64) -> Option<()> {
        let ReceivedGroup { source, window, current, is_direct, at_ms, .. } = *group;
        let divisor = self.allowance_divisor();
        let is_sparse = self.is_sparse(now_ms);
        let counter = self.shared.get_mut(&slot.key).filter(|counter| counter.window.period == window.period)?;
        if is_heavy(slot, window.period, counter.left().max(0.0) as u64, divisor) {
            counter.heat.needed_ms = now_ms;
        }

        // Ignore a relayed slot if its process also reports directly. The slot carries the time of the relay, so the
        // forecast would miss the hits between the original report and the relay.
        let direct_window = counter.slot_mut(source).and_then(|slot| slot.direct_window);
        let has_direct_reports = direct_window.is_some_and(|number| number >= window.previous().number);
        if !is_direct && has_direct_reports && window.period.is_brief() && self.sources.source(source)?.connected {
            return Some(());
        }

        counter.advance_to(current.max(window));
        let has_counted = is_direct && slot.count > counter.count_of(source, window.number);
        let demand_per_ms = demand::decode(slot.demand) / 1e3;
        let report = SlotReport { count: slot.count, demand_per_ms, stopped: slot.stopped, at_ms };
        let change = counter.merge_slot(source, window.number, report, now_ms);
        if is_direct {
            counter.slot_mut(source)?.direct_window = direct_window.max(Some(window.number));
        }

        if is_sparse && is_direct && matches!(change, SlotChange::New | SlotChange::Updated) {
            counter.needs_relay = true;
            let lane = Lane::of(window.period);
            self.pending[lane as usize].relay.insert(slot.key);
            if lane == Lane::Brief {
                self.rounds.continue_batches(now_ms);
            }
        }
        if has_counted {
            self.share_local(slot.key, now_ms);
        }
        if change == SlotChange::New {
            self.sources.source_mut(source)?.slots += 1;
        }
        Some(())
    }

    /// Stores a slot among the received totals, from which cold counters read their peers' counts. Returns false if
    /// there is no space.
    fn keep_total(&self, sender: &Sender, slot: &Slot, group: &ReceivedGroup) -> bool {
        let ReceivedGroup { window, limit, .. } = *group;
        let total =
            ReceivedCount { key: slot.key, window, process: sender.id, count: slot.count.min(COUNT_MAX), limit };
        let is_kept = slot.count == 0 || self.counters.change_received().add(sender, total, self.received_max());
        if !is_kept {
            self.counters.record_loss();
        }
        is_kept
    }

    /// Converts this node's local count of a key into a shared one, because a peer counts the same client under a
    /// cluster-wide limit. Resets the rate, so that the converted hits do not look like a burst.
    fn share_local(&mut self, key: u64, now_ms: u64) {
        let Some(counter) = self.shared.get_mut(&key).filter(|it| it.share_due_ms <= now_ms) else { return };
        if self.counters.share_stored(key, counter.window.period, now_ms)
            && let Some(reading) = self.counters.read_any(counter.handle, now_ms)
        {
            counter.add_reading(&reading, now_ms);
            counter.own.rate = Rate::default();
            counter.share_due_ms = now_ms + SHARE_PAUSE_MS;
        }
    }
}
