//! Finds the spares that the workers of a node share for a server.

use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::clock::suspended_ms;
use tokio::sync::Semaphore;

use crate::upstream::connection_key::{ConnectionKey, TlsParameters};
use crate::upstream::keepalive::spares::{SERVERS_PER_ADDRESS, SharedSpares, Spares};
use crate::upstream::keepalive::times::SharedTimes;
use crate::upstream::stream::UpstreamStream;

type WeakMap<K, V> = HashMap<K, Weak<V>, RandomState>;

/// An entry lives as long as the pool of a worker refers to it.
#[derive(Default)]
pub(crate) struct SpareTable {
    servers: WeakMap<SpareKey, Mutex<Spares<UpstreamStream>>>,
    address_places: WeakMap<SocketAddr, Semaphore>,
}

#[derive(PartialEq, Eq, Hash)]
struct SpareKey {
    address: SocketAddr,
    tls: Option<TlsParameters>,
    /// Spares from before a suspension of the machine are probably dead, and their worker may not have noticed it yet.
    suspended_ms: u64,
}

impl SpareTable {
    pub(super) fn spares_of(
        &mut self,
        key: &ConnectionKey,
        times: SharedTimes,
        workers: usize,
        now: Instant,
    ) -> SharedSpares<UpstreamStream> {
        let places = find_or_add(&mut self.address_places, key.address, || Semaphore::new(SERVERS_PER_ADDRESS));
        let key = SpareKey { address: key.address, tls: key.tls.as_deref().cloned(), suspended_ms: suspended_ms() };
        find_or_add(&mut self.servers, key, || Mutex::new(Spares::new(times, workers, places, now)))
    }
}

/// Returns the value of a key. Dead entries are removed before the map grows.
fn find_or_add<K: Eq + Hash, V>(map: &mut WeakMap<K, V>, key: K, new: impl FnOnce() -> V) -> Arc<V> {
    if let Some(value) = map.get(&key).and_then(Weak::upgrade) {
        return value;
    }
    if map.len() == map.capacity() {
        map.retain(|_, value| value.strong_count() > 0);
        map.reserve(map.len());
    }

    let value = Arc::new(new());
    map.insert(key, Arc::downgrade(&value));
    value
}
