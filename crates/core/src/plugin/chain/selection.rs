//! Which instance of one plugin a route selects for each consumer, for tasks that run no exchange.

use std::sync::Arc;

use uuid::Uuid;

use crate::plugin::chain::candidates::Candidates;
use crate::plugin::chain::{Instance, PluginChain};

/// The instances of one plugin on one route, without its shadows. Two values are equal if they select alike.
pub struct InstanceSelection(Candidates);

impl PluginChain {
    /// `None` if the chain has no instance of the plugin that acts.
    pub fn selection(&self, name: &str) -> Option<InstanceSelection> {
        let acts = |it: &Arc<Instance>| *it.name == *name && !it.plugin.is_shadow();
        self.plugins.iter().find(|plugin| plugin.instances().next().is_some_and(acts)).cloned().map(InstanceSelection)
    }
}

impl InstanceSelection {
    /// Returns the instance that runs for a consumer; with `None`, for requests without one.
    pub fn select(&self, consumer: Option<Uuid>) -> Option<&Instance> {
        self.0.select(consumer, &[]).map(|(_, instance)| instance)
    }

    /// Returns the instances of all scopes. That of a consumer group occurs once for each member.
    pub fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.0.instances().map(Arc::as_ref)
    }
}

impl PartialEq for InstanceSelection {
    fn eq(&self, other: &Self) -> bool {
        self.0.has_same_instances(&other.0)
    }
}
