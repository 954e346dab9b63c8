//! Stored responses in memory, bounded by their total size, for the plugin `proxy-cache`.
//!
//! All instances of the plugin on a node share one cache. It is split into shards with a lock each. A full shard evicts
//! entries by the second-chance algorithm: the oldest entry is evicted, unless it was used since it was inserted or
//! last spared; then it is spared once and moves to the end. Eviction is not by least recent use, because each hit
//! would then move an entry in a list under the lock.

mod fetches;
pub mod key;
mod versions;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use http::StatusCode;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use tidegate_base::lock::Lock;
use tidegate_base::memory::MemoryShare;
use tokio::sync::watch;

use crate::plugin::tools::response_cache::fetches::{FetchTable, FetchTurn};
use crate::plugin::tools::response_cache::key::CacheKey;
use crate::plugin::tools::response_cache::versions::ResourceVersions;

/// Maximum total size of the entries of a node in bytes, however much memory it has.
pub const CACHE_BYTES_MAX: usize = 64 << 20;
/// Maximum length of a stored body in bytes.
pub const BODY_BYTES_MAX: usize = 2 << 20;
const SHARDS: usize = 8;
/// Memory that an entry needs beside its headers and its body, in bytes. Measured with small responses.
const ENTRY_BYTES: usize = 296;
/// Memory that a header needs beside its name and its value, in bytes. Measured with small responses.
const HEADER_BYTES: usize = 112;
/// Memory that the map of trailers needs beside its fields, in bytes.
const TRAILERS_BYTES: usize = 600;

/// The stored responses of a node, and the requests for missing responses that are on their way to the upstream.
pub struct ResponseCache {
    shards: Box<[Mutex<CacheShard>]>,
    shard_bytes_max: usize,
    /// Number of purges. A response that was requested before a purge is not stored after it.
    purges: AtomicU64,
    versions: ResourceVersions,
}

/// A response of the upstream, without the headers that must not be stored.
#[derive(Debug)]
pub struct StoredResponse {
    pub status: StatusCode,
    /// Not a `HeaderMap`, which would need 600 bytes more.
    pub headers: Box<[(HeaderName, HeaderValue)]>,
    pub body: Bytes,
    /// Unix time in seconds at which the response was received, less the `Age` that it had then.
    pub stored_at_s: u64,
    /// Number of seconds for which the response is fresh.
    pub ttl_s: u64,
}

/// The content of an entry.
#[derive(Clone)]
pub enum CacheContent {
    Response(Arc<StoredResponse>),
    /// The response depends on these request headers, so each variant has a key of its own.
    Variants(Arc<[HeaderName]>),
}

/// What an entry records about its response beside the content.
#[derive(Clone, Default)]
pub struct EntryNotes {
    /// The version that the resource had before the response was requested.
    pub version: u32,
    /// Whether the response is declared to be the same for all users.
    pub is_public: bool,
    /// Whether the response may be used after its lifetime, if a request accepts that.
    pub allows_stale: bool,
    /// Whether the response is as the service sent it.
    pub is_of_service: bool,
    pub trailers: Option<Arc<HeaderMap>>,
}

#[derive(Default)]
struct CacheShard {
    entries: HashMap<CacheKey, CacheEntry, RandomState>,
    /// The keys in the order in which eviction looks at them, each with the number of its entry. Eviction skips a key
    /// whose entry was removed or replaced: the number is then not that of the current entry.
    order: VecDeque<(CacheKey, u64)>,
    /// Total size of the entries in bytes.
    bytes: usize,
    /// Number of insertions so far, which is the number of the newest entry.
    inserted: u64,
    fetches: FetchTable,
}

struct CacheEntry {
    content: CacheContent,
    /// Unix time in seconds at which the entry expires.
    kept_until_s: u64,
    bytes: usize,
    notes: EntryNotes,
    /// Identifies the entry in `CacheShard::order`.
    number: u64,
    /// Whether the entry was used since it was inserted or last spared from eviction.
    was_used: bool,
}

impl Default for ResponseCache {
    fn default() -> Self {
        Self::new(CACHE_BYTES_MAX.min(MemoryShare::Responses.bytes()))
    }
}

impl ResponseCache {
    pub fn new(bytes_max: usize) -> Self {
        let shards = std::iter::repeat_with(Mutex::default).take(SHARDS).collect();
        Self {
            shards,
            shard_bytes_max: bytes_max / SHARDS,
            purges: AtomicU64::new(0),
            versions: ResourceVersions::default(),
        }
    }

    /// Returns the stored response with this key.
    pub fn response(&self, key: CacheKey, now_s: u64) -> Option<Arc<StoredResponse>> {
        match self.find(key, now_s)? {
            CacheContent::Response(response) => Some(response),
            CacheContent::Variants(_) => None,
        }
    }

    /// Returns the content with this key, unless it has expired.
    pub fn find(&self, key: CacheKey, now_s: u64) -> Option<CacheContent> {
        self.find_with_version(key, now_s).map(|(content, _)| content)
    }

    /// As `find`, with the version of the resource that the content belongs to.
    pub fn find_with_version(&self, key: CacheKey, now_s: u64) -> Option<(CacheContent, u32)> {
        self.find_with_notes(key, now_s).map(|(content, notes)| (content, notes.version))
    }

    /// As `find`, with the notes of the entry.
    pub fn find_with_notes(&self, key: CacheKey, now_s: u64) -> Option<(CacheContent, EntryNotes)> {
        let mut shard = self.shard(key);
        let entry = shard.entries.get_mut(&key).filter(|entry| entry.kept_until_s > now_s)?;
        entry.was_used = true;
        Some((entry.content.clone(), entry.notes.clone()))
    }

    /// Returns the current version of the resource with this host and path.
    pub fn version(&self, host: &str, path: &[u8]) -> u32 {
        self.versions.current(host, path)
    }

    /// Begins a new version of a resource, which outdates its responses for all users and queries.
    pub fn invalidate(&self, host: &str, path: &[u8]) {
        self.versions.advance(host, path);
    }

    /// Removes the response with this key from the cache of this node. Returns whether there was one.
    pub fn remove(&self, key: CacheKey) -> bool {
        self.purges.fetch_add(1, Relaxed);
        self.shard(key).remove(key)
    }

    /// Removes all responses from the cache of this node.
    pub fn clear(&self) {
        self.purges.fetch_add(1, Relaxed);
        for shard in &self.shards {
            let mut shard = shard.locked();
            shard.entries = HashMap::default();
            shard.order = VecDeque::new();
            shard.bytes = 0;
        }
    }

    /// Returns the number of purges so far.
    pub fn purges(&self) -> u64 {
        self.purges.load(Relaxed)
    }

    /// Stores an entry until `kept_until_s`, unless there was a purge since `purges` was read.
    pub fn insert(&self, key: CacheKey, content: CacheContent, kept_until_s: u64, purges: u64) {
        self.insert_with_version(key, (content, 0), kept_until_s, purges);
    }

    /// Stores content as `insert` does, and records which version of the resource it is a copy of.
    pub fn insert_with_version(
        &self,
        key: CacheKey,
        (content, version): (CacheContent, u32),
        kept_until_s: u64,
        purges: u64,
    ) {
        self.insert_with_notes(key, (content, EntryNotes { version, ..EntryNotes::default() }), kept_until_s, purges);
    }

    /// Stores content as `insert` does, with notes.
    pub fn insert_with_notes(
        &self,
        key: CacheKey,
        (content, notes): (CacheContent, EntryNotes),
        kept_until_s: u64,
        purges: u64,
    ) {
        let trailers = notes.trailers.as_deref().map(|map| TRAILERS_BYTES + map.iter().map(field_bytes).sum::<usize>());
        let bytes = content.bytes() + trailers.unwrap_or(0);
        let mut shard = self.shard(key);
        if self.purges() != purges || bytes > self.shard_bytes_max {
            return;
        }
        shard.remove(key);
        while shard.bytes + bytes > self.shard_bytes_max && shard.evict() {}
        shard.insert(key, CacheEntry { content, kept_until_s, bytes, notes, number: 0, was_used: false });
    }

    /// Decides whether a request for a missing response goes to the upstream, or waits for an earlier request for the
    /// same response.
    pub fn begin_fetch(self: &Arc<Self>, key: CacheKey, now_s: u64) -> FetchDecision {
        let (ended, ends) = watch::channel(());
        let turn = self.shard(key).fetches.begin(key, ends, now_s);
        match turn {
            FetchTurn::Begin => FetchDecision::Fetch(FetchGuard { cache: Arc::clone(self), key, ended }),
            FetchTurn::Wait(ends) => FetchDecision::Wait(ends),
            FetchTurn::Proceed => FetchDecision::Proceed,
        }
    }

    /// Lets requests for this key go to the upstream without waiting for each other, for the next 30 seconds.
    pub fn stop_waiting(&self, key: CacheKey, now_s: u64) {
        self.shard(key).fetches.stop_waiting(key, now_s);
    }

    fn shard(&self, key: CacheKey) -> MutexGuard<'_, CacheShard> {
        self.shards[key.shard(self.shards.len())].locked()
    }
}

impl CacheShard {
    fn insert(&mut self, key: CacheKey, entry: CacheEntry) {
        self.inserted += 1;
        self.bytes += entry.bytes;
        self.order.push_back((key, self.inserted));
        self.entries.insert(key, CacheEntry { number: self.inserted, ..entry });
        if self.order.len() > 2 * self.entries.len() + 64 {
            let entries = &self.entries;
            self.order.retain(|(key, number)| entries.get(key).is_some_and(|entry| entry.number == *number));
        }
    }

    fn remove(&mut self, key: CacheKey) -> bool {
        let removed = self.entries.remove(&key);
        self.bytes -= removed.as_ref().map_or(0, |entry| entry.bytes);
        removed.is_some()
    }

    /// Removes the oldest entry, or spares it if it was used. Returns false if the shard is empty.
    fn evict(&mut self) -> bool {
        let Some((key, number)) = self.order.pop_front() else { return false };
        match self.entries.get_mut(&key).filter(|entry| entry.number == number) {
            Some(entry) if entry.was_used => {
                entry.was_used = false;
                self.order.push_back((key, number));
            }
            Some(_) => drop(self.remove(key)),
            None => {}
        }
        true
    }
}

impl CacheContent {
    /// Returns the approximate size in memory.
    fn bytes(&self) -> usize {
        let content = match self {
            Self::Response(response) => {
                let headers = response.headers.iter().map(|(name, value)| field_bytes((name, value)));
                allocated_bytes(response.body.len()) + headers.sum::<usize>()
            }
            Self::Variants(names) => names.len() * HEADER_BYTES,
        };
        ENTRY_BYTES + content
    }
}

fn field_bytes((name, value): (&HeaderName, &HeaderValue)) -> usize {
    HEADER_BYTES + name.as_str().len() + value.len()
}

/// Returns the memory in bytes that jemalloc uses for an allocation of `bytes`. Between two powers of two, it has four
/// sizes. Large allocations take one more page, so that they do not all begin in the same cache lines.
fn allocated_bytes(bytes: usize) -> usize {
    let size = bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16));
    if size < 16 << 10 { size } else { size + (4 << 10) }
}

/// What a request for a missing response does.
pub enum FetchDecision {
    /// The request goes to the upstream, and others for the same response wait while the guard exists.
    Fetch(FetchGuard),
    /// The request waits for an earlier one. The channel is closed when the earlier one has ended.
    Wait(watch::Receiver<()>),
    /// The request goes to the upstream, and no other waits for it.
    Proceed,
}

/// Held by the request that goes to the upstream while others wait for its response. Dropping the guard wakes them.
pub struct FetchGuard {
    cache: Arc<ResponseCache>,
    key: CacheKey,
    ended: watch::Sender<()>,
}

impl Drop for FetchGuard {
    fn drop(&mut self) {
        self.cache.shard(self.key).fetches.end(self.key, &self.ended.subscribe());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn key(number: u8) -> CacheKey {
        // The first two digits select the shard.
        CacheKey::parse(&format!("00{number:062x}")).unwrap()
    }

    fn response(length: usize) -> CacheContent {
        let body = vec![0; length].into();
        let (status, headers) = (StatusCode::OK, Box::default());
        CacheContent::Response(Arc::new(StoredResponse { status, headers, body, stored_at_s: 0, ttl_s: 0 }))
    }

    #[test]
    fn allocations_are_rounded_up() {
        for (bytes, expected) in [(0, 0), (1, 16), (100, 112), (128, 128), (129, 160), (2_000, 2_048), (30_000, 36_864)]
        {
            assert_eq!(allocated_bytes(bytes), expected, "{bytes}");
        }
    }

    fn stored(cache: &ResponseCache) -> Vec<u8> {
        (0..20).filter(|number| cache.shards[0].locked().entries.contains_key(&key(*number))).collect()
    }

    #[test]
    fn the_oldest_unused_entry_is_evicted() {
        let cache = ResponseCache::new(SHARDS * 3 * (ENTRY_BYTES + 112));
        for number in 0..3 {
            cache.insert(key(number), response(112), 10, 0);
        }
        assert!(cache.response(key(0), 9).is_some());
        cache.insert(key(3), response(112), 10, 0);
        assert_eq!(stored(&cache), [0, 2, 3]);
        cache.insert(key(4), response(112), 10, 0);
        assert_eq!(stored(&cache), [0, 3, 4]);
        cache.insert(key(5), response(768), 10, 0);
        assert_eq!(stored(&cache), [5]);
        cache.insert(key(6), response(3 * (ENTRY_BYTES + 112)), 10, 0);
        assert_eq!(stored(&cache), [5]);
    }

    #[test]
    fn memory_stays_within_its_bound() {
        let cache = ResponseCache::new(SHARDS * 10_000);
        for number in 0..20_000_u32 {
            cache.insert(key((number % 20) as u8), response((number as usize * 7_919) % 9_000), 10, 0);
            let shard = cache.shards[0].locked();
            let bytes: usize = shard.entries.values().map(|entry| entry.bytes).sum();
            assert!(bytes == shard.bytes && bytes <= 10_000 && shard.order.len() <= 2 * shard.entries.len() + 65);
        }
    }

    #[test]
    fn entries_expire_and_can_be_purged() {
        let cache = ResponseCache::new(1 << 20);
        cache.insert(key(1), response(1), 10, 0);
        assert!(cache.response(key(1), 9).is_some() && cache.response(key(1), 10).is_none());
        assert!(cache.remove(key(1)) && !cache.remove(key(1)));
        // The response was requested before the purge.
        cache.insert(key(1), response(1), 10, 0);
        assert_eq!(stored(&cache), [0; 0]);
        cache.insert(key(1), response(1), 10, cache.purges());
        assert_eq!(stored(&cache), [1]);
        cache.clear();
        assert_eq!((stored(&cache), cache.shards[0].locked().bytes), (vec![], 0));
    }
}
