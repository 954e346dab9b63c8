//! What the counter sync needs for cold counters, which have no state but their entry in the table.
//!
//! A hit on a cold counter only adds it to a feed, which the counter sync reads once a round. A hit on a *watched*
//! counter wakes the counter sync. The counter sync watches the counters that need a forecast, and a hit that exceeds
//! the allowance of its counter makes it watched (`admission::alert`).

use std::sync::{RwLockReadGuard, RwLockWriteGuard};

use crate::counter::Counters;
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::table::recall::StoredCount;
use crate::counter::table::received::ReceivedTotals;
use crate::counter::view::{AdmissionHints, ColdReading, CounterHandle, PeerCounts, ScanCursor};

impl Counters {
    /// Sets the room of a limit divided by the allowance. 0: only refusals alert. Until the first call, every hit does.
    #[doc(hidden)]
    pub fn set_allowance_divisor(&self, divisor: u64) {
        self.estimated.parameters.set_allowance_divisor(divisor);
    }

    /// Sets the time in ms in which a report reaches every peer, and its answer returns.
    #[doc(hidden)]
    pub fn set_round_trip_ms(&self, round_trip_ms: u64) {
        self.estimated.parameters.set_round_trip_ms(round_trip_ms);
    }

    /// Like `publish`.
    #[doc(hidden)]
    pub fn publish_with_hints<P: Copy + Into<AnyPeriod>>(
        &self,
        handle: CounterHandle,
        update: (&PeerCounts<P>, AdmissionHints),
        now_ms: u64,
    ) -> bool {
        self.estimated.table.with_period(handle, |counter, period| counter.publish(period, update, now_ms))
            == Some(true)
    }

    /// Returns the units of the requests that wait for a counter on this node.
    #[doc(hidden)]
    pub fn waiting_units(&self, key: u64, period: AnyPeriod) -> u64 {
        let subject = Self::subject_of(key, period);
        self.reservations.of(subject).waiting.get(&subject).copied().unwrap_or(0)
    }

    /// Makes every further hit on a counter wake the counter sync.
    #[doc(hidden)]
    pub fn watch(&self, handle: CounterHandle) {
        if self.estimated.table.with(handle, Counter::watch) == Some(true) {
            self.estimated.dirty.push(handle.entry);
        }
    }

    #[doc(hidden)]
    pub fn unwatch(&self, handle: CounterHandle) {
        self.estimated.table.with(handle, Counter::unwatch);
    }

    /// Whether the counter of a handle still exists.
    #[doc(hidden)]
    pub fn has(&self, handle: CounterHandle) -> bool {
        self.find(handle.key) == Some(handle)
    }

    /// Like `read_any`.
    #[doc(hidden)]
    pub fn read_cold(&self, handle: CounterHandle, now_ms: u64) -> Option<ColdReading> {
        self.estimated.table.with_period(handle, |counter, period| counter.read_cold(period, now_ms))
    }

    /// Whether `take_unsent` may find a counter.
    #[doc(hidden)]
    pub fn has_unsent(&self) -> bool {
        self.estimated.table.feeds.has_unsent()
    }

    /// Visits the shared counters, except those of brief windows, that were hit since a call last visited them, and
    /// renews their allowance. `visit` returns whether it has room for more; a few may follow anyway.
    #[doc(hidden)]
    pub fn take_unsent(&self, now_ms: u64, visit: impl FnMut(&ColdReading) -> bool) {
        self.estimated.table.take_unsent(now_ms, visit);
    }

    /// Returns the next counters of a pass over the table; `None` after its end. Unlike `scan`, it changes nothing.
    #[doc(hidden)]
    pub fn read_chunk(&self, cursor: &mut ScanCursor, now_ms: u64) -> Option<Vec<ColdReading>> {
        cursor.entry?;
        let mut readings = Vec::new();
        self.estimated.table.visit_chunk(cursor, |counter, period| readings.push(counter.read_cold(period, now_ms)));
        Some(readings)
    }

    #[doc(hidden)]
    pub fn received(&self) -> RwLockReadGuard<'_, ReceivedTotals> {
        self.estimated.table.recall.received()
    }

    /// The first hits of all counters wait while the result exists.
    #[doc(hidden)]
    pub fn change_received(&self) -> RwLockWriteGuard<'_, ReceivedTotals> {
        self.estimated.table.recall.change_received()
    }

    /// Returns the counts of a counter by the checkpoint and by the received totals.
    #[doc(hidden)]
    pub fn stored(&self, key: u64, window: AnyWindow) -> Option<StoredCount> {
        self.estimated.table.stored(key, window)
    }

    /// Raises the counter of a key, if the table has one, to the `stored` counts of other processes.
    #[doc(hidden)]
    pub fn refresh(&self, key: u64, window: AnyWindow, now_ms: u64) {
        if let Some(handle) = self.find(key)
            && let Some(stored) = self.stored(key, window)
        {
            self.raise_others(handle, window, stored.others, now_ms);
        }
    }
}
