//! The values of `kong.cache` in serialized form, and the loads of missing ones. Times are Unix milliseconds.
//!
//! Only the holder of a `CacheLoad` can store a value, and a key has one load at a time. An invalidation ends the load
//! of its key. So a value that was read before an invalidation is never stored after it.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hashbrown::HashMap;
use tidegate_base::lock::Lock;
use tidegate_base::memory::MemoryShare;
use tidegate_plugin_kit::bounded_map::{BoundedMap, HeapSize};
use tokio::sync::watch;

/// Maximum size in bytes of the cached misses, as in Kong. They have their own room, so that requests with ever new
/// keys do not evict values.
const MISSES_BYTES_MAX: usize = 12 << 20;
/// Duration of a load after which another caller may load the same key, as in Kong.
const LOAD_EXCLUSIVE_MS: u64 = 10_000;

pub(crate) struct NodeCache {
    /// Kong's name of the cache, which is part of the names of its events.
    pub name: &'static str,
    /// The channel of the cluster events that invalidate a key.
    pub channel: &'static str,
    state: Mutex<CacheState>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CachedValue {
    /// `None`: the key is known to have no value.
    pub encoded: Option<Bytes>,
    /// Differs for each write, so that a worker can tell whether its decoded copy is current. Never 0.
    pub version: u64,
    /// `None`: never. An expired value stays until it is evicted, because it is served if its load fails.
    pub expires_at_ms: Option<u64>,
    pub is_resurrected: bool,
}

/// The right to store the value of a key. Dropping it wakes those who wait for the value.
pub(crate) struct CacheLoad {
    cache: Arc<NodeCache>,
    key: Box<[u8]>,
    number: u64,
}

struct CacheState {
    values: BoundedMap<CachedValue>,
    misses: BoundedMap<CachedValue>,
    /// Each load belongs to a running call, which bounds their number.
    loads: HashMap<Box<[u8]>, RunningLoad>,
    /// The latest number that a load or a version got.
    last_number: u64,
}

struct RunningLoad {
    number: u64,
    began_at_ms: u64,
    /// Never sends; receivers wake when it is dropped.
    end: watch::Sender<()>,
}

impl NodeCache {
    pub(super) fn new(name: &'static str, channel: &'static str, bytes_max: usize, share: Option<MemoryShare>) -> Self {
        let values = BoundedMap::within(bytes_max, share);
        let misses = BoundedMap::within(bytes_max.min(MISSES_BYTES_MAX), share);
        Self { name, channel, state: Mutex::new(CacheState { values, misses, loads: HashMap::new(), last_number: 0 }) }
    }

    /// Returns the value of a key, even if it has expired.
    pub(crate) fn find(&self, key: &[u8]) -> Option<CachedValue> {
        self.state.locked().find(key).cloned()
    }

    /// Begins a load. `None` if another one runs, or if the key no longer has the version `seen` (0: no value).
    pub(crate) fn begin_load(self: &Arc<Self>, key: &[u8], seen: u64, now_ms: u64) -> Option<CacheLoad> {
        let mut state = self.state.locked();
        if state.find(key).map_or(0, |value| value.version) != seen {
            return None;
        }
        let number = match state.loads.get_mut(key) {
            Some(load) if now_ms.abs_diff(load.began_at_ms) < LOAD_EXCLUSIVE_MS => return None,
            // Both callers share the load, and the first to finish ends it.
            Some(load) => {
                load.began_at_ms = now_ms;
                load.number
            }
            None => {
                let number = state.next_number();
                state
                    .loads
                    .insert(key.into(), RunningLoad { number, began_at_ms: now_ms, end: watch::Sender::new(()) });
                number
            }
        };
        Some(CacheLoad { cache: Arc::clone(self), key: key.into(), number })
    }

    /// Returns a future that completes when the running load of a key ends; `None` if none runs.
    pub(crate) fn end_of_load(&self, key: &[u8]) -> Option<impl Future<Output = ()> + use<>> {
        let mut end = self.state.locked().loads.get(key)?.end.subscribe();
        Some(async move { _ = end.changed().await })
    }

    pub(super) fn remove(&self, key: &[u8]) {
        self.state.locked().remove(key);
    }

    pub(crate) fn clear(&self) {
        let mut state = self.state.locked();
        let removed = (state.values.take(), state.misses.take(), std::mem::take(&mut state.loads));
        drop(state);
        drop(removed);
    }
}

impl CacheLoad {
    /// Stores a value and returns its version. `None` if the key was invalidated during the load, or if the value is
    /// larger than the cache.
    pub(crate) fn store(self, encoded: Option<Bytes>, expires_at_ms: Option<u64>, is_resurrected: bool) -> Option<u64> {
        let mut state = self.cache.state.locked();
        if !state.is_running(&self) {
            return None;
        }
        state.remove(&self.key);
        let version = state.next_number();
        let map = if encoded.is_some() { &mut state.values } else { &mut state.misses };
        map.insert(&self.key, CachedValue { encoded, version, expires_at_ms, is_resurrected }, |_| true).ok()?;
        Some(version)
    }
}

impl Drop for CacheLoad {
    fn drop(&mut self) {
        let mut state = self.cache.state.locked();
        if state.is_running(self) {
            state.loads.remove(&self.key);
        }
    }
}

impl CacheState {
    fn find(&mut self, key: &[u8]) -> Option<&CachedValue> {
        self.values.get(key).or_else(|| self.misses.get(key))
    }

    fn remove(&mut self, key: &[u8]) {
        self.values.remove(key);
        self.misses.remove(key);
        self.loads.remove(key);
    }

    fn is_running(&self, load: &CacheLoad) -> bool {
        self.loads.get(&load.key).is_some_and(|running| running.number == load.number)
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

impl HeapSize for CachedValue {
    fn heap_bytes(&self) -> usize {
        self.encoded.as_ref().map_or(0, Bytes::len)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn cache() -> Arc<NodeCache> {
        Arc::new(NodeCache::new("cache", "channel", 1_000, None))
    }

    fn store(load: CacheLoad, text: &'static str) -> Option<u64> {
        load.store(Some(Bytes::from_static(text.as_bytes())), None, false)
    }

    #[test]
    fn a_key_has_one_load_whose_end_wakes_the_others() {
        let cache = cache();
        let load = cache.begin_load(b"k", 0, 0).unwrap();
        assert!(cache.begin_load(b"k", 0, 0).is_none());
        let mut end = Box::pin(cache.end_of_load(b"k").unwrap());
        assert_eq!(end.as_mut().now_or_never(), None);
        drop(load);
        assert_eq!(end.now_or_never(), Some(()));
        let version = store(cache.begin_load(b"k", 0, 0).unwrap(), "v").unwrap();
        assert!(cache.begin_load(b"k", 0, 0).is_none(), "the caller has not seen the new value");
        assert!(cache.begin_load(b"k", version, 0).is_some());
    }

    #[test]
    fn a_load_that_began_before_an_invalidation_stores_nothing() {
        for invalidate in [|cache: &NodeCache| cache.remove(b"k"), NodeCache::clear] {
            let cache = cache();
            let before = cache.begin_load(b"k", 0, 0).unwrap();
            invalidate(&cache);
            let after = cache.begin_load(b"k", 0, 0).unwrap();
            assert_eq!((store(before, "revoked"), cache.find(b"k")), (None, None));
            assert!(store(after, "current").is_some());
        }
    }

    #[test]
    fn a_slow_load_is_joined_and_the_first_result_is_stored() {
        let cache = cache();
        let slow = cache.begin_load(b"k", 0, 0).unwrap();
        let second = cache.begin_load(b"k", 0, LOAD_EXCLUSIVE_MS).unwrap();
        assert!(cache.begin_load(b"k", 0, LOAD_EXCLUSIVE_MS + 1).is_none());
        assert!(store(second, "new").is_some() && store(slow, "old").is_none());
    }

    #[test]
    fn misses_evict_no_values() {
        let cache = cache();
        store(cache.begin_load(b"k", 0, 0).unwrap(), "v");
        (0..100).for_each(|key| _ = cache.begin_load(&[0, key], 0, 0).unwrap().store(None, None, false));
        assert!(cache.find(b"k").is_some() && cache.find(&[0, 0]).is_none() && cache.find(&[0, 99]).is_some());
    }
}
