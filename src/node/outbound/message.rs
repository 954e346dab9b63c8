//! One request and its reply on an open connection.

use std::io;

use bytes::Bytes;
use tidegate_core::plugin::tools::outbound::{OutboundError, RemoteServer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Sends a request and reads the reply. `reply_len` returns the length of the reply once its first bytes determine it.
pub(super) async fn request<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    request: &[u8],
    remote: &RemoteServer,
    reply_len: fn(&[u8]) -> Option<usize>,
    reply_max: usize,
) -> Result<Bytes, OutboundError> {
    let broken = |error: io::Error| OutboundError::broken(remote, &error);
    stream.write_all(request).await.map_err(broken)?;
    stream.flush().await.map_err(broken)?;
    let mut reply = Vec::new();
    loop {
        // While the length is unknown, read a single byte, so that no byte after the reply is read.
        let missing = reply_len(&reply).map_or(1, |len| len.saturating_sub(reply.len()));
        if missing == 0 {
            return Ok(reply.into());
        }
        if reply.len().saturating_add(missing) > reply_max {
            return Err(OutboundError::ReplyTooLarge { remote: remote.to_string(), body_max: reply_max });
        }
        let start = reply.len();
        reply.resize(start + missing, 0);
        stream.read_exact(&mut reply[start..]).await.map_err(broken)?;
    }
}
