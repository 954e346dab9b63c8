//! All enabled plugin instances by scope, and the chain of instances that runs for each route.
//!
//! If a plugin has several instances, only the one with the most specific scope runs. Kong ranks eight combinations of
//! route, service and consumer (`kong/runloop/plugins_iterator.lua` of Kong 3.9). The chain of a route is built here
//! from the route and the service; which consumer-scoped instances apply is decided per request, by `Candidates`.
//! Instances that are scoped to a consumer, but to no route or service, apply to every route, so all chains share one
//! table of them per plugin name. Chains have no copy of that table, because memory would then grow with the product of
//! routes and consumers. Shadow instances are ranked among themselves, as if they had a name of their own, and so are
//! those with one `Plugin::stack_key`.

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_entity::Entity;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::syntax::condition::source::ConditionBudget;
use uuid::Uuid;

use crate::plugin::Scope;
use crate::plugin::chain::candidates::{Candidates, ConsumerInstances, Reach};
use crate::plugin::chain::conditions::{
    ChainConditions, ConditionsById, InstanceCondition, OnRoute, SettledConditions,
};
use crate::plugin::chain::latest_groups::LatestGroups;
use crate::plugin::chain::{Instance, PluginChain};

/// Index of all enabled instances.
#[derive(Default)]
pub struct ScopedInstances {
    /// Instances by the route and service they are scoped to, each with its consumer.
    scoped: HashMap<RouteScope, Vec<ConsumerInstance>, RandomState>,
    /// Instances scoped to a consumer only: one table per plugin name.
    consumer_only: Vec<Arc<ConsumerInstances>>,
    /// Ids of the routes and services that at least one instance is scoped to.
    referenced: HashMap<Uuid, (), RandomState>,
    /// Whether an instance reports traces.
    pub is_traced: bool,
    latest_groups: LatestGroups,
    /// The conditions of the instances in `scoped`, and of those in `consumer_only`.
    conditions: ConditionsById,
    consumer_conditions: Arc<ConditionsById>,
    /// The conditions that a route may decide, by the scope of their instances. Each text is listed once.
    decidable: HashMap<RouteScope, BTreeMap<Arc<str>, Arc<PluginCondition>>, RandomState>,
}

/// An instance and the consumer that it is scoped to; `None`: it runs for every consumer.
type ConsumerInstance = (Option<Uuid>, Arc<Instance>);

/// The route and the service of a scope, without the consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RouteScope {
    pub route: Option<Uuid>,
    pub service: Option<Uuid>,
}

impl ScopedInstances {
    pub fn new(instances: impl IntoIterator<Item = (Scope, Arc<Instance>)>) -> Self {
        let mut index = Self::default();
        let mut consumer_only: BTreeMap<_, BTreeMap<Uuid, Arc<Instance>>> = BTreeMap::new();
        for (scope, instance) in instances {
            index.is_traced |= instance.plugin.phases().trace;
            let route_scope = RouteScope { route: scope.route, service: scope.service };
            index.referenced.extend(scope.route.into_iter().chain(scope.service).map(|id| (id, ())));
            match scope.consumer {
                Some(consumer) if route_scope == RouteScope::default() => {
                    let key =
                        (instance.name.clone(), instance.plugin.is_shadow(), instance.plugin.stack_key().to_owned());
                    consumer_only.entry(key).or_default().insert(consumer, instance);
                }
                consumer => index.scoped.entry(route_scope).or_default().push((consumer, instance)),
            }
        }
        let tables = consumer_only.into_values().map(|table| Arc::new(ConsumerInstances(table.into_iter().collect())));
        index.consumer_only = tables.collect();
        index
    }

    /// Makes the chains read the groups of consumers here when a caller passes none.
    #[must_use]
    pub fn with_latest_groups(self, latest_groups: LatestGroups) -> Self {
        Self { latest_groups, ..self }
    }

    /// Sets the conditions of instances, each with the scope and the id of its instance.
    #[must_use]
    pub fn with_conditions(mut self, conditions: impl Iterator<Item = (Scope, Uuid, Arc<InstanceCondition>)>) -> Self {
        for (Scope { route, service, consumer }, id, of_instance) in conditions {
            let condition = of_instance.condition();
            // That of a single consumer stays pending. Otherwise memory would grow with routes times consumers.
            if condition.fields().is_empty() || (condition.reads_route() && consumer.is_none()) {
                let in_scope = self.decidable.entry(RouteScope { route, service }).or_default();
                in_scope.insert(Arc::clone(condition.text()), Arc::clone(condition));
            }
            if consumer.is_some() && route.is_none() && service.is_none() {
                Arc::make_mut(&mut self.consumer_conditions).insert(id, of_instance);
            } else {
                self.conditions.insert(id, of_instance);
            }
        }
        self
    }

    /// Evaluates the conditions that have one value for all requests of a route. One that fails stays pending, and then
    /// fails each request.
    pub fn settle(&self, scope: RouteScope, route: &Entity, service: Option<&Entity>) -> SettledConditions {
        let known = KnownFields::of_route(route, service);
        let mut settled = SettledConditions::default();
        for (text, condition) in applicable_scopes(scope).filter_map(|scope| self.decidable.get(&scope)).flatten() {
            if let Ok(value) = condition.holds(&known, &ConditionBudget::default()) {
                settled.0.insert(Arc::clone(text), value);
            }
        }
        settled
    }

    /// Returns the scope that determines the chain of a route: the ids of the route and its service, each replaced by
    /// `None` if no instance is scoped to it. Routes with equal scopes share one chain.
    pub fn route_scope(&self, route: Option<Uuid>, service: Option<Uuid>) -> RouteScope {
        let referenced = |id: &Uuid| self.referenced.contains_key(id);
        RouteScope { route: route.filter(referenced), service: service.filter(referenced) }
    }

    /// Builds the chain for a scope that `route_scope` returned.
    pub fn chain(&self, scope: RouteScope) -> PluginChain {
        self.settled_chain(scope, SettledConditions::default())
    }

    /// As `chain`, for the routes with this result of `settle`.
    pub fn settled_chain(&self, scope: RouteScope, settled: SettledConditions) -> PluginChain {
        let mut plugins: BTreeMap<_, CandidatesBuilder> = BTreeMap::new();
        for table in &self.consumer_only {
            if let Some((_, instance)) = table.0.first() {
                plugins.entry(PluginChain::sort_key(instance)).or_default().consumer_only = Some(table);
            }
        }
        for scope in applicable_scopes(scope) {
            for (consumer, instance) in self.scoped.get(&scope).into_iter().flatten() {
                plugins.entry(PluginChain::sort_key(instance)).or_default().add(scope, *consumer, instance);
            }
        }
        let chain = self.assemble(plugins.into_values().map(CandidatesBuilder::finish).collect(), settled);
        PluginChain { latest_groups: self.latest_groups.clone(), ..chain }
    }

    /// Builds the chain of the global instances, for requests that match no route.
    pub fn unmatched(&self) -> PluginChain {
        let globals = self.scoped.get(&RouteScope::default()).into_iter().flatten();
        let plugins: BTreeMap<_, _> =
            globals.map(|(_, instance)| (PluginChain::sort_key(instance), instance)).collect();
        let alone =
            |instance: &Arc<Instance>| Candidates { any_consumer: Some(instance.clone()), ..Candidates::default() };
        // No instance is left out, because `rewrite` runs whatever the conditions say.
        self.assemble(plugins.into_values().map(alone).collect(), SettledConditions::default())
    }

    /// Gives the plugins the conditions that can skip one of their instances, and builds their chain.
    fn assemble(&self, mut plugins: Vec<Candidates>, settled: SettledConditions) -> PluginChain {
        let ids = plugins.iter().flat_map(Candidates::instances).map(|instance| instance.id);
        let own = ConditionsById::from_iter(ids.filter_map(|id| Some((id, Arc::clone(self.conditions.get(&id)?)))));
        if !own.is_empty() || !self.consumer_conditions.is_empty() {
            let consumer_only = Arc::clone(&self.consumer_conditions);
            let conditions = Arc::new(ChainConditions { own, consumer_only, settled });
            for plugin in &mut plugins {
                if plugin.instances().any(|instance| !matches!(conditions.of(instance.id), OnRoute::Runs)) {
                    plugin.conditions = Some(Arc::clone(&conditions));
                }
            }
        }
        PluginChain::new(plugins)
    }
}

impl PluginChain {
    /// Returns about the bytes that the chain holds, without the instances and the tables that it shares with others.
    pub fn heap_bytes(&self) -> usize {
        let plugins = || self.plugins.iter().chain(&self.left_out);
        let own_bytes = |plugin: &Candidates| {
            size_of::<Candidates>() + size_of_val(&*plugin.route_and_consumer.0) + size_of_val(&*plugin.reaches)
        };
        let conditions = plugins().find_map(|plugin| plugin.conditions.as_deref());
        size_of::<Self>() + plugins().map(own_bytes).sum::<usize>() + conditions.map_or(0, ChainConditions::heap_bytes)
    }
}

/// Returns the scopes whose instances apply to routes with `scope`, least specific first: an instance overrides the
/// instances of earlier scopes.
fn applicable_scopes(scope: RouteScope) -> impl Iterator<Item = RouteScope> {
    let global = RouteScope::default();
    let service = scope.service.map(|id| RouteScope { service: Some(id), ..global });
    let route = scope.route.map(|id| RouteScope { route: Some(id), ..global });
    let both = (service.is_some() && route.is_some()).then_some(scope);
    [Some(global), service, route, both].into_iter().flatten()
}

/// Builds the `Candidates` of one plugin name from instances that are added in order of `applicable_scopes`.
#[derive(Default)]
struct CandidatesBuilder<'a> {
    /// The instances scoped to a consumer and to the route, the service or both, by consumer.
    route_and_consumer: BTreeMap<Uuid, (Reach, &'a Arc<Instance>)>,
    /// The instances scoped to a consumer only.
    consumer_only: Option<&'a Arc<ConsumerInstances>>,
    /// The instance that runs for all other consumers.
    any_consumer: Option<&'a Arc<Instance>>,
}

impl<'a> CandidatesBuilder<'a> {
    fn add(&mut self, scope: RouteScope, consumer: Option<Uuid>, instance: &'a Arc<Instance>) {
        match consumer {
            Some(consumer) => {
                let reach = match (scope.route, scope.service) {
                    (Some(_), Some(_)) => Reach::RouteAndService,
                    (Some(_), None) => Reach::Route,
                    (None, _) => Reach::Service,
                };
                self.route_and_consumer.insert(consumer, (reach, instance));
            }
            None => {
                self.any_consumer = Some(instance);
                // An instance scoped to both a route and a service takes precedence over instances scoped to a consumer
                // only.
                if scope.route.is_some() && scope.service.is_some() {
                    self.consumer_only = None;
                }
            }
        }
    }

    fn finish(self) -> Candidates {
        Candidates {
            reaches: self.route_and_consumer.values().map(|(reach, _)| *reach).collect(),
            route_and_consumer: ConsumerInstances(
                self.route_and_consumer.into_iter().map(|(id, (_, instance))| (id, instance.clone())).collect(),
            ),
            consumer_only: self.consumer_only.cloned(),
            any_consumer: self.any_consumer.cloned(),
            ..Candidates::default()
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
