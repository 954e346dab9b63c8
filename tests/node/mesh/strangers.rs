//! Clients of the cluster's UDP port that do not know the secret: what they learn, and what they can make a node send.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quinn::Endpoint;
use rustls::pki_types::CertificateDer;
use tidegate::cluster::transport::auth::identity::{Credentials, certificate_name};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::Frame;

use crate::mesh::hostile::{expect_close, hello};
use crate::mesh::{NodeOptions, SECRET, heartbeat, raw_peer, secret, start_connected, until};

/// A valid public share for the key exchange that proves the cluster secret, made without the secret: the encoded base
/// point of ristretto255.
const ANY_SHARE: [u8; 32] = [
    0xe2, 0xf2, 0xae, 0x0a, 0x6a, 0xbc, 0x4e, 0x71, 0xa8, 0x84, 0xa9, 0x61, 0xc5, 0x00, 0x51, 0x5f, 0x58, 0xe3, 0x0b,
    0x6a, 0xa5, 0x82, 0xdd, 0x8d, 0xb6, 0xa6, 0x59, 0x45, 0xe0, 0x8d, 0x2d, 0x76,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_for_strangers_does_not_depend_on_the_secret() {
    let node = NodeOptions::new("a").start();
    let stranger = raw_peer::dial_unproven(node.address(), "r").await;
    let shown = stranger.connection.peer_identity().unwrap().downcast::<Vec<CertificateDer<'static>>>().unwrap();
    let name = certificate_name(&shown[0]).unwrap();
    assert_eq!((name.cluster, name.node.as_str(), shown.len()), (None, "a", 1));
    let fingerprint = Credentials::load(&secret(SECRET, None), "a").unwrap().cluster_ids.swap_remove(0);
    let found = shown[0].windows(fingerprint.len()).any(|part| part == fingerprint.as_bytes());
    assert!(!found, "a fingerprint of the secret allows offline guessing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_does_not_know_the_secret_is_rejected() {
    let node = NodeOptions::new("a").start();
    let share = |count: u8, share: [u8; 32]| [&[count][..], &share].concat();
    for (sent, close) in [
        // A valid share with a guessed authentication tag.
        ([share(1, ANY_SHARE), vec![7; 64]].concat(), CloseReason::OtherCluster),
        // The identity element as public share: the key would not depend on the secret.
        (share(1, [0; 32]), CloseReason::Malformed),
        (share(0, [0; 32]), CloseReason::Malformed),
        (share(3, ANY_SHARE), CloseReason::Malformed),
        (Frame::Hello(hello("r")).encode(1).unwrap(), CloseReason::Malformed),
    ] {
        let before = node.refused_handshakes(close.name());
        let mut stranger = raw_peer::dial_unproven(node.address(), "r").await;
        stranger.send.write_all(&sent).await.unwrap();
        expect_close(&stranger, close).await;
        until("the rejection is counted", || node.refused_handshakes(close.name()) == before + 1).await;
    }
    assert!(node.mesh.rtt("r").is_none());
}

/// An earlier version derives certificates from the secret, and proves nothing else.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_an_earlier_version_are_accepted_with_the_present_or_the_previous_secret() {
    let rotating = NodeOptions { identity: secret("new", Some(SECRET)), ..NodeOptions::new("a") };
    for options in [NodeOptions::new("a"), rotating] {
        let mut node = options.start();
        let peer = raw_peer::RawPeer::join(node.address(), &secret(SECRET, None), hello("r")).await;
        node.connected("r").await;
        assert!(node.mesh.send("r", &heartbeat(1)) && peer.connection.close_reason().is_none());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_packet_from_an_unproven_address_gets_a_shorter_answer() {
    let node = NodeOptions::new("a").start();
    for _ in 0..5 {
        let first_packet = first_packet().await;
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        socket.send_to(&first_packet, node.address()).unwrap();
        let mut answer = [0; 2048];
        let len = socket.recv(&mut answer).unwrap();
        assert_eq!(answer[0] & 0xf0, 0xf0, "the answer has to be a Retry packet");
        assert!(len < first_packet.len(), "{len}");
        // A node that began a handshake would repeat its packets several times in this time.
        socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        assert!(socket.recv(&mut answer).is_err(), "a second packet");
    }
    let (mut a, mut b) = start_connected(&NodeOptions::new("c"), &NodeOptions::new("d")).await;
    assert!(a.mesh.send("d", &heartbeat(1)) && b.mesh.send("c", &heartbeat(2)));
    assert_eq!((b.frame().await.1, a.frame().await.1), (heartbeat(1), heartbeat(2)));
}

/// Returns the first packet that a QUIC client sends.
async fn first_packet() -> Vec<u8> {
    let target = UdpSocket::bind("127.0.0.1:0").unwrap();
    let endpoint = Endpoint::client(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let connecting = endpoint.connect_with(raw_peer::client_config(None, true), target.local_addr().unwrap(), "x");
    let packet = tokio::task::spawn_blocking(move || {
        let mut packet = vec![0; 2048];
        let len = target.recv(&mut packet).unwrap();
        packet.truncate(len);
        packet
    });
    let packet = packet.await.unwrap();
    drop(connecting);
    packet
}
