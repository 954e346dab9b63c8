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
    /// Always 0, because a body that finds no room is streamed.
    pub disk: AtomicU64,
    pub cpu: AtomicU64,
    /// Number of times that a worker has left new connections in the accept queue for lack of room. Not a metric.
    pub accept_pauses: AtomicU64,
    /// Number of rounds of a worker's event loop in which a request had long waited for CPU time. Not a metric.
    pub slow_rounds: AtomicU64,
}

/// The numbers of bodies since the start that were to be buffered, but were partly streamed for lack of room.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct UnbufferedBodies {
    pub requests: AtomicU64,
    pub responses: AtomicU64,
    /// Number of request bodies that a plugin which only notifies has not checked.
    pub unchecked: AtomicU64,
    /// Time in microseconds for which request bodies have waited for the disk.
    pub disk_wait_us: AtomicU64,
}
