//! Events that the transport reports: connections and received frames.

use tidegate_proto::frame::{Frame, Hello};
use tokio::sync::mpsc;

/// Event of the transport.
#[derive(Debug)]
pub enum MeshEvent {
    /// A connection was established, and the peer sent this `Hello`.
    Connected(Hello),
    Frame {
        peer: String,
        frame: Frame,
    },
    /// The connection to `peer` was closed.
    Closed {
        peer: String,
        reason: String,
    },
}

/// Channels for the events. `Connected` and `Closed` are sent to both channels, a frame to one of them.
#[derive(Clone)]
pub struct EventSenders {
    /// Channel for frames of membership and replication. While it is full, the transport stops reading from the peer.
    pub cluster: mpsc::Sender<MeshEvent>,
    /// Channel for frames of rate limits. While it is full, `CountsPull`, `RightsRequest` and `RightsGrant` are
    /// dropped. `Counts` wait in the connection, where new datagrams replace the oldest ones.
    pub limits: mpsc::Sender<MeshEvent>,
}
