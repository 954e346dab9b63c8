//! The events that `CounterSync` processes, and the actions that result from them.

use tidegate_proto::frame::{Counts, Frame};

/// Event that the caller reports with `CounterSync::on`.
#[derive(Clone, Debug)]
pub enum SyncInput {
    Connected {
        peer: String,
        incarnation: u64,
    },
    Disconnected {
        peer: String,
    },
    /// The peer is considered dead. It may be merely cut off.
    Departed {
        peer: String,
    },
    Rtt {
        peer: String,
        rtt_ms: u64,
    },
    Counts {
        peer: String,
        counts: Counts,
    },
    /// A starting peer requests the slots of processes that no longer run.
    CountsPull {
        peer: String,
    },
    /// A batch to this peer was dropped because its queue is full. The peer has to receive all slots again.
    Congested {
        peer: String,
    },
    /// The peer wants the counts of these nodes, because it has no connection to them.
    Unheard {
        peer: String,
        nodes: Vec<String>,
    },
    /// This node is shutting down: it sends all unsent counts, including those that are normally too small to be sent.
    Drain,
}

/// Action that the caller has to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum SyncOutput {
    /// Send `frame` to all `peers`: by datagram if `urgent`, else over a stream.
    Send { peers: Vec<String>, frame: Frame, urgent: bool },
}
