//! The instances of one plugin that may run on a route, and the choice between them by the consumer.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::plugin::directory::groups::ClaimedGroups;
use crate::plugin::{Exchange, Phases, Plugin};

/// A plugin instance that is ready to run.
pub struct Instance {
    pub id: Uuid,
    pub name: Box<str>,
    pub priority: i32,
    pub plugin: Box<dyn Plugin>,
}

/// The instances of one plugin name that may run on a route. The fields are ordered by precedence, highest first.
#[derive(Clone, Default)]
pub(crate) struct Candidates {
    /// Instances scoped to a consumer and to the route, the service or both.
    pub(crate) route_and_consumer: ConsumerInstances,
    /// Instances scoped to a consumer only. All chains share this table.
    pub(crate) consumer_only: Option<Arc<ConsumerInstances>>,
    /// The instance that runs when none of the consumer-scoped instances applies.
    pub(crate) any_consumer: Option<Arc<Instance>>,
    /// The phases that at least one instance implements. `PluginChain::new` sets them.
    pub(super) phases: Phases,
    /// In the first entry of a plugin: one of its instances for each `Plugin::own_path`, in the order of the paths.
    pub(super) own_paths: Box<[Arc<Instance>]>,
}

/// Instances and the id of the consumer that each is scoped to, in ascending order of this id.
#[derive(Clone, Default)]
pub(crate) struct ConsumerInstances(pub(crate) Box<[(Uuid, Arc<Instance>)]>);

/// The field of `Candidates` that contains the instance, and the instance's position there.
#[derive(Clone, Copy, Debug)]
pub(super) enum SelectedScope {
    AnyConsumer,
    RouteAndConsumer(usize),
    ConsumerOnly(usize),
}

impl Candidates {
    /// Returns the instance with the most specific scope that applies to an exchange, and its position.
    pub(super) fn select_for(&self, exchange: &Exchange<'_>) -> Option<(SelectedScope, &Instance)> {
        if !self.depends_on_consumer() {
            return Some((SelectedScope::AnyConsumer, self.any_consumer.as_deref()?));
        }
        let groups = exchange.extensions.find::<ClaimedGroups>().map(ClaimedGroups::scopes);
        self.select(exchange.consumer.map(|consumer| consumer.id), groups.unwrap_or_default())
    }

    /// As `select_for`. `consumer` is `None` for a request without a consumer; `groups` are the scopes of its claimed
    /// groups.
    pub(super) fn select(&self, consumer: Option<Uuid>, groups: &[Uuid]) -> Option<(SelectedScope, &Instance)> {
        let ids = || consumer.iter().chain(groups).copied();
        if let Some((position, instance)) = ids().find_map(|id| self.route_and_consumer.find(id)) {
            return Some((SelectedScope::RouteAndConsumer(position), instance));
        }
        if let Some((position, instance)) = ids().find_map(|id| self.consumer_only.as_ref()?.find(id)) {
            return Some((SelectedScope::ConsumerOnly(position), instance));
        }
        Some((SelectedScope::AnyConsumer, self.any_consumer.as_deref()?))
    }

    /// Whether any instance is scoped to a consumer. If not, `any_consumer` is the only instance.
    pub(super) fn depends_on_consumer(&self) -> bool {
        !self.route_and_consumer.0.is_empty() || self.consumer_only.is_some()
    }

    /// Returns the instance at a position that `select` has returned.
    pub(super) fn at(&self, scope: SelectedScope) -> Option<&Instance> {
        match scope {
            SelectedScope::AnyConsumer => self.any_consumer.as_deref(),
            SelectedScope::RouteAndConsumer(position) => self.route_and_consumer.at(position),
            SelectedScope::ConsumerOnly(position) => self.consumer_only.as_ref()?.at(position),
        }
    }

    /// Returns all instances, of any scope.
    pub(super) fn instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        let consumers = self.consumer_only.iter().flat_map(|all| &all.0);
        let scoped = self.route_and_consumer.0.iter().chain(consumers).map(|(_, instance)| instance);
        scoped.chain(&self.any_consumer)
    }

    /// Sets `own_paths` in the entries of a chain.
    pub(super) fn assign_own_paths(plugins: &mut [Self]) {
        for entries in plugins.chunk_by_mut(|a, b| a.name() == b.name()) {
            let mut by_path = BTreeMap::new();
            for instance in entries.iter().flat_map(Candidates::instances) {
                by_path.extend(instance.plugin.own_path().map(|path| (path, instance)));
            }
            entries[0].own_paths = by_path.into_values().map(Arc::clone).collect();
        }
    }

    /// Returns the name of the plugin.
    pub(super) fn name(&self) -> Option<&str> {
        self.instances().next().map(|instance| &*instance.name)
    }

    /// Returns the sum of the ids of the instances if they charge, and else 0.
    pub(super) fn charging(&self) -> u128 {
        let charging = self.instances().take_while(|instance| instance.plugin.charges());
        charging.map(|instance| instance.id.as_u128()).fold(0, u128::wrapping_add)
    }

    /// Whether both have the same instances, compared by `Arc` pointer.
    pub(super) fn has_same_instances(&self, other: &Candidates) -> bool {
        let consumers = match (&self.consumer_only, &other.consumer_only) {
            (Some(mine), Some(others)) => Arc::ptr_eq(mine, others) || mine.has_same_instances(others),
            (mine, others) => mine.is_none() && others.is_none(),
        };
        let any_consumer = match (&self.any_consumer, &other.any_consumer) {
            (Some(mine), Some(others)) => Arc::ptr_eq(mine, others),
            (mine, others) => mine.is_none() && others.is_none(),
        };
        consumers && any_consumer && self.route_and_consumer.has_same_instances(&other.route_and_consumer)
    }
}

impl ConsumerInstances {
    /// Returns the instance that is scoped to `consumer`, and its position.
    fn find(&self, consumer: Uuid) -> Option<(usize, &Instance)> {
        let position = self.0.binary_search_by_key(&consumer, |(id, _)| *id).ok()?;
        Some((position, self.at(position)?))
    }

    /// Returns the instance at `position`.
    fn at(&self, position: usize) -> Option<&Instance> {
        self.0.get(position).map(|(_, instance)| instance.as_ref())
    }

    fn has_same_instances(&self, other: &ConsumerInstances) -> bool {
        self.0.len() == other.0.len() && self.0.iter().zip(&other.0).all(|(a, b)| a.0 == b.0 && Arc::ptr_eq(&a.1, &b.1))
    }
}
