//! The inputs that all state machines share: the identity of the process, and the current time.

/// Identity of this process.
#[derive(Clone, Debug)]
pub struct SyncIdentity {
    pub node_id: String,
    /// Number of the process: greater after each restart of the node.
    pub incarnation: u64,
}

/// The current time on two clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Monotonic time, for timeouts.
    pub mono_ms: u64,
    /// Cluster time in Unix ms, for windows.
    pub cluster_ms: u64,
}
