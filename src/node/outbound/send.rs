//! Sends data without waiting for a reply: over TCP, TLS and UDP.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use futures_util::FutureExt;
use tidegate_core::plugin::tools::outbound::{OutboundError, TcpSend, UdpSend};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::node::outbound::connect::{OutboundConnector, OutboundStream, ResolvedServer, addresses, permit};
use crate::node::outbound::idle::IdlePool;

/// An open TCP or TLS connection that can be reused.
pub(super) type PooledStream = Box<dyn OutboundStream>;

/// Writes on a pooled connection or on a new one.
pub(super) async fn tcp(
    connector: &OutboundConnector,
    idle: &IdlePool<PooledStream>,
    send: TcpSend,
) -> Result<(), OutboundError> {
    let (server, time_left) = ResolvedServer::of(&send.remote, send.timeout).await?;
    let (mut stream, address) = match idle.take(&server).and_then(if_reusable) {
        Some(kept) => kept,
        None => connector.open(&server, None, time_left).await?,
    };
    let write = async {
        stream.write_all(&send.data).await?;
        if send.keepalive.is_zero() { stream.shutdown().await } else { stream.flush().await }
    };
    match timeout(send.timeout, write).await {
        Ok(Ok(())) => idle.keep(send.remote, (stream, address), send.keepalive),
        Ok(Err(error)) => return Err(OutboundError::broken(&send.remote, &error)),
        Err(_) => return Err(OutboundError::Timeout { remote: send.remote.to_string() }),
    }
    Ok(())
}

/// Returns the connection, unless the server closed it or sent data, which would never be read.
pub(super) fn if_reusable((mut kept, address): (PooledStream, SocketAddr)) -> Option<(PooledStream, SocketAddr)> {
    let mut byte = [0];
    let readable = kept.read(&mut byte).now_or_never().is_some();
    (!readable).then_some((kept, address))
}

/// Sends all datagrams to the first address of the host.
pub(super) async fn udp(send: UdpSend) -> Result<(), OutboundError> {
    let remote = format!("{}:{}", send.host, send.port);
    let _permit = permit(send.timeout).await?;
    let sent = timeout(send.timeout, udp_without_timeout(&send, &remote)).await;
    sent.unwrap_or(Err(OutboundError::Timeout { remote }))
}

async fn udp_without_timeout(send: &UdpSend, remote: &str) -> Result<(), OutboundError> {
    let found = addresses(&send.host, send.port, &remote).await?;
    let Some(to) = found.first() else { return Ok(()) };
    let broken = |error: std::io::Error| OutboundError::Broken { remote: remote.to_owned(), reason: error.to_string() };
    let from: SocketAddr = match to {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(from).await.map_err(broken)?;
    let mut result = Ok(());
    for datagram in &send.datagrams {
        // If a datagram cannot be sent, for example because it is too long, the others are still sent.
        let sent = socket.send_to(datagram, to).await;
        result = result.and(sent.map(|_| ()).map_err(broken));
    }
    result
}
