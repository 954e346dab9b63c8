//! Connects the sessions that the cluster keeps with the node's peers and its disk.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join3};
use tidegate_base::clock::{unix_ms, until_next};
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::plugin::tools::sessions::peers::{PeerProcess, SessionPeers};
use tidegate_core::plugin::tools::sessions::replica::{SessionOptions, SessionReplica};
use tidegate_limits::keeper::PeerPresence;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{LogoutAnswer, LogoutQuery, SessionAnswer, SessionQuery};
use tidegate_proto::call::topics::{LOGOUTS, SESSIONS};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::node::cluster::seeds;
use crate::node::counts::has_other_seed;
use crate::node::tasks::session_file::SessionDisk;
use crate::settings::Settings;
use crate::settings::database::Database;

/// Time for which changes are collected before they are offered to the peers.
const PAUSE: Duration = Duration::from_secs(1);
/// Interval at which the replica checks its peers and the clock.
const TICK: Duration = Duration::from_secs(1);

struct MeshPeers(Arc<dyn Cluster>);

/// Returns the replica with the sessions of the node's last process, and starts its tasks.
pub fn start(
    settings: &Settings,
    cluster: &Arc<dyn Cluster>,
    problems: &Arc<ProblemBoard>,
    handlers: &mut Handlers,
    supervisor: &Supervisor,
) -> Arc<SessionReplica> {
    let has_mesh = settings.cluster.listen.is_some();
    let options = SessionOptions {
        header_line_max: settings.proxy.head.line_bytes,
        knows_all_nodes: has_mesh || matches!(settings.database, Database::Embedded),
    };
    let peers = has_mesh.then(|| Arc::new(MeshPeers(cluster.clone())) as Arc<dyn SessionPeers>);
    let replica = SessionReplica::new(options, peers.clone());
    let disk = SessionDisk {
        replica: replica.clone(),
        peers,
        prefix: settings.node.prefix.clone(),
        problems: problems.clone(),
    };
    disk.restore(now_s());

    handlers.on_read(LOGOUTS, &replica, |replica, query| replica.answer_logouts(query, now_s()));
    handlers.on_read(SESSIONS, &replica, |replica, query| replica.answer(query, now_s()));
    supervisor.spawn("sessions of peers", (replica.clone(), cluster.clone()), |(replica, cluster)| {
        Box::pin(reconcile(replica, &**cluster))
    });
    supervisor
        .spawn_graceful("sessions on disk", (disk, supervisor.stopping()), |(disk, stop)| Box::pin(disk.save(stop)));

    if let Some(listen) = settings.cluster.listen {
        replica.expect_peers(settings.cluster.join_timeout);
        let state = (replica.clone(), cluster.clone(), seeds(&settings.cluster, listen.port()), listen);
        supervisor.spawn("logouts of peers", state, |(replica, cluster, seeds, listen)| {
            Box::pin(follow_logouts(replica, &**cluster, seeds, *listen))
        });
    }
    replica
}

/// Gives the peers of a stopping node the sessions that they lack.
pub async fn hand_over(replica: &SessionReplica) {
    replica.hand_over(now_s()).await;
}

async fn reconcile(replica: &SessionReplica, cluster: &dyn Cluster) {
    let (mut changes, mut members) = (replica.changes(), cluster.member_changes());
    drop(changes.wait_for(|is_used| *is_used).await);
    loop {
        changes.mark_unchanged();
        let is_complete = replica.reconcile(now_s()).await;
        let next_round = async {
            if is_complete {
                let _ = changes.changed().await;
            }
            sleep(PAUSE).await;
        };
        tokio::select! {
            () = next_round => {}
            () = members.next() => {}
        }
    }
}

/// Reads the logouts of each peer that connects.
async fn follow_logouts(replica: &SessionReplica, cluster: &dyn Cluster, seeds: &[String], listen: SocketAddr) {
    let mut members = cluster.member_changes();
    drop(replica.changes().wait_for(|is_used| *is_used).await);

    let check_seeds = async {
        if !has_other_seed(cluster, seeds, listen).await {
            replica.expect_peers(Duration::ZERO);
        }
    };
    let unread = Notify::new();
    let watch = async {
        loop {
            if replica.watch_peers(now_s()) {
                unread.notify_one();
            }
            let _ = timeout(until_next(TICK), members.next()).await;
        }
    };
    let read = async {
        loop {
            unread.notified().await;
            replica.catch_up(now_s()).await;
        }
    };
    let ((), (), ()) = join3(check_seeds, watch, read).await;
}

fn now_s() -> u64 {
    unix_ms() / 1_000
}

impl MeshPeers {
    fn with_presence(&self, presences: &[PeerPresence]) -> Vec<PeerProcess> {
        let peers = self.0.view().keeper_peers().into_iter();
        peers.filter(|peer| presences.contains(&peer.presence)).map(|peer| (peer.node_id, peer.incarnation)).collect()
    }
}

impl SessionPeers for MeshPeers {
    fn members(&self) -> Vec<PeerProcess> {
        self.with_presence(&[PeerPresence::Connected, PeerPresence::Expected])
    }

    fn connected(&self) -> Vec<PeerProcess> {
        self.with_presence(&[PeerPresence::Connected])
    }

    fn ask_logouts(&self, node_id: &str, query: &LogoutQuery) -> BoxFuture<'static, Result<LogoutAnswer, CallError>> {
        self.0.call(LOGOUTS, node_id, query)
    }

    fn ask(&self, node_id: &str, query: &SessionQuery) -> BoxFuture<'static, Result<SessionAnswer, CallError>> {
        self.0.call(SESSIONS, node_id, query)
    }
}
