//! Keeps the timers of `CounterSync` correct when cluster time *steps*, that is, jumps. Also buffers received counts of
//! windows that are not current, which a step may make current.
//!
//! Timers are in cluster time, because forecasts compare them with the timestamps of peers and with windows. A step
//! moves them all by the same amount, so they run like monotonic time.

use tidegate_proto::frame::Counts;

use crate::counter::Window;
use crate::sync::budget::SendBudget;
use crate::sync::shared_counter::{Heat, SharedCounter};
use crate::sync::{CLOCK_STEP_MIN_MS, CounterSync};

/// Maximum number of buffered frames with counts of windows that are not current; 3 MB at most.
const SET_ASIDE_MAX: usize = 64;
/// After a clock step of at least this many ms, all cold counters reload the stored counts. They may have ignored
/// counts that arrived for a window that was not current before the step.
const LONG_STEP_MS: u64 = 1_000;

impl CounterSync {
    /// Sets the correction of this node's clock, also for the request path. `mono_ms` and `unix_ms` are the monotonic
    /// time and the node's clock at one moment. To be called at the start, then about once per second, and at once when
    /// the clock or its correction has jumped.
    pub fn set_clock(&mut self, mono_ms: u64, unix_ms: u64, offset_ms: i64) {
        let now_ms = unix_ms.saturating_add_signed(offset_ms);
        self.counters.set_offset_ms(offset_ms);
        self.counters.set_time(now_ms);
        let origin_ms = now_ms.wrapping_sub(mono_ms);
        let by_ms = origin_ms.wrapping_sub(self.origin_ms.replace(origin_ms).unwrap_or(origin_ms)).cast_signed();
        if by_ms.unsigned_abs() < CLOCK_STEP_MIN_MS {
            return self.expire(now_ms);
        }
        self.move_timers(by_ms, now_ms);
        self.restart_forecasts(by_ms, now_ms);
        if by_ms.unsigned_abs() >= LONG_STEP_MS {
            self.refresh_cold(now_ms);
        }
        for (peer, counts) in std::mem::take(&mut self.set_aside) {
            self.receive_counts(&peer, &counts, now_ms);
        }
    }

    /// Buffers a frame with counts of windows that are not current, to merge it again after a clock step. A node that
    /// starts with a wrong clock receives its peers' counts before it has measured their clocks.
    pub(super) fn set_aside(&mut self, peer: &str, counts: &Counts) {
        if self.set_aside.len() == SET_ASIDE_MAX {
            self.set_aside.pop_front();
        }
        self.set_aside.push_back((peer.to_owned(), counts.clone()));
    }

    fn move_timers(&mut self, by_ms: i64, now_ms: u64) {
        let single = [
            &mut self.last_urgent_ms,
            &mut self.last_scan_ms,
            &mut self.last_sweep_ms,
            &mut self.resync.due_ms,
            &mut self.guard_until_ms,
            &mut self.started_ms,
            &mut self.relays_until_ms,
            &mut self.slot_requests.due_ms,
            &mut self.slot_requests.end_ms,
            &mut self.slot_requests.replied_ms,
            &mut self.forwarding.complete_due_ms,
        ];
        move_times(self.rounds.times_mut().into_iter().chain(single).chain(self.sources.times_mut()), by_ms);
        self.budget = SendBudget::new(self.options.budget_per_s, now_ms);
        self.update_parameters();
    }

    /// After a clock step, replaces each hot counter by a new one with the same counts, because its rates and caps hold
    /// times from before the step.
    fn restart_forecasts(&mut self, by_ms: i64, now_ms: u64) {
        let mut kept = Vec::new();
        let mut future = Vec::new();
        for (key, counter) in &mut self.shared {
            let old =
                std::mem::replace(counter, SharedCounter::new(counter.handle, counter.window, counter.limit, now_ms));
            counter.slots = old.slots;
            counter.heat = Heat { needed_ms: now_ms, ..old.heat };
            counter.own.admitted = old.own.admitted;
            counter.own.previous = old.own.previous;
            counter.sent.ended_window = old.sent.ended_window;
            counter.checked_window = old.checked_window;
            counter
                .own
                .skip_refused(self.counters.read_any(counter.handle, now_ms).map_or(0, |reading| reading.refused));
            move_times(counter.slots.iter_mut().map(|slot| &mut slot.at_ms), by_ms);
            // After a step back, requests keep counting in a window that has begun if it is the next one. A counter
            // that is further ahead is dropped.
            let is_future = counter.window.number > Window::at(counter.window.period, now_ms / 1_000).next().number;
            if is_future { future.push(*key) } else { kept.push(*key) }
        }
        for key in future {
            self.remove_counter(key);
        }
        // The checkpoint may have totals of the window that is current after the step.
        for key in &kept {
            self.restore_slots(*key, now_ms);
        }
        self.update_counters(kept, now_ms);
    }
}

/// Moves all times but 0, which stands for "never".
fn move_times<'a>(times: impl Iterator<Item = &'a mut u64>, by_ms: i64) {
    for time_ms in times.filter(|time_ms| **time_ms > 0) {
        *time_ms = time_ms.saturating_add_signed(by_ms);
    }
}
