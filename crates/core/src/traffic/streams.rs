//! Counts of the TCP, TLS and UDP streams of this node.

use std::sync::atomic::AtomicU64;

/// What the listeners of `stream_listen` have done. The counts are shown by `GET /status` and `GET /metrics`.
#[derive(Debug, Default)]
pub struct StreamTraffic {
    /// Connections, with and without TLS.
    pub tcp: SessionCounts,
    pub udp: SessionCounts,
    /// UDP sessions that were ended for new ones, because the maximum number was open.
    pub evicted_sessions: AtomicU64,
    /// Datagrams that were too long, found a full queue, or found no room for a new session.
    pub dropped_datagrams: AtomicU64,
}

/// The sessions of one transport protocol.
#[derive(Debug, Default)]
pub struct SessionCounts {
    /// Sessions since the start.
    pub total: AtomicU64,
    pub open: AtomicU64,
    /// Bytes that were forwarded from clients, also by sessions that are still open.
    pub received_bytes: AtomicU64,
    /// Bytes that were forwarded to clients.
    pub sent_bytes: AtomicU64,
}

impl StreamTraffic {
    /// Returns the counts of each transport protocol, with its name.
    pub fn by_protocol(&self) -> [(&'static str, &SessionCounts); 2] {
        [("tcp", &self.tcp), ("udp", &self.udp)]
    }
}
