//! Events and actions of the `Escrow` state machine. A permit admits one request in one window of a strict limit.

use tidegate_proto::frame::{Frame, RightsGrant, RightsRequest};

use crate::escrow::assignment::{Promise, ShareAssignment};
use crate::escrow::persisted::PersistedShares;
use crate::escrow::status::StrictStatus;

/// Identity of this process.
#[derive(Clone, Debug)]
pub struct EscrowIdentity {
    pub node_id: String,
    /// Number of the process: greater after each restart of the node.
    pub incarnation: u64,
    /// Whether the node runs without peers. It then has all permits of every limit.
    pub standalone: bool,
}

/// Event that the caller reports with `Escrow::on`.
#[derive(Clone, Debug)]
pub enum EscrowInput {
    Connected {
        peer: String,
        incarnation: u64,
    },
    Disconnected {
        peer: String,
    },
    Rtt {
        peer: String,
        rtt_ms: f64,
    },
    RightsRequest {
        peer: String,
        request: RightsRequest,
    },
    RightsGrant {
        peer: String,
        grant: RightsGrant,
    },
    /// A heartbeat of the peer contained this promise.
    Promise {
        peer: String,
        promise: Promise,
    },
    /// The weights in the configuration, reported when the configuration was loaded and after each change.
    Assignment(Option<ShareAssignment>),
    /// Whether the configuration contains strict limits.
    InUse(bool),
    /// Whether this node's clock differs too much from those of its peers to determine windows. While it does, the node
    /// refuses all hits and gives its permits to peers that request them.
    Skewed(bool),
    /// The process shuts down and admits no more hits. Its permits go to peers.
    Leaving,
    /// The content of the last `EscrowOutput::Persist` is on the disk.
    Persisted,
    /// The content of the last `Persist` could not be written.
    PersistFailed,
}

/// Action that the caller has to perform.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "released without a box, and never stored")]
pub enum EscrowOutput {
    Send {
        peer: String,
        frame: Frame,
    },
    /// Replace the file `strict.json` with this content, then report `Persisted` or `PersistFailed`. There is at most
    /// one write at a time.
    Persist(PersistedShares),
    /// Send this promise in every heartbeat from now on.
    Promise(Promise),
    /// The status changed; to be logged.
    Status(StrictStatus),
}
