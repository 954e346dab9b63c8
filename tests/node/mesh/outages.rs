//! Changes of the network and of certificates: restarts, cuts, changed addresses, small MTUs, rotated secrets and
//! authorities.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};
use tidegate::cluster::transport::Identity;
use tidegate::cluster::transport::MeshEvent;

use crate::harness::process::free_addresses;
use crate::harness::relay::{Link, Relay};
use crate::harness::time_limits::{WAIT_MAX, in_time};
use crate::mesh::{
    Node, NodeOptions, connect, heartbeat, heartbeat_with_echo_age, secret, spans, start_connected, start_relayed,
    until,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_can_be_rotated_one_node_at_a_time() {
    let of = |id: &str, main: &str, previous: Option<&str>| NodeOptions {
        identity: secret(main, previous),
        ..NodeOptions::new(id)
    };
    for (first, second) in [
        (("old", None), ("new", Some("old"))),
        (("old", Some("new")), ("new", Some("old"))),
        (("new", Some("old")), ("new", None)),
    ] {
        for (dialer, dialled) in [(first, second), (second, first)] {
            let (mut a, mut b) = start_connected(&of("a", dialer.0, dialer.1), &of("b", dialled.0, dialled.1)).await;
            assert!(a.mesh.send("b", &heartbeat(1)) && b.mesh.send("a", &heartbeat(2)));
            assert_eq!((b.frame().await.1, a.frame().await.1), (heartbeat(1), heartbeat(2)));
        }
    }
    let (a, b) = (of("a", "old", None).start(), of("b", "new", None).start());
    a.mesh.dial(b.address());
    until("after the rotation the old secret is rejected", || a.refused_handshakes("other_cluster") == 1).await;
}

/// The round trip is a few milliseconds. The restart is detected when the next packet reaches the new process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_peer_is_detected_at_the_first_packet() {
    let addresses = free_addresses(2);
    let relay = Relay::new(&addresses, 1);
    relay.set_all(Link::delayed(5));
    let plan = |id: &str, at: usize| NodeOptions::behind_relay(id, &relay, &addresses, at);
    let (mut a, b) = start_connected(&plan("a", 0), &plan("b", 1)).await;
    // Simulates a killed process: `a` receives no close frame, and the next process does not have the connection.
    relay.cut(0, 1);
    b.mesh.close().await;
    drop(b);
    let _b = NodeOptions { incarnation: 2, ..plan("b", 1) }.start();
    relay.heal();
    a.mesh.send("b", &heartbeat(1));
    let reason = a.closed("b").await;
    assert!(reason.contains("process"), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_incarnation_replaces_the_earlier_one() {
    let addresses = free_addresses(2);
    let relay = Relay::new(&addresses, 1);
    let plan = |id: &str, at: usize| NodeOptions::behind_relay(id, &relay, &addresses, at);
    let (a, mut b) = start_connected(&plan("a", 0), &plan("b", 1)).await;
    relay.cut(0, 1);
    a.mesh.close().await;
    drop(a);
    let mut a = NodeOptions { incarnation: 2, ..plan("a", 0) }.start();
    relay.heal();
    a.mesh.dial(b.address());
    assert_eq!(b.connected("a").await.incarnation, 2);
    a.connected("b").await;
    assert!(b.mesh.send("a", &heartbeat(9)));
    assert_eq!(a.frame().await.1, heartbeat(9));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_swapped_addresses_are_identified_correctly() {
    let addresses = free_addresses(3);
    let relay = Relay::new(&addresses, 1);
    let plan = |id: &str, at: usize| NodeOptions::behind_relay(id, &relay, &addresses, at);
    let mut a = plan("a", 0).start();
    let (mut b, mut c) = (plan("b", 1).start(), plan("c", 2).start());
    connect(&mut a, &mut b).await;
    connect(&mut a, &mut c).await;
    b.mesh.close().await;
    c.mesh.close().await;
    drop((b, c));
    a.closed("b").await;
    // Each node restarts on the other's address, and `a` dials the previous addresses.
    let later = |plan: NodeOptions| NodeOptions { incarnation: 2, ..plan };
    let (mut b, mut c) = (later(plan("b", 2)).start(), later(plan("c", 1)).start());
    until("both nodes are connected again", || {
        a.mesh.dial(relay.address(1));
        a.mesh.dial(relay.address(2));
        a.mesh.send("b", &heartbeat(1)) && a.mesh.send("c", &heartbeat(2))
    })
    .await;
    assert!(b.mesh.send("a", &heartbeat(11)) && c.mesh.send("a", &heartbeat(12)));
    for _ in 0..2 {
        let (peer, frame) = a.frame().await;
        assert_eq!(frame, if peer == "b" { heartbeat(11) } else { heartbeat(12) });
    }
    // Each frame reached the node that it was addressed to.
    assert_eq!(next_heartbeat(&mut b).await, heartbeat(1));
    assert_eq!(next_heartbeat(&mut c).await, heartbeat(2));
}

async fn next_heartbeat(node: &mut Node) -> tidegate_proto::frame::Frame {
    node.frame().await.1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_mtu_of_1280_bytes_is_enough() {
    // The IPv6 minimum MTU of 1,280 bytes, less the IPv6 and UDP headers. Longer packets are dropped silently.
    let (_relay, a, mut b) = start_relayed(Link { len_max: 1280 - 48, ..Link::delayed(2) }, 1).await;
    for number in 1..=5 {
        assert!(a.mesh.send("b", &spans(number, 150_000)));
    }
    for number in 1..=5 {
        assert_eq!(b.frame().await.1, spans(number, 150_000));
    }
}

/// The MTU decreases after the connection has measured a larger one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_survives_a_decreasing_mtu() {
    let (relay, a, mut b) = start_relayed(Link::delayed(2), 1).await;
    assert!(a.mesh.send("b", &spans(1, 300_000)));
    assert_eq!(b.frame().await.1, spans(1, 300_000));
    relay.set_all(Link { len_max: 1232, ..Link::delayed(2) });
    assert!(a.mesh.send("b", &spans(2, 300_000)));
    assert_eq!(b.frame().await.1, spans(2, 300_000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_in_one_direction_is_detected_on_both_sides() {
    let (relay, mut a, mut b) = start_relayed(Link::default(), 1).await;
    relay.cut_one_way(1, 0);
    let (start, mut ends) = (Instant::now(), [None, None]);
    // Both nodes send a heartbeat every 100 ms with the age of the last one received, as the cluster driver does.
    while ends.iter().any(Option::is_none) {
        let age = u32::try_from(start.elapsed().as_millis()).unwrap();
        a.mesh.send("b", &heartbeat_with_echo_age(1, age));
        b.mesh.send("a", &heartbeat_with_echo_age(1, 0));
        for (end, node) in ends.iter_mut().zip([&mut a, &mut b]) {
            while let Ok(event) = node.events.try_recv() {
                if let MeshEvent::Closed { reason, .. } = event {
                    *end = Some(reason);
                }
            }
        }
        assert!(in_time(start.elapsed(), WAIT_MAX), "{ends:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let [_, reason] = ends.map(Option::unwrap);
    assert_ne!(reason, "idle timeout", "the node that still receives must not wait until its peer stops sending");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_connects_after_a_cut_heals() {
    let addresses = free_addresses(2);
    let relay = Relay::new(&addresses, 1);
    relay.set_all(Link::delayed(20));
    let plan = |id: &str, at: usize| NodeOptions::behind_relay(id, &relay, &addresses, at);
    let (mut a, b) = (plan("a", 0).start(), plan("b", 1).start());
    relay.cut(0, 1);
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(4) {
        a.mesh.dial(b.address());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(a.mesh.rtt("b"), None);
    relay.heal();
    let dialling = async {
        loop {
            a.mesh.clone().dial(b.address());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let mesh = a.mesh.clone();
    let up = until("a connection", || mesh.rtt("b").is_some());
    tokio::select! {
        () = up => {}
        () = dialling => {}
    }
    a.connected("b").await;
}

/// A certificate authority that issues node certificates.
struct CertificateAuthority(CertifiedIssuer<'static, KeyPair>);

impl CertificateAuthority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Writes key, certificate and trusted authorities of a node to `folder`.
    fn write(&self, folder: &Path, node_id: &str, trusted: &[&CertificateAuthority]) {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new([node_id.to_owned()]).unwrap().signed_by(&key, &self.0).unwrap();
        let authorities: String = trusted.iter().map(|authority| authority.0.pem()).collect();
        fs::write(folder.join("ca.pem"), authorities).unwrap();
        fs::write(folder.join("key.pem"), key.serialize_pem()).unwrap();
        fs::write(folder.join("cert.pem"), certificate.pem()).unwrap();
    }
}

fn options_with_files(id: &str, folder: &Path) -> NodeOptions {
    let path = |name: &str| folder.join(name);
    let identity = Identity::Files { cert: path("cert.pem"), key: path("key.pem"), authority: path("ca.pem") };
    NodeOptions { identity, ..NodeOptions::new(id) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_certificate_files_are_reloaded() {
    let (old, new) = (CertificateAuthority::new("old"), CertificateAuthority::new("new"));
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [at_a, at_b, at_c] = [folders[0].path(), folders[1].path(), folders[2].path()];
    old.write(at_a, "a", &[&old]);
    old.write(at_b, "b", &[&old]);
    new.write(at_c, "c", &[&new, &old]);
    let (mut a, _b) = start_connected(&options_with_files("a", at_a), &options_with_files("b", at_b)).await;
    let mut c = options_with_files("c", at_c).start();
    c.mesh.dial(a.address());
    until("the new authority is not trusted yet", || a.refused_handshakes("unknown_authority") == 1).await;
    new.write(at_a, "a", &[&new, &old]);
    until("the new files are used", || {
        c.mesh.dial(a.address());
        c.mesh.rtt("a").is_some()
    })
    .await;
    tokio::join!(a.connected("c"), c.connected("a"));
    assert!(a.mesh.rtt("b").is_some(), "existing connections must stay open");
}

#[tokio::test]
async fn a_certificate_for_another_node_id_is_rejected() {
    let authority = CertificateAuthority::new("any");
    let folder = tempfile::tempdir().unwrap();
    authority.write(folder.path(), "somebody", &[&authority]);
    let Identity::Files { .. } = options_with_files("a", folder.path()).identity else { unreachable!() };
    let error = tidegate::cluster::transport::auth::identity::Credentials::load(
        &options_with_files("a", folder.path()).identity,
        "a",
    );
    assert!(error.unwrap_err().to_string().contains("somebody"));
}
