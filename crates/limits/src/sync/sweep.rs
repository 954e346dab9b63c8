//! The periodic work of the counter sync: updating forecasts, making counters cold, and expiring counts. It reads the
//! hot counters, and never the whole table at once.

use crate::counter::Window;
use crate::sync::batch::Lane;
use crate::sync::{CounterSync, SWEEP_INTERVAL_MS};

/// Interval in ms at which expired counts are removed.
const EXPIRY_INTERVAL_MS: u64 = 1_000;
/// Number of table entries that are checked for expiry in each interval. Inserting new keys frees further entries.
const EXPIRE_MAX: usize = 1_024;

impl CounterSync {
    /// Updates the contended counters whose state changes with time alone.
    pub(super) fn sweep(&mut self, now_ms: u64) {
        self.last_sweep_ms = now_ms;
        let contended = Vec::from_iter(self.contended.iter().copied());
        self.measure_overshoot_of(&contended, now_ms);

        let is_outdated = |key: &u64| {
            let Some(counter) = self.shared.get(key) else { return true };
            let has_forecast = counter.forecast.rate_per_ms > 0.0 || counter.forecast.unreported > 0.0;
            let has_ended = counter.window != Window::at(counter.window.period, now_ms / 1_000);
            let is_paced = counter.own.stopped && counter.window.period.is_sliding();
            has_forecast || is_paced || has_ended || now_ms < counter.touched_ms + 2 * SWEEP_INTERVAL_MS
        };
        let outdated = Vec::from_iter(contended.into_iter().filter(is_outdated));
        self.update_counters(outdated, now_ms);
    }

    /// Updates all hot counters, and queues those with unsent changes for the round.
    pub(super) fn review(&mut self, now_ms: u64) {
        self.update_counters(Vec::from_iter(self.shared.keys().copied()), now_ms);
        self.measure_overshoot(now_ms);

        for (key, counter) in self.shared.iter().filter(|(_, counter)| counter.needs_batch()) {
            self.pending[Lane::of(counter.window.period) as usize].own.insert(*key);
        }
    }

    /// Cools the counters that have no reason to be hot. One that has exceeded its limit waits for `measure_overshoot`,
    /// and one with a home or an expected return stays hot for that, unless room is scarce.
    pub(super) fn cool_unneeded(&mut self, now_ms: u64) {
        let is_crowded = self.shared.len() > self.shared_max() / 2;
        let mut unneeded = Vec::new();
        for (key, counter) in self.shared.iter().filter(|(_, counter)| counter.may_cool(now_ms)) {
            let is_unsent = self.pending[Lane::of(counter.window.period) as usize].own.contains(key);
            let is_remembered = counter.home.is_known() || counter.expected_return.is_pending(now_ms);
            let is_useful = counter.has_unmeasured_overshoot() || is_remembered;
            if !is_unsent && (is_crowded || !is_useful) {
                unneeded.push(*key);
            }
        }
        for key in unneeded {
            self.cool(key, now_ms);
        }
    }

    /// Removes some expired counters, the received totals of expired windows, and the records of processes that are
    /// gone.
    pub(super) fn expire(&mut self, now_ms: u64) {
        if now_ms.abs_diff(self.expired_ms) < EXPIRY_INTERVAL_MS {
            return;
        }
        self.expired_ms = now_ms;
        self.counters.expire(&mut self.expiry_cursor, now_ms, EXPIRE_MAX);
        self.counters.change_received().expire(now_ms);
        self.sources.remove_unused();
    }
}
