//! A pool of idle connections for reuse by later calls to the same server.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tidegate_base::clock::suspended_ms;
use tidegate_base::lock::Lock;
use tidegate_core::listen::socket_budget::{SOCKETS, SocketUse};
use tidegate_core::plugin::tools::outbound::RemoteServer;
use tokio::time::Instant;

use crate::node::outbound::connect::ResolvedServer;

/// Maximum number of connections in a pool. If it is full, the connection that has been idle longest is closed.
const IDLE_MAX: usize = 256;

/// Idle connections of one type. `RemoteServer` includes the TLS options, so a connection opened without certificate
/// verification is never used by a call that requires it.
pub(super) struct IdlePool<C>(Mutex<Vec<IdleConnection<C>>>);

struct IdleConnection<C> {
    remote: RemoteServer,
    connection: C,
    address: SocketAddr,
    /// `None`: the connection does not expire.
    expires_at: Option<Instant>,
}

impl<C> IdleConnection<C> {
    fn is_expired(&self, now: Instant) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= now)
    }
}

impl<C> Default for IdlePool<C> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<C> IdlePool<C> {
    /// Returns the most recently used connection to a server, with its address. Closes the connections to addresses
    /// that the server's name has lost.
    pub(super) fn take(&self, ResolvedServer { remote, addresses }: &ResolvedServer<'_>) -> Option<(C, SocketAddr)> {
        let now = aging_now();
        let mut connections = self.lock();
        connections.retain(|idle| addresses.contains(&idle.address) || idle.remote != **remote);
        let index = connections.iter().rposition(|idle| idle.remote == **remote && !idle.is_expired(now))?;
        let IdleConnection { connection, address, .. } = connections.remove(index);
        Some((connection, address))
    }

    /// Adds a connection to the pool, where it expires after `keepalive`. With `Duration::MAX` it does not expire. It is
    /// closed if `keepalive` is zero, or if other calls may wait for its file.
    pub(super) fn keep(&self, remote: RemoteServer, (connection, address): (C, SocketAddr), keepalive: Duration) {
        if keepalive.is_zero() || !SOCKETS.has_room(SocketUse::PluginCall) {
            return;
        }
        let expires_at = aging_now().checked_add(keepalive);
        let mut connections = self.lock();
        if connections.len() >= IDLE_MAX {
            connections.remove(0);
        }
        connections.push(IdleConnection { remote, connection, address, expires_at });
    }

    pub(super) fn close_expired(&self) {
        let now = aging_now();
        self.lock().retain(|idle| !idle.is_expired(now));
    }

    pub(super) fn close_all(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<IdleConnection<C>>> {
        self.0.locked()
    }
}

/// Returns the runtime's time, plus the suspensions of the machine that it has not counted.
fn aging_now() -> Instant {
    Instant::now() + Duration::from_millis(suspended_ms())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn address(last: u8) -> SocketAddr {
        ([127, 0, 0, last], 80).into()
    }

    fn take(idle: &IdlePool<usize>, remote: &RemoteServer) -> Option<usize> {
        idle.take(&ResolvedServer { remote, addresses: vec![address(1)] }).map(|(connection, _)| connection)
    }

    #[tokio::test]
    async fn connections_to_an_address_that_the_name_has_lost_are_closed() {
        let (idle, remote) = (IdlePool::default(), RemoteServer::plain("a.test", 80));
        idle.keep(remote.clone(), (1, address(1)), MINUTE);
        idle.keep(remote.clone(), (2, address(2)), MINUTE);
        assert_eq!(take(&idle, &remote), Some(1));
        assert!(idle.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn connection_is_reused_for_the_same_peer_until_it_expires() {
        let (idle, a, b) =
            (IdlePool::default(), RemoteServer::plain("a.test", 80), RemoteServer::tls("a.test", 80, false));
        idle.keep(a.clone(), (1, address(1)), MINUTE);
        idle.keep(a.clone(), (2, address(1)), MINUTE);
        idle.keep(b.clone(), (3, address(1)), Duration::ZERO);
        idle.keep(RemoteServer::tls("a.test", 80, true), (4, address(1)), MINUTE);
        assert_eq!(
            [take(&idle, &b), take(&idle, &a), take(&idle, &a), take(&idle, &a)],
            [None, Some(2), Some(1), None]
        );
        idle.keep(a.clone(), (5, address(1)), MINUTE);
        tokio::time::advance(MINUTE).await;
        assert_eq!(take(&idle, &a), None);
        idle.close_expired();
        assert!(idle.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn number_of_idle_connections_is_limited() {
        let (idle, remote) = (IdlePool::default(), RemoteServer::plain("a.test", 80));
        for number in 0..IDLE_MAX + 10 {
            idle.keep(remote.clone(), (number, address(1)), MINUTE);
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert_eq!(idle.lock().len(), IDLE_MAX);
        let taken: Vec<_> = std::iter::from_fn(|| take(&idle, &remote)).collect();
        assert_eq!((taken[0], taken[IDLE_MAX - 1]), (IDLE_MAX + 9, 10));
    }

    #[tokio::test(start_paused = true)]
    async fn connections_without_a_time_limit_stay_until_the_pool_is_full() {
        let (idle, a, b) = (IdlePool::default(), RemoteServer::plain("a.test", 80), RemoteServer::plain("b.test", 80));
        (0..IDLE_MAX).for_each(|number| idle.keep(a.clone(), (number, address(1)), Duration::MAX));
        tokio::time::advance(100_000 * MINUTE).await;
        idle.close_expired();
        idle.keep(b.clone(), (1, address(1)), MINUTE);
        idle.keep(b.clone(), (2, address(1)), MINUTE);
        assert_eq!([take(&idle, &a), take(&idle, &b), take(&idle, &b)], [Some(IDLE_MAX - 1), Some(2), Some(1)]);
    }
}
