//! Collects the instances of `quota` and `metering` from a transaction or a declarative file, to warn of those that
//! disagree. `kinds::plugin::plan_overlaps` has the rules.

use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kinds::plugin::plan_overlaps::{ChargingInstance, ChargingInstances, PLUGINS};
use crate::stored::Entity;

/// Maximum number of plugins that a write searches, and of instances with which one is compared. They bound the time of
/// a write.
const SEARCHED_MAX: usize = 20_000;
const COMPARED_MAX: usize = 500;

/// Returns the entity with a kind and an id.
type Find<'a> = &'a dyn Fn(Kind, Uuid) -> Option<Arc<Entity>>;

/// The instances of a configuration.
pub(crate) struct PlanOverlaps(ChargingInstances);

/// Returns the warnings about a written entity.
pub fn of_write(entity: &Entity, draft: &Draft<'_>) -> Vec<String> {
    let find = &|kind, id| draft.peek(kind, id).cloned();
    let Some(own) = read(entity, find) else { return Vec::new() };
    let PlanOverlaps(others) = PlanOverlaps::new(draft.peek_all(entity.kind()).take(SEARCHED_MAX), find);
    let before = draft.peek_before(entity.kind(), entity.id()).and_then(|before| read(before, find));
    let mut warnings = others.compare(&own, true, &members(find));
    warnings.extend(before.and_then(|before| own.restarted_counts(&before)));
    warnings
}

impl PlanOverlaps {
    pub(crate) fn new<'a>(entities: impl Iterator<Item = &'a Arc<Entity>>, find: Find<'_>) -> Self {
        Self(ChargingInstances(entities.filter_map(|entity| read(entity, find)).take(COMPARED_MAX).collect()))
    }

    /// Returns the warnings about the instances that an entity takes precedence over.
    pub(crate) fn warnings(&self, entity: &Entity, find: Find<'_>) -> Vec<String> {
        read(entity, find).map(|own| self.0.compare(&own, false, &members(find))).unwrap_or_default()
    }
}

fn read(entity: &Entity, find: Find<'_>) -> Option<ChargingInstance> {
    let may_charge = entity.kind().plugin_fields().is_some() && PLUGINS.iter().any(|name| entity.contains(name));
    may_charge.then(|| ChargingInstance::read(entity.id(), &entity.doc(), &members(find)))?
}

fn members(find: Find<'_>) -> impl Fn(&str, Uuid) -> Option<Doc> {
    move |kind, id| Some(find(Kind::named(kind)?, id)?.indexed_members())
}
