//! Divides the places for calls among servers, so that a server that hangs does not delay the calls to others.
//!
//! There are twice as many places as one server may have, and a server gets another only while it has fewer than are
//! free. So each server leaves room for the next, and busy servers approach equal shares as their calls end.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;
use tidegate_core::listen::socket_budget::CalledServer;
use tokio::sync::{Notify, Semaphore};

/// A bounded number of places.
pub(super) struct ServerShares {
    /// Maximum number of places of one server.
    server_max: usize,
    taken: Mutex<TakenPlaces>,
    freed: Notify,
}

/// One place, which is free again when the value is dropped.
pub(super) struct CallPlace {
    shares: Arc<ServerShares>,
    server: CalledServer,
    queue: Arc<Semaphore>,
}

#[derive(Default)]
struct TakenPlaces {
    total: usize,
    /// Only servers that have a place.
    by_server: HashMap<CalledServer, ServerPlaces>,
}

struct ServerPlaces {
    count: usize,
    /// Has one permit, which orders the server's calls in `wait_for_place_in`.
    queue: Arc<Semaphore>,
}

impl ServerShares {
    pub(super) fn new(server_max: usize) -> Arc<Self> {
        Arc::new(Self { server_max, taken: Mutex::default(), freed: Notify::new() })
    }

    /// Returns a place, or `None` if the server has its share.
    pub(super) fn take(self: &Arc<Self>, server: CalledServer) -> Option<CallPlace> {
        let mut taken = self.taken.locked();
        let own = taken.by_server.get(&server).map_or(0, |places| places.count);
        if own + taken.total >= 2 * self.server_max {
            return None;
        }

        taken.total += 1;
        let first = || ServerPlaces { count: 0, queue: Arc::new(Semaphore::new(1)) };
        let places = taken.by_server.entry(server).or_insert_with(first);
        places.count += 1;
        Some(CallPlace { shares: Arc::clone(self), server, queue: Arc::clone(&places.queue) })
    }
}

impl CallPlace {
    /// Waits for a place of the same server in other `shares`. The calls to one server get theirs in order.
    pub(super) async fn wait_for_place_in(&self, shares: &Arc<ServerShares>) -> Self {
        let _turn = self.queue.acquire().await;
        loop {
            let freed = shares.freed.notified();
            if let Some(place) = shares.take(self.server) {
                return place;
            }
            freed.await;
        }
    }
}

impl Drop for CallPlace {
    fn drop(&mut self) {
        let mut taken = self.shares.taken.locked();
        taken.total -= 1;
        match taken.by_server.get_mut(&self.server) {
            Some(places) if places.count > 1 => places.count -= 1,
            _ => drop(taken.by_server.remove(&self.server)),
        }
        drop(taken);
        self.shares.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_leaves_room_for_the_next() {
        let shares = ServerShares::new(256);
        let take_all = |name| Vec::from_iter(std::iter::from_fn(|| shares.take(CalledServer::new(name))));
        let places = ["a", "b", "c"].map(take_all);
        assert_eq!(places.each_ref().map(Vec::len), [256, 128, 64]);

        drop(places);
        assert!(shares.taken.locked().by_server.is_empty());
        assert_eq!(take_all("c").len(), 256);
    }
}
