//! TLS of clients in a cluster: certificates by server name, and sessions that are resumed on other nodes.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, StreamOwned};
use serde_json::{Value, json};
use tidegate::listen::no_verification::NoCertificateVerification;

use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;

const NAME: &str = "tls.test";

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
    fleet.create("/batch", (0..count).map(create).collect());
}

#[test]
fn a_changed_certificate_is_live_on_all_nodes() {
    let fleet = Fleet::start(3, |_| Vec::new());
    create_certificates(&fleet, 99);
    fleet.relay.set_all(Link::delayed(75));
    // A new client each time: a resumed session has the certificate with which it began.
    let is_live = |fleet: &Fleet, certificate: &Vec<u8>| {
        fleet.nodes.iter().all(|node| connect(node.proxytls, &client()).1 == *certificate)
    };
    let (first, mut doc) = certificate(NAME);
    doc["snis"] = json!([NAME]);
    let created = fleet.admin(0, "POST", "/certificates", doc).json().unwrap();
    fleet.until("the certificate is not served", |fleet| is_live(fleet, &first));
    for node in 0..3 {
        let (next, doc) = certificate(NAME);
        let path = format!("/certificates/{}", created["id"].as_str().unwrap());
        assert_eq!(fleet.admin(node, "PATCH", &path, doc).status, 200);
        fleet.until("the new certificate is not served", |fleet| is_live(fleet, &next));
    }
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
