//! Calls over TCP and TLS with one reply, in protocols whose messages contain their length.

use bytes::Bytes;
use tidegate_core::plugin::tools::outbound::{OutboundError, TcpCall};
use tokio::time::timeout;

use crate::node::outbound::connect::{OutboundConnector, ResolvedServer};
use crate::node::outbound::idle::IdlePool;
use crate::node::outbound::message::request;
use crate::node::outbound::send::{PooledStream, if_reusable};

/// Sends a request on a pooled connection, or on a new one, and returns the reply. After any failure on a pooled
/// connection, also a timeout, the request is sent again on a new one.
pub(super) async fn call(
    connector: &OutboundConnector,
    idle: &IdlePool<PooledStream>,
    call: TcpCall,
) -> Result<Bytes, OutboundError> {
    let (server, time_left) = ResolvedServer::of(&call.remote, call.timeout).await?;
    if let Some((mut kept, address)) = idle.take(&server).and_then(if_reusable)
        && let Ok(reply) = exchange(&mut kept, &call).await
    {
        idle.keep(call.remote, (kept, address), call.keepalive);
        return Ok(reply);
    }
    let (mut stream, address) = connector.open(&server, call.start_tls.as_ref(), time_left).await?;
    let reply = exchange(&mut stream, &call).await?;
    idle.keep(call.remote, (stream, address), call.keepalive);
    Ok(reply)
}

async fn exchange(stream: &mut PooledStream, call: &TcpCall) -> Result<Bytes, OutboundError> {
    let reply = request(stream, &call.request, &call.remote, call.reply_len, call.reply_max);
    let reply = timeout(call.timeout, reply).await;
    reply.unwrap_or_else(|_| Err(OutboundError::Timeout { remote: call.remote.to_string() }))
}
