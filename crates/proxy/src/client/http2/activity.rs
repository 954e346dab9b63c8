//! Idle detection for an HTTP/2 connection.
//!
//! A connection is idle while none of its exchanges waits for the gateway or an upstream, and no stream makes progress.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

/// Maximum time between two checks of a connection.
pub(super) const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The activity of one connection, shared by its streams.
#[derive(Default)]
pub(super) struct ConnectionActivity {
    /// Number of exchanges that wait for the gateway or an upstream rather than for the client.
    busy_exchanges: Cell<u32>,
    /// Counter that is incremented with each step of progress.
    progress: Cell<u64>,
}

impl ConnectionActivity {
    pub(super) fn record_progress(&self) {
        self.progress.set(self.progress.get().wrapping_add(1));
    }

    /// Returns once the connection has been idle for `limit`.
    pub(super) async fn idle_for(&self, limit: Duration) {
        let mut last_progress = self.progress.get();
        let mut since = Instant::now();
        while since.elapsed() < limit {
            tokio::time::sleep(CHECK_INTERVAL_MAX.min(limit / 4)).await;
            if last_progress != self.progress.get() || self.busy_exchanges.get() > 0 {
                (last_progress, since) = (self.progress.get(), Instant::now());
            }
        }
    }
}

/// Counts one exchange as waiting for the gateway or an upstream, until the value is dropped.
pub(super) struct BusyGuard(Rc<ConnectionActivity>);

impl BusyGuard {
    pub(super) fn new(activity: &Rc<ConnectionActivity>) -> Self {
        activity.record_progress();
        activity.busy_exchanges.set(activity.busy_exchanges.get() + 1);
        Self(Rc::clone(activity))
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.record_progress();
        self.0.busy_exchanges.set(self.0.busy_exchanges.get() - 1);
    }
}
