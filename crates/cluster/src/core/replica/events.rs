//! Events and actions of the `Replica` state machine. A span is one or more consecutive transactions of one writer.

use tidegate_proto::VersionVector;
use tidegate_proto::frame::{Frame, FullSyncRequired, Heartbeat, Pull, Span, Spans};

/// Event that the caller reports with `Replica::on`. `now_ms` is monotonic time.
#[derive(Clone, Debug)]
pub enum ReplicaInput {
    Connected {
        peer: String,
    },
    Disconnected {
        peer: String,
    },
    Heartbeat {
        peer: String,
        heartbeat: Heartbeat,
    },
    Spans {
        peer: String,
        spans: Spans,
    },
    Pull {
        peer: String,
        pull: Pull,
    },
    FullSyncRequired {
        peer: String,
        frame: FullSyncRequired,
    },
    Busy {
        peer: String,
        retry_after_ms: u32,
    },
    /// The storage applied a span that no peer sent: a write of this node, or a change read from the database. A span
    /// with `after == upto` stands for transactions up to that number whose changes are not available as a span.
    LocalSpan {
        span: Span,
    },
    /// The storage finished an `Apply` or `Fetch`, successfully or not, and has this version vector now.
    Applied {
        vector: VersionVector,
    },
    /// A `Fetch` ended before the configuration was complete.
    FetchFailed {
        peer: String,
    },
    /// The time of `wake_ms` was reached.
    Tick,
}

/// Action that the caller has to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplicaOutput {
    Send {
        peer: String,
        frame: Frame,
    },
    /// Let the storage apply these spans, then report `Applied`.
    Apply {
        spans: Vec<Span>,
    },
    /// Fetch the complete configuration from this peer and let the storage adopt it, then report `Applied` or
    /// `FetchFailed`.
    Fetch {
        peer: String,
    },
    /// `sender` forged a transaction in the name of another node, and this node has accepted it. The real transaction
    /// has the same number and can no longer be applied. Each peer has either the real or the forged transaction. `span`
    /// contains the real changes, and the forged changes unless an earlier `Forward` contained them. Let the storage
    /// write these changes as a new transaction of this node.
    Forward {
        span: Span,
        sender: String,
    },
    /// The peer violated the protocol: close the connection.
    Disconnect {
        peer: String,
        reason: &'static str,
    },
}
