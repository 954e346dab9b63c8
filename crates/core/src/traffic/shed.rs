//! Counts of the requests that got 503 because a resource was scarce.

use std::sync::atomic::AtomicU64;

/// The counts since the start by resource, which `GET /metrics` shows.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ShedRequests {
    pub memory: AtomicU64,
    /// Client connections.
    pub connections: AtomicU64,
    /// Outgoing sockets.
    pub upstreams: AtomicU64,
    /// Space for the temporary files of request bodies.
    pub disk: AtomicU64,
    pub cpu: AtomicU64,
    /// Number of times that a worker has left new connections in the accept queue for lack of room. Not a metric.
    pub accept_pauses: AtomicU64,
}
