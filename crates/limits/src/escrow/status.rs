//! The state of strict limits on a node.

/// State of strict limits on this node, for logs and metrics. `epoch` is that of the weights in force. An operator
/// increases it with each change of `strict_weights`; automatic weights normally keep theirs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StrictStatus {
    /// The node runs without peers and has the whole of every limit.
    Standalone,
    /// The clock of this node differs too much from those of its peers. All hits are refused.
    Skewed,
    /// The configuration contains no weights, so this node has no share.
    NoWeights,
    /// An operator's weights may be older than this node's new disk, so the node may have promised later ones on its
    /// old disk. It has no share until the operator increases the epoch.
    NewDisk { epoch: u64 },
    /// The new weights omit `node`, which earlier weights list and which may still use its share. They are not applied.
    MissingNode { epoch: u64, node: String },
    /// `nodes` have not yet promised to stay within their new shares, so no share can grow.
    Waiting { epoch: u64, nodes: Vec<String> },
    /// All nodes, apart from frozen ones, have promised to stay within their shares of the current weights.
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
