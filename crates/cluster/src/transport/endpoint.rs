//! The QUIC endpoint with its UDP socket, and all transport parameters.
//!
//! One endpoint dials and accepts connections. Connection migration, 0-RTT and session tickets are disabled:
//! connections are long-lived, and each one verifies the certificates again. MTU discovery stops at the size that fits
//! through a WireGuard interface with an MTU of 1,420 bytes over IPv6. Larger packets would gain little, and on some
//! paths they are lost without notice.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::crypto::rustls::QuicServerConfig;
use quinn::{Endpoint, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};
use quinn_proto::HashedConnectionIdGenerator;
use rustls::client::Resumption;
use socket2::{Domain, Protocol, Socket, Type};
use tidegate_core::listen::held_sockets::{self, NodeSocket};
use tokio::sync::Notify;

use crate::transport::answer::ObservedClientConfig;
use crate::transport::auth::derivation::RootKey;
use crate::transport::auth::identity::crypto_provider;
use crate::transport::auth::identity::{Credentials, Identity};
use crate::transport::auth::verify::PeerVerifier;
use crate::transport::runtime::QuicRuntime;

/// Time without received packets after which a connection is closed.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
/// Time without packets after which the dialer sends a keep-alive packet. QUIC repeats a lost one several times
/// before `IDLE_TIMEOUT`. Heartbeats are at most 3 s apart, so that usually none is sent.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(3500);
/// Maximum time for the TLS handshake, and again for the exchange of `Hello` frames. Long, because nodes that start
/// together on a slow machine need several seconds, and the work of a handshake that is given up is lost. Silent peers
/// are detected earlier, by the idle timeout.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// ALPN protocol name.
const ALPN: &[u8] = b"tidegate/1";
/// Initial and minimum UDP payload in bytes; the minimum that QUIC requires.
const MTU_MIN: u16 = 1200;
/// Maximum UDP payload in bytes that MTU discovery tries: 1,420 bytes less the IPv6 and UDP headers.
const MTU_MAX: u16 = 1372;
/// Assumed round-trip time before the first measurement. Lost handshake packets are then retransmitted after 300 ms
/// instead of 1 s.
const INITIAL_RTT: Duration = Duration::from_millis(100);
/// Flow-control window of a stream in bytes. Smaller than that of the connection, so that a large frame on one stream
/// does not block the others.
const STREAM_WINDOW: u32 = 1 << 20;
/// Flow-control window of a connection in bytes. Bounds the received data that waits to be read, and the sent data that
/// is not acknowledged.
const CONNECTION_WINDOW: u32 = 2 << 20;
/// Maximum number of unidirectional streams that a peer may have open.
const UNI_STREAMS_MAX: u32 = 64;
/// Maximum number of bidirectional streams that a peer may have open: the control stream, and transfers and queries.
/// Each forwarded write takes one for a round trip. The calls that the peer relays leave 40 for its own.
const BI_STREAMS_MAX: u32 = 40 + RELAYED_CALLS_MAX;
/// Maximum number of calls of other nodes that this node relays over one connection at the same time.
pub const RELAYED_CALLS_MAX: u32 = 128;
/// Length in bytes of the send buffer and of the receive buffer for datagrams of a connection. When a buffer is full,
/// the oldest datagrams are dropped.
const DATAGRAM_BUFFER_LEN: usize = 64 << 10;
/// Requested length of the socket's send and receive buffers in bytes.
const SOCKET_BUFFER_LEN: usize = 4 << 20;
/// Maximum number of incoming connections that wait to be accepted. Further ones are rejected.
const INCOMING_MAX: usize = 512;
/// Maximum number of bytes buffered for one connection that waits to be accepted.
const INCOMING_BUFFER_LEN: u64 = 64 << 10;
/// Maximum number of bytes buffered for all connections that wait to be accepted.
const INCOMING_BUFFER_TOTAL: u64 = 4 << 20;

/// QUIC configurations for dialling and accepting connections with one set of credentials.
pub struct QuicConfigs {
    pub credentials: Arc<Credentials>,
    pub server: quinn::ServerConfig,
    client_tls: Arc<QuicClientConfig>,
    client_transport: Arc<TransportConfig>,
}

impl QuicConfigs {
    pub fn load(identity: &Identity, node_id: &str, segmentation_offload: bool) -> io::Result<Self> {
        let (credentials, trusted) = Credentials::load_with_authorities(identity, node_id)?;
        let credentials = Arc::new(credentials);
        let verifier = Arc::new(PeerVerifier::new(credentials.clone(), trusted));
        let client_tls = Arc::new(client_tls(verifier.clone())?);
        let mut client_transport = transport(segmentation_offload);
        client_transport.keep_alive_interval(Some(KEEP_ALIVE_INTERVAL));
        let server = server(verifier, segmentation_offload)?;
        Ok(Self { credentials, server, client_tls, client_transport: Arc::new(client_transport) })
    }

    /// Returns the configuration for one connection attempt. `answered` is notified when the peer has answered.
    pub fn client(&self, answered: Arc<Notify>) -> quinn::ClientConfig {
        let tls = ObservedClientConfig { config: self.client_tls.clone(), answered };
        let mut config = quinn::ClientConfig::new(Arc::new(tls));
        config.transport_config(self.client_transport.clone());
        config
    }
}

/// Binds the endpoint to `listen`. The system may provide smaller socket buffers than requested.
pub fn bind(listen: SocketAddr, configs: &QuicConfigs, endpoint_key: &str) -> io::Result<Endpoint> {
    let wanted = NodeSocket { address: listen, is_udp: true, is_dual_stack: listen.is_ipv6() };
    let socket = match held_sockets::claim(wanted)?.pop() {
        Some(inherited) => inherited,
        None => held_sockets::keep(wanted, open(listen)?)?,
    };
    let config = endpoint_config(endpoint_key);
    Endpoint::new(config, Some(configs.server.clone()), socket.into(), Arc::new(QuicRuntime))
}

/// Ends the use of the endpoint's socket, whose packets may now be for a successor. quinn has no call for that, and
/// reads its last two sockets for as long as a handle exists.
pub(super) fn release(endpoint: &Endpoint) -> io::Result<()> {
    let unused = std::net::UdpSocket::bind((endpoint.local_addr()?.ip(), 0))?;
    endpoint.set_server_config(None);
    endpoint.rebind(unused.try_clone()?)?;
    endpoint.rebind(unused)
}

fn open(listen: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(listen), Type::DGRAM, Some(Protocol::UDP))?;
    if listen.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_LEN);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER_LEN);
    socket.set_nonblocking(true)?;
    socket.bind(&listen.into())?;
    Ok(socket)
}

/// Returns the configuration with the keys for stateless resets and connection ids. Both keys stay the same after a
/// restart, so that the node sends stateless resets for its previous connections. Anyone can request values that depend
/// on these keys, so they must not depend on the cluster's secret.
fn endpoint_config(endpoint_key: &str) -> EndpointConfig {
    let root = RootKey::extract(endpoint_key.as_bytes());
    let reset_key: [u8; 32] = root.expand(&[b"stateless reset"]);
    let key = u64::from_be_bytes(root.expand(&[b"connection ids"]));
    let mut config = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, &reset_key)));
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(key)));
    // After a restart, all peers have to receive a stateless reset immediately. Resets cannot cause a loop, because
    // each is shorter than the packet that it answers.
    config.min_reset_interval(Duration::from_millis(1));
    config
}

fn client_tls(verifier: Arc<PeerVerifier>) -> io::Result<QuicClientConfig> {
    let mut tls = rustls::ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_client_cert_resolver(verifier);
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls.resumption = Resumption::disabled();
    tls.enable_early_data = false;
    tls.enable_sni = false;
    QuicClientConfig::try_from(tls).map_err(io::Error::other)
}

fn server(verifier: Arc<PeerVerifier>, segmentation_offload: bool) -> io::Result<quinn::ServerConfig> {
    let mut tls = rustls::ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?
        .with_client_cert_verifier(verifier.clone())
        .with_cert_resolver(verifier);
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls.send_tls13_tickets = 0;
    tls.max_early_data_size = 0;
    let crypto = QuicServerConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    config.migration(false);
    config.max_incoming(INCOMING_MAX);
    config.incoming_buffer_size(INCOMING_BUFFER_LEN);
    config.incoming_buffer_size_total(INCOMING_BUFFER_TOTAL);
    config.transport_config(Arc::new(transport(segmentation_offload)));
    Ok(config)
}

fn transport(segmentation_offload: bool) -> TransportConfig {
    let mut discovery = MtuDiscoveryConfig::default();
    // One probe of the maximum. A binary search would take more packets than the handshake.
    discovery.upper_bound(MTU_MAX).minimum_change(MTU_MAX - MTU_MIN);
    let mut config = TransportConfig::default();
    config
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(IDLE_TIMEOUT.as_millis() as u32))))
        .initial_rtt(INITIAL_RTT)
        .initial_mtu(MTU_MIN)
        .min_mtu(MTU_MIN)
        .mtu_discovery_config(Some(discovery))
        .max_concurrent_uni_streams(VarInt::from_u32(UNI_STREAMS_MAX))
        .max_concurrent_bidi_streams(VarInt::from_u32(BI_STREAMS_MAX))
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .receive_window(VarInt::from_u32(CONNECTION_WINDOW))
        .send_window(u64::from(CONNECTION_WINDOW))
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER_LEN))
        .datagram_send_buffer_size(DATAGRAM_BUFFER_LEN)
        .enable_segmentation_offload(segmentation_offload);
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_keep_alives_fit_into_the_idle_timeout() {
        assert!(KEEP_ALIVE_INTERVAL * 2 < IDLE_TIMEOUT);
    }

    #[test]
    fn one_stream_cannot_fill_the_connection_window() {
        const { assert!(CONNECTION_WINDOW > STREAM_WINDOW) };
    }
}
