//! Fills a counter of the table with the counts that `recall` keeps outside of it.

use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::packed::WindowTag;
use crate::counter::period::Consistency;
use crate::counter::table::CounterTable;
use crate::counter::table::recall::StoredCount;
use crate::counter::view::CounterHandle;

impl CounterTable {
    /// Like `find`, but a counter not yet hit in `window` first loads its counts from the checkpoint and peers' totals.
    #[inline]
    pub(crate) fn find_recalled(&self, key: u64, window: AnyWindow, now_ms: u64) -> Option<(u32, &Counter)> {
        let found = self.find(key);
        if found.is_some_and(|(_, counter)| counter.is_hit_in(WindowTag::of(window.number))) {
            return found;
        }
        if let Some(stored) = self.stored(key, window) {
            return self.restore(key, window, stored, now_ms).or(found);
        }

        // A peer that has counted in the previous window may still be the client's home, which makes this node a guest.
        if found.is_none() && window.continues_home(now_ms) {
            return self.restore(key, window.previous(), self.stored(key, window.previous())?, now_ms);
        }
        found
    }

    pub(crate) fn stored(&self, key: u64, window: AnyWindow) -> Option<StoredCount> {
        (!window.period.is_brief()).then(|| self.recall.find(key, window, self.evicted() > 0))?
    }

    fn restore(&self, key: u64, window: AnyWindow, stored: StoredCount, now_ms: u64) -> Option<(u32, &Counter)> {
        let consistency = if stored.is_local { Consistency::Local } else { Consistency::Cluster };
        let found = self.find(key).or_else(|| self.obtain(key, (window, stored.limit, consistency), now_ms))?;
        self.with(CounterHandle { entry: found.0, key }, |counter| {
            counter.raise_own(window, stored.own);
            counter.raise_others(window, stored.others, now_ms);
            found
        })
    }
}
