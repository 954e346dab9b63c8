//! Makes a node catch up after a suspension. Its requests wait for that, as long as a starting node would.

mod clock_watch;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join, select_ok};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tidegate_base::clock;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::catch_up::PeerStanding;
use tidegate_cluster::core::members::DEAD_MS;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_proto::VersionVector;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::PROGRESS;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::time::{sleep, timeout_at};

use crate::node::counts::LastingCounts;
use crate::node::resumption::clock_watch::{ClockWatch, Suspension};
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
        loop {
            let suspension = watch.suspension().await;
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
        let deadline = tokio::time::Instant::now() + limit;
        let configuration = timeout_at(deadline, self.fetch_configuration());
        let (configuration, _) = join(configuration, timeout_at(deadline, self.fetch_stored_counts())).await;

        // Only now, because the configuration may have brought the first limit, or come from a peer that seemed dead.
        let counts = timeout_at(deadline, self.fetch_peer_counts(suspension)).await;
        (configuration == Ok(Ok(())), counts.is_ok())
    }

    /// Returns when requests use the configuration of the database or of a peer. Fails if there is none to wait for.
    async fn fetch_configuration(&self) -> Result<(), ()> {
        let store = self.ledger.store();
        let has_database = store.address().is_some();
        let peers = self.peers(|_| true);
        if !store.writable() || (!has_database && peers.is_empty()) {
            return Ok(());
        }

        let mut sources = vec![self.follow_peers(&peers).boxed()];
        sources.extend(has_database.then(|| self.read_database().boxed()));
        select_ok(sources).await?;

        let revision = self.ledger.read(|catalog| catalog.revision());
        if self.live.load().is_some() {
            let _ = self.live.publications().wait_for(|(published, _)| *published >= revision).await;
        }
        Ok(())
    }

    async fn read_database(&self) -> Result<(), ()> {
        for _ in 0..READS_MAX {
            if self.ledger.catch_up().await.is_ok() {
                return Ok(());
            }
            sleep(PAUSE).await;
        }
        Err(())
    }

    /// One peer that is current suffices. Peers that have just resumed too suffice only if they are all.
    async fn follow_peers(&self, peers: &[String]) -> Result<(), ()> {
        let mut followed = FuturesUnordered::from_iter(peers.iter().map(|peer| self.follow(peer)));
        while let Some(is_current) = followed.next().await {
            if is_current {
                return Ok(());
            }
        }
        if peers.is_empty() { Err(()) } else { Ok(()) }
    }

    /// Waits until this node has what a peer has now. Returns whether that peer is current.
    async fn follow(&self, peer: &str) -> bool {
        let answer = self.ask(peer).await;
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

    async fn fetch_stored_counts(&self) {
        if self.has_windows() {
            self.counts.resume().await;
        }
    }

    /// Waits for the counts of a peer, unless all were dead before the suspension. As for the configuration, one peer
    /// that is current suffices, because it has the counts of all others.
    async fn fetch_peer_counts(&self, suspension: Suspension) {
        if !self.has_windows() {
            return;
        }

        let was_alive = |peer: &Member| {
            u128::from(peer.since_last_heard_ms.saturating_sub(DEAD_MS)) < suspension.counted.as_millis() + 1
        };
        let peers = self.peers(was_alive);
        let mut asked = FuturesUnordered::from_iter(peers.iter().map(|peer| self.reach(peer)));
        while let Some(outcome) = asked.next().await {
            let Some((peer, is_current)) = outcome else { continue };
            if self.counts.fetch_from(peer).await.is_err() {
                sleep(PAUSE).await;
                asked.push(self.reach(peer));
            } else if is_current {
                return;
            }
        }
    }

    /// Waits until a peer answers. Returns its id, and whether it has caught up itself. Returns `None` if this node
    /// learns meanwhile that the peer has left the cluster.
    async fn reach<'p>(&self, peer: &'p str) -> Option<(&'p str, bool)> {
        let has_left = async {
            while !self.peers(|it| it.node_id == peer).is_empty() {
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            answer = self.ask(peer) => Some((peer, answer.is_none_or(|(_, is_current)| is_current))),
            () = has_left => None,
        }
    }

    fn has_windows(&self) -> bool {
        self.live.load().is_some_and(|snapshot| snapshot.limits.has_windows)
    }

    /// Includes the members that this process knows only from their records, because it has not reached them yet.
    fn peers(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<String> {
        let others = self.cluster.attendance().view.nodes.into_iter().skip(1);
        others.filter(|peer| peer.state != MemberState::Left && is_wanted(peer)).map(|peer| peer.node_id).collect()
    }
}
