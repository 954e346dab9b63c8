//! Opens connections to upstreams: TCP, then TLS. The connect timeout covers both.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::AlertDescription::{HandshakeFailure, InsufficientSecurity};
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::upstream::connection_key::{ConnectionKey, TlsParameters};
use crate::upstream::failure::LISTEN_ADVICE;
use crate::upstream::keepalive::times::ConnectTime;
use crate::upstream::stream::UpstreamStream;
use crate::upstream::tls::TlsClientConfigs;

/// Probes on idle connections, which keep them in the tables of firewalls and show when a server has vanished.
const TCP_KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(15)).with_interval(Duration::from_secs(15)).with_retries(8);
/// The first 16 bits of the addresses in the private network of Fly.io.
const FLY_NETWORK: u16 = 0xfdaa;

/// Why a connection could not be opened.
#[derive(Clone)]
pub(super) struct ConnectError {
    pub(super) reason: String,
    /// Whether the connect timeout has expired.
    pub(super) timeout: bool,
}

impl ConnectError {
    pub(super) fn timed_out() -> Self {
        Self { reason: "connect timeout".to_owned(), timeout: true }
    }
}

/// Opens a connection with the address and TLS parameters of `key`.
pub(super) async fn connect(
    tls: &TlsClientConfigs,
    key: &ConnectionKey,
    timeout: Duration,
) -> Result<UpstreamStream, ConnectError> {
    within(timeout, open(tls, key, &[], None)).await
}

/// Opens a connection for HTTP/2, without a time limit. With TLS, HTTP/2 is the only protocol that is offered (ALPN).
pub(super) async fn open_for_http2(tls: &TlsClientConfigs, key: &ConnectionKey) -> Result<UpstreamStream, String> {
    open(tls, key, &[], Some(b"h2")).await
}

/// Opens a connection for a pool, without a time limit. The TLS handshake offers `protocol` (ALPN).
pub(super) async fn open_kept(
    tls: &TlsClientConfigs,
    key: &ConnectionKey,
    protocol: Option<&[u8]>,
) -> Result<(UpstreamStream, ConnectTime), String> {
    let began = Instant::now();
    let stream = open_tcp(key).await?;
    let round_trip = began.elapsed();
    SockRef::from(&stream).set_tcp_keepalive(&TCP_KEEPALIVE).map_err(|error| error.to_string())?;
    let stream = secure(tls, key, stream, protocol).await?;
    Ok((stream, ConnectTime { round_trip, whole: began.elapsed() }))
}

/// Whether nothing listens at an address. False if that is not known within `timeout`.
pub(super) async fn is_refused(address: SocketAddr, timeout: Duration) -> bool {
    let connected = tokio::time::timeout(timeout, TcpStream::connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Applies the connect timeout to the opening of a connection.
pub(super) async fn within<T>(
    timeout: Duration,
    opening: impl Future<Output = Result<T, String>>,
) -> Result<T, ConnectError> {
    match tokio::time::timeout(timeout, opening).await {
        Ok(opened) => opened.map_err(|reason| ConnectError { reason, timeout: false }),
        Err(_) => Err(ConnectError::timed_out()),
    }
}

/// Opens a connection, without a time limit. Sends `preface` before the TLS handshake, which offers `protocol` (ALPN).
pub(super) async fn open(
    tls: &TlsClientConfigs,
    key: &ConnectionKey,
    preface: &[u8],
    protocol: Option<&[u8]>,
) -> Result<UpstreamStream, String> {
    let mut stream = open_tcp(key).await?;
    stream.write_all(preface).await.map_err(|error| format!("cannot send: {error}"))?;
    secure(tls, key, stream, protocol).await
}

async fn open_tcp(key: &ConnectionKey) -> Result<TcpStream, String> {
    let stream = TcpStream::connect(key.address).await.map_err(|error| failure_reason(key.address, &error))?;
    stream.set_nodelay(true).map_err(|error| error.to_string())?;
    Ok(stream)
}

fn failure_reason(address: SocketAddr, error: &io::Error) -> String {
    let is_machine = matches!(address, SocketAddr::V6(address) if address.ip().segments()[0] == FLY_NETWORK);
    match is_machine && error.kind() == ErrorKind::ConnectionRefused {
        true => format!("cannot connect: {error}: {LISTEN_ADVICE}"),
        false => format!("cannot connect: {error}"),
    }
}

/// Completes the TLS handshake if `key` asks for one.
async fn secure(
    tls: &TlsClientConfigs,
    key: &ConnectionKey,
    stream: TcpStream,
    protocol: Option<&[u8]>,
) -> Result<UpstreamStream, String> {
    let Some(secured) = &key.tls else { return Ok(UpstreamStream::Plain(stream)) };
    let mut config = tls.config(&secured.settings)?;
    if let Some(protocol) = protocol {
        Arc::make_mut(&mut config).alpn_protocols = vec![protocol.to_vec()];
    }
    let stream = TlsConnector::from(config)
        .connect(server_name(secured, key), stream)
        .await
        .map_err(|error| handshake_failure_reason(&error))?;
    Ok(UpstreamStream::Tls(Box::new(stream)))
}

/// Adds advice to the alerts with which a server reports that it has no cipher in common with the client. With TLS 1.2,
/// the first of them also reports a missing client certificate.
fn handshake_failure_reason(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::AlertReceived(HandshakeFailure | InsufficientSecurity)) => format!(
            "TLS handshake failed: {error}; check that the target offers TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or \
             ChaCha20, and whether it needs a client certificate"
        ),
        _ => format!("TLS handshake failed: {error}"),
    }
}

/// Returns the server name for the handshake. Without a name, uses the IP address: rustls then sends no SNI and
/// verifies the address.
fn server_name(secured: &TlsParameters, key: &ConnectionKey) -> ServerName<'static> {
    ServerName::try_from(secured.name.as_ref().to_owned()).unwrap_or_else(|_| key.address.ip().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_alert_that_can_mean_no_common_cipher_names_the_ciphers() {
        let has_advice = |alert| {
            let error = io::Error::new(ErrorKind::InvalidData, rustls::Error::AlertReceived(alert));
            handshake_failure_reason(&error).contains("ECDHE")
        };
        assert!(has_advice(HandshakeFailure));
        assert!(!has_advice(rustls::AlertDescription::UnknownCA));
    }

    #[test]
    fn only_a_refusal_by_a_machine_names_the_address_to_listen_on() {
        let has_advice = |network: u16, kind: ErrorKind| {
            failure_reason(SocketAddr::from(([network, 0, 0, 0, 0, 0, 0, 2], 80)), &kind.into()).contains("[::]")
        };
        assert!(has_advice(FLY_NETWORK, ErrorKind::ConnectionRefused));
        assert!(!has_advice(FLY_NETWORK, ErrorKind::HostUnreachable));
        assert!(!has_advice(0xfd00, ErrorKind::ConnectionRefused));
    }
}
