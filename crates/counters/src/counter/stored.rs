//! What the node needs to store counts and to restore them: the changed counters of long windows, and the key of the
//! subject hash.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::counter::Counters;
use crate::counter::admission::hit::{CounterHit, HitKind};
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::limit::{Charge, Limit};
use crate::counter::period::Consistency;
use crate::counter::table::recall::{StoredCount, StoredLookup, StoredRanking};
use crate::counter::users::RecentUsers;
use crate::counter::view::AnyReading;
use crate::counter::view::ChangeMarks;
use crate::counter::view::CounterHandle;
use crate::counter::view::CounterName;

impl Counters {
    /// Returns the number of counters that the memory budget currently allows. It also bounds the checkpoint and the
    /// totals received from peers.
    pub fn room(&self) -> usize {
        self.estimated.table.room()
    }

    /// Sets the value of `room`, and `growth_max`: the number of counters up to which the table allocates more memory.
    /// Beyond `growth_max`, each new counter evicts an idle one.
    pub fn set_room(&self, room: usize, growth_max: usize) {
        self.estimated.table.set_room(room, growth_max);
    }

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
            let [low, high] = &self.key;
            let key = u128::from_le_bytes(key);
            low.store(key as u64, Relaxed);
            high.store((key >> 64) as u64, Relaxed);
        }
    }

    /// Visits the counters with a period of an hour or longer that were hit since the last call. Visits all of them if
    /// the last call passed different `marks`, or if there was none. `visit` runs under a lock of the table.
    pub fn lasting_changes(&self, marks: &mut ChangeMarks, now_ms: u64, mut visit: impl FnMut(&AnyReading)) {
        self.estimated.table.lasting_changes(marks, now_ms, &mut visit);
        self.estimated.table.recall.visit_evicted(visit);
    }

    /// Visits all counters with a period below an hour. `visit` runs under a lock of the table.
    #[doc(hidden)]
    pub fn visit_short(&self, now_ms: u64, mut visit: impl FnMut(&AnyReading)) {
        let mut cursor = Default::default();
        let mut visit_short = |counter: &Counter, period: AnyPeriod| {
            if !period.is_lasting() {
                visit(&counter.read(period, now_ms));
            }
        };
        while self.estimated.table.visit_chunk(&mut cursor, &mut visit_short) {}
    }

    /// Lets the cluster time follow this node's clock, for a process that no longer calls `set_time`.
    #[doc(hidden)]
    pub fn trust_clock(&self) {
        self.estimated.parameters.trust_clock();
    }

    /// Sets the function through which counters missing from the table are loaded from the checkpoint. That checkpoint
    /// must contain all changes that were handed to the persister so far.
    #[doc(hidden)]
    pub fn use_stored(&self, lookup: StoredLookup, now_ms: u64) {
        self.estimated.table.recall.use_stored(lookup, now_ms);
    }

    #[doc(hidden)]
    pub fn use_ranking(&self, ranking: StoredRanking) {
        self.estimated.table.recall.ranking.store(Some(Arc::new(ranking)));
    }

    /// Returns the `max` fullest counters of the checkpoint, each with the count of other processes. The table is no
    /// substitute, because it lacks the counters that have had no request since this process started.
    pub fn fullest_stored(&self, max: usize, now_ms: u64) -> Vec<(AnyReading, u64)> {
        let Some(ranking) = self.estimated.table.recall.ranking.load_full() else { return Vec::new() };
        let reading = |(key, window, stored): (u64, AnyWindow, StoredCount)| {
            let consistency = if stored.is_local { Consistency::Local } else { Consistency::Cluster };
            let own = stored.own[1];
            let limit = stored.limit;
            let reading =
                AnyReading { key, window, own, previous: None, refused: 0, limit, consistency, has_refusals: false };
            (reading, stored.others[1])
        };
        ranking(max, now_ms).into_iter().map(reading).collect()
    }

    /// Returns the number of times that counts of an open window were dropped, or went to the sketch, for lack of room.
    #[doc(hidden)]
    pub fn losses(&self) -> u64 {
        self.estimated.table.losses.load(Relaxed) + self.estimated.stats.sum(|shard| &shard.sketched)
    }

    /// Increments `losses`.
    #[doc(hidden)]
    pub fn record_loss(&self) {
        self.estimated.table.losses.fetch_add(1, Relaxed);
    }

    /// Turns a local counter into a shared one, until a request under a local limit hits it again. An evicted counter
    /// is reloaded first. Returns whether the counter was local.
    #[doc(hidden)]
    pub fn share_stored(&self, key: u64, period: AnyPeriod, now_ms: u64) -> bool {
        let table = &self.estimated.table;
        let Some((entry, counter)) = table.find_recalled(key, AnyWindow::at(period, now_ms / 1_000), now_ms) else {
            return false;
        };
        let was_local = table.with(CounterHandle { entry, key }, Counter::share) == Some(true);
        if was_local {
            self.estimated.announce((entry, counter), period, Consistency::Cluster, false);
        }
        was_local
    }

    /// Raises the counts of other processes to `counts`: those of the window before `window`, and of `window`. Returns
    /// whether a count was raised.
    pub(crate) fn raise_others(&self, handle: CounterHandle, window: AnyWindow, counts: [u64; 2], now_ms: u64) -> bool {
        let raise = |counter: &Counter, period| period == window.period && counter.raise_others(window, counts, now_ms);
        self.estimated.table.with_period(handle, raise).unwrap_or(false)
    }

    /// Adds what earlier processes counted to a local counter. `counts` are for the window before `window`, and
    /// `window`. Only a new counter gets the first of them.
    pub fn restore_local(&self, key: u64, window: AnyWindow, limit: u64, counts: [u64; 2], now_ms: u64) {
        let [previous, current] = counts;
        let previous = if self.find(key).is_none() { previous } else { 0 };
        self.restore(key, window, Consistency::Local, limit, [previous, current], now_ms);
    }

    /// Adds counts to the own count of this process, in the window before `window` and in `window`.
    #[doc(hidden)]
    pub fn restore(
        &self,
        key: u64,
        window: AnyWindow,
        consistency: Consistency,
        limit: u64,
        [previous, current]: [u64; 2],
        now_ms: u64,
    ) {
        let subject = Self::subject_of(key, window.period);
        let limits = [Limit { period: window.period, limit: limit as f64 }];
        let add = |count, at_ms| self.estimated.add_at(subject, consistency, &limits, Charge::spent(count), at_ms);
        if previous > 0 && self.find(key).is_none() {
            add(previous, now_ms.saturating_sub(window.period.length_s() * 1_000));
        } else if previous > 0 {
            // A counter cannot go back to an earlier window.
            let hit = self.estimated.hit_at(subject, consistency, (window.period, limit), now_ms);
            self.estimated.count_in(window.previous(), &CounterHit { amount: previous, kind: HitKind::Spent, ..hit });
        }
        if current > 0 {
            add(current, now_ms);
        }
    }

    /// Returns the names of recently seen, externally authenticated users. Their counters show only an id.
    pub fn users(&self) -> &RecentUsers {
        &self.users
    }

    /// Removes the display names that `is_kept` rejects, and the shadow-mode refusals with these names. No count
    /// changes.
    pub fn retain_names(&self, is_kept: &dyn Fn(&CounterName) -> bool) {
        self.estimated.table.names.retain(is_kept);
        self.strict.retain_names(is_kept);
        self.shadow.retain(is_kept);
    }
}
