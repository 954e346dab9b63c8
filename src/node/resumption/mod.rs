//! Makes a node catch up after a suspension. Its requests wait for that, as long as a starting node would.

mod clock_watch;
mod peer_wait;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{join, select_ok};
use tidegate_base::clock;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::catch_up::PeerStanding;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::checkpoint::persister::DATABASE_WAIT_MAX_MS;
use tidegate_proto::VersionVector;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::PROGRESS;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::time::{sleep, timeout, timeout_at};

use crate::node::counts::LastingCounts;
use crate::node::members;
use crate::node::resumption::clock_watch::{ClockWatch, Suspension};
use crate::node::resumption::peer_wait::PeerWait;
use crate::settings::Settings;
use crate::settings::database::Database;

/// Pause between two attempts to reach the database or a peer.
const PAUSE: Duration = Duration::from_millis(50);
/// Number of failed reads after which the database counts as down. The first ones may use dead connections.
const READS_MAX: usize = 5;
/// Time beyond the node's own limit for which a request waits.
const HOLD_MARGIN: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Resumption {
    pub ledger: Arc<Ledger>,
    pub cluster: Arc<dyn Cluster>,
    pub live: Arc<LiveSnapshot>,
    pub counts: LastingCounts,
    /// Time at which this process began to dial its peers.
    pub started: Instant,
}

impl Resumption {
    pub(super) fn start(self, settings: &Settings, limit: Duration, handlers: &mut Handlers, supervisor: &Supervisor) {
        handlers.on_read(PROGRESS, &self, |node, ()| {
            let is_current = node.live.load().is_some() && !node.live.wake_gate.is_closed(clock::now());
            (node.ledger.vector(), is_current)
        });

        let is_shared = matches!(settings.database, Database::Postgres(_)) || settings.cluster.listen.is_some();
        let hold_max = (is_shared && !limit.is_zero()).then(|| limit.saturating_add(HOLD_MARGIN));
        // Not in the task, which may first run after the proxy has opened.
        let watch = match ClockWatch::start(self.live.wake_gate.clone(), hold_max) {
            Ok(watch) => watch,
            Err(error) => return tracing::error!(%error, "cannot start the thread that notices suspensions"),
        };
        supervisor.spawn("resumption", (self, watch, limit), |(node, watch, limit)| Box::pin(node.run(watch, *limit)));
    }

    async fn run(&self, watch: &ClockWatch, limit: Duration) {
        while let Some(suspension) = watch.suspension().await {
            let resumed = Instant::now();
            tracing::warn!(
                seconds = suspension.length.as_secs(),
                "the node was suspended, or its clock has jumped: requests wait until it has caught up"
            );
            let outcome = self.catch_up(suspension, limit).await;
            if !watch.settle(suspension) {
                continue;
            }

            let missing = match outcome {
                (true, true) => {
                    tracing::info!(after_ms = resumed.elapsed().as_millis(), "the node has caught up");
                    continue;
                }
                (true, false) => "the counts of its peers",
                (false, _) => "the database or a peer",
            };
            tracing::warn!(
                "the node has not caught up with {missing}, and serves what it has: check `tidegate cluster status`"
            );
        }
    }

    /// Returns whether the node has got the configuration, and whether it has got the counts, within `limit`.
    async fn catch_up(&self, suspension: Suspension, limit: Duration) -> (bool, bool) {
        let mut peers = PeerWait {
            cluster: &*self.cluster,
            has_stored_records: false,
            started: self.started,
            suspended: suspension.began,
            resumed: Instant::now(),
        };
        peers.dial_absent();

        let deadline = tokio::time::Instant::now() + limit;
        let configuration = timeout_at(deadline, self.fetch_configuration(&peers));
        let (configuration, stored) = join(configuration, timeout_at(deadline, self.fetch_stored_counts())).await;
        peers.has_stored_records = stored == Ok(true);

        // Only now, because the configuration may have brought the first limit, and the database further peers.
        let counts = timeout_at(deadline, self.fetch_peer_counts(&peers)).await;
        (configuration == Ok(Ok(())), counts.is_ok())
    }

    /// Returns when requests use the configuration of the database or of a peer. Fails if the database is down, and
    /// there is no peer to wait for.
    async fn fetch_configuration(&self, peers: &PeerWait<'_>) -> Result<(), ()> {
        if !self.ledger.store().writable() {
            return Ok(());
        }

        let from_peers = peers.fetch(|_| true, |peer| self.follow(peer));
        if self.has_database() {
            let from_peers = from_peers.map(|has_followed| has_followed.then_some(()).ok_or(()));
            select_ok([from_peers.boxed(), read_database(|| self.ledger.catch_up()).boxed()]).await?;
        } else {
            from_peers.await;
        }

        let revision = self.ledger.read(|catalog| catalog.revision());
        if self.live.load().is_some() {
            let _ = self.live.publications().wait_for(|(published, _)| *published >= revision).await;
        }
        Ok(())
    }

    /// Waits until this node has what a peer has now. Returns whether that peer is current.
    async fn follow(&self, peer: String) -> bool {
        let answer = self.ask(&peer).await;
        loop {
            let progress = self.cluster.peer_progress();
            match (&answer, progress.iter().find(|it| it.node_id == peer).map(|it| it.standing)) {
                (_, Some(PeerStanding::Unrelated)) => return false,
                (Some((vector, is_current)), _) if self.ledger.vector().covers(vector) => return *is_current,
                (None, Some(PeerStanding::Serving)) => return true,
                _ => sleep(PAUSE).await,
            }
        }
    }

    /// Calls a peer until it answers. `None`: its release lacks the call.
    async fn ask(&self, peer: &str) -> Option<(VersionVector, bool)> {
        loop {
            match self.cluster.call(PROGRESS, peer, &()).await {
                Ok(answer) => return Some(answer),
                Err(CallError::Unknown) => return None,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Reads the counts in the database, and its records of the nodes that may have further ones. Waits only briefly.
    /// Returns whether it has read those records.
    async fn fetch_stored_counts(&self) -> bool {
        if !self.has_database() || !self.has_windows() {
            return false;
        }

        let limit = Duration::from_millis(DATABASE_WAIT_MAX_MS);
        let records = read_database(|| members::read_stored(&self.ledger, &*self.cluster));
        let (_, records) = join(timeout(limit, self.counts.read_again()), timeout(limit, records)).await;
        records == Ok(Ok(()))
    }

    /// One peer that is current has the counts of all others.
    async fn fetch_peer_counts(&self, peers: &PeerWait<'_>) {
        if self.has_windows() {
            peers.fetch(|peer| !peers.was_dead(peer), |peer| self.fetch_counts_from(peer)).await;
        }
    }

    /// Waits until this node has the counts that a peer has now. Returns whether that peer is current.
    async fn fetch_counts_from(&self, peer: String) -> bool {
        loop {
            let is_current = self.ask(&peer).await.is_none_or(|(_, is_current)| is_current);
            if self.counts.fetch_from(&peer).await.is_ok() {
                return is_current;
            }
            sleep(PAUSE).await;
        }
    }

    fn has_database(&self) -> bool {
        self.ledger.store().address().is_some()
    }

    fn has_windows(&self) -> bool {
        self.live.load().is_some_and(|snapshot| snapshot.limits.has_windows)
    }
}

/// Repeats a read that fails, up to `READS_MAX` times.
async fn read_database<T, E, F: Future<Output = Result<T, E>>>(read: impl Fn() -> F) -> Result<(), ()> {
    for _ in 0..READS_MAX {
        if read().await.is_ok() {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    Err(())
}
