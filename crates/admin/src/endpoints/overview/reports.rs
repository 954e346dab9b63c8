//! Collects the answers of all nodes to a query, with the region of each node.

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::handles::node_queries::Topic;
use crate::handles::{AdminHandles, node_answers};
use tidegate_cluster::core::view::MemberState;

/// The answer of one node.
pub(super) struct NodeReport<T> {
    pub node: String,
    pub region: String,
    /// At least one.
    pub parts: Vec<T>,
}

/// Returns the answers, of which `own` is this node's, and the ids of the alive nodes that gave none. A node of an
/// earlier release is one of these: it answers an unknown topic without any part.
pub(super) async fn collect<T: DeserializeOwned>(
    handles: &AdminHandles,
    topic: Topic,
    arguments: &Value,
    mut own: Vec<T>,
) -> (Vec<NodeReport<T>>, Vec<String>) {
    let mut answers = node_answers::collect(handles, topic, arguments).await;
    let (view, mut reports, mut missing) = (handles.cluster.view(), Vec::new(), Vec::new());
    for member in view.nodes {
        let sent = answers.parts.extract_if(.., |(node, _)| *node == member.node_id);
        let mut parts: Vec<T> = sent.filter_map(|(_, part)| serde_json::from_value(part).ok()).collect();
        if member.node_id == view.me {
            parts.append(&mut own);
        }
        if !parts.is_empty() && (member.node_id == view.me || !answers.missing.contains(&member.node_id)) {
            reports.push(NodeReport { node: member.node_id, region: member.region, parts });
        } else if member.state == MemberState::Alive {
            missing.push(member.node_id);
        }
    }
    (reports, missing)
}
