//! The instances of one plugin that may run on a route, and the choice between them by the consumer and its groups.
//!
//! An instance of a consumer group is listed once, under `ClaimedGroups::scope_of` the group, as if that were a consumer.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_entity::kinds::plugin::name::PluginName;
use uuid::Uuid;

use crate::plugin::chain::conditions::{ChainConditions, OnRoute};
use crate::plugin::directory::groups::{ClaimedGroups, GroupDirectory};
use crate::plugin::{Exchange, Phases, Plugin};

/// A plugin instance that is ready to run.
pub struct Instance {
    pub id: Uuid,
    /// With its label.
    pub name: Box<str>,
    pub priority: i32,
    pub plugin: Box<dyn Plugin>,
}

/// The instances of one plugin name that may run on a route. The fields are ordered by precedence, highest first.
#[derive(Clone, Default)]
pub(crate) struct Candidates {
    /// Instances scoped to a consumer and to the route, the service or both.
    pub(crate) route_and_consumer: ConsumerInstances,
    /// What else each of `route_and_consumer` is scoped to.
    pub(super) reaches: Box<[Reach]>,
    /// Instances scoped to a consumer only. All chains share this table.
    pub(crate) consumer_only: Option<Arc<ConsumerInstances>>,
    /// The instance that runs when none of the consumer-scoped instances applies.
    pub(crate) any_consumer: Option<Arc<Instance>>,
    /// The phases that at least one instance implements. `PluginChain::new` sets them.
    pub(super) phases: Phases,
    /// In the first entry of a plugin: one of its instances for each `Plugin::own_path`, in the order of the paths.
    pub(super) own_paths: Box<[Arc<Instance>]>,
    /// `None` if no condition can skip any of the instances on this route.
    pub(super) conditions: Option<Arc<ChainConditions>>,
}

/// Instances and the id of the consumer that each is scoped to, in ascending order of this id.
#[derive(Clone, Default)]
pub(crate) struct ConsumerInstances(pub(crate) Box<[(Uuid, Arc<Instance>)]>);

/// The part of a scope beside the consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Service,
    Route,
    RouteAndService,
}

/// Whom a request is from, as the ids under which instances are listed.
#[derive(Clone, Copy, Default)]
pub(super) struct Requester<'a> {
    consumer: Option<Uuid>,
    /// The groups that the consumer is a member of, and those that a token names. Both in the order of their names.
    groups: &'a [Uuid],
    claimed: &'a [Uuid],
}

/// The field of `Candidates` that contains the instance, and the instance's position there.
#[derive(Clone, Copy, Debug)]
pub(super) enum SelectedScope {
    AnyConsumer,
    RouteAndConsumer(usize),
    ConsumerOnly(usize),
}

impl Reach {
    /// Returns the precedence of an instance, as in Kong: that of a consumer comes before that of its group, unless only
    /// the group's is scoped to both a route and a service.
    fn rank(self, is_of_group: bool) -> u8 {
        match (self, is_of_group) {
            (Self::RouteAndService, false) => 5,
            (Self::RouteAndService, true) => 4,
            (Self::Route, false) => 3,
            (Self::Service, false) => 2,
            (Self::Route, true) => 1,
            (Self::Service, true) => 0,
        }
    }
}

impl<'a> Requester<'a> {
    /// `consumer` is `None` for a request without a consumer.
    #[inline]
    pub(super) fn new(consumer: Option<Uuid>, directory: &'a GroupDirectory) -> Self {
        Self { consumer, groups: consumer.map(|id| directory.scopes(id)).unwrap_or_default(), claimed: &[] }
    }
}

impl Candidates {
    /// Returns the instance with the most specific scope that applies to an exchange, and its position.
    #[inline]
    pub(super) fn select_for(&self, exchange: &Exchange<'_>) -> Option<(SelectedScope, &Instance)> {
        if !self.depends_on_consumer() {
            return Some((SelectedScope::AnyConsumer, self.any_consumer.as_deref()?));
        }
        self.select_by_identity(exchange)
    }

    #[inline(never)]
    fn select_by_identity(&self, exchange: &Exchange<'_>) -> Option<(SelectedScope, &Instance)> {
        let claimed = exchange.extensions.find::<ClaimedGroups>().map(ClaimedGroups::scopes).unwrap_or_default();
        let consumer = exchange.consumer.map(|consumer| consumer.id);
        self.select(Requester { claimed, ..Requester::new(consumer, &exchange.directory.groups) })
    }

    /// As `select_for`. Among groups with the same precedence, the first name wins. Claimed groups come after the others.
    pub(super) fn select(&self, requester: Requester<'_>) -> Option<(SelectedScope, &Instance)> {
        let Requester { consumer, groups, claimed } = requester;
        let of_claimed = || claimed.iter().find_map(|id| self.route_and_consumer.find(*id));
        let in_route = || self.best_in_route(requester).or_else(of_claimed).map(SelectedScope::RouteAndConsumer);
        let anywhere = || {
            let table = self.consumer_only.as_ref()?;
            consumer.iter().chain(groups).chain(claimed).find_map(|id| table.find(*id)).map(SelectedScope::ConsumerOnly)
        };

        let scope = if self.reaches.is_empty() { None } else { in_route() };
        let scope = scope.or_else(anywhere).unwrap_or(SelectedScope::AnyConsumer);
        Some((scope, self.at(scope)?))
    }

    /// Returns the instance that `select` finds, unless its condition skips it on this route.
    pub(super) fn applicable(&self, requester: Requester<'_>) -> Option<&Instance> {
        self.select(requester).map(|(_, instance)| instance).filter(|instance| !self.on_route(instance).is_skipped())
    }

    /// Returns what the route makes of the condition of one of these instances.
    pub(super) fn on_route(&self, instance: &Instance) -> OnRoute<'_> {
        self.conditions.as_ref().map_or(OnRoute::Runs, |conditions| conditions.of(instance.id))
    }

    /// Returns the position in `route_and_consumer` of the instance with the highest precedence, among those of the
    /// consumer and of the groups that it is a member of.
    fn best_in_route(&self, requester: Requester<'_>) -> Option<usize> {
        let ranked = |id: Uuid, is_of_group| {
            let position = self.route_and_consumer.find(id)?;
            Some((self.reaches.get(position)?.rank(is_of_group), position))
        };
        let own = requester.consumer.and_then(|id| ranked(id, false));
        // Of equal ranks, the last one is the maximum.
        let of_groups = requester.groups.iter().rev().filter_map(|id| ranked(*id, true));
        of_groups.chain(own).max_by_key(|(rank, _)| *rank).map(|(_, position)| position)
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

    /// Returns the instances that can run on this route.
    pub(super) fn unskipped(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances().filter(|instance| !self.skips(instance))
    }

    /// Whether the route decides that one of these instances does not run.
    pub(super) fn skips(&self, instance: &Instance) -> bool {
        self.conditions.as_ref().is_some_and(|conditions| conditions.skips(instance.id))
    }

    /// Whether no request of this route needs the entry, because conditions skip all its instances.
    pub(super) fn is_needless(&self) -> bool {
        self.instances().map(|instance| self.on_route(instance)).all(|it| it.is_skipped() && !it.needs_turn())
    }

    /// Sets `own_paths` in the entries of a chain.
    pub(super) fn assign_own_paths(plugins: &mut [Self]) {
        for entries in plugins.chunk_by_mut(|a, b| a.name() == b.name()) {
            let mut by_path = BTreeMap::new();
            for instance in entries.iter().flat_map(Candidates::unskipped) {
                by_path.extend(instance.plugin.own_path().map(|path| (path, instance)));
            }
            entries[0].own_paths = by_path.into_values().map(Arc::clone).collect();
        }
    }

    /// Returns the name of the plugin, without a label.
    pub(super) fn name(&self) -> Option<&str> {
        self.instances().next().map(|instance| PluginName::split(&instance.name).plugin)
    }

    /// Returns the sum of the ids of the instances if they charge, and else 0.
    pub(super) fn charging(&self) -> u128 {
        let charging = self.unskipped().take_while(|instance| instance.plugin.charges());
        charging.map(|instance| instance.id.as_u128()).fold(0, u128::wrapping_add)
    }

    /// Whether both have the same instances, compared by `Arc` pointer, and skip the same ones.
    pub(super) fn has_same_instances(&self, other: &Candidates) -> bool {
        let consumers = match (&self.consumer_only, &other.consumer_only) {
            (Some(mine), Some(others)) => Arc::ptr_eq(mine, others) || mine.has_same_instances(others),
            (mine, others) => mine.is_none() && others.is_none(),
        };
        let any_consumer = match (&self.any_consumer, &other.any_consumer) {
            (Some(mine), Some(others)) => Arc::ptr_eq(mine, others),
            (mine, others) => mine.is_none() && others.is_none(),
        };
        let [mine, others] = [self, other].map(|plugin| plugin.conditions.as_ref().map(|it| &it.settled));
        consumers
            && any_consumer
            && mine == others
            && self.route_and_consumer.has_same_instances(&other.route_and_consumer)
    }
}

impl ConsumerInstances {
    /// Returns the position of the instance that is scoped to `consumer`.
    fn find(&self, consumer: Uuid) -> Option<usize> {
        self.0.binary_search_by_key(&consumer.as_u128(), |(id, _)| id.as_u128()).ok()
    }

    /// Returns the instance at `position`.
    fn at(&self, position: usize) -> Option<&Instance> {
        self.0.get(position).map(|(_, instance)| instance.as_ref())
    }

    fn has_same_instances(&self, other: &ConsumerInstances) -> bool {
        self.0.len() == other.0.len() && self.0.iter().zip(&other.0).all(|(a, b)| a.0 == b.0 && Arc::ptr_eq(&a.1, &b.1))
    }
}
