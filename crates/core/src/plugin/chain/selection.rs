//! Which instance of one plugin a route selects for each consumer, for tasks that run no exchange.

use std::sync::Arc;

use tidegate_entity::kinds::plugin::name::PluginName;
use uuid::Uuid;

use crate::plugin::chain::candidates::{Candidates, Requester};
use crate::plugin::chain::latest_groups::LatestGroups;
use crate::plugin::chain::{Instance, PluginChain};
use crate::plugin::directory::groups::GroupDirectory;

/// The instances of one plugin on one route, without its shadows. Two values are equal if they select alike.
pub struct InstanceSelection(Candidates, LatestGroups);

impl PluginChain {
    /// Returns the first of `selections`.
    pub fn selection(&self, name: &str) -> Option<InstanceSelection> {
        self.selections(name).next()
    }

    /// Returns a selection for each instance of the plugin that can act on one request: first the ordinary one, then the
    /// stacked and the labelled ones.
    pub fn selections(&self, name: &str) -> impl Iterator<Item = InstanceSelection> {
        let acts = move |it: &Arc<Instance>| PluginName::split(&it.name).plugin == name && !it.plugin.is_shadow();
        let acting = self.plugins.iter().filter(move |plugin| plugin.instances().next().is_some_and(acts));
        acting.map(|plugin| InstanceSelection(plugin.clone(), self.latest_groups.clone()))
    }
}

impl InstanceSelection {
    /// Returns the instance that runs for a consumer; with `None`, for requests without one.
    pub fn select_for(&self, consumer: Option<Uuid>, groups: &GroupDirectory) -> Option<&Instance> {
        self.0.applicable(Requester::new(consumer, groups))
    }

    /// As `select_for`, with the groups that the consumer has in the newest snapshot.
    pub fn select(&self, consumer: Option<Uuid>) -> Option<&Instance> {
        self.select_for(consumer, &self.1.current())
    }

    /// Returns the instances of all scopes.
    pub fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.0.unskipped().map(Arc::as_ref)
    }
}

impl PartialEq for InstanceSelection {
    fn eq(&self, other: &Self) -> bool {
        self.0.has_same_instances(&other.0)
    }
}
