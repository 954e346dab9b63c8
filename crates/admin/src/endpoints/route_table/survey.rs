//! A configuration in both its forms, compiled and stored. It holds a pointer for each route, and reads the rest on demand.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_base::order::Order;
use tidegate_core::plugin::directory::groups::GroupList;
use tidegate_entity::kind::plugin_facts::stranger::{AnonymousGroups, Stranger, StrangerFate};
use tidegate_entity::{Entity, Kind};
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::endpoints::route_table::plugins::{AttachedPlugins, StoredPlugin, StrangerKey};
use crate::endpoints::route_table::source::EntitySource;

pub(super) struct RouteSurvey<'a> {
    pub snapshot: &'a Snapshot,
    pub source: &'a EntitySource,
    pub plugins: AttachedPlugins<'a>,
    /// The ids of the plugins that fail their requests.
    pub broken: &'a BTreeSet<Uuid>,
    /// In the order of the routes' ids.
    plans: Vec<&'a RoutePlan>,
}

impl<'a> RouteSurvey<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, source: &'a EntitySource, broken: &'a BTreeSet<Uuid>) -> Self {
        let mut plans = Vec::from_iter(snapshot.plans());
        plans.order_by_key(|plan| plan.route_id);
        Self { snapshot, source, plugins: AttachedPlugins::new(source), broken, plans }
    }

    /// `None` if the node does not serve the route.
    pub(super) fn plan(&self, route: &Entity) -> Option<&'a RoutePlan> {
        let at = self.plans.binary_search_by_key(&route.id(), |plan| plan.route_id).ok()?;
        self.plans.get(at).copied()
    }

    pub(super) fn service(&self, route: &Entity) -> Option<Arc<Entity>> {
        self.source.get(Kind::SERVICES, route.reference("service")?)
    }

    pub(super) fn fate(&self, plugin: &StoredPlugin, stranger: StrangerKey) -> StrangerFate {
        self.plugins.fate(plugin, stranger, || self.stranger(stranger))
    }

    fn stranger(&self, key: StrangerKey) -> Stranger {
        let names = |consumer: Uuid, include_consumer_groups: bool| {
            let groups = self.snapshot.directory.groups.find(consumer, include_consumer_groups);
            Vec::from_iter(groups.into_iter().flat_map(GroupList::names).map(str::to_owned))
        };
        let consumer = key.consumer.map(|id| AnonymousGroups { of_acls: names(id, false), all: names(id, true) });
        Stranger { sends_options: key.sends_options, consumer }
    }
}
