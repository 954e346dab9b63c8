//! Gives a plugin instance that is limited to a consumer group one scope per member of the group, and one for the
//! requests whose token names the group.
//!
//! The data plane selects plugin instances by consumer, so a request costs the same with and without groups. Memory
//! grows with the number of members of the groups that plugins are limited to.
//!
//! As in Kong, an instance for the consumer takes precedence over one for a group with the same route and service. If a
//! consumer is in several groups, the instance of the group with the alphabetically first name runs.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use tidegate_base::order::Order;
use tidegate_core::plugin::Scope;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::directory::groups::ClaimedGroups;
use tidegate_entity::kinds::consumer_group::ConsumerGroup;
use tidegate_entity::kinds::consumer_group_consumer::GroupMembership;
use uuid::Uuid;

use crate::compile::RunningPlugin;

/// Returns all plugin instances with their scopes. Of two instances with the same plugin name and scope the later one
/// applies. `service_of` returns the service of a route.
pub(crate) fn instances<'a>(
    plugins: &[&RunningPlugin],
    groups: impl Iterator<Item = &'a ConsumerGroup>,
    memberships: impl Iterator<Item = &'a GroupMembership>,
    service_of: impl Fn(Uuid) -> Option<Uuid>,
) -> Vec<(Scope, Arc<Instance>)> {
    let mut limited: Vec<_> = plugins.iter().filter_map(|plugin| Some((plugin.consumer_group?, *plugin))).collect();
    let mut instances = Vec::new();
    if !limited.is_empty() {
        let names: HashMap<Uuid, &str> =
            groups.map(|group| (group.id, group.name.as_deref().unwrap_or_default())).collect();
        let mut members: BTreeMap<Uuid, Vec<Uuid>> = BTreeMap::new();
        for membership in memberships {
            members.entry(membership.consumer_group.id).or_default().push(membership.consumer.id);
        }
        // The groups are added in reverse order of name, so that the first name is added last.
        limited.order_by_key(|(group, plugin)| std::cmp::Reverse((names.get(group), plugin.instance.id)));
        let for_consumer_and_service: HashSet<(_, Uuid, Uuid)> = plugins
            .iter()
            .filter(|plugin| plugin.scope.route.is_none())
            .filter_map(|plugin| Some((rank_of(plugin), plugin.scope.service?, plugin.scope.consumer?)))
            .collect();
        for (group, plugin) in limited {
            let claimed = Scope { consumer: Some(ClaimedGroups::scope_of(group)), ..plugin.scope };
            instances.push((claimed, Arc::clone(&plugin.instance)));
            // An instance for a consumer and a service comes before one for a group and a route.
            let service = plugin.scope.route.filter(|_| plugin.scope.service.is_none()).and_then(&service_of);
            for consumer in members.get(&group).into_iter().flatten() {
                let is_overridden =
                    service.is_some_and(|id| for_consumer_and_service.contains(&(rank_of(plugin), id, *consumer)));
                if !is_overridden {
                    let scope = Scope { consumer: Some(*consumer), ..plugin.scope };
                    instances.push((scope, Arc::clone(&plugin.instance)));
                }
            }
        }
    }
    let others = plugins.iter().filter(|plugin| plugin.consumer_group.is_none());
    instances.extend(others.map(|plugin| (plugin.scope, Arc::clone(&plugin.instance))));
    instances
}

/// Returns what instances have in common of which only one runs.
fn rank_of(plugin: &RunningPlugin) -> (&str, bool, &str) {
    (&plugin.instance.name, plugin.instance.plugin.is_shadow(), plugin.instance.plugin.stack_key())
}
