//! Inputs of `Members`.

use tidegate_limits::escrow::Promise;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{Heartbeat, Hello, Spans};

use crate::core::writer::is_origin_of;

/// Event that changes what is known about members. `now_ms` is monotonic time.
#[derive(Clone, Debug)]
pub enum MemberEvent {
    /// A connection is open, and the peer sent its `Hello`.
    Connected(Hello),
    Disconnected {
        node_id: String,
    },
    Heartbeat {
        node_id: String,
        heartbeat: Heartbeat,
    },
    /// A frame of any kind was received.
    Frame {
        node_id: String,
    },
    /// The peer sent transactions, and has this version vector. A write with `?wait=all` may wait there for a
    /// heartbeat which shows that they are in this node's live snapshot.
    Transactions {
        node_id: String,
        vector: VersionVector,
        /// Whether all these transactions are known to have another writer than the peer.
        are_forwarded: bool,
    },
    /// The peer announced that it leaves the cluster.
    Left {
        node_id: String,
    },
    /// The membership protocol reported this node.
    Discovered {
        node_id: String,
        address: String,
        region: String,
        incarnation: u64,
        version: String,
    },
    Rtt {
        node_id: String,
        rtt_ms: f64,
    },
    /// Promise about strict limits, to be sent in every heartbeat from now on.
    Promise(Promise),
    /// Current state of this node itself.
    LocalState {
        vector: VersionVector,
        draining: bool,
    },
}

impl MemberEvent {
    /// Returns the event for a `Spans` frame from the peer `node_id`.
    pub fn transactions(node_id: &str, frame: &Spans) -> Self {
        // The origin of a database is empty, and any node may have written there.
        let is_foreign = |origin: &str| !origin.is_empty() && !is_origin_of(origin, node_id);
        let are_forwarded = !frame.spans.is_empty() && frame.spans.iter().all(|span| is_foreign(&span.origin));
        Self::Transactions { node_id: node_id.to_owned(), vector: frame.vector.clone(), are_forwarded }
    }
}
