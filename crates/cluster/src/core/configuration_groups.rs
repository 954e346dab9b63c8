//! Which nodes without a database have the same configuration, and when a difference needs an operator.
//!
//! Such nodes replicate nothing, so each gossips a digest of the document that it has loaded.

use std::collections::BTreeMap;

use crate::core::plugin_lists::some_nodes;
use crate::core::view::{ClusterView, MemberState};

/// The key in the gossip.
pub const KEY: &str = "configuration";
/// Time in ms that a deployment may take from one node to the next. It is the default time for which `fly deploy` waits
/// for a Machine, and far more than a drain and a start need. The whole deployment may take any time.
const STEP_MAX_MS: u64 = 5 * 60_000;
/// Maximum number of groups that a sentence names.
const NAMED_MAX: usize = 4;

/// The digests of the alive nodes by node id. Nodes of earlier releases have none, and belong to no group.
#[derive(Debug)]
pub struct ConfigurationGroups(BTreeMap<String, String>);

/// Distinguishes a deployment from a difference that stays.
///
/// A deployment makes progress when a node stops or loads another configuration. Each node counts only once, so nodes
/// that keep loading new configurations cannot hide one that is stuck.
#[derive(Debug, Default)]
pub struct DeploymentWatch {
    /// The nodes that have had the same digest since the difference began, with that digest.
    unchanged: BTreeMap<String, String>,
    progress_ms: u64,
}

impl ConfigurationGroups {
    /// `own` is the digest of this node, and `published` has the values of `KEY` by node id.
    pub fn new(view: &ClusterView, own: Option<String>, mut published: BTreeMap<String, String>) -> Self {
        published.extend(own.map(|digest| (view.me.clone(), digest)));
        let alive = view.nodes.iter().filter(|node| node.state == MemberState::Alive);
        Self(alive.filter_map(|node| published.remove_entry(&node.node_id)).collect())
    }

    /// Returns the digest of an alive node's configuration.
    pub fn digest_of(&self, node_id: &str) -> Option<&str> {
        self.0.get(node_id).map(String::as_str)
    }

    /// Makes a view show the groups: it is converged only with one, and the digest of a node is the number of its group.
    pub fn apply_to(&self, view: &mut ClusterView) {
        let groups = self.groups();
        view.converged &= groups.len() <= 1;
        for node in &mut view.nodes {
            let number = groups.iter().position(|group| group.contains(&node.node_id.as_str()));
            node.digest = node.digest.wrapping_add(number.unwrap_or(0) as u64);
        }
    }

    /// Returns the ids of the nodes of each group, in the same order on every node.
    fn groups(&self) -> Vec<Vec<&str>> {
        let mut by_digest = BTreeMap::<&str, Vec<&str>>::new();
        for (node_id, digest) in &self.0 {
            by_digest.entry(digest).or_default().push(node_id);
        }

        let mut groups = Vec::from_iter(by_digest.into_values());
        groups.sort();
        groups
    }
}

impl DeploymentWatch {
    /// Returns the sentence of the problem `configurations_differ`, if a difference has outlasted its deployment.
    pub fn update(&mut self, current: &ConfigurationGroups, now_ms: u64) -> Option<String> {
        let groups = current.groups();
        if groups.len() <= 1 {
            self.unchanged.clear();
            return None;
        }

        let count_before = self.unchanged.len();
        self.unchanged.retain(|node_id, digest| current.0.get(node_id) == Some(digest));
        if self.unchanged.is_empty() {
            self.unchanged = current.0.clone();
            self.progress_ms = now_ms;
        } else if self.unchanged.len() < count_before {
            self.progress_ms = now_ms;
        }

        (now_ms.saturating_sub(self.progress_ms) >= STEP_MAX_MS).then(|| sentence(&groups))
    }
}

fn sentence(groups: &[Vec<&str>]) -> String {
    let named = groups.iter().take(NAMED_MAX).filter_map(|group| some_nodes(group));
    format!(
        "the nodes have {} different configurations (one on {}), so a key that was removed on one node may be valid on \
         another: give all nodes the same file and run 'tidegate reload', or send the same POST /config to each",
        groups.len(),
        Vec::from_iter(named).join("; another on ")
    )
}
