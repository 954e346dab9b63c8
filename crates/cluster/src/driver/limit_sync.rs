//! State of the rate limits that this node shares with its peers.
//!
//! `LimitSyncTask` updates the state, and the Admin API and the metrics read it. Each access takes a lock for a short
//! time. Requests to the proxy never take these locks; they only use `Counters`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_limits::counter::{AnyPeriod, Counters};
use tidegate_limits::escrow;
use tidegate_limits::escrow::{Escrow, Now, Promise};
use tidegate_limits::report::{CounterSummary, most_used_cold};
use tidegate_limits::sync::{CLOCK_STEP_MIN_MS, CounterSync, SyncIdentity, SyncInput, SyncOptions};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::core::view::{LimitStats, keep_most_used};
use crate::driver::{lease_file, strict};

/// Shared state of the exchange of counts (`sync`) and of the strict limits (`rights`).
pub struct LimitSync {
    sync: Mutex<CounterSync>,
    rights: Mutex<Escrow>,
    started: Instant,
    pub(super) counters: Arc<Counters>,
    /// Cluster time minus the time of this machine's clock, in ms.
    offset_ms: AtomicI64,
    /// Cluster time at `started`, in ms.
    origin_ms: AtomicU64,
    /// Makes `LimitSyncTask` call `set_clock` at once.
    pub(super) clock_changed: Notify,
    /// Wakes `LimitSyncTask`.
    pub(super) wake: Arc<Notify>,
    /// Makes `LimitSyncTask` poll at once, because another task has changed the permits.
    pub(super) rights_changed: Notify,
}

impl LimitSync {
    pub fn new(me: SyncIdentity, counters: Arc<Counters>, options: SyncOptions, strict_file: &Path) -> Self {
        let wake = Arc::new(Notify::new());
        let notify = wake.clone();
        counters.on_wakeup(Arc::new(move || notify.notify_one()));
        let started = Instant::now();
        let started_ms = unix_ms();
        let rights = {
            let me =
                escrow::EscrowIdentity { node_id: me.node_id.clone(), incarnation: me.incarnation, standalone: false };
            Mutex::new(strict::load_escrow(me, counters.clone(), strict_file))
        };
        let mut sync = CounterSync::new(me, counters.clone(), options, started_ms);
        sync.set_clock(0, started_ms, 0);
        Self {
            sync: Mutex::new(sync),
            rights,
            started,
            counters,
            offset_ms: AtomicI64::new(0),
            origin_ms: AtomicU64::new(started_ms),
            clock_changed: Notify::new(),
            wake,
            rights_changed: Notify::new(),
        }
    }

    /// Writes the leases of strict limits. Never returns.
    pub(super) async fn keep_leases(&self, strict_file: &Path) {
        lease_file::keep(strict_file, &self.rights, &self.rights_changed, || self.now()).await;
    }

    /// Returns the `max` counters that have used the greatest part of their limits.
    pub fn most_used(&self, max: usize) -> Vec<CounterSummary<AnyPeriod>> {
        let mut rows = self.with_sync(|sync| sync.most_used_hot(max, self.now_ms()));
        rows.extend(most_used_cold(&self.counters, max, self.now_ms()));
        rows.retain(|row| self.counters.strict().counted_by(row.key, row.period).is_none());
        rows.extend(self.with_rights(|rights| rights.most_used_any(max, self.now())));
        keep_most_used(&mut rows, max);
        rows
    }

    pub fn stats(&self) -> LimitStats {
        let offset_ms = self.offset_ms.load(Ordering::Relaxed);
        let (moved, status, share) =
            self.with_rights(|rights| (rights.stats(), rights.status().name(), rights.share(self.now())));
        LimitStats {
            offset_ms,
            rights_given: moved.given,
            rights_received: moved.received,
            strict_status: status,
            strict_share: share,
            ..self.with_sync(|sync| sync.stats())
        }
    }

    /// Returns the cluster time as Unix time in ms.
    pub(super) fn now_ms(&self) -> u64 {
        self.now().cluster_ms
    }

    /// Returns the time since the start and the Unix time, in ms. A thread that is interrupted between the two clocks
    /// reads them again, because the delay would look like a jump.
    pub(super) fn read_clocks(&self) -> (u64, u64) {
        let mono_ms = || strict::as_millis(self.started.elapsed());
        let read = || (mono_ms(), unix_ms());
        std::iter::repeat_with(read).take(3).find(|(before_ms, _)| mono_ms() <= before_ms + 1).unwrap_or_else(read)
    }

    /// Sets the correction of the machine's clock, with the times of `read_clocks`.
    pub(super) fn set_clock(&self, mono_ms: u64, unix_ms: u64, offset_ms: i64) {
        self.with_sync(|sync| {
            sync.set_clock(mono_ms, unix_ms, offset_ms);
            self.offset_ms.store(offset_ms, Ordering::Relaxed);
            self.origin_ms.store(unix_ms.saturating_add_signed(offset_ms).saturating_sub(mono_ms), Ordering::Relaxed);
        });
    }

    /// Whether the counters have about this correction of the clock.
    pub(super) fn follows(&self, offset_ms: i64) -> bool {
        offset_ms.abs_diff(self.offset_ms.load(Ordering::Relaxed)) < CLOCK_STEP_MIN_MS
    }

    /// Requests a call of `set_clock` if the machine's clock or its correction has jumped since the last one. Returns
    /// the cluster time until then.
    pub(super) fn compare_clock(&self, mono_ms: u64, unix_ms: u64, offset_ms: i64) -> u64 {
        let steady_ms = self.origin_ms.load(Ordering::Relaxed) + mono_ms;
        let cluster_ms = unix_ms.saturating_add_signed(offset_ms);
        let change_ms = steady_ms.abs_diff(cluster_ms).max(offset_ms.abs_diff(self.offset_ms.load(Ordering::Relaxed)));
        if change_ms < CLOCK_STEP_MIN_MS {
            return cluster_ms;
        }
        self.clock_changed.notify_one();
        steady_ms
    }

    /// Processes the promise about strict limits in a heartbeat of `peer`.
    pub fn on_promise(&self, peer: &str, promise: Promise) {
        let peer = peer.to_owned();
        self.with_rights(|rights| rights.on(escrow::EscrowInput::Promise { peer, promise }, self.now()));
        self.wake.notify_one();
    }

    /// Records the nodes whose counts `peer` wants from this node, because it has no link to them.
    pub fn on_unheard(&self, peer: &str, nodes: Vec<String>) {
        let has_counts = self.with_sync(|sync| {
            sync.on(SyncInput::Unheard { peer: peer.to_owned(), nodes }, self.now_ms());
            sync.is_forwarding()
        });
        if has_counts {
            self.wake.notify_one();
        }
    }

    /// See `CounterSync::set_upstreams`.
    pub(super) fn set_upstreams(&self, upstreams: BTreeMap<String, String>) {
        let has_counts = self.with_sync(|sync| {
            sync.set_upstreams(upstreams);
            sync.is_forwarding()
        });
        if has_counts {
            self.wake.notify_one();
        }
    }

    /// Returns the time since the start and the cluster time.
    pub(super) fn now(&self) -> Now {
        let mono_ms = strict::as_millis(self.started.elapsed());
        Now { mono_ms, cluster_ms: self.compare_clock(mono_ms, unix_ms(), self.offset_ms.load(Ordering::Relaxed)) }
    }

    pub(super) fn with_rights<T>(&self, f: impl FnOnce(&mut Escrow) -> T) -> T {
        f(&mut self.rights.locked())
    }

    pub(super) fn with_sync<T>(&self, f: impl FnOnce(&mut CounterSync) -> T) -> T {
        f(&mut self.sync.locked())
    }
}
