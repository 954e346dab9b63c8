//! The methods through which the counter sync, the task that exchanges counts with peers, reads and watches counters.
//!
//! A *cold* counter is far below its limit, and has no state but its entry in the table. A hit only adds it to a
//! *feed*, a set of changed entries that the counter sync reads once per periodic round. A hit on a *watched* counter
//! wakes the counter sync at once. The counter sync watches the counters that need a forecast. A counter also becomes
//! watched when it exceeds its *allowance*, the number of hits that may stay unreported (`admission::alert`).

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{RwLockReadGuard, RwLockWriteGuard};

use crate::burst::{BurstRole, RegionLayout};
use crate::counter::Counters;
use crate::counter::admission::held::unit_window;
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::table::recall::StoredCount;
use crate::counter::table::received::ReceivedTotals;
use crate::counter::view::{AdmissionHints, ColdReading, CounterHandle, PeerCounts, PendingUnits, ScanCursor};

impl Counters {
    /// Sets how many hits may stay unreported: the remaining room of a limit divided by `divisor`. With 0, only
    /// refusals wake the counter sync. Before the first call, every hit wakes it.
    #[doc(hidden)]
    pub fn set_allowance_divisor(&self, divisor: u64) {
        self.estimated.parameters.set_allowance_divisor(divisor);
    }

    /// Sets the time in ms in which a report reaches every peer, and its answer returns.
    #[doc(hidden)]
    pub fn set_round_trip_ms(&self, round_trip_ms: u64) {
        self.estimated.parameters.set_round_trip_ms(round_trip_ms);
        self.in_progress.set_round_trip_ms(round_trip_ms);
    }

    /// Sets how the nodes are spread over regions, and the ids of the peers in this node's region.
    #[doc(hidden)]
    pub fn set_layout<'a>(&self, layout: RegionLayout, neighbours: impl Iterator<Item = &'a str>) {
        self.estimated.parameters.set_layout(layout);
        self.in_progress.set_layout(layout, neighbours);
    }

    /// Like `publish`, for a window of 10 s or more. Also stores this node's role, and the own count that the counter
    /// sync has read. Without a cap in `update`, the node admits half of its part beyond that count.
    #[doc(hidden)]
    pub fn publish_with_role(
        &self,
        handle: CounterHandle,
        update: &PeerCounts<AnyPeriod>,
        role_and_count: (BurstRole, u64),
        now_ms: u64,
    ) {
        let publish = |counter: &Counter, period| counter.publish_with_role(period, update, role_and_count, now_ms);
        self.estimated.table.with_period(handle, publish);
    }

    /// Whether this region is the client's home in `window`, which is 10 s or longer, unless another region has a count.
    #[doc(hidden)]
    pub fn may_be_home(&self, handle: CounterHandle, window: AnyWindow, now_ms: u64) -> bool {
        self.estimated.table.with(handle, |counter| counter.may_be_home(window, now_ms)) == Some(true)
    }

    /// Lets this node admit the whole room of a window, because the counter sync cannot ask the peers about it.
    #[doc(hidden)]
    pub fn lift_cap(&self, handle: CounterHandle, window: AnyWindow) {
        self.estimated.table.with(handle, |counter| counter.lift_cap(window));
    }

    /// Returns the units of a window that are not counted yet. A unit that moves on meanwhile, from waiting to held to
    /// counted, is not missed by a caller that reads the count afterwards.
    #[doc(hidden)]
    pub fn pending_units(&self, key: u64, window: AnyWindow) -> PendingUnits {
        let subject = Self::subject_of(key, window.period);
        let mut pending = PendingUnits::default();
        if self.reservations.waiting.load(Relaxed) > 0 {
            pending.waiting = self.waiting_units(key, window.period);
        }
        // Held units are part of a claim only in windows of 10 s or more.
        if window.period.is_brief() {
            return pending;
        }

        // The units of a quota are under the lock of its payer, which the key does not tell.
        if self.in_progress.needs_review() {
            let held =
                self.reservations.each().map(|shard| shard.held.of(subject, window.period).without_rights(window));
            pending.held = held.fold(0, u64::saturating_add);
        }
        if self.in_progress.peer_units.may_have(subject) {
            [_, pending.held_at_peers] = self.in_progress.peer_units.unmerged(unit_window(subject, window));
        }
        pending
    }

    /// Like `publish`, and also stores the `AdmissionHints`.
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

    /// Like `read_any`, and adds the count of peers, the own count at the last read, and whether the counter is
    /// watched.
    #[doc(hidden)]
    pub fn read_cold(&self, handle: CounterHandle, now_ms: u64) -> Option<ColdReading> {
        self.estimated.table.with_period(handle, |counter, period| counter.read_cold(period, now_ms))
    }

    /// Whether `take_unsent` may find a counter.
    #[doc(hidden)]
    pub fn has_unsent(&self) -> bool {
        self.estimated.table.feeds.has_unsent()
    }

    /// Visits the shared counters that were hit since their last visit, except those with periods below 10 s, and marks
    /// their own counts as read. `visit` returns `false` to stop; up to 63 further counters may still be visited.
    #[doc(hidden)]
    pub fn take_unsent(&self, now_ms: u64, visit: impl FnMut(&ColdReading) -> bool) {
        self.estimated.table.take_unsent(self.estimated.parameters.nodes(), now_ms, visit);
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

    /// Locks the totals received from peers for writing. While the guard exists, the first hit of a counter in a window
    /// may block, because it reads these totals.
    #[doc(hidden)]
    pub fn change_received(&self) -> RwLockWriteGuard<'_, ReceivedTotals> {
        self.estimated.table.recall.change_received()
    }

    /// Returns the counts of a counter that are kept outside the table: in the checkpoint, and in the totals from
    /// peers.
    #[doc(hidden)]
    pub fn stored(&self, key: u64, window: AnyWindow) -> Option<StoredCount> {
        self.estimated.table.stored(key, window)
    }

    /// Raises the count of other processes in a counter to the value that `stored` returns. Does nothing if the table
    /// lacks the counter.
    #[doc(hidden)]
    pub fn refresh(&self, key: u64, window: AnyWindow, now_ms: u64) {
        if let Some(handle) = self.find(key)
            && let Some(stored) = self.stored(key, window)
        {
            self.raise_others(handle, window, stored.others, now_ms);
        }
    }
}
