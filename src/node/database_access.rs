//! How a node of a cluster uses the shared database: whether it keeps connections, how often it polls, and through which
//! peer it writes. `tidegate_cluster::core::database_distance` decides, from the distances that the nodes publish.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_base::clock::until_next;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::database_distance::{self, Candidate};
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_proto::call::CallError;
use tidegate_store::ledger::Ledger;
use tidegate_store::ledger::near_peers::{NearPeer, NearPeers, WRITE};
use tidegate_store::ledger::proposal::{Answer, Request};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::node::poll_schedule::{INFREQUENT_POLL, PollSchedule};

/// Key of a node's round trip to the database in ms. The value is empty while the node does not reach the database.
const DISTANCE: &str = "database_rtt_ms";

/// Interval at which a node reads its measured distance, and the shorter one until it has one.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const FIRST_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Time after its start in which a node with seeds keeps no connection, because it does not know its peers.
const JOIN_TIME: Duration = Duration::from_secs(3);

/// Time for which no writes go to a process that has left one unanswered.
const AVOID_TIME: Duration = Duration::from_secs(10);

/// The access of one node.
pub(super) struct DatabaseAccess {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    /// By node id: the incarnation of the peer, and the end of the time in which it is avoided.
    avoided: Mutex<HashMap<String, (u64, Instant)>>,
    is_standby: AtomicBool,
}

/// The ledger's reference, which must not keep a released node in memory.
struct WeakAccess(Weak<DatabaseAccess>);

impl DatabaseAccess {
    /// Lets the ledger forward its writes, for as long as the access exists.
    pub(super) fn new(ledger: Arc<Ledger>, cluster: Arc<dyn Cluster>) -> Arc<Self> {
        let access = Arc::new(Self { ledger, cluster, avoided: Mutex::default(), is_standby: AtomicBool::new(false) });
        let view = access.cluster.view();
        if view.has_mesh() {
            access.ledger.forward_through(view.me, Box::new(WeakAccess(Arc::downgrade(&access))));
        }
        access
    }

    /// Publishes the node's distance, and follows its role. The nodes that keep connections poll in turns at the
    /// `configured` interval. A node that waits for the end of an outage polls at that interval by itself.
    pub(super) async fn run(&self, has_seeds: bool, configured: Duration, schedule: &watch::Sender<PollSchedule>) {
        let spread = INFREQUENT_POLL / 1_000 * u32::try_from(uuid::Uuid::new_v4().as_u128() % 1_000).unwrap_or(0);
        let infrequent = PollSchedule::infrequent(configured, spread);
        let joined_at = Instant::now() + if has_seeds { JOIN_TIME } else { Duration::ZERO };
        let mut published = None;
        let mut changes = self.cluster.member_changes();
        let mut database = self.ledger.database();
        loop {
            published = self.own_distance().map(|measured| database_distance::to_publish(published, measured));
            let is_first = published.is_none() && self.ledger.reachable();
            if !is_first {
                let value = published.map(|distance| distance.as_millis().to_string());
                self.cluster.publish(DISTANCE, value.unwrap_or_default());
            }
            let (me, keepers) = self.keepers(published);
            let is_keeper = keepers.iter().any(|node| node.node_id == me);
            let has_joined = joined_at <= Instant::now();
            let keeps_connections = is_keeper && has_joined;
            let is_new_role = keeps_connections != self.ledger.store().keeps_connections();
            self.ledger.store().keep_connections(keeps_connections);
            let has_nearer_peer = keepers.first().is_some_and(|nearest| nearest.from_here.is_some());
            self.is_standby.store(keeps_connections && has_nearer_peer, Ordering::Relaxed);
            let next = if !has_joined || published.is_none() {
                PollSchedule::alone(configured)
            } else if is_keeper {
                let place = keepers.iter().filter(|node| node.node_id < me).count();
                PollSchedule::in_turns(configured, place, keepers.len())
            } else {
                infrequent
            };
            schedule.send_if_modified(|current| {
                std::mem::replace(current, next) != next || is_new_role && keeps_connections
            });
            tokio::select! {
                () = changes.next() => {}
                Ok(()) = database.changed() => {}
                () = sleep_until(joined_at), if !has_joined => {}
                () = sleep(if is_first { FIRST_CHECK_INTERVAL } else { until_next(CHECK_INTERVAL) }) => {}
            }
        }
    }

    /// Whether this node keeps connections, and can call a peer that is the nearest to the database.
    pub(super) fn is_standby(&self) -> bool {
        self.is_standby.load(Ordering::Relaxed)
    }

    /// Returns this node's round trip to the database; `None` if it does not reach it.
    fn own_distance(&self) -> Option<Duration> {
        self.ledger.store().round_trip().filter(|_| self.ledger.reachable())
    }

    /// Returns this node's id, and the nodes that keep connections. `own`: this node's distance.
    fn keepers(&self, own: Option<Duration>) -> (String, Vec<Candidate>) {
        let view = self.cluster.view();
        let distances = self.cluster.published(DISTANCE);
        let now = Instant::now();
        let mut avoided = self.avoided.locked();
        avoided.retain(|_, (_, until)| now < *until);
        let candidate = |node: &Member| {
            let node_id = node.node_id.clone();
            if node_id == view.me {
                return Some(Candidate { node_id, to_database: own?, from_here: None });
            }
            (node.state == MemberState::Alive && !node.draining).then_some(())?;
            self.ledger.shares_database_with(&node_id).then_some(())?;
            let to_database = Duration::from_millis(distances.get(&node_id)?.parse::<u16>().ok()?.into());
            let can_be_asked = node.is_callable()
                && avoided.get(&node_id).is_none_or(|(incarnation, _)| *incarnation != node.incarnation);
            // A round trip that is not measured is taken from the difference of the distances to the database.
            let measured = node.rtt_ms.and_then(|rtt_ms| Duration::try_from_secs_f64(rtt_ms / 1e3).ok());
            let from_here = measured.unwrap_or_else(|| own.unwrap_or_default().abs_diff(to_database));
            Some(Candidate { node_id, to_database, from_here: can_be_asked.then_some(from_here) })
        };
        let keepers = database_distance::keepers(view.nodes.iter().filter_map(candidate).collect());
        (view.me, keepers)
    }
}

/// Returns the round trip to the database that a node assumes before it has measured one: the longest of those to its
/// peers, and of those that the peers have to the database.
pub(super) fn assumed_distance(cluster: &dyn Cluster) -> Duration {
    let to_peers = cluster.view().nodes.into_iter().filter_map(|node| node.rtt_ms);
    let to_peers = to_peers.filter_map(|rtt_ms| Duration::try_from_secs_f64(rtt_ms / 1e3).ok());
    let of_peers = cluster.published(DISTANCE).into_values().filter_map(|rtt_ms| rtt_ms.parse::<u16>().ok());
    to_peers.chain(of_peers.map(|rtt_ms| Duration::from_millis(rtt_ms.into()))).max().unwrap_or_default()
}

impl NearPeers for DatabaseAccess {
    fn best(&self) -> Option<NearPeer> {
        let own = self.own_distance();
        let (me, keepers) = self.keepers(own);
        let peer = database_distance::route(&keepers, &me, own)?;
        Some(NearPeer { node_id: peer.node_id.clone(), round_trip: peer.from_here? })
    }

    fn ask(&self, peer: &NearPeer, request: &Request) -> BoxFuture<'static, Result<Answer, CallError>> {
        self.cluster.call(WRITE, &peer.node_id, request)
    }

    fn avoid(&self, peer: &NearPeer) {
        if let Some(node) = self.cluster.view().nodes.into_iter().find(|node| node.node_id == peer.node_id) {
            self.avoided.locked().insert(node.node_id, (node.incarnation, Instant::now() + AVOID_TIME));
        }
    }
}

impl NearPeers for WeakAccess {
    fn best(&self) -> Option<NearPeer> {
        self.0.upgrade()?.best()
    }

    fn ask(&self, peer: &NearPeer, request: &Request) -> BoxFuture<'static, Result<Answer, CallError>> {
        match self.0.upgrade() {
            Some(access) => access.ask(peer, request),
            None => Box::pin(async { Err(CallError::Lost) }),
        }
    }

    fn avoid(&self, peer: &NearPeer) {
        if let Some(access) = self.0.upgrade() {
            access.avoid(peer);
        }
    }
}
