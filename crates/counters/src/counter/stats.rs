//! Statistics that every hit updates, sharded so that two CPU cores seldom write to the same cache line.

use std::cell::Cell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

const SHARDS: usize = 32;

thread_local! {
    /// Index of this thread's shard; `usize::MAX` before the first use.
    static SHARD: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Numbers of requests by decision, divided among the shards.
#[derive(Debug, Default)]
pub(crate) struct HitStats {
    shards: [StatsShard; SHARDS],
}

/// The part of the statistics that belongs to one or several threads.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct StatsShard {
    pub admitted: AtomicU64,
    pub refused: AtomicU64,
    /// Requests refused by the forecast or a cap on this node's count, although the limit was not reached.
    pub forecast_refused: AtomicU64,
    /// Requests decided by the count-min sketch, because the counter table was full.
    pub sketched: AtomicU64,
}

impl HitStats {
    /// Returns the shard of this thread, which it may share with others.
    pub(crate) fn local(&self) -> &StatsShard {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let shard = SHARD.get();
        if shard == usize::MAX {
            SHARD.set(NEXT.fetch_add(1, Relaxed) % SHARDS);
        }
        &self.shards[SHARD.get() % SHARDS]
    }

    pub(crate) fn sum(&self, counter: impl Fn(&StatsShard) -> &AtomicU64) -> u64 {
        self.shards.iter().map(|shard| counter(shard).load(Relaxed)).sum()
    }
}

impl StatsShard {
    pub(crate) fn increment(&self, counter: impl Fn(&StatsShard) -> &AtomicU64) {
        counter(self).fetch_add(1, Relaxed);
    }
}
