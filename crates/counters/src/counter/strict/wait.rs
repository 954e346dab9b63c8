//! Requests that wait for a permit, because a peer may have one or because their window is about to open.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::sync::watch;

use crate::counter::limit::AnyLimit;
use crate::counter::strict::family::StrictSubject;

/// Maximum additional time for which a request that has its permits waits until the disk has recorded them.
pub(super) const RECORD_WAIT: Duration = Duration::from_secs(1);

/// A request that has no permit yet, and was not counted. While this value exists, the node requests a permit for it.
/// `StrictCounters::retry` decides it.
#[derive(Debug)]
pub struct PermitWait {
    pub(super) subject: StrictSubject,
    pub(super) limits: SmallVec<[AnyLimit; 2]>,
    pub(super) is_held: bool,
    /// Time of the attempt.
    pub(crate) unix_ms: u64,
    /// One channel for each limit without a permit. It changes when another attempt may have another result.
    pub(super) changes: SmallVec<[watch::Receiver<()>; 2]>,
}

/// The time limit of a request that waits for permits.
#[derive(Debug)]
pub(crate) struct PermitDeadline {
    /// Unix time in ms of the first attempt.
    pub(super) arrival_ms: u64,
    /// The configured longest wait, which `StrictCounters::extend_waits` can prolong.
    pub(super) timeout: Duration,
    /// Time after the arrival at which the next attempt is due, even if nothing has changed.
    pub(super) next: Duration,
}

impl PermitDeadline {
    pub(crate) fn new(arrival_ms: u64, timeout: Duration) -> Self {
        Self { arrival_ms, timeout, next: timeout }
    }

    /// Returns the time until the next attempt is due.
    pub(crate) fn left(&self, waited: Duration) -> Duration {
        self.next.saturating_sub(waited)
    }
}

impl PermitWait {
    /// Waits until another attempt may have another result.
    pub(crate) async fn changed(&mut self) {
        if let Some(change) = self.changes.first_mut() {
            // A closed channel also is a change: its counter was removed.
            let _ = change.changed().await;
        }
    }

    /// For simulations: whether another attempt may have another result.
    #[doc(hidden)]
    pub fn has_changed(&self) -> bool {
        self.changes.first().is_none_or(|change| change.has_changed().unwrap_or(true))
    }
}

/// A request that waits for the permits of its reservation, or for peers to confirm it. While this value exists, the
/// node asks its peers.
#[derive(Debug)]
pub struct ReservationWait(AwaitedRoom);

#[derive(Debug)]
enum AwaitedRoom {
    Permits(AwaitedPermits),
    /// The request tries again after each `pause`. It is registered as waiting until `_slots` is dropped.
    Confirmation {
        pause: Duration,
        time_limit: Duration,
        _slots: Box<dyn Debug + Send + Sync>,
    },
}

#[derive(Debug)]
pub(super) struct AwaitedPermits {
    pub(super) change: watch::Receiver<()>,
    /// The counter's total of awaited permits, and this request's part of it, which is subtracted on drop. `None` if
    /// the request waits for its window to open.
    pub(super) awaited: Option<(Arc<AtomicU64>, u64)>,
    /// Whether the node has the permits, and the request waits only until the disk has recorded them.
    pub(super) has_permits: bool,
    /// Multiplier of the time limit; above 1 if a node was restarting when the wait began.
    pub(super) factor: u32,
}

impl ReservationWait {
    pub(super) fn for_permits(permits: AwaitedPermits) -> Self {
        Self(AwaitedRoom::Permits(permits))
    }

    pub(crate) fn for_confirmation(pause: Duration, time_limit: Duration, slots: Box<dyn Debug + Send + Sync>) -> Self {
        Self(AwaitedRoom::Confirmation { pause, time_limit, _slots: slots })
    }

    /// Multiplies the time limit of a wait for permits.
    pub(super) fn prolong(&mut self, factor: u32) {
        if let AwaitedRoom::Permits(permits) = &mut self.0 {
            permits.factor = factor;
        }
    }

    /// Returns the total time for which the request may wait, given the configured `timeout` for permits.
    pub fn time_limit(&self, timeout: Duration) -> Duration {
        let permits = match &self.0 {
            AwaitedRoom::Permits(permits) => permits,
            AwaitedRoom::Confirmation { time_limit, .. } => return *time_limit,
        };
        let timeout = timeout.saturating_mul(permits.factor);
        if permits.has_permits { timeout + RECORD_WAIT } else { timeout }
    }

    /// Waits until another attempt may have another result.
    pub async fn changed(&mut self) {
        match &mut self.0 {
            // A closed channel also is a change: its counter was removed.
            AwaitedRoom::Permits(permits) => _ = permits.change.changed().await,
            AwaitedRoom::Confirmation { pause, .. } => tokio::time::sleep(*pause).await,
        }
    }

    /// For simulations: whether another attempt may have another result.
    #[doc(hidden)]
    pub fn has_changed(&self) -> bool {
        let AwaitedRoom::Permits(permits) = &self.0 else { return true };
        permits.change.has_changed().unwrap_or(true)
    }
}

impl Drop for AwaitedPermits {
    fn drop(&mut self) {
        if let Some((awaited, amount)) = &self.awaited {
            awaited.fetch_sub(*amount, Ordering::Relaxed);
        }
    }
}
