//! The state of strict limits on a node.

/// State of strict limits on this node, for logs and metrics. `epoch` is that of the configured weights; it increases
/// with each change of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StrictStatus {
    /// The node runs without peers and has the whole of every limit.
    Standalone,
    /// The clock of this node differs too much from those of its peers. All hits are refused.
    Skewed,
    /// The configuration contains no weights, so this node has no share.
    NoWeights,
    /// The disk of this node is new, and the assignment may be older. A greater epoch is needed.
    NewDisk { epoch: u64 },
    /// The assignment does not list `node`, which an earlier one lists. It is not applied.
    MissingNode { epoch: u64, node: String },
    /// `nodes` have not promised the assignment yet.
    Waiting { epoch: u64, nodes: Vec<String> },
    /// All nodes have promised the assignment.
    Active { epoch: u64 },
}

impl StrictStatus {
    /// All values of `name`, for metrics.
    pub const NAMES: [&str; 7] = ["alone", "skewed", "unsaid", "new_disk", "forgets", "waits", "settled"];

    /// Returns the name that metrics use.
    pub fn name(&self) -> &'static str {
        match self {
            StrictStatus::Standalone => "alone",
            StrictStatus::Skewed => "skewed",
            StrictStatus::NoWeights => "unsaid",
            StrictStatus::NewDisk { .. } => "new_disk",
            StrictStatus::MissingNode { .. } => "forgets",
            StrictStatus::Waiting { .. } => "waits",
            StrictStatus::Active { .. } => "settled",
        }
    }
}
