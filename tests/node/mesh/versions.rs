//! Compatibility with a peer of the next protocol version, which sends frame kinds and extensions that this version
//! does not have.
//!
//! Reading frames of this version with the next one is tested in the crate `tidegate-proto`.

use serde_json::{Value, json};
use tidegate::cluster::transport::MeshEvent;
use tidegate_proto::close::CloseReason;
use tidegate_proto::codec::Decoded;
use tidegate_proto::frame::{Frame, Heartbeat, Hello, VERSION, VersionRange};

use crate::harness::time_limits::WAIT_MAX;
use crate::mesh::hostile::{expect_close, hello};
use crate::mesh::pair::{Pair, ROUTE, change, route, send};
use crate::mesh::raw_peer::{self, RawPeer};
use crate::mesh::{Node, NodeOptions, SECRET, fetch, heartbeat, read_transfer, secret, until};

const NEXT: VersionRange = VersionRange { oldest: 1, newest: VERSION + 1 };
/// A frame of an unknown kind, in the negotiated version.
const UNKNOWN: [u8; 6] = [VERSION, 0x40, 0x9c, 1, 2, 3];

/// Reads the next frame from the control stream. Returns its version and the frame.
async fn read_frame(peer: &mut RawPeer) -> (u8, Frame) {
    let mut len = [0; 4];
    peer.recv.read_exact(&mut len).await.unwrap();
    let mut bytes = vec![0; u32::from_be_bytes(len) as usize];
    peer.recv.read_exact(&mut bytes).await.unwrap();
    match Frame::decode_as(&bytes, NEXT).unwrap() {
        Decoded::Frame(frame) => (bytes[0], frame),
        Decoded::Unknown(kind) => panic!("kind {kind}"),
    }
}

/// Connects a peer of the next version whose Hello has an unknown extension. Returns the peer and the negotiated
/// version.
async fn join(node: &mut Node) -> (RawPeer, u8) {
    let own_hello = Hello { newest: NEXT.newest, extensions: vec![(9, vec![1, 2])], ..hello("next") };
    let mut peer = raw_peer::dial(node.address(), Some((&secret(SECRET, None), "next"))).await.unwrap();
    peer.send_frame(&Frame::Hello(own_hello.clone())).await;
    let (_, Frame::Hello(node_hello)) = read_frame(&mut peer).await else { panic!("no Hello") };
    assert_eq!(node.connected("next").await, own_hello);
    let version = own_hello.negotiate(&node_hello).unwrap();
    (peer, version)
}

fn heartbeat_with_extension() -> Frame {
    let Frame::Heartbeat(plain) = heartbeat(7) else { unreachable!() };
    Frame::Heartbeat(Heartbeat { extensions: vec![(60_000, b"new".to_vec())], ..plain })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_and_a_peer_of_the_next_version_work_together() {
    let mut node = NodeOptions::new("a").start();
    let (mut peer, version) = join(&mut node).await;
    assert_eq!(version, VERSION);

    assert!(node.mesh.send("next", &heartbeat(1)));
    assert_eq!(read_frame(&mut peer).await, (version, heartbeat(1)));

    peer.send_bytes(&UNKNOWN).await;
    let mut stream = peer.connection.open_uni().await.unwrap();
    stream.write_all(&UNKNOWN).await.unwrap();
    stream.finish().unwrap();
    peer.send_bytes(&heartbeat_with_extension().encode(version).unwrap()).await;
    match node.event().await {
        MeshEvent::Frame { frame, .. } => {
            assert_eq!(frame, heartbeat_with_extension(), "unknown frames must be ignored")
        }
        other => panic!("{other:?}"),
    }
    assert!(node.mesh.send("next", &heartbeat(2)));
    assert_eq!(read_frame(&mut peer).await, (version, heartbeat(2)));
    assert_eq!(node.mesh.stats().protocol_violations, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frame_in_another_version_than_negotiated_closes_the_connection() {
    let mut node = NodeOptions::new("a").start();
    let (mut peer, _) = join(&mut node).await;
    let mut bytes = heartbeat(1).encode(1).unwrap();
    bytes[0] = NEXT.newest;
    peer.send_bytes(&bytes).await;
    expect_close(&peer, CloseReason::Malformed).await;
    assert_eq!(node.protocol_violations("version"), 1);
}

/// Two nodes and a member of a newer version, which writes an entity of a kind that the nodes do not have.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_keep_entities_of_kinds_that_only_a_newer_version_has() {
    let mut pair = Pair::start(&[]).await;
    let (newer, vector) = pair.join("99.0.0", "embedded").await;
    let text = json!({ "id": ROUTE, "new": [1, { "a": null }], "tags": ["x"] }).to_string();
    let changes = vec![change("novelties", 1 << 16, text.clone()), route(1 << 16, "/new")];
    send(&newer, &vector, "newer.1", 1, changes).await;
    let is_served = |pair: &Pair, node: usize| {
        let node = &pair.nodes[node];
        // The route has no service.
        node.get(node.proxy, "/new").is_ok_and(|response| response.status == 503)
    };
    until("the nodes do not serve the new route", || (0..2).all(|node| is_served(&pair, node))).await;
    for node in &pair.nodes {
        node.wait_for_log("unknown kind of entity");
    }

    // Only the nodes of the old version are left, and both restart.
    drop(newer);
    pair.nodes.iter_mut().for_each(|node| _ = node.stop(WAIT_MAX));
    for node in &mut pair.nodes {
        node.start_ready();
    }
    let mut reader = NodeOptions::new("reader").start();
    reader.mesh.dial(pair.address);
    reader.connected("node-0").await;
    let (records, is_complete) = read_transfer(&mut reader.mesh.fetch("node-0", fetch(None))).await;
    let kept = records.iter().find(|record| record.kind == "novelties").and_then(|record| record.text.as_ref());
    assert_eq!((kept, is_complete), (Some(&text), true));
    for node in 0..2 {
        assert!(is_served(&pair, node));
        pair.nodes[node].admin_ok("POST", "/consumers", &json!({ "username": format!("later-{node}") }));
    }
    until("the nodes do not replicate", || (0..2).all(|node| pair.usernames(node).len() == 3)).await;
    assert_eq!(pair.nodes[0].admin("GET", "/novelties", &Value::Null).unwrap().status, 404);
}
