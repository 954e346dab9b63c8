//! The review of a declarative configuration: alone, or as the replacement of another.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Entity, Kind};
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::effects::request_set::MATCH_FIELDS;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::label_advice::ConfigSource;
use crate::effects::review::{
    condition_traps, exceptions, exempt_requests, find_losses, holes, replacements, traps, upgrade, wording,
};
use crate::effects::transition::ScopedWrite;

/// The part of a configuration that a review reads. Of the consumers, it has only those that plugins name, so lifting
/// the last ban of a consumer looks like the deletion of that consumer, and causes no warning. It has the memberships
/// of these consumers, and the ACLs and blocks of anonymous consumers.
pub struct ReviewedConfig(Catalog);

/// The kinds whose entities belong to one consumer, and decide whether that consumer passes.
const STANDING: [Kind; 3] = [Kind::ACLS, Kind::CONSUMER_GROUP_CONSUMERS, Kind::BLOCKS];

impl ReviewedConfig {
    pub const KINDS: [Kind; 5] = [Kind::SERVICES, Kind::ROUTES, Kind::PLUGINS, Kind::CONSUMER_GROUPS, Kind::CONSUMERS];

    /// Returns all kinds that `of` reads.
    pub fn kinds() -> impl Iterator<Item = Kind> {
        Self::KINDS.into_iter().chain([Kind::UPSTREAMS, Kind::TARGETS]).chain(STANDING)
    }

    pub fn of<'e>(entities: impl IntoIterator<Item = &'e Arc<Entity>>) -> Self {
        let mut kept = Vec::new();
        let mut consumers = Vec::new();
        let mut standing = Vec::new();
        for entity in entities {
            if entity.kind() == Kind::CONSUMERS {
                consumers.push(entity);
            } else if STANDING.contains(&entity.kind()) {
                standing.push(entity);
            } else if Self::kinds().any(|kind| kind == entity.kind()) {
                kept.push(Arc::clone(entity));
            }
        }

        let mut ids = HashSet::new();
        let mut guests = HashSet::new();
        for plugin in kept.iter().filter(|entity| entity.kind() == Kind::PLUGINS) {
            ids.extend(plugin.reference("consumer"));
            if plugin.contains("anonymous") {
                guests.extend(value_at(&plugin.members(&["config"]), "config.anonymous").as_str().map(str::to_owned));
            }
        }
        let mut guest_ids = HashSet::<Uuid>::from_iter(guests.iter().filter_map(|guest| guest.parse().ok()));
        let is_guest = |it: &Entity| it.text_member("username").is_some_and(|name| guests.contains(&*name));
        guest_ids.extend(consumers.iter().filter(|it| is_guest(it)).map(|it| it.id()));
        kept.extend(consumers.into_iter().filter(|it| ids.contains(&it.id()) || guest_ids.contains(&it.id())).cloned());
        let is_read = |it: &&Arc<Entity>| {
            let is_membership = it.kind() == Kind::CONSUMER_GROUP_CONSUMERS;
            it.reference("consumer").is_some_and(|id| guest_ids.contains(&id) || (is_membership && ids.contains(&id)))
        };
        kept.extend(standing.into_iter().filter(is_read).cloned());
        Self(Catalog::of(kept, Revision::default()))
    }

    /// Returns the warnings about the traps and holes in this configuration.
    pub fn warnings(&self, order: RouteOrder) -> Vec<String> {
        self.review(order, self, &[])
    }

    /// Returns the warnings about the requests that the router flavor `traditional` routed differently before 0.4.0.
    pub fn upgrade_warnings(&self) -> Vec<String> {
        let draft = Draft::new(&self.0, 0);
        upgrade::warnings(&ScopedWrite::by(None, [&draft, &draft], &[]).in_order(RouteOrder::Traditional))
    }

    /// As `warnings`, and with those about the protections that requests have under `earlier`.
    pub fn warnings_after(&self, order: RouteOrder, earlier: &Self) -> Vec<String> {
        let entities = self.0.everything().chain(earlier.0.everything());
        let keys = BTreeSet::from_iter(entities.map(|entity| (entity.kind(), entity.id())));
        let edit = |(kind, id)| {
            let [before, after] = [earlier, self].map(|config| config.0.get(kind, id).cloned());
            let is_reloaded = before.as_deref().zip(after.as_deref()).is_some_and(is_reloaded_route);
            (before != after && !is_reloaded).then_some(EntityEdit { kind, id, before, after })
        };
        self.review(order, earlier, &Vec::from_iter(keys.into_iter().filter_map(edit)))
    }

    fn review(&self, order: RouteOrder, earlier: &Self, edits: &[EntityEdit]) -> Vec<String> {
        let [before, after] = [earlier, self].map(|config| Draft::new(&config.0, 0));
        let write = ScopedWrite::by(None, [&before, &after], edits).in_order(order);
        let analysis = Analysis::new(&write, Purpose::Warning);
        let outcome = find_losses(&analysis)
            .and_then(|()| traps::find_all(&analysis))
            .and_then(|()| holes::find_all(&analysis))
            .and_then(|()| condition_traps::find_all(&analysis))
            .and_then(|()| exceptions::find_all(&analysis))
            .and_then(|()| exempt_requests::find_all(&analysis))
            .and_then(|()| replacements::find_all(&analysis));
        wording::warnings(&analysis, ConfigSource::File, outcome.is_ok())
    }
}

/// Whether a route matches the same requests as before, and has the time of the load because its file states none. All
/// such routes of a file have the same age, so their order stays.
fn is_reloaded_route((before, after): (&Entity, &Entity)) -> bool {
    let has_load_time = |route: &Entity| {
        let times = route.members(&["created_at", "updated_at"]);
        value_at(&times, "created_at") == value_at(&times, "updated_at")
    };
    let is_same = |fields: &[&str]| before.members(fields) == after.members(fields);
    after.kind() == Kind::ROUTES
        && has_load_time(before)
        && has_load_time(after)
        && is_same(MATCH_FIELDS)
        && is_same(&["service", "name", "tags"])
}
