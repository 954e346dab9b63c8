//! The open connections of a listener.
//!
//! If a client connects while the maximum number is open, the connection that has been idle the longest is closed. So
//! clients that leave unused connections open do not keep out others. A connection is idle while it has no request in
//! progress.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Time until the next idle connection is closed if the previous one has not ended, for example because its client does
/// not read the rest of a response.
const NEXT_AFTER: Duration = Duration::from_millis(100);

/// Limits the number of open connections.
pub(super) struct ConnectionPlaces {
    free: Arc<Semaphore>,
    idle: Arc<Mutex<IdleConnections>>,
}

/// The idle connections, in the order in which they became idle.
#[derive(Default)]
struct IdleConnections {
    /// The last key that was assigned. Each connection that becomes idle gets the next one.
    newest: u64,
    /// Tokens that close the idle connections. The lowest key belongs to the connection that has been idle longest.
    by_order: BTreeMap<u64, CancellationToken>,
}

/// An open connection. Its place is free again when this is dropped.
pub(super) struct AdminConnection {
    /// Cancelled when the connection has to end: at once if it is idle, else after its requests.
    pub close: CancellationToken,
    /// Cancelled to end the connection at once, also if it is sending a response.
    pub abort: CancellationToken,
    idle: Arc<Mutex<IdleConnections>>,
    activity: Mutex<Activity>,
    _place: OwnedSemaphorePermit,
}

#[derive(Default)]
struct Activity {
    /// Number of requests in progress; several are possible with HTTP/2.
    requests: usize,
    /// Key in `IdleConnections::by_order`, if the connection is idle.
    order: u64,
}

/// A request in progress.
pub(super) struct OpenRequest<'c>(&'c AdminConnection);

impl ConnectionPlaces {
    pub(super) fn new(max: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(max)), idle: Arc::default() }
    }

    /// Waits for a place for a new connection, and closes idle connections until there is one. The connection also ends
    /// when `stop` is cancelled. Returns `None` after that.
    pub(super) async fn open(&self, stop: &CancellationToken) -> Option<AdminConnection> {
        let place = loop {
            if let Ok(place) = self.free.clone().try_acquire_owned() {
                break place;
            }
            self.idle.locked().close_first();
            tokio::select! {
                () = stop.cancelled() => return None,
                place = self.free.clone().acquire_owned() => break place.ok()?,
                () = tokio::time::sleep(NEXT_AFTER) => {}
            }
        };
        let close = stop.child_token();
        let order = self.idle.locked().add(close.clone());
        let activity = Mutex::new(Activity { requests: 0, order });
        Some(AdminConnection {
            close,
            abort: CancellationToken::new(),
            idle: self.idle.clone(),
            activity,
            _place: place,
        })
    }
}

impl IdleConnections {
    fn add(&mut self, close: CancellationToken) -> u64 {
        self.newest += 1;
        self.by_order.insert(self.newest, close);
        self.newest
    }

    fn close_first(&mut self) {
        if let Some((_, close)) = self.by_order.pop_first() {
            close.cancel();
        }
    }
}

impl AdminConnection {
    /// Marks the connection as busy until the result is dropped.
    pub(super) fn begin_request(&self) -> OpenRequest<'_> {
        let mut activity = self.activity.locked();
        activity.requests += 1;
        self.idle.locked().by_order.remove(&activity.order);
        OpenRequest(self)
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        let AdminConnection { close, idle, activity, .. } = self.0;
        let mut activity = activity.locked();
        activity.requests -= 1;
        if activity.requests == 0 {
            activity.order = idle.locked().add(close.clone());
        }
    }
}

impl Drop for AdminConnection {
    fn drop(&mut self) {
        let order = self.activity.locked().order;
        self.idle.locked().by_order.remove(&order);
    }
}
