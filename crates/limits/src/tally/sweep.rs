//! The work of the tally that no hit and no frame causes.

use std::collections::BTreeSet;

use crate::counter::Window;
use crate::tally::{SHARED_COUNTERS_MAX, SWEEP_INTERVAL_MS, Tally};

/// Time in ms without a change after which a counter of a long window makes room, if half of the shared counters are in
/// use. The count book has its totals.
const STORED_IDLE_MS: u64 = 60_000;
/// Number of table entries checked for expiry in one sweep.
const EXPIRE_MAX: usize = 4_096;

impl Tally {
    /// Updates the counters whose state changes with time alone. Removes unused counters, and the records of peer
    /// processes that are gone.
    pub(super) fn sweep(&mut self, now_ms: u64) {
        self.counters.expire(&mut self.expiry_cursor, now_ms, EXPIRE_MAX);
        let mut outdated = BTreeSet::new();
        let mut begun = Vec::new();
        let mut expired = Vec::new();
        let is_crowded = self.book.is_some() && self.shared.len() > SHARED_COUNTERS_MAX / 2;
        for (key, counter) in &self.shared {
            let length_ms = counter.window.period.length_s() * 1_000;
            let grace_ms = counter.window.period.grace_s() * 1_000;
            let idle_ms = now_ms.saturating_sub(counter.touched_ms);
            let is_stored = is_crowded && counter.window.period.is_lasting() && idle_ms > STORED_IDLE_MS;
            if is_stored || now_ms > counter.window.end_s() * 1_000 + grace_ms || idle_ms > length_ms + grace_ms {
                expired.push(*key);
                continue;
            }
            let has_forecast = counter.forecast.rate_per_ms > 0.0 || counter.forecast.unreported > 0.0;
            let current = Window::at(counter.window.period, now_ms / 1_000);
            let window_ended = current != counter.window;
            if current.period.is_lasting() && !window_ended && counter.restored_window != current.number {
                begun.push(*key);
            }
            let is_paced = counter.own.stopped && counter.window.period.is_sliding();
            if has_forecast || is_paced || window_ended || idle_ms < 2 * SWEEP_INTERVAL_MS {
                outdated.insert(*key);
            }
        }
        // A peer whose time was ahead may have counted in a window before it began here.
        for key in &begun {
            self.restore_slots(*key, now_ms);
        }
        outdated.extend(begun);
        self.measure_overshoot(now_ms);
        self.update_counters(outdated, now_ms);
        for key in expired {
            self.remove_counter(key);
        }
        self.sources.remove_unused();
        self.update_parameters();
    }

    pub(super) fn remove_counter(&mut self, key: u64) {
        self.active.remove(&key);
        let Some(counter) = self.shared.remove(&key) else { return };
        for slot in counter.slots {
            if let Some(source) = self.sources.source_mut(slot.source) {
                source.slots = source.slots.saturating_sub(1);
            }
        }
    }
}
