//! What the node needs to store counts and to restore them: the changed counters of long windows, and the key of the
//! subject hash. The request path has no part in it.

use std::sync::atomic::Ordering::Relaxed;

use crate::counter::Counters;
use crate::counter::calendar::AnyWindow;
use crate::counter::limit::{Charge, Limit};
use crate::counter::period::Consistency;
use crate::counter::view::AdmissionMode;
use crate::counter::view::AnyReading;
use crate::counter::view::ChangeMarks;
use crate::counter::view::PeerUsage;

impl Counters {
    /// Returns the key of the subject hash.
    #[inline]
    pub fn hash_key(&self) -> [u8; 16] {
        let [low, high] = &self.key;
        (u128::from(high.load(Relaxed)) << 64 | u128::from(low.load(Relaxed))).to_le_bytes()
    }

    /// Replaces the key of the subject hash. With another key, all subjects have new counters.
    pub fn set_hash_key(&self, key: [u8; 16]) {
        if key != self.hash_key() {
            self.strict.lose_open_windows();
            let ([low, high], key) = (&self.key, u128::from_le_bytes(key));
            low.store(key as u64, Relaxed);
            high.store((key >> 64) as u64, Relaxed);
        }
    }

    /// Visits the counters with a lasting period whose own count has changed since the last call with these `marks`.
    /// Reads the whole table. `visit` runs under a lock of the table.
    pub fn lasting_changes(&self, marks: &mut ChangeMarks, now_ms: u64, mut visit: impl FnMut(&AnyReading)) {
        self.estimated.table.lasting_changes(marks, |counter, period| visit(&counter.read(period, now_ms)));
    }

    /// Raises the counts of other processes in the previous and the current `window` of a shared counter.
    pub fn restore_shared(&self, key: u64, window: AnyWindow, limit: u64, [previous, admitted]: [u64; 2], now_ms: u64) {
        if previous == 0 && admitted == 0 {
            return;
        }
        let Some(handle) = self.open(key, window.period, limit, now_ms) else { return };
        let (rate_per_ms, next_rate_per_ms, mode) = (0.0, 0.0, AdmissionMode::Forecast);
        let usage =
            PeerUsage { window, admitted, rate_per_ms, forecast_from_ms: now_ms, next_rate_per_ms, mode, next_cap: 0 };
        self.publish(handle, &usage, now_ms);
        self.publish_previous(handle, window, previous);
    }

    /// Adds the counts of earlier processes in the previous and the current `window` to a counter of this node alone.
    pub fn restore_local(&self, key: u64, window: AnyWindow, limit: u64, [previous, current]: [u64; 2], now_ms: u64) {
        let (subject, limits) =
            (Self::subject_of(key, window.period), [Limit { period: window.period, limit: limit as f64 }]);
        let add = |count, at_ms| self.charge(subject, Consistency::Local, &limits, Charge::spent(count), at_ms);
        // A counter cannot go back to an earlier window.
        if previous > 0 && self.find(key).is_none() {
            add(previous, now_ms.saturating_sub(window.period.length_s() * 1_000));
        }
        if current > 0 {
            add(current, now_ms);
        }
    }
}
