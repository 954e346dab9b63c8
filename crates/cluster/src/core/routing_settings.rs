//! Compares the settings that decide which route or plugins a request gets.
//!
//! Nodes with equal revisions still answer differently if these differ, so each node gossips its values.

use std::collections::BTreeMap;

use crate::core::plugin_lists::some_nodes;
use crate::core::view::{ClusterView, MemberState};

/// The key in the gossip.
pub const KEY: &str = "routing_settings";
/// Maximum number of values of one setting that a sentence names.
const NAMED_MAX: usize = 4;

/// The names and values of this node's settings. Neither contains a space or `=`.
pub struct RoutingSettings(pub Vec<(&'static str, &'static str)>);

impl RoutingSettings {
    /// Returns the value for `KEY`: `name=value` for each setting, separated by spaces.
    pub fn published_form(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    /// Returns the sentence of the problem `settings_differ`, which is the same on every node. `published` has the values
    /// of `KEY` by node id. A node of an earlier release is compared only in the settings that it publishes.
    pub fn difference(&self, view: &ClusterView, mut published: BTreeMap<String, String>) -> Option<String> {
        published.retain(|id, _| view.nodes.iter().any(|it| it.node_id == *id && it.state == MemberState::Alive));
        published.insert(view.me.clone(), self.published_form());

        let clauses = Vec::from_iter(self.0.iter().filter_map(|(name, _)| clause(name, &published)));
        (!clauses.is_empty()).then(|| {
            format!(
                "{}, so the nodes may answer the same request differently: give all nodes the same value and run \
                 'tidegate reload'",
                clauses.join("; ")
            )
        })
    }
}

/// Names the nodes with each value of a setting. `None` if all have the same.
fn clause(name: &str, published: &BTreeMap<String, String>) -> Option<String> {
    let mut by_value = BTreeMap::<&str, Vec<&str>>::new();
    for (node_id, settings) in published {
        if let Some(value) = settings.split(' ').find_map(|setting| setting.strip_prefix(name)?.strip_prefix('=')) {
            by_value.entry(value).or_default().push(node_id);
        }
    }

    let named = by_value.iter().take(NAMED_MAX);
    let named =
        named.filter_map(|(value, nodes)| Some(format!("'{}' on {}", value.escape_debug(), some_nodes(nodes)?)));
    (by_value.len() > 1).then(|| format!("{name} is {}", Vec::from_iter(named).join(" and ")))
}
