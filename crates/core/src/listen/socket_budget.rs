//! The budget of files for outgoing sockets, which keeps them from taking those of clients and of the Admin API.
//!
//! The limit of open files belongs to the process, so the process has one budget. Connections to upstreams can use all
//! of it. The other uses are limited to a part, so that a plugin that waits for a slow server cannot stop the proxy.
//! Beyond that part, a reserve is left for the servers that have few sockets, so that one server cannot stop the calls to
//! all others.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tokio::sync::Notify;

use crate::listen::log_interval::LogInterval;

/// Number of variants of `SocketUse`.
const USES: usize = 5;
/// Smallest and largest number of sockets that each use other than `Upstream` can always open. If the budget is used
/// up, these sockets come from the files that the node reserves.
const GUARANTEED: (usize, usize) = (2, 128);
/// Interval at which a waiting task checks for room. A closed socket wakes only a task of its own use.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The budget of this process. It is unlimited until `set_max` is called.
pub static SOCKETS: LazyLock<SocketBudget> = LazyLock::new(|| SocketBudget::new(usize::MAX));

/// The purpose of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SocketUse {
    /// A request or a stream to a service.
    Upstream,
    /// A socket of Lua code.
    Lua,
    /// A call of a bundled plugin, or the delivery of logs.
    PluginCall,
    HealthCheck,
    NameQuery,
}

/// Identifies a server that plugins call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CalledServer(u64);

/// Counts the open sockets, idle ones included.
#[derive(Debug)]
pub struct SocketBudget {
    counts: Mutex<SocketCounts>,
    closed: [Notify; USES],
    /// Signals that a plugin lacks a socket because upstreams have most of the budget.
    crowded_out: Notify,
    report: LogInterval,
}

/// Permits one open socket. Dropping the value makes the permit available again.
#[derive(Debug)]
pub struct SocketPermit {
    budget: &'static SocketBudget,
    purpose: SocketUse,
    server: Option<CalledServer>,
}

#[derive(Debug)]
struct SocketCounts {
    max: usize,
    /// Number of open sockets of each `SocketUse`.
    open: [usize; USES],
    /// Number of open sockets of each server that has any.
    by_server: HashMap<CalledServer, usize>,
}

impl CalledServer {
    /// `name`: for example the host and the port.
    pub fn new(name: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(name))
    }
}

impl SocketBudget {
    fn new(max: usize) -> Self {
        let counts = Mutex::new(SocketCounts { max, open: [0; USES], by_server: HashMap::new() });
        Self { counts, closed: Default::default(), crowded_out: Notify::new(), report: LogInterval::default() }
    }

    /// Sets the number of files in the budget.
    pub fn set_max(&self, max: usize) {
        self.counts.locked().max = max;
    }

    /// Returns a permit for one socket, or `None` if the budget has no room for this use.
    pub fn take(&'static self, purpose: SocketUse) -> Option<SocketPermit> {
        self.take_for(purpose, None)
    }

    /// As `take`. A socket to a named `server` can also come from the reserve.
    pub fn take_for(&'static self, purpose: SocketUse, server: Option<CalledServer>) -> Option<SocketPermit> {
        let mut counts = self.counts.locked();
        if counts.has_room(purpose) || server.is_some_and(|server| counts.has_reserve_for(server)) {
            counts.open[purpose as usize] += 1;
            if let Some(server) = server {
                *counts.by_server.entry(server).or_default() += 1;
            }
            return Some(SocketPermit { budget: self, purpose, server });
        }
        drop(counts);

        if server.is_some() && self.is_taken_by_upstreams() {
            self.crowded_out.notify_waiters();
        }
        // The proxy closes idle connections first, and reports the requests that still get no socket.
        if purpose != SocketUse::Upstream && self.report.is_due() {
            tracing::warn!(?purpose, "too many outgoing sockets: add nodes, or raise the limit of open files");
        }
        None
    }

    /// Waits for a permit. The caller limits the time.
    pub async fn wait(&'static self, purpose: SocketUse) -> SocketPermit {
        self.wait_for(purpose, None).await
    }

    /// As `wait`, with the `server` of `take_for`.
    pub async fn wait_for(&'static self, purpose: SocketUse, server: Option<CalledServer>) -> SocketPermit {
        loop {
            if let Some(permit) = self.take_for(purpose, server) {
                return permit;
            }
            let _ = tokio::time::timeout(RECHECK_INTERVAL, self.closed[purpose as usize].notified()).await;
        }
    }

    /// Whether connections to upstreams leave the other uses no room, although these have few sockets.
    pub fn is_taken_by_upstreams(&self) -> bool {
        let counts = self.counts.locked();
        counts.total() >= counts.eighths(7) && counts.beside_upstreams() < counts.eighths(2)
    }

    /// Returns when a plugin is next refused a socket while `is_taken_by_upstreams` holds.
    pub async fn plugin_crowded_out(&self) {
        self.crowded_out.notified().await;
    }

    /// Whether `take` would return a permit.
    pub fn has_room(&self, purpose: SocketUse) -> bool {
        self.counts.locked().has_room(purpose)
    }

    /// Whether a use is near its limit. Pools then keep few idle connections, because other threads cannot close them.
    pub fn is_scarce(&self) -> bool {
        let counts = self.counts.locked();
        counts.total() > counts.eighths(6) || counts.beside_upstreams() > counts.eighths(2)
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        self.budget.counts.locked().remove(self.purpose, self.server);
        self.budget.closed[self.purpose as usize].notify_one();
    }
}

impl SocketCounts {
    /// A use other than `Upstream` gets at most three eighths of the budget, and all of them together half. They leave
    /// the last eighth to upstreams.
    fn has_room(&self, purpose: SocketUse) -> bool {
        if purpose == SocketUse::Upstream {
            return self.total() < self.max;
        }
        let own = self.open[purpose as usize];
        own < (self.max / 64).clamp(GUARANTEED.0, GUARANTEED.1)
            || (own < self.eighths(3) && self.beside_upstreams() < self.eighths(4) && self.total() < self.eighths(7))
    }

    /// The reserve ends where all uses other than `Upstream` have five eighths. A server can take from it while it has
    /// fewer sockets than are left, so each one leaves room for the next.
    fn has_reserve_for(&self, server: CalledServer) -> bool {
        let own = self.by_server.get(&server).copied().unwrap_or(0);
        own + self.beside_upstreams() < self.eighths(5) && own + self.total() < self.eighths(7)
    }

    fn remove(&mut self, purpose: SocketUse, server: Option<CalledServer>) {
        self.open[purpose as usize] -= 1;
        if let Some(server) = server
            && let Some(count @ 2..) = self.by_server.remove(&server)
        {
            self.by_server.insert(server, count - 1);
        }
    }

    fn total(&self) -> usize {
        self.open.iter().sum()
    }

    fn beside_upstreams(&self) -> usize {
        self.total() - self.open[SocketUse::Upstream as usize]
    }

    fn eighths(&self, count: usize) -> usize {
        self.max / 8 * count
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::SocketUse::{HealthCheck, Lua, NameQuery, PluginCall, Upstream};
    use super::*;

    fn budget(max: usize) -> &'static SocketBudget {
        Box::leak(Box::new(SocketBudget::new(max)))
    }

    fn take_all(budget: &'static SocketBudget, purpose: SocketUse) -> Vec<SocketPermit> {
        std::iter::from_fn(|| budget.take(purpose)).collect()
    }

    #[test]
    fn no_use_locks_out_another() {
        let budget = budget(448);
        let check = |uses: [SocketUse; USES], expected: [usize; USES]| {
            assert!(!budget.is_scarce());
            let permits = uses.map(|purpose| take_all(budget, purpose));
            assert_eq!(permits.each_ref().map(Vec::len), expected, "{uses:?}");
            assert!(budget.is_scarce());
        };
        check([Lua, PluginCall, HealthCheck, NameQuery, Upstream], [168, 56, 7, 7, 210]);
        check([Upstream, Lua, PluginCall, HealthCheck, NameQuery], [448, 7, 7, 7, 7]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_task_gets_the_room_that_any_use_leaves() {
        let budget = budget(64);
        let (upstreams, mut calls) = (take_all(budget, Upstream), take_all(budget, PluginCall));
        let mut waiting = [(); 2].map(|()| Box::pin(budget.wait(PluginCall)));
        assert!(waiting.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        calls.pop();
        let [first, second] = waiting;
        let first = first.now_or_never();
        assert!(first.is_some() && !budget.has_room(PluginCall));
        drop(upstreams);
        second.await;
    }
}
