//! Leases: in windows of an hour and longer, a counter spends and gives only as many permits as the disk has recorded.
//!
//! A *lease* is the batch of permits that this node expects to spend next. A *record* is a `SavedWindow` on the disk in
//! which the lease already counts as given away, so a crash loses at most the lease. The next record is due when half
//! of the lease is used, so steady requests do not wait for the disk. A window without a record spends nothing, and so
//! loses nothing in a crash. `tidegate_limits::escrow` writes the records.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_base::lock::Lock;
use tokio::sync::Notify;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::WindowPermits;
use crate::counter::strict::saved::{InheritedShare, LostWindows, SavedPermits, SavedWindow};
use crate::counter::strict::shard::{ShardLeases, StrictCounter, StrictShard, inherited_permits};

/// A lease, the most permits that a crash loses in a window, is normally the limit divided by this, and at least 1.
const LEASE_DIVISOR: u64 = 100;

impl StrictCounters {
    /// Turns leases on: permits of long windows must be recorded on the disk before they are spent. Returns the
    /// `Notify` that is signalled when a record has to be written.
    #[doc(hidden)]
    pub fn require_records(&self) -> Arc<Notify> {
        let wake = Arc::new(Notify::new());
        for shard in &self.shards {
            shard.locked().leases = ShardLeases { is_on: true, wake: wake.clone(), ..ShardLeases::default() };
        }
        wake
    }

    /// Returns the lease records to write to the disk: those that are due, or with `is_whole` those of all long
    /// windows. Also turns leases on.
    #[doc(hidden)]
    pub fn take_records(&self, is_whole: bool) -> SavedPermits {
        let mut records = SavedPermits::default();
        self.shards.iter().for_each(|shard| shard.locked().take_records(is_whole, &mut records));
        records
    }

    /// Confirms that the last result of `take_records` is on the disk, so that the counters may spend the leased
    /// permits.
    #[doc(hidden)]
    pub fn confirm_records(&self) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            for (key, window, recorded) in std::mem::take(&mut shard.leases.writing) {
                if let Some((counter, at)) = shard.window_mut(key, window) {
                    counter.lease.recorded[at] = recorded;
                    counter.wake();
                }
            }
        }
    }

    /// Turns leases off, so that permits are spent without a write. For use when the disk has no records from which a
    /// later process could continue.
    #[doc(hidden)]
    pub fn waive_records(&self) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            shard.leases.is_on = false;
            shard.counters.values().for_each(StrictCounter::wake);
        }
    }

    /// Whether the record on the disk covers all permits that a window has spent and given. True if the window needs no
    /// record.
    #[doc(hidden)]
    pub fn is_recorded(&self, key: u64, window: AnyWindow) -> bool {
        self.shard_by(key, window.period).is_recorded(key, window, 0)
    }
}

impl StrictShard {
    /// Whether the record on the disk covers `more` further permits of a window. True if the window needs no record.
    #[inline(always)]
    pub(super) fn is_recorded(&self, key: u64, window: AnyWindow, more: u64) -> bool {
        let is_covered = |counter: &StrictCounter| {
            let mut windows = counter.windows.iter().zip(counter.lease.recorded);
            windows.any(|(permits, recorded)| permits.window == window && used(permits) + more <= recorded)
        };
        !self.leases.is_on || !window.period.is_lasting() || self.counters.get(&key).is_some_and(is_covered)
    }

    /// Whether a write of the counter's lease to the disk is queued or in progress.
    pub(super) fn is_recording(&self, key: u64) -> bool {
        let ShardLeases { is_on, due, writing, .. } = &self.leases;
        *is_on && (due.contains(&key) || writing.iter().any(|(other, ..)| *other == key))
    }

    /// Queues a write of the counter's lease to the disk, if the lease of `window` needs renewal.
    pub(super) fn renew_lease(&mut self, key: u64, window: AnyWindow) {
        if self.window_mut(key, window).is_some_and(|(counter, at)| counter.is_record_due(at)) {
            self.request_record(key, window.period);
        }
    }

    /// Queues a write of the counter's lease to the disk. Does nothing if leases are off or the period is below an
    /// hour.
    pub(super) fn request_record(&mut self, key: u64, period: AnyPeriod) {
        let Some(counter) = self.counters.get_mut(&key).filter(|_| self.leases.is_on && period.is_lasting()) else {
            return;
        };
        if !std::mem::replace(&mut counter.lease.is_due, true) {
            self.leases.due.push(key);
            self.leases.wake.notify_one();
        }
    }

    fn take_records(&mut self, is_whole: bool, records: &mut SavedPermits) {
        let mut keys = std::mem::take(&mut self.leases.due);
        if is_whole {
            keys = self.counters.keys().copied().collect();
            records.ended_s = records.ended_s.max(self.ended_s());
        }
        self.leases.is_on = true;
        self.leases.writing.clear();
        for key in keys {
            let Some(counter) = self.counters.get_mut(&key) else { continue };
            counter.lease.is_due = false;
            for (at, permits) in counter.windows.iter().enumerate().filter(|(_, it)| it.window.period.is_lasting()) {
                let record = WindowPermits { given: permits.given + counter.lease_len(permits), ..*permits };
                // Until the write is confirmed, the disk may have the old or the new record, so the lower one applies.
                counter.lease.recorded[at] = counter.lease.recorded[at].min(used(&record));
                self.leases.writing.push((key, permits.window, used(&record)));
                records.windows.push(SavedWindow::new(key, &record));
            }
        }
    }
}

impl StrictCounter {
    /// Whether the lease of the window at index `at` must be written again: less than half of it is left, or the disk
    /// allows more than a whole lease. False if a write is already queued.
    #[inline(always)]
    pub(super) fn is_record_due(&self, at: usize) -> bool {
        let permits = &self.windows[at];
        permits.window.period.is_lasting() && !self.lease.is_due && {
            let lease = self.lease_len(permits);
            let used = used(permits);
            !(used + lease.div_ceil(2)..=used + lease).contains(&self.lease.recorded[at])
        }
    }

    /// Returns the number of permits to lease for a window. It exceeds the usual part of the limit if one reservation,
    /// or the waiting requests, need more. It is 0 if no request has used the counter.
    fn lease_len(&self, permits: &WindowPermits<AnyPeriod>) -> u64 {
        let needed = self.lease.claim.max(self.awaited()).min(permits.spare());
        if self.lease.claim == 0 { 0 } else { (permits.limit / LEASE_DIVISOR).max(needed).max(1) }
    }
}

impl SavedPermits {
    /// Computes the permits with which a process continues after a crash. `self` has the lease records of the crashed
    /// process, oldest first, and `own` has its shares. The shares give no permits in the `unrecorded` windows. Returns
    /// `None` if a record is invalid.
    #[doc(hidden)]
    pub fn after_crash(self, own: &[InheritedShare], unrecorded: LostWindows, now_s: u64) -> Option<Self> {
        let mut latest = BTreeMap::new();
        for record in &self.windows {
            let (key, permits) = record.read()?;
            latest.insert((key, permits.window), permits);
        }
        let inherited = self.inherited.iter().chain(own).flat_map(|share| share.without(unrecorded)).collect();
        let mut left = SavedPermits { ended_s: self.ended_s, inherited, windows: Vec::new() };
        for ((key, window), permits) in latest.into_iter().filter(|((_, window), _)| window.period.is_lasting()) {
            if window.end_s() <= now_s {
                left.ended_s = left.ended_s.max(window.end_s());
                continue;
            }
            // The share may have grown since the record.
            let base = inherited_permits(own, window, permits.limit).max(permits.base.cast_signed());
            left.windows.push(SavedWindow::new(key, &WindowPermits { base: 0, ..permits }.plus(base)));
        }
        Some(left)
    }
}

fn used(permits: &WindowPermits<AnyPeriod>) -> u64 {
    permits.admitted + permits.given
}
