//! TLS of clients in a cluster: certificates by server name, and sessions that are resumed on other nodes.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, StreamOwned};
use serde_json::{Value, json};
use tidegate::listen::no_verification::NoCertificateVerification;

use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;

const NAME: &str = "tls.test";
/// Maximum number of writes in one request.
const BATCH_MAX: usize = 1_000;

fn client() -> Arc<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions().unwrap();
    let verifier = Arc::new(NoCertificateVerification::new(provider));
    Arc::new(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Sends a request on a new connection. Returns how the session began, and the certificate in DER.
fn connect(address: SocketAddr, config: &Arc<ClientConfig>) -> (HandshakeKind, Vec<u8>) {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    let mut session = ClientConnection::new(config.clone(), ServerName::try_from(NAME).unwrap()).unwrap();
    while session.is_handshaking() {
        session.complete_io(&mut socket).unwrap();
    }
    let certificate = session.peer_certificates().unwrap()[0].to_vec();
    let kind = session.handshake_kind().unwrap();
    let mut stream = StreamOwned::new(session, socket);
    stream.write_all(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    // This also reads the session ticket, which the server sends before its response.
    assert!(stream.read(&mut [0; 64]).unwrap() > 0);
    (kind, certificate)
}

/// Returns a certificate in DER, and its entity without server names.
fn certificate(name: &str) -> (Vec<u8>, Value) {
    let key = rcgen::KeyPair::generate().unwrap();
    let cert = rcgen::CertificateParams::new([name.to_owned()]).unwrap().self_signed(&key).unwrap();
    (cert.der().to_vec(), json!({"cert": cert.pem(), "key": key.serialize_pem()}))
}

/// Creates `count` certificates with one server name each.
fn create_certificates(fleet: &Fleet, count: usize) {
    let create = |number: usize| {
        let name = format!("host-{number}.test");
        let (_, mut doc) = certificate(&name);
        doc["snis"] = json!([name]);
        json!({"method": "POST", "path": "/certificates", "body": doc})
    };
    let numbers: Vec<usize> = (0..count).collect();
    for batch in numbers.chunks(BATCH_MAX) {
        let writes = batch.iter().copied().map(create).collect();
        let response = fleet.admin(0, "POST", "/batch?wait=all&timeout_ms=20000", writes);
        assert_eq!(response.status, 200, "{}", response.text());
    }
}

#[test]
fn a_changed_certificate_is_live_on_all_nodes() {
    change_a_certificate(99);
}

/// Changes a certificate five times beside `others` further ones. Returns the median time until all nodes serve it.
fn change_a_certificate(others: usize) -> Duration {
    let fleet = Fleet::start(3, |_| Vec::new());
    create_certificates(&fleet, others);
    fleet.relay.set_all(Link::delayed(75));
    // A new client each time: a resumed session has the certificate with which it began.
    let is_live = |fleet: &Fleet, certificate: &Vec<u8>| {
        fleet.nodes.iter().all(|node| connect(node.proxytls, &client()).1 == *certificate)
    };
    let (first, mut doc) = certificate(NAME);
    doc["snis"] = json!([NAME]);
    let created = fleet.admin(0, "POST", "/certificates", doc).json().unwrap();
    fleet.until("the certificate is not served", |fleet| is_live(fleet, &first));
    let mut times = Vec::new();
    for node in [0, 1, 2, 0, 1] {
        let (next, doc) = certificate(NAME);
        let start = Instant::now();
        let path = format!("/certificates/{}", created["id"].as_str().unwrap());
        assert_eq!(fleet.admin(node, "PATCH", &path, doc).status, 200);
        fleet.until("the new certificate is not served", |fleet| is_live(fleet, &next));
        times.push(start.elapsed());
    }
    times.sort();
    println!("one of {} certificates changed, 3 nodes, 150 ms round trip: {times:?}", others + 1);
    times[2]
}

#[test]
fn a_session_of_one_node_is_resumed_on_another() {
    let fleet = Fleet::start(2, |_| Vec::new());
    // A node uses the keys of the cluster within a second after it joined.
    fleet.until("the second node does not resume sessions of the first", |fleet| {
        let config = client();
        assert_eq!(connect(fleet.nodes[0].proxytls, &config).0, HandshakeKind::Full);
        connect(fleet.nodes[1].proxytls, &config).0 == HandshakeKind::Resumed
    });
}

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures a duration of the release program"]
    fn a_changed_certificate_is_live_on_all_nodes_within_250_ms() {
        let median = change_a_certificate(9_999);
        assert!(median <= Duration::from_millis(250), "{median:?}");
    }
}
