//! Frames with rate-limit counts between nodes: datagrams, streams, and peers that do not read.

use std::time::Instant;

use bytes::Bytes;
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Counts, CountsPull, Frame, Hello, RightsGrant, RightsRequest, Slot, SlotGroup, VERSION};

use crate::harness::relay::Link;
use crate::harness::time_limits::WAIT_MAX;
use crate::mesh::hostile::{expect_close, hello};
use crate::mesh::raw_peer::RawPeer;
use crate::mesh::{
    Node, NodeOptions, SECRET, connect, gossip, heartbeat, kind_counts, secret, spans, start_connected, start_relayed,
};

/// Returns `slots` slots of one minute, all with the same count.
fn counts(slots: u64, count: u64) -> Counts {
    let slot = |key: u64| Slot { key, count, demand: 7, stopped: false };
    let group =
        SlotGroup { source: None, period: 1, window: 29_400_008, limit: 600, slots: (0..slots).map(slot).collect() };
    Counts { time_ms: 1_764_000_000_500, complete_periods: 0, groups: vec![group] }
}

/// Marks the counts as all that the sender has of period 1.
fn complete(counts: Counts) -> Counts {
    Counts { complete_periods: 0b10, ..counts }
}

/// Returns the next frame with counts.
async fn next_counts(node: &mut Node) -> Counts {
    match node.limits_frame().await.1 {
        Frame::Counts(counts) => counts,
        other => panic!("{other:?}"),
    }
}

/// Returns a list with one peer.
fn only(peer: &str) -> [String; 1] {
    [peer.to_owned()]
}

/// Connects a peer that never reads. `newest`: the newest protocol version that it supports; `datagrams`: whether it
/// accepts datagrams.
async fn join(node: &mut Node, newest: u8, datagrams: bool) -> RawPeer {
    let hello = Hello { newest, ..hello("raw") };
    let raw_peer = RawPeer::join_with(node.address(), &secret(SECRET, None), hello, datagrams).await;
    node.connected("raw").await;
    raw_peer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urgent_counts_are_sent_as_datagrams_that_fit_the_path() {
    let (a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    assert_eq!(a.mesh.send_counts(&only("b"), &complete(counts(3, 9)), true), [""; 0]);
    assert_eq!(next_counts(&mut b).await, complete(counts(3, 9)));
    // Counts that need several datagrams must not be marked complete, because each datagram can be lost.
    assert_eq!(a.mesh.send_counts(&only("b"), &complete(counts(300, 9)), true), [""; 0]);
    let mut slots = 0;
    while slots < 300 {
        let part = next_counts(&mut b).await;
        assert!(part.complete_periods == 0 && part.len() < 130, "{} slots in one datagram", part.len());
        slots += part.len();
    }
    let (sent, received) = (kind_counts(&a.mesh.stats(), "counts").0, kind_counts(&b.mesh.stats(), "counts").1);
    assert!(sent == received && (4..=6).contains(&sent), "{sent} sent, {received} received");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_arrive_complete_and_in_order_beside_a_large_configuration() {
    let (_relay, a, mut b) = start_relayed(Link { loss: 0.03, ..Link::delayed(20) }, 11).await;
    assert!(a.mesh.send("b", &spans(1, 900_000)) && a.mesh.send("b", &gossip(1)));
    for count in 1..=50 {
        assert_eq!(a.mesh.send_counts(&only("b"), &complete(counts(40, count)), false), [""; 0]);
    }
    for count in 1..=50 {
        assert_eq!(next_counts(&mut b).await, complete(counts(40, count)));
    }
    // Counts that need several frames are marked complete in the last frame.
    assert_eq!(a.mesh.send_counts(&only("b"), &complete(counts(12_000, 1)), false), [""; 0]);
    let mut parts = vec![next_counts(&mut b).await];
    while parts.last().is_some_and(|part| part.complete_periods == 0) {
        parts.push(next_counts(&mut b).await);
    }
    assert_eq!(parts.iter().map(Counts::len).sum::<usize>(), 12_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_and_pulls_are_sent_in_both_directions() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    for frame in [
        Frame::CountsPull(CountsPull::default()),
        Frame::RightsRequest(RightsRequest { key: 1, wanted_total: 5, ..RightsRequest::default() }),
        Frame::RightsGrant(RightsGrant { key: 1, total: 5, ..RightsGrant::default() }),
    ] {
        assert!(a.mesh.send("b", &frame) && b.mesh.send("a", &frame));
        assert_eq!(b.limits_frame().await, ("a".to_owned(), frame.clone()));
        assert_eq!(a.limits_frame().await, ("b".to_owned(), frame));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urgent_counts_are_sent_as_streams_to_a_peer_without_datagrams() {
    let mut a = NodeOptions::new("a").start();
    let raw_peer = join(&mut a, VERSION, false).await;
    assert_eq!(a.mesh.send_counts(&only("raw"), &counts(2, 4), true), [""; 0]);
    let mut stream = raw_peer.connection.accept_uni().await.unwrap();
    let bytes = stream.read_to_end(1 << 16).await.unwrap();
    assert_eq!(bytes, Frame::Counts(counts(2, 4)).encode(VERSION).unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_of_the_previous_version_receives_no_counts() {
    let mut a = NodeOptions::new("a").start();
    let _old = join(&mut a, 1, true).await;
    assert_eq!(a.mesh.send_counts(&only("raw"), &counts(2, 4), true), [""; 0]);
    assert_eq!(a.mesh.send_counts(&only("raw"), &counts(2, 4), false), [""; 0]);
    assert!(!a.mesh.send("raw", &Frame::CountsPull(CountsPull::default())));
    assert_eq!(kind_counts(&a.mesh.stats(), "counts").0, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_does_not_read_delays_no_other_peer() {
    let (mut a, mut b) = start_connected(&NodeOptions::new("a"), &NodeOptions::new("b")).await;
    let _raw_peer = join(&mut a, VERSION, true).await;
    let both = ["raw".to_owned(), "b".to_owned()];
    let batch = counts(4_000, 5);
    let batch_len = Frame::Counts(batch.clone()).encode(VERSION).unwrap().len();
    let mut accepted = 0;
    for round in 0..200 {
        let refused = a.mesh.send_counts(&both, &batch, round % 2 == 1);
        assert!(!refused.contains(&"b".to_owned()), "round {round}");
        accepted += usize::from(refused.is_empty() && round % 2 == 0);
        if round % 2 == 0 {
            while next_counts(&mut b).await != batch {}
        }
    }
    let buffered = accepted * batch_len;
    assert!(buffered <= (1 << 20) + (2 << 20), "at most 1 MiB in the queue and 2 MiB in QUIC's send window");
    assert!(a.mesh.send("b", &heartbeat(1)) && a.mesh.send("raw", &heartbeat(1)), "the peer must stay connected");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_datagram_closes_the_connection() {
    let mut a = NodeOptions::new("a").start();
    let mut b = NodeOptions::new("b").start();
    connect(&mut a, &mut b).await;
    let valid = Frame::Counts(counts(2, 4)).encode(VERSION).unwrap();
    let heartbeat = heartbeat(1).encode(VERSION).unwrap();
    for (bytes, close, reason) in [
        (valid[..valid.len() - 1].to_vec(), CloseReason::Malformed, "codec"),
        (vec![9; 40], CloseReason::Malformed, "version"),
        (vec![], CloseReason::Malformed, "short"),
        (heartbeat, CloseReason::Unexpected, "unexpected"),
    ] {
        let raw_peer = join(&mut a, VERSION, true).await;
        let before = a.protocol_violations(reason);
        raw_peer.connection.send_datagram(Bytes::from(valid.clone())).unwrap();
        assert_eq!(next_counts(&mut a).await, counts(2, 4));
        raw_peer.connection.send_datagram(Bytes::from(bytes)).unwrap();
        expect_close(&raw_peer, close).await;
        assert_eq!(a.protocol_violations(reason), before + 1);
        a.closed("raw").await;
    }
    // Frames of a kind from a later protocol version are ignored.
    let raw_peer = join(&mut a, VERSION, true).await;
    raw_peer.connection.send_datagram(Bytes::from(vec![VERSION, 0x40, 0x9c, 1])).unwrap();
    raw_peer.connection.send_datagram(Bytes::from(valid)).unwrap();
    assert_eq!(next_counts(&mut a).await, counts(2, 4));
    assert_eq!(b.mesh.send_counts(&only("a"), &counts(1, 1), true), [""; 0]);
    assert_eq!(next_counts(&mut a).await, counts(1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_datagrams_uses_bounded_memory() {
    let mut a = NodeOptions::new("a").start();
    let raw_peer = join(&mut a, VERSION, true).await;
    let bytes = Bytes::from(Frame::Counts(counts(80, 4)).encode(VERSION).unwrap());
    // The test does not read events, so datagrams beyond the channel's capacity are dropped. The connection must stay
    // open.
    for _ in 0..20_000 {
        raw_peer.connection.send_datagram(bytes.clone()).unwrap();
        tokio::task::yield_now().await;
    }
    let last = Frame::Counts(counts(1, 99)).encode(VERSION).unwrap();
    raw_peer.connection.send_datagram(Bytes::from(last)).unwrap();
    let start = Instant::now();
    while next_counts(&mut a).await != counts(1, 99) {
        assert!(start.elapsed() < WAIT_MAX);
    }
    let (_, received) = kind_counts(&a.mesh.stats(), "counts");
    println!("20,000 datagrams sent, {received} read");
}
