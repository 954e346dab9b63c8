//! The counters of a node by key, with bounded memory and eviction.
//!
//! A lookup takes no lock. Assigning an entry to a key and freeing it happen under the lock of the table shard. Each
//! key hashes to two adjacent *home* entries, and usually gets one of them. A hit then reads main memory once, for the
//! counter; any other key also reads two or three cache lines of the index. The homes lie in the *home range*, the
//! first part of the shard. That range doubles as the shard fills, and older counters are then found through the index.
//! There are twice as many entries as counters, so that homes are free even in a full table. The range doubles early,
//! so that few keys are created before the last doubling.
//!
//! Memory is allocated in chunks and blocks when first needed, and reused. When the table is full, a new key samples
//! some counters, and evicts the one whose loss does least harm (`eviction`). A counter that has used half of its limit
//! is never evicted, so a flood of new keys mostly evicts itself and resets no client that is near its limit. If
//! several samples contain no evictable counter, the count-min sketch decides about the new key. The oldest entry is
//! not the one to evict, because a flood of new keys is always younger than the counters that it should not displace.
//!
//! Expired counters are freed by a periodic task, and a few by each new key.

mod block;
mod changed;
pub(crate) mod dirty_queue;
mod eviction;
mod feeds;
mod free_entries;
mod index;
mod reading;
pub(crate) mod recall;
pub(crate) mod received;
mod restoring;
pub(crate) mod row;
mod search_backoff;

use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::names::CounterNames;
use crate::counter::period::Consistency;
use crate::counter::table::block::BLOCK_LEN;
use crate::counter::table::block::allocate_block;
use crate::counter::table::feeds::ChangeFeeds;
use crate::counter::table::free_entries::FreeEntries;
use crate::counter::table::index::CounterIndex;
use crate::counter::table::index::ENTRIES_MAX;
use crate::counter::table::recall::Recall;
use crate::counter::table::search_backoff::SearchBackoff;
use crate::counter::view::CounterHandle;
use crate::counter::view::ScanCursor;

/// Maximum number of shards.
const SHARDS_MAX: usize = 64;
/// Number of counters per shard; smaller tables have one shard.
const COUNTERS_PER_SHARD: usize = 1 << 17;
/// The first entries of a shard are allocated in chunks of this length, so that a small table needs little memory.
const CHUNK_LEN: usize = 1 << 10;
/// Number of chunks, after which entries are allocated in blocks of `BLOCK_LEN`.
const CHUNKS_MAX: usize = 16;
/// Number of entries per counter of the capacity.
const ENTRIES_PER_COUNTER: usize = 2;
/// Initial length of the home range: the first entries of a shard, to which keys hash directly.
const HOMES_MIN: u32 = CHUNK_LEN as u32;
/// The home range doubles when it has this many entries per counter or fewer. A counter then takes 512 bytes of memory,
/// and 1 KB just after doubling.
const HOMES_PER_KEY: usize = 8;
/// Number of entries that are checked for expired counters when a key is added.
const SWEEP_LEN: u32 = 2 * ENTRIES_PER_COUNTER as u32;

#[derive(Debug)]
pub(crate) struct CounterTable {
    shards: Box<[TableShard]>,
    pub names: CounterNames,
    pub recall: Recall,
    pub feeds: ChangeFeeds,
    /// Number of counters that the memory budget currently allows; at most the capacity.
    room: AtomicUsize,
    evicted: AtomicU64,
    /// Number of times that counts of an open window were dropped for lack of room.
    pub losses: AtomicU64,
}

#[derive(Debug)]
#[repr(align(128))]
struct TableShard {
    /// Finds the counters that are not in one of the two entries to which their key hashes.
    index: CounterIndex,
    /// Entries up to `CHUNKS_MAX * CHUNK_LEN`.
    chunks: Box<[OnceLock<Box<[Counter]>>]>,
    /// All further entries.
    blocks: Box<[OnceLock<&'static [Counter]>]>,
    /// Maximum number of counters.
    capacity: usize,
    /// Number of counters for which the shard may allocate memory; at most `capacity`.
    growth_max: AtomicUsize,
    /// Number of entries, free or not.
    entries: u32,
    /// Number of entries at the start of the shard to which keys hash directly (the home range); a power of two.
    homes: AtomicU32,
    /// Number of counters.
    len: AtomicUsize,
    allocator: Mutex<Allocator>,
}

/// Free entries of a shard, and positions of the searches for counters to free.
#[derive(Debug, Default)]
struct Allocator {
    free_entries: FreeEntries,
    /// Entries from this number on have never been used.
    used: u32,
    /// Entry that was checked last when a key was added.
    sweep: u32,
    /// First entry of the next sample for an eviction.
    sample: u32,
    /// Until this time, an eviction reads only one sample, and takes its best counter even if a count is lost.
    short_search_until_ms: u64,
    backoff: SearchBackoff,
    /// By entry: `AnyPeriod::code` of a non-calendar period, else 0. A `Counter` has no room for the code, and hits do
    /// not need it, because they pass their period. Empty while there are only calendar periods.
    period_codes: Vec<u32>,
}

impl Allocator {
    fn set_period(&mut self, entry: u32, period: AnyPeriod) {
        let at = entry as usize;
        let code = if period.calendar().is_some() { 0 } else { period.code() };
        if code != 0 && at >= self.period_codes.len() {
            self.period_codes.resize(at + 1, 0);
        }
        if let Some(stored) = self.period_codes.get_mut(at) {
            *stored = code;
        }
    }

    fn period(&self, entry: u32, counter: &Counter) -> AnyPeriod {
        let code = self.period_codes.get(entry as usize).copied().filter(|code| *code != 0);
        code.and_then(AnyPeriod::from_code).unwrap_or_else(|| counter.metadata().period.into())
    }
}

impl CounterTable {
    pub(crate) fn new(capacity: usize) -> CounterTable {
        let shards = (capacity / COUNTERS_PER_SHARD).next_power_of_two().clamp(1, SHARDS_MAX);
        let share = capacity.div_ceil(shards).clamp(1, ENTRIES_MAX);
        let shards: Box<[TableShard]> = (0..shards).map(|_| TableShard::new(share)).collect();
        CounterTable {
            feeds: ChangeFeeds::new(shards.iter().map(|shard| shard.entries as usize).sum()),
            room: AtomicUsize::new(share * shards.len()),
            shards,
            names: CounterNames::default(),
            recall: Recall::default(),
            evicted: AtomicU64::new(0),
            losses: AtomicU64::new(0),
        }
    }

    /// Returns the counter of a key, and the number of its entry with the shard in the upper 8 bits.
    #[inline]
    pub(crate) fn find(&self, key: u64) -> Option<(u32, &Counter)> {
        let at = self.shard(key);
        let shard = &self.shards[at];
        let entry = shard.find(key)?;
        Some(((at as u32) << 24 | entry, shard.counter(entry)?))
    }

    /// Returns the counter of a key, creating it if necessary; `None` if the table is full.
    pub(crate) fn obtain(
        &self,
        key: u64,
        (window, limit, consistency): (AnyWindow, u64, Consistency),
        now_ms: u64,
    ) -> Option<(u32, &Counter)> {
        let at = self.shard(key);
        let shard = &self.shards[at];
        let mut allocator = shard.lock();
        let entry = match shard.find(key) {
            Some(entry) => entry,
            None => {
                self.sweep(shard, &mut allocator, SWEEP_LEN, now_ms);
                let entry = self.find_free(shard, &mut allocator, key, now_ms)?;
                shard.index.reserve(shard.len.load(Relaxed), shard.keys(allocator.used));
                allocator.used = allocator.used.max(entry + 1);
                allocator.free_entries.allocate(entry);
                allocator.set_period(entry, window.period);
                shard.counter(entry)?.assign(key, window, limit, consistency);
                shard.index.insert(key, entry);
                shard.len.fetch_add(1, Relaxed);
                entry
            }
        };
        Some(((at as u32) << 24 | entry, shard.counter(entry)?))
    }

    /// Runs `with` under the lock of the key's shard: no call of this function or of `obtain` with the same key runs at
    /// the same time.
    pub(crate) fn with_shard_locked<R>(&self, key: u64, with: impl FnOnce() -> R) -> R {
        let _allocator = self.shards[self.shard(key)].lock();
        with()
    }

    /// Runs `with` on the counter of the handle, which is not freed meanwhile; `None` if it no longer exists.
    pub(crate) fn with<R>(&self, handle: CounterHandle, with: impl FnOnce(&Counter) -> R) -> Option<R> {
        self.with_period(handle, |counter, _| with(counter))
    }

    /// Like `with`, and passes the period of the counter too.
    pub(crate) fn with_period<R>(
        &self,
        handle: CounterHandle,
        with: impl FnOnce(&Counter, AnyPeriod) -> R,
    ) -> Option<R> {
        let shard = self.shards.get((handle.entry >> 24) as usize)?;
        let entry = handle.entry & 0xff_ffff;
        let allocator = shard.lock();
        let counter = shard.counter(entry).filter(|counter| counter.key() == handle.key)?;
        Some(with(counter, allocator.period(entry, counter)))
    }

    /// Clears the dirty flag of an entry and returns the handle of its counter; `None` if the entry is free.
    pub(crate) fn take(&self, number: u32) -> Option<CounterHandle> {
        let counter = self.shards.get((number >> 24) as usize)?.counter(number & 0xff_ffff)?;
        counter.clear_dirty();
        Some(CounterHandle { entry: number, key: counter.key() }).filter(|handle| handle.key != 0)
    }

    /// Returns the handles of the next counters, at most `entries_max`, and clears their dirty flags. An empty result
    /// ends the round.
    pub(crate) fn scan(&self, cursor: &mut ScanCursor, entries_max: usize) -> Vec<CounterHandle> {
        let mut found = Vec::new();
        while let Some(number) = cursor.entry.filter(|_| found.len() < entries_max) {
            found.extend(self.take(number));
            cursor.entry = self.after(number);
        }
        if found.is_empty() {
            cursor.entry = Some(0);
        }
        found
    }

    /// Frees the expired counters among the next `entries_max` entries. Visits no shard twice in one call, except the
    /// first.
    pub(crate) fn expire(&self, cursor: &mut ScanCursor, now_ms: u64, entries_max: usize) {
        let mut left = entries_max;
        let mut shards = self.shards.len() + 1;
        let mut number = cursor.entry.unwrap_or(0);
        while left > 0 && shards > 0 {
            let shard = &self.shards[(number >> 24) as usize % self.shards.len()];
            let mut allocator = shard.lock();
            let first = number & 0xff_ffff;
            let count = left.min(CHUNK_LEN) as u32;
            let end = allocator.used.min(first.saturating_add(count));
            for entry in first..end {
                self.expire_entry(shard, &mut allocator, entry, now_ms);
            }
            left -= end.saturating_sub(first) as usize;
            if end < allocator.used {
                number = (number >> 24 << 24) | end;
            } else {
                number = (((number >> 24) + 1) % (self.shards.len() as u32)) << 24;
                shards -= 1;
            }
        }
        cursor.entry = Some(number);
    }

    pub(crate) fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.len.load(Relaxed)).sum()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.shards.iter().map(|shard| shard.capacity).sum()
    }

    pub(crate) fn room(&self) -> usize {
        self.room.load(Relaxed)
    }

    pub(crate) fn set_room(&self, room: usize, growth_max: usize) {
        self.room.store(room.min(self.capacity()), Relaxed);
        for shard in &self.shards {
            shard.growth_max.store(growth_max.div_ceil(self.shards.len()).clamp(1, shard.capacity), Relaxed);
        }
    }

    pub(crate) fn evicted(&self) -> u64 {
        self.evicted.load(Relaxed)
    }

    /// Returns the index of the shard that a key belongs to.
    fn shard(&self, key: u64) -> usize {
        (key >> 58) as usize & (self.shards.len() - 1)
    }

    /// Returns the next entry that has ever been used; `None` after the last one.
    fn after(&self, number: u32) -> Option<u32> {
        let used = |shard: u32| self.shards.get(shard as usize).map(|shard| shard.lock().used);
        let shard = number >> 24;
        let entry = (number & 0xff_ffff) + 1;
        // `used` takes the shard's lock, so it is called once per chunk. Entries of the chunk that are not used yet are
        // harmless.
        if !(entry as usize).is_multiple_of(CHUNK_LEN) && self.shards[shard as usize].counter(entry).is_some() {
            return Some(number + 1);
        }
        if entry < used(shard)? {
            return Some(number + 1);
        }
        (shard as usize + 1 < self.shards.len()).then_some((shard + 1) << 24)
    }

    /// Returns a free entry for a new key: a home entry if one is free, else any. Evicts a counter if the shard is
    /// full.
    fn find_free(&self, shard: &TableShard, allocator: &mut Allocator, key: u64, now_ms: u64) -> Option<u32> {
        let len = shard.len.load(Relaxed);
        if len >= shard.len_max() {
            self.evict(shard, allocator, now_ms);
            if shard.len.load(Relaxed) == len {
                return None;
            }
        }
        let home = shard.home_of_new(key);
        let near = [home, home ^ 1].into_iter().find(|entry| allocator.free_entries.is_free(*entry));
        let entry = near.or_else(|| allocator.free_entries.find(shard.entries))?;
        shard.allocate_memory(entry)?;
        Some(entry)
    }

    /// Frees the expired counters among the next `entries` entries.
    fn sweep(&self, shard: &TableShard, allocator: &mut Allocator, entries: u32, now_ms: u64) {
        for _ in 0..entries.min(allocator.used) {
            allocator.sweep = (allocator.sweep + 1) % allocator.used;
            self.expire_entry(shard, allocator, allocator.sweep, now_ms);
        }
    }

    /// Frees an entry if its window ended longer ago than its grace period. Returns whether the entry was freed.
    fn expire_entry(&self, shard: &TableShard, allocator: &mut Allocator, entry: u32, now_ms: u64) -> bool {
        let Some(counter) = shard.counter(entry).filter(|counter| counter.key() != 0) else { return false };
        let own = counter.own();
        let window = counter.latest_window(allocator.period(entry, counter), now_ms);
        if now_ms / 1000 < window.expires_s() {
            return false;
        }
        self.free(shard, allocator, entry, own)
    }

    /// Frees an entry unless it was hit since its packed own count `own` was read. Returns whether the entry was freed.
    fn free(&self, shard: &TableShard, allocator: &mut Allocator, entry: u32, own: u64) -> bool {
        let Some(counter) = shard.counter(entry) else { return false };
        let key = counter.key();
        let named = counter.metadata().named;
        if !counter.free(own) {
            return false;
        }
        shard.index.remove(key, entry, |entry| shard.counter(entry).map_or(0, Counter::key));
        allocator.free_entries.release(entry);
        shard.len.fetch_sub(1, Relaxed);
        if named {
            self.names.remove(key);
        }
        true
    }
}

/// Returns the largest power of two that is at most `entries`; at least 2.
fn largest_power_of_two(entries: u32) -> u32 {
    1 << entries.max(2).ilog2()
}

impl TableShard {
    fn new(capacity: usize) -> TableShard {
        let entries = (ENTRIES_PER_COUNTER * capacity).min(ENTRIES_MAX);
        TableShard {
            index: CounterIndex::new(capacity),
            chunks: (0..entries.div_ceil(CHUNK_LEN).min(CHUNKS_MAX)).map(|_| OnceLock::new()).collect(),
            blocks: (0..entries.saturating_sub(CHUNKS_MAX * CHUNK_LEN).div_ceil(BLOCK_LEN))
                .map(|_| OnceLock::new())
                .collect(),
            capacity,
            growth_max: AtomicUsize::new(capacity),
            entries: entries as u32,
            homes: AtomicU32::new(HOMES_MIN.min(largest_power_of_two(entries as u32))),
            len: AtomicUsize::new(0),
            allocator: Mutex::default(),
        }
    }

    /// Returns the number of counters at which a new key must evict one. The memory of the home range is never freed,
    /// so the shard may use that memory even if the budget has shrunk.
    fn len_max(&self) -> usize {
        self.growth_max.load(Relaxed).max(self.homes.load(Relaxed) as usize / ENTRIES_PER_COUNTER)
    }

    /// Returns the entry of a key.
    #[inline]
    fn find(&self, key: u64) -> Option<u32> {
        let home = self.home(key);
        // Checked one after the other: the second home is seldom needed, and reading it would displace another cache
        // line.
        let is = |entry: u32| self.counter(entry).is_some_and(|counter| counter.key() == key);
        if is(home) {
            return Some(home);
        }
        if is(home ^ 1) {
            return Some(home ^ 1);
        }
        self.index.find(key, is)
    }

    /// Returns the first home entry of a key; the second one is its neighbour, `home ^ 1`. It is valid for keys that
    /// were added since the home range doubled last.
    #[inline]
    fn home(&self, key: u64) -> u32 {
        (key >> 32) as u32 & (self.homes.load(Relaxed) - 1)
    }

    /// Doubles the home range if it is too full, and returns the first home entry of a new key. The caller holds the
    /// lock.
    fn home_of_new(&self, key: u64) -> u32 {
        let homes = self.homes.load(Relaxed);
        let entries = self.entries.min((ENTRIES_PER_COUNTER * self.growth_max.load(Relaxed)) as u32);
        if HOMES_PER_KEY * self.len.load(Relaxed) >= homes as usize && homes < largest_power_of_two(entries) {
            self.homes.store(2 * homes, Relaxed);
        }
        self.home(key)
    }

    /// Returns the counter in an entry; `None` if the memory of the entry is not allocated yet.
    #[inline]
    fn counter(&self, entry: u32) -> Option<&Counter> {
        let entry = entry as usize;
        match entry.checked_sub(CHUNKS_MAX * CHUNK_LEN) {
            None => self.chunks.get(entry / CHUNK_LEN)?.get()?.get(entry % CHUNK_LEN),
            Some(entry) => self.blocks.get(entry / BLOCK_LEN)?.get()?.get(entry % BLOCK_LEN),
        }
    }

    /// Allocates the memory of an entry and its neighbours unless that was done before; `None` if there is no memory.
    /// The caller holds the lock.
    fn allocate_memory(&self, entry: u32) -> Option<()> {
        let entry = entry as usize;
        match entry.checked_sub(CHUNKS_MAX * CHUNK_LEN) {
            None => {
                let chunk = self.chunks.get(entry / CHUNK_LEN)?;
                chunk.get_or_init(|| (0..CHUNK_LEN).map(|_| Counter::default()).collect());
            }
            Some(entry) => {
                let block = self.blocks.get(entry / BLOCK_LEN)?;
                if block.get().is_none() {
                    block.set(allocate_block()?).ok()?;
                }
            }
        }
        Some(())
    }

    /// Returns all counters among the first `used` entries, with their keys.
    fn keys(&self, used: u32) -> impl Iterator<Item = (u32, u64)> {
        let key = |entry: u32| self.counter(entry).map_or(0, Counter::key);
        (0..used).map(move |entry| (entry, key(entry))).filter(|(_, key)| *key != 0)
    }

    /// Locks the shard for one operation. A panic while it is held would leave at most an entry that no lookup finds.
    fn lock(&self) -> MutexGuard<'_, Allocator> {
        self.allocator.locked()
    }
}
