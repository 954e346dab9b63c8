//! Chooses the counter that makes room in a full table.

use std::sync::atomic::Ordering::Relaxed;

use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::table::{Allocator, CounterTable, ENTRIES_PER_COUNTER, TableShard};
use crate::counter::view::ColdReading;

/// Number of entries sampled per eviction; the one with the least rank is evicted.
const SAMPLE_LEN: u32 = 16 * ENTRIES_PER_COUNTER as u32;
/// Number of samples that are tried before a new key is left to the count-min sketch.
const SAMPLES_MAX: usize = 6;
/// Time in ms for which evictions read only one sample, after a full search has found no counter that is safe to evict.
const SHORT_SEARCH_MS: u64 = 1_000;

/// What the eviction of a counter costs, from the least to the most.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Harm {
    /// The counter's windows have ended, so nothing is lost.
    Ended,
    /// The checkpoint has its counts, and restores them if the client returns.
    Idle,
    /// The count of a short window is lost.
    Short,
    /// The window is an hour or longer, and the checkpoint lacks its latest count, which must be kept until it is
    /// stored.
    Unstored,
}

/// The harm of an eviction, then the used fraction of the counter's limit. The counter with the lowest rank is evicted.
type Rank = (Harm, f64);

/// An entry that may be evicted, unless its own count changes first.
#[derive(Clone, Copy)]
struct Candidate {
    rank: Rank,
    entry: u32,
    own: u64,
}

impl CounterTable {
    /// Makes room for one counter, if a search finds one that may be evicted.
    pub(super) fn evict(&self, shard: &TableShard, allocator: &mut Allocator, now_ms: u64) {
        if allocator.backoff.permits_search(now_ms) {
            let has_freed = self.free_one_of_samples(shard, allocator, now_ms);
            allocator.backoff.on_search(has_freed);
        }
    }

    /// Frees one expired counter, or evicts the one with the least rank of a sample. Returns `false` if no sample has
    /// a counter that may be evicted.
    ///
    /// Adjacent counters were often created at the same time. So a sample may contain only busy counters although most
    /// others are idle. Therefore further samples are read before a count is lost.
    fn free_one_of_samples(&self, shard: &TableShard, allocator: &mut Allocator, now_ms: u64) -> bool {
        let has_checkpoint = self.recall.has_checkpoint();
        let mut least: Option<Candidate> = None;
        for samples_left in (0..SAMPLES_MAX).rev() {
            for entry in allocator.next_sample() {
                if self.expire_entry(shard, allocator, entry, now_ms) {
                    return true;
                }
                let Some(counter) = shard.counter(entry).filter(|counter| counter.key() != 0) else { continue };
                let is_stored = has_checkpoint && !self.feeds.lasting.contains(self.position_of(counter.key(), entry));
                let own = counter.own();
                let Some(rank) = rank(counter, allocator.period(entry, counter), is_stored, now_ms) else { continue };
                if least.is_none_or(|other| rank < other.rank) {
                    least = Some(Candidate { rank, entry, own });
                }
            }

            let may_search_on = samples_left > 0 && now_ms >= allocator.short_search_until_ms;
            let Some(chosen) = least.take_if(|it| it.rank.0 <= Harm::Idle || !may_search_on) else { continue };
            if samples_left == 0 && chosen.rank.0 > Harm::Idle {
                allocator.short_search_until_ms = now_ms + SHORT_SEARCH_MS;
            }
            if self.evict_candidate(shard, allocator, chosen, now_ms) {
                return true;
            }
        }
        false
    }

    /// Evicts the chosen counter. Returns `false` if a request has hit the counter since it was chosen.
    fn evict_candidate(&self, shard: &TableShard, allocator: &mut Allocator, chosen: Candidate, now_ms: u64) -> bool {
        let Candidate { rank: (harm, _), entry, own } = chosen;
        // Record the eviction and keep the counts before the entry is freed, so that a concurrent hit finds either the
        // entry or the kept counts.
        self.evicted.fetch_add(1, Relaxed);
        if let Some(counter) = shard.counter(entry).filter(|_| harm != Harm::Ended) {
            self.keep_counts(entry, counter.read_cold(allocator.period(entry, counter), now_ms));
        }
        self.free(shard, allocator, entry, own)
    }

    /// Keeps the counts of an entry that is about to be evicted, until the checkpoint and the peers have them.
    fn keep_counts(&self, entry: u32, reading: ColdReading) {
        let counts = reading.counts;
        if counts.own == 0 && counts.previous.is_none() {
            return;
        }
        if self.feeds.unsent.contains(self.position_of(counts.key, entry)) {
            self.feeds.on_evicted(reading);
        }
        if !(counts.window.period.is_lasting() && self.recall.on_evicted(counts)) {
            self.losses.fetch_add(1, Relaxed);
        }
    }

    fn position_of(&self, key: u64, entry: u32) -> usize {
        self.position((self.shard(key) as u32) << 24 | entry)
    }
}

impl Allocator {
    /// Returns adjacent entries, which are fast to read. Each sample is far from the previous one.
    fn next_sample(&mut self) -> impl Iterator<Item = u32> + use<> {
        let first = self.sample;
        let used = self.used;
        self.sample = (first + SAMPLE_LEN + used / 8 * 5) % used;
        (0..SAMPLE_LEN.min(used)).map(move |step| (first + step) % used)
    }
}

/// Returns the eviction rank of a counter; `None` if it has used half of its limit, and so must not be evicted.
fn rank(counter: &Counter, period: AnyPeriod, is_stored: bool, now_ms: u64) -> Option<Rank> {
    let latest = counter.latest_window(period, now_ms);
    let last_counted = if period.is_sliding() { latest.next() } else { latest };
    if last_counted.end_s() <= now_ms / 1000 {
        return Some((Harm::Ended, 0.0));
    }

    let harm = match (period.is_lasting(), is_stored) {
        (true, true) => Harm::Idle,
        (true, false) => Harm::Unstored,
        (false, _) => Harm::Short,
    };
    let usage = counter.usage_ratio(period, now_ms);
    (usage < 0.5).then_some((harm, usage))
}
