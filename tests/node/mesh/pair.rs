//! Two real nodes, and a third cluster member that the test simulates. It has the cluster's secret, and can send any
//! changes.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tidegate_proto::VersionVector;
use tidegate_proto::codec::Decoded;
use tidegate_proto::frame::{EntityChange, Extensions, Frame, Hello, Pull, Span, Spans};

use crate::harness::process::{Node, free_addresses};
use crate::harness::time_limits::WAIT_MAX;
use crate::mesh::hostile::hello;
use crate::mesh::raw_peer::{RawPeer, receive_frame};
use crate::mesh::{SECRET, secret, secret_text, until};

/// Node id of the third member.
const MEMBER: &str = "third";
/// Id of all entities that the third member writes.
pub const ROUTE: &str = "44444444-4444-4444-8444-444444444444";

/// Two nodes that form a cluster, and the address of the first one for other members.
pub struct Pair {
    pub nodes: [Node; 2],
    pub address: SocketAddr,
}

impl Pair {
    /// Starts the nodes with additional settings for the store.
    pub async fn start(store: &[(String, String)]) -> Self {
        let addresses = free_addresses(2);
        let node = |number: usize| {
            let settings = [
                ("node_id", format!("node-{number}")),
                ("nginx_worker_processes", "1".to_owned()),
                ("cluster_listen", addresses[number].to_string()),
                ("cluster_seeds", addresses[0].to_string()),
                ("cluster_secret", secret_text(SECRET)),
            ];
            let settings = settings.map(|(name, value)| (name.to_owned(), value));
            let mut node = Node::new(settings.into_iter().chain(store.iter().cloned()));
            node.start_ready();
            node
        };
        let pair = Self { nodes: [node(0), node(1)], address: addresses[0] };
        until("the nodes do not form a cluster", || (0..2).all(|node| pair.alive(node) == 2)).await;
        pair
    }

    /// Returns how many of the two nodes `node` considers alive.
    pub fn alive(&self, node: usize) -> usize {
        let node = &self.nodes[node];
        let view = node.get(node.status, "/cluster").ok().and_then(|response| response.json()).unwrap_or_default();
        let members = view["nodes"].as_array().cloned().unwrap_or_default();
        members.iter().filter(|member| member["state"] == "alive" && member["node_id"] != MEMBER).count()
    }

    pub fn usernames(&self, node: usize) -> Vec<String> {
        let page = self.nodes[node].read("/consumers?size=1000");
        let name = |consumer: &Value| consumer["username"].as_str().unwrap().to_owned();
        let mut names: Vec<String> = page["data"].as_array().unwrap().iter().map(name).collect();
        names.sort();
        names
    }

    /// Writes the consumer `first`, and joins the cluster as [`MEMBER`], whose tidegate has this version. `store`: kind of
    /// the nodes' store. Also returns the version vector of node 0.
    pub async fn join(&self, version: &str, store: &str) -> (RawPeer, VersionVector) {
        let node = &self.nodes[0];
        node.admin_ok("POST", "/consumers?wait=all&timeout_ms=20000", &json!({ "username": "first" }));
        let hello = Hello { version: version.to_owned(), store: store.to_owned(), ..hello(MEMBER) };
        let mut member = RawPeer::join(self.address, &secret(SECRET, None), hello).await;
        until("the third node is no member", || {
            node.get(node.status, "/cluster").is_ok_and(|response| response.text().contains(MEMBER))
        })
        .await;
        // No push is certain: a node does not push its own transaction if a peer has read it from the database first.
        let vector = VersionVector { epoch: 1, ..VersionVector::default() };
        member.send_frame(&Frame::Pull(Pull { vector, extensions: Extensions::new() })).await;
        let vector = tokio::time::timeout(WAIT_MAX, answered_vector(&mut member)).await.unwrap();
        (member, vector)
    }
}

/// Returns the version vector in the answer to a pull, which has two forms.
async fn answered_vector(member: &mut RawPeer) -> VersionVector {
    let spans = async {
        loop {
            let mut stream = member.connection.accept_uni().await.unwrap();
            let Ok(bytes) = stream.read_to_end(1 << 20).await else { continue };
            if let Ok(Decoded::Frame(Frame::Spans(spans))) = Frame::decode(&bytes) {
                return spans.vector;
            }
        }
    };
    let full_sync = async {
        loop {
            if let Frame::FullSyncRequired(frame) = receive_frame(&mut member.recv).await {
                return frame.vector;
            }
        }
    };
    tokio::select! {
        vector = spans => vector,
        vector = full_sync => vector,
    }
}

/// Sends the transactions of `origin` up to the number `upto` as one span, with a version vector that includes them.
pub async fn send(member: &RawPeer, vector: &VersionVector, origin: &str, upto: u64, changes: Vec<EntityChange>) {
    let mut vector = vector.clone();
    let span = Span { epoch: 1, origin: origin.to_owned(), after: vector.count(origin), upto, changes };
    vector.advance(origin, upto);
    let frame = Frame::Spans(Spans { spans: vec![span], vector, extensions: Extensions::new() });
    let mut stream = member.connection.open_uni().await.unwrap();
    stream.write_all(&frame.encode(1).unwrap()).await.unwrap();
    stream.finish().unwrap();
}

/// Returns a change that creates or replaces the route [`ROUTE`].
pub fn route(time: u64, path: &str) -> EntityChange {
    let doc = json!({
        "id": ROUTE, "protocols": ["http"], "paths": [path], "https_redirect_status_code": 426, "strip_path": true,
        "preserve_host": false, "request_buffering": true, "response_buffering": true, "regex_priority": 0,
        "path_handling": "v0"
    });
    change("routes", time, doc.to_string())
}

/// Returns a change of the entity of `kind` with the id [`ROUTE`].
pub fn change(kind: &str, time: u64, text: String) -> EntityChange {
    let id = *uuid::Uuid::parse_str(ROUTE).unwrap().as_bytes();
    EntityChange { kind: kind.to_owned(), id, time, text: Some(text) }
}
