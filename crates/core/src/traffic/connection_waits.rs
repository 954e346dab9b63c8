//! Counts of how requests got their connections to services.

use std::sync::atomic::AtomicU64;

/// The counts since the start, which `GET /metrics` shows. Workers add to them at least once a second.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ConnectionWaits {
    /// Requests that found an open connection.
    pub ready: AtomicU64,
    /// Requests that waited for a connection to be opened.
    pub waited: AtomicU64,
    /// Connections that were opened in advance.
    pub spares: AtomicU64,
}
