//! Counts the changes of resources, so that one write outdates all responses that are stored for a resource.
//!
//! Resources share a fixed number of counters, so a write can also outdate the responses of another resource. The
//! version is not part of the key, because a purge by key must find the response on all nodes.

use std::hash::{BuildHasher, Hasher};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use foldhash::fast::RandomState;

/// Number of counters; they occupy 1 MiB. With 100 writes per second, a response is outdated without need after 44
/// minutes on average.
const COUNTERS: usize = 1 << 18;

/// The version of each resource. A resource is a host and a path, in any letter case.
#[derive(Default)]
pub(super) struct ResourceVersions {
    /// Allocated by the first write.
    counters: OnceLock<Box<[AtomicU32]>>,
    hasher: RandomState,
}

impl ResourceVersions {
    pub(super) fn current(&self, host: &str, path: &[u8]) -> u32 {
        self.counters.get().map_or(0, |counters| counters[self.position(host, path)].load(Relaxed))
    }

    pub(super) fn advance(&self, host: &str, path: &[u8]) {
        let counters =
            self.counters.get_or_init(|| std::iter::repeat_with(AtomicU32::default).take(COUNTERS).collect());
        counters[self.position(host, path)].fetch_add(1, Relaxed);
    }

    fn position(&self, host: &str, path: &[u8]) -> usize {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(host.as_bytes());
        path.iter().for_each(|byte| hasher.write_u8(byte.to_ascii_lowercase()));
        hasher.finish() as usize % COUNTERS
    }
}
