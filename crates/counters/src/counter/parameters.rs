//! Values that apply to all counters: the clock correction, the number of nodes, and the start of the process.
//!
//! Every hit reads them and they rarely change, so they are in a cache line of their own, apart from all words that
//! hits write.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::burst::RegionLayout;

/// Maximum distance in ms between the time of a request and the last `set_time`. Times further away are corrected.
const PLAUSIBLE_MS: u64 = 5_000;

/// The values set by `Counters::set_offset_ms` and `Counters::set_peers`. Cluster time is in Unix ms.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct ClusterParameters {
    /// Cluster time minus this node's Unix time.
    offset_ms: AtomicI64,
    /// The range of plausible cluster times. The machine's clock may jump at any moment, and a single hit in a wrong
    /// window would replace the count of the true one.
    earliest_ms: AtomicU64,
    latest_ms: AtomicU64,
    /// Number of nodes that share the limits, this one included.
    nodes: AtomicU32,
    /// Until this cluster time, this node admits only a share of the limit in windows that began before `boot_ms`:
    /// peers may still have to report the requests that its previous process admitted.
    guard_until_ms: AtomicU64,
    /// Cluster time at which this process started.
    boot_ms: AtomicU64,
    /// The remaining room of a limit, divided by this number, is how many hits may stay unreported
    /// (`AlertCheck::divisor`).
    allowance_divisor: AtomicU64,
    /// Time in which a report reaches every peer, and its answer returns.
    round_trip_ms: AtomicU64,
    /// A packed `RegionLayout`, and its `safe_divisor`.
    layout: AtomicU64,
    safe_divisor: AtomicU64,
}

impl Default for ClusterParameters {
    fn default() -> ClusterParameters {
        ClusterParameters {
            offset_ms: AtomicI64::new(0),
            earliest_ms: AtomicU64::new(0),
            latest_ms: AtomicU64::new(u64::MAX),
            nodes: AtomicU32::new(1),
            guard_until_ms: AtomicU64::new(0),
            boot_ms: AtomicU64::new(0),
            allowance_divisor: AtomicU64::new(u64::MAX),
            round_trip_ms: AtomicU64::new(0),
            layout: AtomicU64::new(RegionLayout::ALONE.pack()),
            safe_divisor: AtomicU64::new(0),
        }
    }
}

impl ClusterParameters {
    pub(crate) fn set_offset_ms(&self, offset_ms: i64) {
        self.offset_ms.store(offset_ms, Relaxed);
    }

    /// Records the present cluster time. From then on, it has to be recorded about once per second.
    pub(crate) fn set_time(&self, cluster_ms: u64) {
        self.latest_ms.store(cluster_ms.saturating_add(PLAUSIBLE_MS), Relaxed);
        self.earliest_ms.store(cluster_ms.saturating_sub(PLAUSIBLE_MS), Relaxed);
    }

    /// Accepts every request time without correction, until the next `set_time`.
    pub(crate) fn trust_clock(&self) {
        self.latest_ms.store(u64::MAX, Relaxed);
        self.earliest_ms.store(0, Relaxed);
    }

    /// Converts a Unix time of this node to cluster time. A result more than `PLAUSIBLE_MS` away from the last
    /// `set_time` is replaced by a time within that range.
    pub(crate) fn cluster_ms(&self, unix_ms: u64) -> u64 {
        let cluster_ms = self.past_cluster_ms(unix_ms);
        let earliest_ms = self.earliest_ms.load(Relaxed);
        if cluster_ms < earliest_ms { earliest_ms + PLAUSIBLE_MS } else { cluster_ms }
    }

    /// Like `cluster_ms`, but accepts any time in the past.
    pub(crate) fn past_cluster_ms(&self, unix_ms: u64) -> u64 {
        unix_ms.saturating_add_signed(self.offset_ms.load(Relaxed)).min(self.latest_ms.load(Relaxed))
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

    pub(crate) fn set_allowance_divisor(&self, divisor: u64) {
        self.allowance_divisor.store(divisor, Relaxed);
    }

    pub(crate) fn allowance_divisor(&self) -> u64 {
        self.allowance_divisor.load(Relaxed)
    }

    pub(crate) fn set_round_trip_ms(&self, round_trip_ms: u64) {
        self.round_trip_ms.store(round_trip_ms, Relaxed);
    }

    pub(crate) fn round_trip_ms(&self) -> u64 {
        self.round_trip_ms.load(Relaxed)
    }

    pub(crate) fn set_layout(&self, layout: RegionLayout) {
        self.layout.store(layout.pack(), Relaxed);
        self.safe_divisor.store(layout.safe_divisor(), Relaxed);
    }

    pub(crate) fn layout(&self) -> RegionLayout {
        RegionLayout::unpack(self.layout.load(Relaxed))
    }

    pub(crate) fn safe_divisor(&self) -> u64 {
        self.safe_divisor.load(Relaxed)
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
