//! Chooses the counter that makes room in a full table.

use std::sync::atomic::Ordering::Relaxed;

use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::table::{Allocator, CounterTable, ENTRIES_PER_COUNTER, TableShard};
use crate::counter::view::ColdReading;

/// Number of entries sampled per eviction; the one with the lowest usage is evicted.
const SAMPLE_LEN: u32 = 16 * ENTRIES_PER_COUNTER as u32;
/// Number of samples that are tried before a new key is left to the count-min sketch.
const SAMPLES_MAX: usize = 6;
/// Added to the usage of a counter of a long window, so that others are evicted first.
const LASTING_RANK: f64 = 1.0;

impl CounterTable {
    /// Makes room for one counter, if a search finds one that may be evicted.
    pub(super) fn evict(&self, shard: &TableShard, allocator: &mut Allocator, now_ms: u64) {
        if allocator.backoff.permits_search(now_ms) {
            let has_freed = self.free_one_of_samples(shard, allocator, now_ms);
            allocator.backoff.on_search(has_freed);
        }
    }

    /// Frees one expired counter, or evicts the one with the lowest usage of a sample. Returns `false` if no sample has
    /// a counter that may be evicted.
    fn free_one_of_samples(&self, shard: &TableShard, allocator: &mut Allocator, now_ms: u64) -> bool {
        for _ in 0..SAMPLES_MAX {
            let mut least: Option<(f64, u32, u64)> = None;
            let first = allocator.sample;
            let used = allocator.used;
            // Adjacent entries are fast to read, but their counters were often created at the same time; so the next
            // sample is far away.
            allocator.sample = (first + SAMPLE_LEN + used / 8 * 5) % used;
            for entry in (0..SAMPLE_LEN.min(used)).map(|step| (first + step) % used) {
                if self.expire_entry(shard, allocator, entry, now_ms) {
                    return true;
                }
                let candidate = shard
                    .counter(entry)
                    .and_then(|counter| evictable(counter, allocator.period(entry, counter), now_ms));
                let Some((ratio, own)) = candidate else { continue };
                if least.is_none_or(|(other, ..)| ratio < other) {
                    least = Some((ratio, entry, own));
                }
            }
            let Some((rank, entry, own)) = least else { continue };
            // Before the entry is free, so that a concurrent hit finds one of the two.
            self.evicted.fetch_add(1, Relaxed);
            if let Some(counter) = shard.counter(entry).filter(|_| rank >= 0.0) {
                self.keep_counts(entry, counter.read_cold(allocator.period(entry, counter), now_ms));
            }
            if self.free(shard, allocator, entry, own) {
                return true;
            }
        }
        false
    }

    /// Keeps the counts of an entry that is about to be evicted, until the book and the peers have them.
    fn keep_counts(&self, entry: u32, reading: ColdReading) {
        let counts = reading.counts;
        if counts.own == 0 && counts.previous.is_none() {
            return;
        }
        if self.feeds.unsent.contains(self.position((self.shard(counts.key) as u32) << 24 | entry)) {
            self.feeds.on_evicted(reading);
        }
        if !(counts.window.period.is_lasting() && self.recall.on_evicted(counts)) {
            self.losses.fetch_add(1, Relaxed);
        }
    }
}

/// Returns the usage of a counter that may be evicted, as a share of its limit (-1 if no window counts any more), and its
/// packed own count. `None` if the entry is free or the counter has used half of its limit.
fn evictable(counter: &Counter, period: AnyPeriod, now_ms: u64) -> Option<(f64, u64)> {
    let key = counter.key();
    let own = counter.own();
    if key == 0 {
        return None;
    }
    let latest = counter.latest_window(period, now_ms);
    let last_counted = if period.is_sliding() { latest.next() } else { latest };
    if last_counted.end_s() <= now_ms / 1000 {
        return Some((-1.0, own));
    }
    let ratio = counter.usage_ratio(period, now_ms);
    (ratio < 0.5).then_some((if period.is_lasting() { LASTING_RANK + ratio } else { ratio }, own))
}
