//! A QUIC client that can violate the cluster protocol: with or without a certificate, and with any bytes as frames.
//! Its certificate is that of a node of an earlier version, issued by an authority that is derived from the secret.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::QuicClientConfig;
use quinn::{Connection, ConnectionError, Endpoint, RecvStream, SendStream};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tidegate::cluster::transport::Identity;
use tidegate::cluster::transport::auth::identity;
use tidegate::cluster::transport::auth::identity::Credentials;
use tidegate::listen::no_verification::NoCertificateVerification;
use tidegate_proto::codec::Decoded;
use tidegate_proto::frame::{Frame, Hello};
use tokio::io::AsyncReadExt;

use crate::harness::time_limits::WAIT_MAX;

/// Receive window in bytes: the maximum that a node can send to a peer that does not read.
const WINDOW: u32 = 128 << 10;

/// A connection with its control stream.
pub struct RawPeer {
    pub connection: Connection,
    pub send: SendStream,
    pub recv: RecvStream,
    _endpoint: Endpoint,
}

/// Connects with the certificate that a node of an earlier version would have, or without one.
pub async fn dial(address: SocketAddr, certificate: Option<(&Identity, &str)>) -> Result<RawPeer, ConnectionError> {
    dial_with(address, certificate, true).await
}

/// Connects with a self-signed certificate. The node then requires a proof that the peer knows the secret.
pub async fn dial_unproven(address: SocketAddr, node_id: &str) -> RawPeer {
    let identity = crate::mesh::secret("unknown to the cluster", None);
    let certified = Credentials::load(&identity, node_id).unwrap().leaves[0].certified.clone();
    dial_as(address, Some(certified), true).await.unwrap()
}

async fn dial_with(
    address: SocketAddr,
    certificate: Option<(&Identity, &str)>,
    datagrams: bool,
) -> Result<RawPeer, ConnectionError> {
    let load = |(identity, node_id)| Credentials::load(identity, node_id).unwrap().leaves[1].certified.clone();
    dial_as(address, certificate.map(load), datagrams).await
}

async fn dial_as(
    address: SocketAddr,
    certificate: Option<Arc<CertifiedKey>>,
    datagrams: bool,
) -> Result<RawPeer, ConnectionError> {
    let config = client_config(certificate, datagrams);
    let endpoint = Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    let connection = endpoint.connect_with(config, address, "x").unwrap().await?;
    let (send, recv) = connection.open_bi().await?;
    Ok(RawPeer { connection, send, recv, _endpoint: endpoint })
}

pub fn client_config(certificate: Option<Arc<CertifiedKey>>, datagrams: bool) -> quinn::ClientConfig {
    let builder = rustls::ClientConfig::builder_with_provider(identity::crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(NoCertificateVerification::new(identity::crypto_provider())));
    let mut tls = match certificate {
        None => builder.with_no_client_auth(),
        Some(certified) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from((*certified).clone()))),
    };
    tls.alpn_protocols = vec![b"tidegate/1".to_vec()];
    let mut config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
    let mut transport = quinn::TransportConfig::default();
    transport.datagram_receive_buffer_size(datagrams.then_some(64 << 10));
    transport.receive_window(quinn::VarInt::from_u32(WINDOW));
    transport.keep_alive_interval(Some(Duration::from_secs(1)));
    config.transport_config(Arc::new(transport));
    config
}

/// Reads the next frame of a control stream.
pub async fn receive_frame(stream: &mut RecvStream) -> Frame {
    let mut bytes = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut bytes).await.unwrap();
    let Ok(Decoded::Frame(frame)) = Frame::decode(&bytes) else { panic!("no known frame: {bytes:?}") };
    frame
}

impl RawPeer {
    /// Connects and completes the exchange of Hello frames.
    pub async fn join(address: SocketAddr, identity: &Identity, hello: Hello) -> Self {
        Self::join_with(address, identity, hello, true).await
    }

    /// Like [`RawPeer::join`]. `datagrams`: whether the peer accepts datagrams.
    pub async fn join_with(address: SocketAddr, identity: &Identity, hello: Hello, datagrams: bool) -> Self {
        let certificate = Some((identity, hello.node_id.as_str()));
        let mut raw_peer = dial_with(address, certificate, datagrams).await.unwrap();
        raw_peer.send_frame(&Frame::Hello(hello)).await;
        receive_frame(&mut raw_peer.recv).await;
        raw_peer
    }

    /// Sends a frame on the control stream.
    pub async fn send_frame(&mut self, frame: &Frame) {
        self.send_bytes(&frame.encode(1).unwrap()).await;
    }

    /// Sends `bytes` with a valid length prefix on the control stream.
    pub async fn send_bytes(&mut self, bytes: &[u8]) {
        let len = u32::try_from(bytes.len()).unwrap().to_be_bytes();
        self.send.write_all(&[&len[..], bytes].concat()).await.unwrap();
    }

    /// Waits until the node closes the connection, and returns the reason.
    pub async fn closed(&self) -> ConnectionError {
        tokio::time::timeout(WAIT_MAX, self.connection.closed())
            .await
            .expect("the connection was not closed within the time limit")
    }
}
