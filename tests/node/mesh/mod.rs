//! Connections between nodes ([`Mesh`]) on real sockets: authentication, delivery of frames, and invalid or malicious
//! peers.

mod counts;
mod hostile;
mod outages;
mod pair;
mod raw_peer;
mod rogue;
mod strangers;
mod versions;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::digest;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use tidegate::cluster::core::replica_storage::ReplicaStorage;
use tidegate::cluster::core::view::{ClusterStats, QueryResponder};
use tidegate::cluster::transport::auth::secret::ClusterSecret;
use tidegate::cluster::transport::{EventSenders, Identity, Mesh, MeshEvent, MeshOptions};
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{
    Chunk, EntityChange, EntityRecord, Fetch, Frame, Gossip, Heartbeat, Hello, Leave, Records, Span, Spans,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::harness::process::free_addresses;
use crate::harness::relay::{Link, Relay};
use crate::harness::time_limits::{WAIT_MAX, in_time};

const SECRET: &str = "a secret of the tests";
/// Capacity of the channel [`Node::limits`], in events. Large, because most tests never read it.
const LIMITS_MAX: usize = 4_096;

/// A mesh with the channels of its events.
struct Node {
    mesh: Mesh,
    events: mpsc::Receiver<MeshEvent>,
    /// Frames about rate limits, and all connection events.
    limits: mpsc::Receiver<MeshEvent>,
    id: String,
}

/// Options of a test node.
#[derive(Clone)]
struct NodeOptions {
    id: String,
    identity: Identity,
    listen: SocketAddr,
    advertise: SocketAddr,
    incarnation: u64,
    /// Number of generated records that the node's storage contains.
    records: usize,
}

/// A storage with `records` generated records that ignores all writes.
struct GeneratedStorage {
    records: usize,
}

impl ReplicaStorage for GeneratedStorage {
    fn vector(&self) -> VersionVector {
        VersionVector { epoch: 1, counts: [("generated".to_owned(), 7)].into() }
    }

    fn apply(&self, _spans: Vec<Span>) -> BoxFuture<'_, Result<VersionVector, String>> {
        async { Ok(self.vector()) }.boxed()
    }

    fn adopt(
        &self,
        _vector: VersionVector,
        _records: Vec<EntityRecord>,
    ) -> BoxFuture<'_, Result<VersionVector, String>> {
        async { Ok(self.vector()) }.boxed()
    }

    fn records(&self, after: Option<(String, [u8; 16])>, size_max: usize) -> (Vec<EntityRecord>, bool) {
        let first = after.map_or(0, |(_, id)| u128::from_be_bytes(id) as usize + 1);
        let upto = (first + size_max / 300).min(self.records);
        ((first..upto).map(record).collect(), upto == self.records)
    }
}

impl NodeOptions {
    fn new(id: &str) -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        Self { id: id.into(), identity: secret(SECRET, None), listen, advertise: listen, incarnation: 1, records: 0 }
    }

    /// Returns the options of a node that its peers reach through the relay, where it has the number `at`.
    fn behind_relay(id: &str, relay: &Relay, addresses: &[SocketAddr], at: usize) -> Self {
        Self { listen: addresses[at], advertise: relay.address(at), ..Self::new(id) }
    }

    fn start(&self) -> Node {
        let hello = Hello {
            cluster_id: "the cluster of the tests".into(),
            node_id: self.id.clone(),
            region: "ams".into(),
            incarnation: self.incarnation,
            address: String::new(),
            version: "1".into(),
            oldest: 1,
            newest: 1,
            store: "embedded".into(),
            extensions: Vec::new(),
        };
        let ((events_sender, events), (limits_sender, limits)) = (mpsc::channel(64), mpsc::channel(LIMITS_MAX));
        let reports = EventSenders { cluster: events_sender, limits: limits_sender };
        let options = MeshOptions {
            listen: self.listen,
            advertise: self.advertise,
            identity: self.identity.clone(),
            endpoint_key: self.id.clone(),
            hello,
            segmentation_offload: false,
        };
        // The socket of a previous node may not be closed yet.
        let start = Instant::now();
        let mesh = loop {
            match Mesh::start(
                clone_options(&options),
                Arc::new(GeneratedStorage { records: self.records }),
                Arc::new(NoAnswers),
                reports.clone(),
            ) {
                Ok(mesh) => break mesh,
                Err(error) => assert!(in_time(start.elapsed(), WAIT_MAX), "{error}"),
            }
        };
        Node { mesh, events, limits, id: self.id.clone() }
    }
}

/// Answers queries with nothing.
struct NoAnswers;

impl QueryResponder for NoAnswers {
    fn answer(&self, _: &str, _: &[u8]) -> BoxStream<'static, Vec<u8>> {
        Box::pin(stream::empty())
    }
}

impl Node {
    fn address(&self) -> SocketAddr {
        self.mesh.hello().address.parse().unwrap()
    }

    async fn event(&mut self) -> MeshEvent {
        timeout(WAIT_MAX, self.events.recv()).await.expect("no event within the time limit").expect("a mesh that runs")
    }

    /// Waits until `peer` is connected, and skips other events.
    async fn connected(&mut self, peer: &str) -> Hello {
        loop {
            match self.event().await {
                MeshEvent::Connected(hello) if hello.node_id == peer => return hello,
                _ => {}
            }
        }
    }

    /// Waits until the connection to `peer` is closed. Returns the reason.
    async fn closed(&mut self, peer: &str) -> String {
        loop {
            match self.event().await {
                MeshEvent::Closed { peer: other, reason } if other == peer => return reason,
                _ => {}
            }
        }
    }

    /// Returns the next frame that is not about rate limits, with its sender.
    async fn frame(&mut self) -> (String, Frame) {
        loop {
            if let MeshEvent::Frame { peer, frame } = self.event().await {
                return (peer, frame);
            }
        }
    }

    /// Returns the next frame about rate limits.
    async fn limits_frame(&mut self) -> (String, Frame) {
        loop {
            let event = timeout(WAIT_MAX, self.limits.recv()).await.expect("no frame within the time limit");
            if let MeshEvent::Frame { peer, frame } = event.expect("a mesh that runs") {
                return (peer, frame);
            }
        }
    }

    fn refused_handshakes(&self, reason: &str) -> u64 {
        count(&self.mesh.stats().refused_handshakes, reason)
    }

    fn protocol_violations(&self, reason: &str) -> u64 {
        count(&self.mesh.stats().protocol_violations, reason)
    }
}

fn clone_options(options: &MeshOptions) -> MeshOptions {
    let MeshOptions { listen, advertise, identity, endpoint_key, hello, segmentation_offload } = options;
    MeshOptions {
        listen: *listen,
        advertise: *advertise,
        identity: identity.clone(),
        endpoint_key: endpoint_key.clone(),
        hello: hello.clone(),
        segmentation_offload: *segmentation_offload,
    }
}

/// Returns the identity of a node with this secret, and with the previous one during a rotation.
fn secret(secret: &str, previous: Option<&str>) -> Identity {
    Identity::Secret { secret: cluster_secret(secret), previous: previous.map(cluster_secret) }
}

fn cluster_secret(name: &str) -> ClusterSecret {
    ClusterSecret::derive(&secret_text(name)).unwrap()
}

/// Returns a secret of the form of 32 random bytes, from which keys are derived quickly.
fn secret_text(name: &str) -> String {
    let hash = digest::digest(&digest::SHA256, name.as_bytes());
    hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn count(stats: &[(&'static str, u64)], reason: &str) -> u64 {
    stats.iter().find(|(name, _)| *name == reason).map_or(0, |(_, count)| *count)
}

/// Starts two nodes and connects them; the first one dials.
async fn start_connected(a: &NodeOptions, b: &NodeOptions) -> (Node, Node) {
    let (mut a, mut b) = (a.start(), b.start());
    connect(&mut a, &mut b).await;
    (a, b)
}

/// Like [`start_connected`], for the nodes `a` and `b` behind a relay with this link and seed.
async fn start_relayed(link: Link, seed: u64) -> (Relay, Node, Node) {
    let addresses = free_addresses(2);
    let relay = Relay::new(&addresses, seed);
    relay.set_all(link);
    let options = |id, at| NodeOptions::behind_relay(id, &relay, &addresses, at);
    let (a, b) = start_connected(&options("a", 0), &options("b", 1)).await;
    (relay, a, b)
}

async fn connect(a: &mut Node, b: &mut Node) {
    a.mesh.dial(b.address());
    let (a_id, b_id) = (a.id.clone(), b.id.clone());
    tokio::join!(a.connected(&b_id), b.connected(&a_id));
}

/// Waits until `condition` is true. Panics with `complaint` after [`WAIT_MAX`].
async fn until(complaint: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(in_time(start.elapsed(), WAIT_MAX), "{complaint}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn heartbeat(sequence: u64) -> Frame {
    heartbeat_with_echo_age(sequence, 0)
}

/// A heartbeat whose sender received the last heartbeat of the other node `echo_age_ms` ago.
fn heartbeat_with_echo_age(sequence: u64, echo_age_ms: u32) -> Frame {
    Frame::Heartbeat(Heartbeat {
        sequence,
        revision: tidegate_proto::Revision::new(1, sequence),
        digest: 3,
        time_ms: 4,
        echo_ms: 5,
        echo_age_ms,
        draining: false,
        extensions: Vec::new(),
    })
}

/// Returns a frame with the transaction `number`, which writes a document of `len` bytes.
fn spans(number: u64, len: usize) -> Frame {
    let changed = EntityChange { kind: "services".into(), id: [1; 16], time: number, text: Some("x".repeat(len)) };
    let span = Span { epoch: 1, origin: "a".into(), after: number - 1, upto: number, changes: vec![changed] };
    Frame::Spans(Spans { spans: vec![span], vector: VersionVector::default(), extensions: Vec::new() })
}

fn gossip(fill: u8) -> Frame {
    Frame::Gossip(Gossip { envelope: vec![fill; 300], extensions: Vec::new() })
}

fn leave() -> Frame {
    Frame::Leave(Leave { extensions: Vec::new() })
}

/// Returns the generated record with this number.
fn record(number: usize) -> EntityRecord {
    EntityRecord {
        kind: "routes".into(),
        id: (number as u128).to_be_bytes(),
        time: number as u64,
        origin: "generated".into(),
        text: Some(format!("{number:0300}")),
    }
}

/// Returns all records of a transfer, and whether the transfer was completed.
async fn read_transfer(chunks: &mut mpsc::Receiver<Chunk>) -> (Vec<EntityRecord>, bool) {
    let (mut records, mut complete) = (Vec::new(), false);
    while let Some(chunk) = timeout(WAIT_MAX, chunks.recv()).await.expect("no chunk within the time limit") {
        let plain = zstd::bulk::decompress(&chunk.records, chunk.len as usize).unwrap();
        records.extend(Records::decode(&plain).unwrap().records);
        complete = chunk.last;
    }
    (records, complete)
}

/// Returns a request for all records after the one with this number.
fn fetch(after: Option<usize>) -> Fetch {
    let after = after.map(|number| ("routes".to_owned(), (number as u128).to_be_bytes()));
    Fetch { after, extensions: Vec::new() }
}

/// Returns how many frames of a kind were sent and received.
fn kind_counts(stats: &ClusterStats, kind: &str) -> (u64, u64) {
    let (_, sent, _, received, _) = *stats.frames.iter().find(|row| row.0 == kind).unwrap();
    (sent, received)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_of_every_kind_arrive_in_both_directions() {
    let (_relay, mut a, mut b) = start_relayed(Link::delayed(5), 1).await;
    for frame in [heartbeat(1), spans(1, 200_000), gossip(9), leave()] {
        assert!(a.mesh.send("b", &frame) && b.mesh.send("a", &frame));
        assert_eq!(b.frame().await, ("a".to_owned(), frame.clone()));
        assert_eq!(a.frame().await, ("b".to_owned(), frame));
    }
    assert!(a.mesh.rtt("b").unwrap() >= Duration::from_millis(10));
    let stats = a.mesh.stats();
    assert_eq!(kind_counts(&stats, "spans"), (1, 1));
    assert!(stats.bytes_sent > 200_000 && stats.bytes_received > 200_000, "{stats:?}");
    assert!(!a.mesh.send("nobody", &heartbeat(1)));
    assert!(!a.mesh.send("b", &Frame::Fetch(fetch(None))), "`Fetch` frames are only sent by `Mesh::fetch`");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_arrive_in_order_despite_packet_loss() {
    let (_relay, a, mut b) = start_relayed(Link { loss: 0.05, ..Link::delayed(5) }, 7).await;
    for number in 1..=200 {
        assert!(a.mesh.send("b", &spans(number, 1000)));
    }
    for number in 1..=200 {
        assert_eq!(b.frame().await.1, spans(number, 1000));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configuration_transfer_can_be_resumed() {
    let (a, b) = start_connected(&NodeOptions::new("a"), &NodeOptions { records: 5000, ..NodeOptions::new("b") }).await;
    let (records, complete) = read_transfer(&mut a.mesh.fetch("b", fetch(None))).await;
    assert!(complete && records == (0..5000).map(record).collect::<Vec<_>>());
    let (records, complete) = read_transfer(&mut a.mesh.fetch("b", fetch(Some(4989)))).await;
    assert!(complete && records == (4990..5000).map(record).collect::<Vec<_>>());
    let (nothing, complete) = read_transfer(&mut b.mesh.fetch("a", fetch(None))).await;
    assert!(complete && nothing.is_empty(), "the transfer of an empty configuration must complete");
    assert_eq!(read_transfer(&mut a.mesh.fetch("nobody", fetch(None))).await, (Vec::new(), false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_at_most_two_transfers_at_once() {
    let (mut a, _b) =
        start_connected(&NodeOptions::new("a"), &NodeOptions { records: 40_000, ..NodeOptions::new("b") }).await;
    let mut first = a.mesh.fetch("b", fetch(None));
    let mut second = a.mesh.fetch("b", fetch(None));
    // Both transfers have started. They cannot finish while the test does not read their chunks.
    assert!(first.recv().await.is_some() && second.recv().await.is_some());
    assert_eq!(read_transfer(&mut a.mesh.fetch("b", fetch(None))).await, (Vec::new(), false));
    let (_, rejection) = a.frame().await;
    assert!(matches!(&rejection, Frame::Busy(busy) if busy.retry_after_ms > 0), "{rejection:?}");
    drop(first);
    let start = Instant::now();
    while read_transfer(&mut a.mesh.fetch("b", fetch(Some(39_999)))).await != (Vec::new(), true) {
        assert!(in_time(start.elapsed(), WAIT_MAX), "a cancelled transfer must free its slot");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_dial_each_other_at_once_keep_one_connection() {
    for round in 0..10 {
        let (mut a, mut b) = (NodeOptions::new("a").start(), NodeOptions::new("b").start());
        a.mesh.dial(b.address());
        b.mesh.dial(a.address());
        tokio::join!(a.connected("b"), b.connected("a"));
        // The redundant connection stays open for a second. Meanwhile frames must arrive, without an event for its end.
        let start = Instant::now();
        let mut sequence = 0;
        while start.elapsed() < Duration::from_millis(if round == 0 { 1500 } else { 50 }) {
            sequence += 1;
            assert!(a.mesh.send("b", &heartbeat(sequence)) && b.mesh.send("a", &heartbeat(sequence)));
            for node in [&mut a, &mut b] {
                loop {
                    match node.event().await {
                        MeshEvent::Connected(_) => {}
                        MeshEvent::Closed { reason, .. } => panic!("{reason}"),
                        MeshEvent::Frame { frame, .. } => break assert_eq!(frame, heartbeat(sequence)),
                    }
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_frames_are_sent_before_a_mesh_closes() {
    let (a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    assert!(a.mesh.send("b", &spans(1, 500_000)) && a.mesh.send("b", &leave()));
    let (_, mut frames) = tokio::join!(a.mesh.close(), async { [b.frame().await.1, b.frame().await.1] });
    frames.sort_by_key(|frame| matches!(frame, Frame::Leave(_)));
    assert_eq!(frames, [spans(1, 500_000), leave()]);
    assert!(b.closed("a").await.contains("stopping"));
    assert!(!a.mesh.send("b", &heartbeat(1)));
}
