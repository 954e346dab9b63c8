//! Counts of the requests and streams that blocks have refused.

use std::sync::atomic::AtomicU64;

/// The counts since the start by what the block names, which `GET /metrics` shows.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BlockedRequests {
    pub ip: AtomicU64,
    pub consumer: AtomicU64,
    pub user: AtomicU64,
}
