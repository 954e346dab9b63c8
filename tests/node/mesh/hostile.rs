//! Peers without a valid certificate, peers that send invalid frames, and peers that do not read.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quinn::ConnectionError;
use tidegate::cluster::transport::MeshEvent;
use tidegate::cluster::transport::auth::identity::Credentials;
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{FRAME_LEN_MAX, Frame, Hello, Pull, Query, VERSION};

use crate::harness::process::free_addresses;
use crate::harness::relay::Relay;
use crate::harness::time_limits::{WAIT_MAX, in_time};
use crate::mesh::raw_peer::{self, RawPeer};
use crate::mesh::{
    Node, NodeOptions, SECRET, connect, fetch, gossip, heartbeat, secret, spans, start_connected, until,
};

/// Returns the Hello frame of a valid peer `id` of an earlier version, whose certificate is derived from the secret.
pub fn hello(id: &str) -> Hello {
    Hello {
        cluster_id: Credentials::load(&secret(SECRET, None), id).unwrap().cluster_ids.swap_remove(0),
        node_id: id.into(),
        region: "ams".into(),
        incarnation: 1,
        address: "127.0.0.1:9".into(),
        version: "1".into(),
        oldest: 1,
        newest: 1,
        store: "embedded".into(),
        extensions: Vec::new(),
    }
}

async fn join(node: &mut Node, id: &str) -> RawPeer {
    let raw_peer = RawPeer::join(node.address(), &secret(SECRET, None), hello(id)).await;
    node.connected(id).await;
    raw_peer
}

/// Checks that two connected nodes still receive each other's frames.
async fn assert_frames_pass(a: &mut Node, b: &mut Node) {
    assert!(a.mesh.send("b", &heartbeat(77)) && b.mesh.send("a", &heartbeat(77)));
    for (node, peer) in [(a, "b"), (b, "a")] {
        match node.event().await {
            MeshEvent::Frame { peer: from, frame } => assert_eq!((from.as_str(), frame), (peer, heartbeat(77))),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_secret_is_rejected_and_counted_on_both_sides() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    let other_node = NodeOptions { identity: secret("another", None), ..NodeOptions::new("other") }.start();
    other_node.mesh.dial(a.address());
    for node in [&other_node, &a] {
        until("both nodes count the rejection", || node.refused_handshakes("other_cluster") == 1).await;
    }
    // A client that accepts every server certificate, with a certificate of another cluster.
    let shown = secret("another", None);
    expect_refusal(raw_peer::dial(a.address(), Some((&shown, "b"))).await).await;
    until("the certificate of another cluster is rejected", || a.refused_handshakes("unknown_authority") == 1).await;
    assert_frames_pass(&mut a, &mut b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_a_certificate_is_rejected() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    expect_refusal(raw_peer::dial(a.address(), None).await).await;
    until("the handshake without a certificate is counted", || a.refused_handshakes("no_certificate") == 1).await;
    assert_frames_pass(&mut a, &mut b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsuitable_hello_is_rejected_with_a_reason() {
    let a = NodeOptions::new("a").start();
    for (hello, close) in [
        (Hello { node_id: "other".into(), ..hello("r") }, CloseReason::Identity),
        (Hello { cluster_id: "0123456789abcdef".into(), ..hello("r") }, CloseReason::OtherCluster),
        (Hello { store: "postgres".into(), ..hello("r") }, CloseReason::OtherStore),
        (Hello { oldest: 200, newest: 201, ..hello("r") }, CloseReason::NoCommonVersion),
    ] {
        let identity = secret(SECRET, None);
        let mut raw_peer = raw_peer::dial(a.address(), Some((&identity, "r"))).await.unwrap();
        raw_peer.send_frame(&Frame::Hello(hello)).await;
        expect_close(&raw_peer, close).await;
        assert_eq!(a.refused_handshakes(close.name()), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_frame_instead_of_a_hello_is_rejected() {
    let a = NodeOptions::new("a").start();
    let identity = secret(SECRET, None);
    let mut early = raw_peer::dial(a.address(), Some((&identity, "r"))).await.unwrap();
    early.send_frame(&heartbeat(1)).await;
    expect_close(&early, CloseReason::Unexpected).await;
    let mut long = raw_peer::dial(a.address(), Some((&identity, "r"))).await.unwrap();
    long.send.write_all(&[0xff; 4]).await.unwrap();
    expect_close(&long, CloseReason::Malformed).await;
    let silent = raw_peer::dial(a.address(), Some((&identity, "r"))).await.unwrap();
    expect_close(&silent, CloseReason::TooSlow).await;
}

/// Checks that the node has refused the TLS handshake. With TLS 1.3, the client may complete its own part of the
/// handshake before it receives the refusal.
async fn expect_refusal(dialled: Result<RawPeer, ConnectionError>) {
    let error = match dialled {
        Ok(raw_peer) => raw_peer.closed().await,
        Err(error) => error,
    };
    assert!(matches!(error, ConnectionError::ConnectionClosed(_)), "{error}");
}

pub async fn expect_close(raw_peer: &RawPeer, close: CloseReason) {
    match raw_peer.closed().await {
        ConnectionError::ApplicationClosed(closed) => {
            assert_eq!(CloseReason::from_code(closed.error_code.into_inner()), close)
        }
        other => panic!("{other} instead of {close:?}"),
    }
}

/// Bytes that a connected peer sends, by type of stream.
enum InvalidFrame {
    Control(Vec<u8>),
    Unidirectional(Vec<u8>),
    Bidirectional(Vec<u8>),
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_frames_close_the_connection_with_a_reason() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    let whole = |frame: &Frame| frame.encode(1).unwrap();
    let cut = |frame: &Frame| whole(frame)[..whole(frame).len() - 1].to_vec();
    let longer = |frame: &Frame| [whole(frame), vec![0]].concat();
    let framed = |bytes: Vec<u8>| [&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat();
    let pull = Frame::Pull(Pull { vector: tidegate_proto::VersionVector::default(), extensions: Vec::new() });
    for (invalid, reason, close) in [
        (InvalidFrame::Control(cut(&heartbeat(1))), "codec", CloseReason::Malformed),
        (InvalidFrame::Control(longer(&heartbeat(1))), "trailing", CloseReason::Malformed),
        (InvalidFrame::Control(Vec::new()), "short", CloseReason::Malformed),
        (InvalidFrame::Control(whole(&gossip(1))), "unexpected", CloseReason::Unexpected),
        (InvalidFrame::Control(whole(&Frame::Hello(hello("r")))), "unexpected", CloseReason::Unexpected),
        (InvalidFrame::Unidirectional(cut(&spans(1, 10))), "codec", CloseReason::Malformed),
        (InvalidFrame::Unidirectional(vec![1; FRAME_LEN_MAX + 1]), "too_long", CloseReason::Malformed),
        (InvalidFrame::Unidirectional(whole(&pull)), "unexpected", CloseReason::Unexpected),
        (InvalidFrame::Bidirectional(framed(whole(&heartbeat(1)))), "unexpected", CloseReason::Unexpected),
        (InvalidFrame::Bidirectional(vec![0xff; 8]), "too_long", CloseReason::Malformed),
    ] {
        let before = a.protocol_violations(reason);
        let mut raw_peer = join(&mut a, "r").await;
        match invalid {
            InvalidFrame::Control(bytes) => raw_peer.send_bytes(&bytes).await,
            InvalidFrame::Unidirectional(bytes) => {
                let mut stream = raw_peer.connection.open_uni().await.unwrap();
                // The node may close the connection before all bytes are sent.
                let _ = stream.write_all(&bytes).await;
            }
            InvalidFrame::Bidirectional(bytes) => {
                let (mut stream, _answer) = raw_peer.connection.open_bi().await.unwrap();
                stream.write_all(&bytes).await.unwrap();
                let _ = stream.finish();
                expect_close(&raw_peer, close).await;
            }
        }
        expect_close(&raw_peer, close).await;
        assert!(!a.closed("r").await.is_empty());
        assert_eq!(a.protocol_violations(reason), before + 1, "{reason}");
    }
    assert_frames_pass(&mut a, &mut b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_peer_is_counted_and_can_reconnect() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    a.mesh.disconnect("b", "test reason");
    assert_eq!(a.closed("b").await, "test reason");
    assert!(b.closed("a").await.contains("misbehaved"));
    assert_eq!(a.protocol_violations("test reason"), 1);
    connect(&mut b, &mut a).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_does_not_read_uses_bounded_memory_and_delays_no_other() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    // The peer acknowledges packets, but never reads from its streams.
    let raw_peer = join(&mut a, "r").await;
    let frame = spans(1, 100_000);
    let accepted = (0..200).filter(|_| a.mesh.send("r", &frame)).count();
    assert!(accepted <= 11, "at most 1 MB may be queued, but {accepted} frames of 100 kB were accepted");
    // Lets the writer move frames from the queue into QUIC's send window.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let accepted = (0..200).filter(|_| a.mesh.send("r", &frame)).count();
    assert!(accepted <= 11, "{accepted} frames of 100 kB were accepted");
    assert_frames_pass(&mut a, &mut b).await;
    // Heartbeats are never dropped, so the node closes the connection when the queue is full.
    let full = (0..200_000).find(|number| !a.mesh.send("r", &heartbeat(*number)));
    assert!(full.is_some());
    expect_close(&raw_peer, CloseReason::TooSlow).await;
    assert_eq!((a.closed("r").await.as_str(), a.protocol_violations("backlog")), ("backlog", 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_is_cancelled_within_its_query_resets_the_stream() {
    let mut a = NodeOptions::new("a").start();
    let raw_peer = RawPeer::join(a.address(), &secret(SECRET, None), Hello { newest: VERSION, ..hello("r") }).await;
    a.connected("r").await;
    // The peer reads nothing, so a query that exceeds its receive window cannot be sent completely.
    let query = Query { topic: "large".into(), arguments: vec![1; 200_000], extensions: Vec::new() };
    let call = a.mesh.query_peer("r", query).unwrap();
    let (_send, mut recv) = raw_peer.connection.accept_bi().await.unwrap();

    drop(call);
    let reset = tokio::time::timeout(WAIT_MAX, recv.received_reset()).await;
    assert!(matches!(reset, Ok(Ok(Some(_)))), "a peer closes the connection after an incomplete frame: {reset:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_that_is_not_read_frees_its_slot() {
    let mut a = NodeOptions { records: 40_000, ..NodeOptions::new("a") }.start();
    let raw_peer = join(&mut a, "r").await;
    let request = Frame::Fetch(fetch(None)).encode(1).unwrap();
    let mut streams = Vec::new();
    for _ in 0..2 {
        let (mut send, recv) = raw_peer.connection.open_bi().await.unwrap();
        let len = (request.len() as u32).to_be_bytes();
        send.write_all(&[&len[..], &request].concat()).await.unwrap();
        streams.push((send, recv));
    }
    let mut b = NodeOptions::new("b").start();
    connect(&mut b, &mut a).await;
    let start = std::time::Instant::now();
    loop {
        let (_, complete) = crate::mesh::read_transfer(&mut b.mesh.fetch("a", fetch(Some(39_990)))).await;
        let over = start.elapsed();
        if complete && over > Duration::from_secs(5) {
            return;
        }
        assert!(in_time(over, WAIT_MAX), "transfers that are not read keep their slots");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replayed_packets_are_ignored() {
    let addresses = free_addresses(2);
    let relay = Relay::new(&addresses, 1);
    relay.record(0, 1);
    let plan = |id: &str, at: usize| NodeOptions::behind_relay(id, &relay, &addresses, at);
    let (mut a, mut b) = start_connected(&plan("a", 0), &plan("b", 1)).await;
    assert!(a.mesh.send("b", &spans(1, 50_000)));
    assert_eq!(b.frame().await.1, spans(1, 50_000));
    for _ in 0..3 {
        assert!(relay.replay(0, 1) > 30);
    }
    assert_frames_pass(&mut a, &mut b).await;
    a.mesh.close().await;
    drop(a);
    b.closed("a").await;
    // The replayed first packet starts a handshake that never completes.
    until("the replayed handshake is counted", || {
        assert!(relay.replay(0, 1) > 30);
        b.mesh.stats().refused_handshakes.iter().any(|row| row.1 > 0)
    })
    .await;
    assert!(b.events.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn meaningless_datagrams_do_not_disturb_connections() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    let target: SocketAddr = a.address();
    let flood = tokio::task::spawn_blocking(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut random = 1u64;
        for number in 0..100_000usize {
            let mut packet = [0u8; 1250];
            for chunk in packet.chunks_mut(8) {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                chunk.copy_from_slice(&random.to_le_bytes()[..chunk.len()]);
            }
            if number % 3 == 0 {
                // The header of a QUIC Initial packet: version 1 and plausible lengths.
                packet[..6].copy_from_slice(&[0xc0, 0, 0, 0, 1, 8]);
                packet[14] = 8;
            }
            let _ = socket.send_to(&packet[..if number % 3 == 0 { 1250 } else { 1 + number % 1250 }], target);
        }
    });
    let mut rounds = 0;
    while !flood.is_finished() || rounds == 0 {
        assert_frames_pass(&mut a, &mut b).await;
        rounds += 1;
    }
    flood.await.unwrap();
    assert_frames_pass(&mut a, &mut b).await;
    let mut c = NodeOptions::new("c").start();
    connect(&mut c, &mut a).await;
}
