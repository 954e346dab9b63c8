//! Heartbeat state of the connection to one peer: sequence numbers, timestamps for measuring the round trip, and
//! whether the peer needs a new heartbeat.

use std::collections::{BTreeSet, VecDeque};

use tidegate_proto::frame::{Heartbeat, extension};
use tidegate_proto::{Revision, VersionVector};

use crate::core::members::route_offers::RouteRequests;

/// Extension number in `Heartbeat::extensions`, without content. The sender has not caught up since its start.
pub const STARTING: u16 = 11;

/// Number of sent heartbeats per connection that are remembered to measure the round trip from their echo.
const SENT_HEARTBEATS_MAX: usize = 4;

/// Heartbeat state of a connection.
#[derive(Debug, Default)]
pub struct PeerConnection {
    /// Incarnation of the process at the other end.
    pub incarnation: u64,
    /// Time at which the connection was opened.
    pub opened_ms: u64,
    /// (Unix time, monotonic time) of recently sent heartbeats, in ms.
    sent: VecDeque<(u64, u64)>,
    /// Sequence number of the last received heartbeat.
    pub received_sequence: u64,
    /// Last received heartbeat: (the peer's Unix time, monotonic time of arrival), in ms.
    last_received: (u64, u64),
    /// Whether this node's state changed since the last sent heartbeat.
    pub is_outdated: bool,
    /// Version vector in the peer's last `Spans` frame; `None` once this node's live snapshot includes it.
    pub awaited: Option<VersionVector>,
    /// Whether the last heartbeat had `STARTING`.
    pub is_starting: bool,
    /// The first version vector that the peer has sent since `is_starting` has its value.
    pub first_vector: Option<VersionVector>,
    /// Node ids that the peer receives nothing from, as in its last heartbeat.
    pub unheard: Vec<String>,
    /// Whether the peer receives nothing from this node, so that the link works in one direction only.
    pub is_one_way: bool,
    /// The routes that the peer requested in its last heartbeat.
    pub route_requests: RouteRequests,
    /// Ids of the nodes to which the peer has requested a route, and whose latest route has yet to be sent to it.
    pub unsent_routes: BTreeSet<String>,
    /// Whether this node has a new route request that no heartbeat to this peer has carried yet.
    pub lacks_requests: bool,
    /// Ids of nodes that have left, to be reported in the next heartbeat.
    pub departures: Vec<String>,
    /// Ids of removed nodes whose removal was not sent over this connection.
    pub unsent_removals: BTreeSet<String>,
    /// Ids of nodes whose current record was not sent over this connection.
    pub unsent_records: BTreeSet<String>,
    /// Whether the last heartbeat had room for only a part of `unsent_records`.
    pub has_backlog: bool,
}

impl PeerConnection {
    pub fn new(incarnation: u64, opened_ms: u64) -> Self {
        Self { incarnation, opened_ms, ..Self::default() }
    }

    /// Returns the monotonic time of the last sent heartbeat.
    pub fn last_sent_ms(&self) -> Option<u64> {
        self.sent.back().map(|(_, now_ms)| *now_ms)
    }

    /// Whether no heartbeat was sent within the last `duration_ms`.
    pub fn is_quiet_for(&self, duration_ms: u64, now_ms: u64) -> bool {
        self.last_sent_ms().is_none_or(|sent_ms| now_ms >= sent_ms + duration_ms)
    }

    /// Returns the next heartbeat. The caller fills in revision, digest and `draining`.
    pub fn next_heartbeat(&mut self, sequence: u64, now_ms: u64, unix_ms: u64) -> Heartbeat {
        self.is_outdated = false;
        self.departures.clear();
        if self.sent.len() == SENT_HEARTBEATS_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((unix_ms, now_ms));
        let (echo_ms, last_frame_ms) = self.last_received;
        let age = if echo_ms == 0 { 0 } else { now_ms.saturating_sub(last_frame_ms) };
        Heartbeat {
            sequence,
            revision: Revision::default(),
            digest: 0,
            time_ms: unix_ms,
            echo_ms,
            echo_age_ms: u32::try_from(age).unwrap_or(u32::MAX),
            draining: false,
            extensions: Vec::new(),
        }
    }

    pub fn heartbeat_received(&mut self, heartbeat: &Heartbeat, now_ms: u64) {
        self.received_sequence = heartbeat.sequence;
        self.last_received = (heartbeat.time_ms, now_ms);

        let is_starting = extension(&heartbeat.extensions, STARTING).is_some();
        if std::mem::replace(&mut self.is_starting, is_starting) != is_starting {
            self.first_vector = None;
        }
    }

    /// Returns the round-trip time in ms if the heartbeat echoes one of this node's. It is measured in monotonic time,
    /// so steps of the wall clock do not matter.
    pub fn round_trip(&self, heartbeat: &Heartbeat, now_ms: u64) -> Option<f64> {
        let (_, sent) = self.sent.iter().rev().find(|(unix_ms, _)| *unix_ms == heartbeat.echo_ms)?;
        Some(now_ms.saturating_sub(sent + u64::from(heartbeat.echo_age_ms)) as f64)
    }
}
