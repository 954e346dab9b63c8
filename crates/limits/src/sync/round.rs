//! A round: one frame to each peer with everything that has changed since the last round, hot or cold.
//!
//! Rounds go directly to every peer, and not through relays. Each node has to merge each total once on any path, so
//! relays could only save frames: with groups of √n nodes, a round would take 2√n frames instead of n, at twice the
//! delay. Up to 16 nodes, doubling the interval of rounds saves as many frames, and no relay can crash.

use tidegate_proto::frame::Slot;

use crate::counter::{AnyWindow, ColdReading, Consistency, ScanCursor, withheld_max};
use crate::sync::batch::{ALL_PERIODS, Lane, SlotGroups};
use crate::sync::flush::Batch;
use crate::sync::{CounterSync, SyncOutput};

/// Maximum number of cold counters' totals in one round; half of what the send queue of a peer holds.
const COLD_SLOTS_MAX: usize = 40_000;
/// Number of cold counters' totals that a round may carry even if the byte budget is used up.
const COLD_SLOTS_MIN: usize = 64;

impl CounterSync {
    /// Returns the time of the next round; `u64::MAX` if it would have nothing to do.
    pub(super) fn round_due_ms(&self) -> u64 {
        if self.is_last_round_due {
            return 0;
        }
        let has_work = self.rounds.had_changes || !self.shared.is_empty() || self.counters.has_unsent();
        if has_work { self.rounds.round_due_ms(self.sources.connected_count()) } else { u64::MAX }
    }

    pub(super) fn round(&mut self, peers: &[String], now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        let mut batch = Batch::default();
        if std::mem::take(&mut self.is_last_round_due) && !self.has_successor {
            self.collect_withheld(now_ms, &mut batch.to_all);
        }
        let slots_max = self.slots_max(peers);

        // Collect the cold counters first. A counter that turns cold later in this round then keeps its last hits for
        // the next round.
        let cold_len = self.collect_cold(peers, slots_max, now_ms, &mut batch.to_all);
        self.review(now_ms);
        let mut slots_max = slots_max.saturating_sub(cold_len);
        for lane in [Lane::Brief, Lane::Long] {
            slots_max = self.collect_shared(lane, slots_max, now_ms, &mut batch);
            self.collect_relayed(lane, &mut batch);
        }
        self.cool_unneeded(now_ms);
        self.rounds.last_ms = now_ms;

        self.send_to_some(batch.to_some, peers, now_ms, outputs);
        if batch.to_all.is_empty() && !self.rounds.is_trailing(now_ms) {
            return;
        }
        let (incomplete, complete): (Vec<_>, Vec<_>) = peers.iter().cloned().partition(|it| self.resync.awaits(it));
        let mut counts = batch.to_all.into_counts(now_ms, 0);
        if !incomplete.is_empty() {
            self.send(incomplete, counts.clone(), false, outputs);
        }
        counts.complete_periods = ALL_PERIODS;
        self.send(complete, counts, false, outputs);
    }

    /// Adds the changed totals of cold counters to `slots`, and returns their number. Leaves about a quarter of
    /// `slots_max` for hot counters.
    fn collect_cold(&mut self, peers: &[String], slots_max: usize, now_ms: u64, slots: &mut SlotGroups) -> usize {
        let len_max = match self.is_draining {
            true => usize::MAX,
            false => (slots_max - slots_max / 4).clamp(COLD_SLOTS_MIN, COLD_SLOTS_MAX),
        };
        let nodes = self.node_count();
        let mut len = 0;
        let mut changes = 0;
        let mut withheld = 0;

        self.counters.take_unsent(now_ms, |reading| {
            changes += 1;
            let ColdReading { counts, peers: peer_count, .. } = reading;
            if peers.is_empty() || self.shared.get(&counts.key).is_some_and(|it| self.counters.has(it.handle)) {
                return true;
            }
            let count = counts.own + previous_of(reading).map_or(0, |(_, count)| count);
            let is_small = (count as f64) < withheld_max(counts.window.period, counts.limit, nodes);
            if is_small && *peer_count == 0 && !self.is_draining {
                withheld += 1;
            } else {
                len += add_cold_slots(reading, now_ms, slots);
            }
            len < len_max
        });

        self.rounds.had_changes = changes > 0;
        self.rounds.cold_len = len;
        self.stats.withheld += withheld;
        if len >= len_max {
            self.stats.over_budget += 1;
            self.rounds.hurry(now_ms);
        }
        len
    }

    /// Adds the totals of cold counters that earlier rounds skipped because they were too small (`withheld_max`).
    fn collect_withheld(&self, now_ms: u64, slots: &mut SlotGroups) {
        let mut cursor = ScanCursor::default();
        while let Some(readings) = self.counters.read_chunk(&mut cursor, now_ms) {
            let is_withheld = |ColdReading { counts, .. }: &&ColdReading| {
                (counts.own as f64) < withheld_max(counts.window.period, counts.limit, self.node_count())
            };
            for reading in readings.iter().filter(is_withheld).filter(|it| !self.shared.contains_key(&it.counts.key)) {
                add_cold_slots(reading, now_ms, slots);
            }
        }
    }
}

/// Adds a cold counter's own totals to `slots`, for the windows that still affect decisions, and returns their number.
/// Adds nothing unless the limit is cluster-wide and the window is at least 10 s long.
pub(super) fn add_cold_slots(reading: &ColdReading, now_ms: u64, slots: &mut SlotGroups) -> usize {
    let counts = &reading.counts;
    if counts.consistency != Consistency::Cluster || counts.window.period.is_brief() {
        return 0;
    }
    let current = AnyWindow::at(counts.window.period, now_ms / 1_000);
    let oldest = if current.period.is_sliding() { current.previous() } else { current };

    let mut len = 0;
    for (window, count) in previous_of(reading).into_iter().chain([(counts.window, counts.own)]) {
        if count > 0 && window >= oldest {
            slots.add(None, window, counts.limit, Slot { key: counts.key, count, demand: 0, stopped: false });
            len += 1;
        }
    }
    len
}

/// Returns the earlier window of a sliding counter, with its count.
fn previous_of(reading: &ColdReading) -> Option<(AnyWindow, u64)> {
    reading.counts.previous.filter(|(window, _)| window.period.is_sliding())
}
