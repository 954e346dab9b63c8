//! Values that apply to all counters: the clock correction, the number of nodes, and the start of the process.
//!
//! Every hit reads them and they rarely change, so they are in a cache line of their own, apart from all words that
//! hits write.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The values set by `Counters::set_offset_ms` and `Counters::set_peers`. Cluster time is in Unix ms.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct ClusterParameters {
    /// Cluster time minus this node's Unix time.
    offset_ms: AtomicI64,
    /// Number of nodes that share the limits, this one included.
    nodes: AtomicU32,
    /// Until this cluster time, this node admits only a share of the limit in windows that began before `boot_ms`:
    /// peers may still have to report the requests that its previous process admitted.
    guard_until_ms: AtomicU64,
    /// Cluster time at which this process started.
    boot_ms: AtomicU64,
}

impl Default for ClusterParameters {
    fn default() -> ClusterParameters {
        ClusterParameters {
            offset_ms: AtomicI64::new(0),
            nodes: AtomicU32::new(1),
            guard_until_ms: AtomicU64::new(0),
            boot_ms: AtomicU64::new(0),
        }
    }
}

impl ClusterParameters {
    pub(crate) fn set_offset_ms(&self, offset_ms: i64) {
        self.offset_ms.store(offset_ms, Relaxed);
    }

    /// Returns the cluster time for a Unix time of this node.
    pub(crate) fn cluster_ms(&self, unix_ms: u64) -> u64 {
        unix_ms.saturating_add_signed(self.offset_ms.load(Relaxed))
    }

    /// The inverse of `cluster_ms`.
    pub(crate) fn unix_ms(&self, cluster_ms: u64) -> u64 {
        cluster_ms.saturating_add_signed(self.offset_ms.load(Relaxed).saturating_neg())
    }

    pub(crate) fn set_peers(&self, nodes: u32, guard_until_ms: u64, boot_ms: u64) {
        self.nodes.store(nodes.max(1), Relaxed);
        self.boot_ms.store(boot_ms, Relaxed);
        self.guard_until_ms.store(guard_until_ms, Relaxed);
    }

    pub(crate) fn nodes(&self) -> u32 {
        self.nodes.load(Relaxed)
    }

    pub(crate) fn guard_until_ms(&self) -> u64 {
        self.guard_until_ms.load(Relaxed)
    }

    pub(crate) fn boot_ms(&self) -> u64 {
        self.boot_ms.load(Relaxed)
    }
}
