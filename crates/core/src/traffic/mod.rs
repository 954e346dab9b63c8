//! The traffic of this node, for operators: connection counts, the last minutes by route, and single requests as they
//! end. The proxy records it, and the Admin API shows it.

pub mod blocked;
pub mod cause;
pub mod connection_waits;
pub mod durations;
pub mod failures;
pub mod history;
pub mod key_uses;
pub mod models;
pub mod redaction;
#[cfg(test)]
mod redaction_laws;
pub mod requests;
pub mod shed;
pub mod streams;
pub mod with_rollout;

use std::sync::atomic::AtomicU64;

use crate::traffic::blocked::BlockedRequests;
use crate::traffic::connection_waits::ConnectionWaits;
use crate::traffic::failures::RecentFailures;
use crate::traffic::history::TrafficHistory;
use crate::traffic::models::ModelHistory;
use crate::traffic::requests::RequestFeed;
use crate::traffic::shed::{ShedRequests, UnbufferedBodies};
use crate::traffic::streams::StreamTraffic;

/// What the proxy's listeners have done. The counts are shown by `GET /status` and `GET /metrics`.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Requests of the last minutes by route.
    pub history: TrafficHistory,
    /// Finished requests, for operators who watch them.
    pub feed: RequestFeed,
    /// Connections accepted since the start.
    pub accepted: AtomicU64,
    /// Open connections.
    pub active: AtomicU64,
    /// Accepted connections that were served.
    pub handled: AtomicU64,
    /// Connections in the TLS handshake.
    pub reading: AtomicU64,
    /// Connections with at least one request in progress.
    pub writing: AtomicU64,
    /// Connections without a request in progress.
    pub waiting: AtomicU64,
    /// Requests received since the start.
    pub requests: AtomicU64,
    /// Idle connections closed for new ones, because the maximum number of connections was open.
    pub closed_idle: AtomicU64,
    /// Connections closed because all connections together exceeded their memory limit.
    pub closed_for_memory: AtomicU64,
    /// Connections closed because their requests used up the connections to upstreams.
    pub closed_for_upstreams: AtomicU64,
    /// Connections closed because a request had very many fields while many other clients waited.
    pub closed_for_fields: AtomicU64,
    /// Requests to services that were repeated because a try failed.
    pub retries: AtomicU64,
    /// Failed requests that were not repeated, because too many requests to their service were.
    pub refused_retries: AtomicU64,
    /// HTTP/2 streams refused because their connection exceeded its memory limit.
    pub refused_streams: AtomicU64,
}

impl Traffic {
    /// Returns the counts of streams. They are stored with the history, because a new field would break programs that
    /// name all fields of this struct.
    pub fn streams(&self) -> &StreamTraffic {
        &self.history.streams
    }

    /// Returns the calls to language models, which are stored like the counts of streams.
    pub fn models(&self) -> &ModelHistory {
        &self.history.models
    }

    /// Returns the counts of shed requests, which are stored like those of streams.
    pub fn shed(&self) -> &ShedRequests {
        &self.history.shed
    }

    /// Returns the counts of bodies that have lacked room, which are stored like those of streams.
    pub fn unbuffered(&self) -> &UnbufferedBodies {
        &self.history.unbuffered
    }

    /// Returns the counts of blocked requests, which are stored like those of streams.
    pub fn blocked(&self) -> &BlockedRequests {
        &self.history.blocked
    }

    /// Returns the last failures of each route, which are stored like the counts of streams.
    pub fn failures(&self) -> &RecentFailures {
        &self.history.failures
    }

    /// Returns how requests got their connections to services, which is stored like the counts of streams.
    pub fn connection_waits(&self) -> &ConnectionWaits {
        &self.history.connection_waits
    }
}
