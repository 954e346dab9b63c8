//! Discovery of peers: the gossip protocol of the library chitchat, sent over the connections of `Mesh`, and configured
//! seeds.
//!
//! The result is only a hint that a node exists at an address. Connections and heartbeats determine which nodes are
//! alive. So a failure of the gossip protocol, or false information in it, affects only the discovery of new nodes, and
//! the facts that nodes publish about themselves (`facts`).
//!
//! News spread by exchanges with a few random peers. Where links are missing, those could all be on one side of a
//! bottleneck, so a node also passes news to its *bridges*: the peers whose links carry routes.
//!
//! The version of chitchat is 0.11.2. Later versions do not export their message codec, which is necessary to use
//! another transport than their own.

mod envelope;
pub(crate) mod facts;
pub mod seeds;
mod socket;

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState};
use tidegate_base::supervisor::Supervisor;
use tidegate_proto::frame::Hello;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::core::members::MemberEvent;
use crate::membership::facts::Facts;
use crate::membership::socket::{AddressBook, MeshTransport, ReceivedEnvelope};
use crate::transport::Mesh;

/// Interval between two rounds of gossip with three random peers while the members do not change.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(10);
/// Time from a new node or fact to an additional exchange of gossip, so that all nodes learn of it soon. Further
/// exchanges follow at doubling intervals, until these reach `REPORT_INTERVAL`.
const SPREAD_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum time between two reports of the nodes with new gossip heartbeats.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which failed nodes are remembered. Otherwise a node that was disconnected for a while could reintroduce
/// them.
const DEAD_NODE_RETENTION: Duration = Duration::from_secs(15 * 60);
/// Number of peers with which a node exchanges gossip as soon as they are connected. Later peers know little that these
/// do not.
const FIRST_PEERS: usize = 3;
/// Delay before a failed protocol is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of restarts with a generation number of their own, per incarnation of the node. Later restarts share
/// the last number.
const RESTARTS_MAX: u64 = 255;
/// Maximum length of the id, region and version of a node, in bytes. Longer values are ignored.
const VALUE_LEN_MAX: usize = 64;
/// Maximum number of new peers that wait for a first gossip message. Further ones receive gossip in a later round.
const WAITING_PEERS_MAX: usize = 64;

/// Handle to the running gossip protocol.
pub struct Membership {
    transport: MeshTransport,
    addresses: AddressBook,
    /// Addresses of peers that have just connected, for a first gossip message.
    new_peers: mpsc::Sender<SocketAddr>,
    /// Node ids of the bridges.
    bridges: watch::Sender<BTreeSet<String>>,
}

/// Task that runs the gossip protocol and restarts it after a failure.
struct GossipTask {
    me: Hello,
    /// Address of this node that peers dial.
    address: SocketAddr,
    transport: MeshTransport,
    addresses: AddressBook,
    new_peers: mpsc::Receiver<SocketAddr>,
    bridges: watch::Receiver<BTreeSet<String>>,
    hints: mpsc::Sender<Vec<MemberEvent>>,
    facts: Arc<Facts>,
    /// Last reported gossip heartbeat of each node.
    reported: HashMap<ChitchatId, u64>,
    /// Number of runs of the protocol that have begun.
    runs: u64,
}

impl Membership {
    /// Starts the protocol on the current runtime; it runs until `stop` is cancelled.
    ///
    /// `address` is the address of this node that peers dial. Discovered nodes are sent to `hints`.
    pub fn start(
        me: Hello,
        address: SocketAddr,
        mesh: Mesh,
        hints: mpsc::Sender<Vec<MemberEvent>>,
        stop: CancellationToken,
    ) -> Self {
        let supervisor = Supervisor::new(Arc::default());
        let membership = Self::start_with_facts(me, address, mesh, hints, Arc::default(), &supervisor);
        tokio::spawn(async move {
            stop.cancelled().await;
            supervisor.stop();
        });
        membership
    }

    /// Like `start`, and exchanges `facts` with the other nodes.
    pub(crate) fn start_with_facts(
        me: Hello,
        address: SocketAddr,
        mesh: Mesh,
        hints: mpsc::Sender<Vec<MemberEvent>>,
        facts: Arc<Facts>,
        supervisor: &Supervisor,
    ) -> Self {
        let addresses = AddressBook::default();
        let transport = MeshTransport::new(mesh, addresses.clone());
        let (sender, new_peers) = mpsc::channel(WAITING_PEERS_MAX);
        let bridges = watch::Sender::new(BTreeSet::new());
        let task = GossipTask {
            me,
            address,
            transport: transport.clone(),
            addresses: addresses.clone(),
            new_peers,
            bridges: bridges.subscribe(),
            hints,
            facts,
            reported: HashMap::new(),
            runs: 0,
        };
        supervisor.spawn("gossip", task, |task| Box::pin(task.run()));
        Self { transport, addresses, new_peers: sender, bridges }
    }

    /// Adds a connected peer. Exchanges gossip with each of the first peers immediately.
    pub fn connected(&self, peer: &str, address: SocketAddr) {
        if self.addresses.insert(address, peer) <= FIRST_PEERS {
            let _ = self.new_peers.try_send(address);
        }
    }

    /// Sets the bridges. Exchanges gossip with them if one is new.
    pub(crate) fn set_bridges(&self, bridges: BTreeSet<String>) {
        self.bridges.send_if_modified(|known| {
            let has_new = !bridges.is_subset(known);
            *known = bridges;
            has_new
        });
    }

    /// Removes a disconnected peer.
    pub fn disconnected(&self, peer: &str) {
        self.addresses.remove(peer);
    }

    /// Passes a received gossip message to the protocol.
    pub fn receive(&self, peer: &str, envelope: Vec<u8>) {
        if let Some(address) = self.addresses.address(peer) {
            self.transport.receive(ReceivedEnvelope { peer: peer.to_owned(), address, envelope });
        }
    }

    /// Returns the addresses of the connected peers.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.addresses.addresses()
    }
}

impl GossipTask {
    async fn run(&mut self) {
        loop {
            let restarts = self.runs.min(RESTARTS_MAX);
            self.runs += 1;
            let reason = self.run_protocol(restarts).await;
            tracing::error!(reason, restarts, "gossip protocol failed: restarting it");
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    /// Runs the protocol until it fails. Returns a description of the error.
    async fn run_protocol(&mut self, restarts: u64) -> String {
        let config = config(&self.me, self.address, restarts);
        let node = match chitchat::spawn_chitchat(config, node_values(&self.me), &self.transport).await {
            Ok(node) => node,
            Err(error) => return error.to_string(),
        };
        let node = AbortOnDrop(node);
        for address in self.addresses.addresses() {
            let _ = node.0.gossip(address);
        }
        let ended = node.0.termination_watcher();
        tokio::pin!(ended);
        let discovered = Arc::new(Notify::new());
        let notify = discovered.clone();
        let _listener = node.0.chitchat().lock().await.subscribe_event("", move |_| notify.notify_one());
        let mut own_facts = self.facts.own();
        let mut rounds = 0;
        let mut interval = SPREAD_INTERVAL;
        let mut next_report = Instant::now();
        loop {
            tokio::select! {
                end = &mut ended => return end.err().map_or_else(|| "protocol ended without an error".to_owned(), |error| error.to_string()),
                Some(address) = self.new_peers.recv() => {
                    let _ = node.0.gossip(address);
                }
                Ok(()) = self.bridges.changed() => self.gossip_with_bridges(&node.0),
                Ok(()) = own_facts.changed() => {
                    let own = own_facts.borrow_and_update().clone();
                    let protocol = node.0.chitchat();
                    let mut protocol = protocol.lock().await;
                    own.into_iter().for_each(|(key, value)| protocol.self_node_state().set(key, value));
                    for address in (rounds..rounds + FIRST_PEERS).filter_map(|peer| self.addresses.nth(peer)) {
                        let _ = node.0.gossip(address);
                    }
                }
                () = discovered.notified() => {
                    self.report(&node.0).await;
                    interval = SPREAD_INTERVAL;
                    next_report = next_report.min(Instant::now() + interval);
                }
                () = tokio::time::sleep_until(next_report) => {
                    self.report(&node.0).await;
                    if interval == SPREAD_INTERVAL {
                        self.gossip_with_bridges(&node.0);
                    }
                    let is_spreading = interval < REPORT_INTERVAL;
                    interval = (interval * 2).min(REPORT_INTERVAL);
                    next_report = Instant::now() + interval;
                    rounds += 1;
                    // The protocol's own rounds choose among all nodes, so they often miss the few that have a link.
                    let has_few_links = 2 * self.addresses.addresses().len() <= self.facts.peer_count();
                    if (is_spreading || has_few_links) && let Some(address) = self.addresses.nth(rounds) {
                        let _ = node.0.gossip(address);
                    }
                }
            }
        }
    }

    fn gossip_with_bridges(&self, protocol: &ChitchatHandle) {
        for address in self.bridges.borrow().iter().filter_map(|peer| self.addresses.address(peer)) {
            let _ = protocol.gossip(address);
        }
    }

    /// Sends the active nodes to `hints`, and updates the facts about peers.
    async fn report(&mut self, protocol: &ChitchatHandle) {
        let events = protocol.with_chitchat(|state| self.active_nodes(state)).await;
        if !events.is_empty() {
            // Fails only while the node stops.
            let _ = self.hints.send(events).await;
        }
    }

    /// Returns the nodes whose gossip heartbeat increased since the last call. Nodes that the protocol only remembers
    /// are left out; otherwise failed nodes would be dialled for ever.
    fn active_nodes(&mut self, state: &Chitchat) -> Vec<MemberEvent> {
        let nodes = state.node_states();
        self.facts.update_peers(nodes.iter().filter(|(id, _)| *id.node_id != *self.me.node_id));
        self.reported.retain(|id, _| nodes.contains_key(id));
        let mut events = Vec::new();
        for (id, node) in nodes {
            let heartbeat = u64::from(node.heartbeat());
            if *id.node_id != *self.me.node_id
                && self.reported.get(id) != Some(&heartbeat)
                && let Some(event) = discovery(id, node)
            {
                self.reported.insert(id.clone(), heartbeat);
                events.push(event);
            }
        }
        events
    }
}

/// Stops the task of the protocol when the supervisor ends.
struct AbortOnDrop(ChitchatHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the event for a discovered node; `None` if its region or version has not arrived yet.
fn discovery(id: &ChitchatId, node: &NodeState) -> Option<MemberEvent> {
    let value = |name| node.get(name).filter(|text| text.len() <= VALUE_LEN_MAX).map(str::to_owned);
    let incarnation = id.generation_id / (RESTARTS_MAX + 1);
    (!id.node_id.is_empty() && id.node_id.len() <= VALUE_LEN_MAX).then_some(())?;
    Some(MemberEvent::Discovered {
        node_id: id.node_id.to_string(),
        address: id.gossip_advertise_addr.to_string(),
        region: value("region")?,
        incarnation,
        version: value("version")?,
    })
}

/// Returns the values by which other nodes discover this one.
fn node_values(me: &Hello) -> Vec<(String, String)> {
    [("region", &me.region), ("version", &me.version)].map(|(name, value)| (name.to_owned(), value.clone())).into()
}

fn config(me: &Hello, address: SocketAddr, restarts: u64) -> ChitchatConfig {
    let generation = me.incarnation.saturating_mul(RESTARTS_MAX + 1).saturating_add(restarts);
    ChitchatConfig {
        chitchat_id: ChitchatId::new(me.node_id.as_str(), generation, address),
        // Constant, because `Mesh` connects only nodes of one cluster, and the real cluster id changes with the secret.
        cluster_id: "tidegate".to_owned(),
        gossip_interval: GOSSIP_INTERVAL,
        listen_addr: address,
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig {
            initial_interval: GOSSIP_INTERVAL,
            dead_node_grace_period: DEAD_NODE_RETENTION,
            ..FailureDetectorConfig::default()
        },
        marked_for_deletion_grace_period: DEAD_NODE_RETENTION,
        catchup_callback: None,
        extra_liveness_predicate: None,
    }
}
