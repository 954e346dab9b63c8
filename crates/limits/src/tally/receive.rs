//! Merges the counts that peers send into the shared counters. A slot is the number of hits that one process admitted
//! for one counter in one window.

use tidegate_proto::demand;
use tidegate_proto::frame::{Counts, SlotGroup};

use crate::counter::{AnyPeriod, Window};
use crate::tally::peer_slot::{SlotChange, SlotReport};
use crate::tally::rate::Rate;
use crate::tally::sources::SourceIndex;
use crate::tally::{AGE_MAX_MS, SLOTS_UPDATED_AT_ONCE, Tally, URGENT_INTERVAL_MS};

/// Difference in ms between the timestamp of a frame and this node's time, up to which the frame may contain counts of
/// the previous and the next window.
const CLOCKS_APART_MAX_MS: u64 = 5_000;
/// Time in ms for which a local count is not shared again. It outlasts the answers of the peers; otherwise nodes whose
/// limit has just become local would make each other share for ever.
const SHARE_PAUSE_MS: u64 = 30_000;

impl Tally {
    /// Merges a `Counts` frame from a connected peer, and publishes the result to the request path.
    pub fn receive_counts(&mut self, peer: &str, counts: &Counts, now_ms: u64) {
        let Some((index, source)) = self.sources.peer(peer).filter(|(_, source)| source.connected) else { return };
        self.forwarding.add(peer, source.incarnation, counts);
        // The peer's clock may be wrong, so its time is limited to what the network delay allows.
        let one_way_ms = source.one_way_ms;
        let earliest_ms = now_ms.saturating_sub(one_way_ms.saturating_mul(2).saturating_add(AGE_MAX_MS));
        let at_ms = counts.time_ms.clamp(earliest_ms, now_ms.saturating_sub(one_way_ms / 2).max(earliest_ms));
        let mut changed = Vec::new();
        // If the clocks disagree, a count of the next window would end the current one here.
        let distance_max = u32::from(counts.time_ms.abs_diff(now_ms) <= CLOCKS_APART_MAX_MS);
        let mut has_foreign = false;
        for group in &counts.groups {
            let current = AnyPeriod::from_wire(group.period, group.limit).map(|it| Window::at(it.0, now_ms / 1_000));
            if current.is_some_and(|current| current.number.abs_diff(group.window) > distance_max) {
                self.stats.foreign_windows += group.slots.len() as u64;
                has_foreign = true;
            } else {
                self.merge_group(index, group, at_ms, now_ms, &mut changed);
            }
        }
        if has_foreign {
            self.set_aside(peer, counts);
        }
        if let Some(source) = self.sources.source_mut(index) {
            source.last_frame_ms = now_ms;
            for period in 0..6 {
                if counts.complete_periods & (1 << period) != 0 {
                    source.watermarks[period] = source.watermarks[period].max(at_ms);
                }
            }
        }
        // With a peer's complete counts this process knows enough of the windows that began before its start.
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
    }

    /// Merges one group of slots, and adds the keys of its counters to `changed`.
    fn merge_group(&mut self, peer: SourceIndex, group: &SlotGroup, at_ms: u64, now_ms: u64, changed: &mut Vec<u64>) {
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
        if !self.collect_for_book(index, (window, limit), group, now_ms) {
            return;
        }
        for slot in &group.slots {
            self.stats.entries_received += 1;
            let report = SlotReport {
                count: slot.count,
                demand_per_ms: demand::decode(slot.demand) / 1e3,
                stopped: slot.stopped,
                at_ms,
            };
            let Some(counter) = self.share_counter(slot.key, window, limit, now_ms) else { continue };
            if counter.window.period != period {
                continue;
            }
            counter.advance_to(if current.number < window.number { window } else { current });
            let has_counted = group.source.is_none() && slot.count > counter.count_of(index, window.number);
            let change = counter.merge_slot(index, window.number, report, now_ms);
            if group.source.is_none() && matches!(change, SlotChange::New | SlotChange::Updated) {
                counter.needs_relay = true;
                self.pending[period.class()].relay.insert(slot.key);
            }
            if has_counted {
                self.share_local(slot.key, now_ms);
            }
            if change == SlotChange::New
                && let Some(source) = self.sources.source_mut(index)
            {
                source.slots += 1;
            }
            changed.push(slot.key);
        }
    }

    /// Shares a local count, because a peer has requests of the same client under a shared limit. The count is no demand.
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
