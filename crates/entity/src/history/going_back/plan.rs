//! The entities that differ from their earlier states, and which of them stay as they are.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::references;
use crate::doc::Doc;
use crate::history::going_back::terms::StayReason;
use crate::history::lines::ChangeNames;
use crate::kind::Kind;
use crate::stored::Entity;

pub(super) type PlanKey = (Kind, Uuid);
pub(super) type ReturnPlan = BTreeMap<PlanKey, EntityReturn>;

/// The way back of one entity. Its states are packed, because a restore may have 100,000 of them.
#[derive(Default)]
pub(super) struct EntityReturn {
    pub earlier: Option<Arc<Entity>>,
    pub current: Option<Arc<Entity>>,
    pub names: ChangeNames,
    pub stays: Option<StayReason>,
    /// Whether it is outside the scope of the caller.
    pub is_hidden: bool,
    /// Whether only other actors than the selected ones have changed it.
    pub is_of_others: bool,
    /// Whether `earlier` has got a later config, because of the secrets in its own.
    pub keeps_config: bool,
}

impl EntityReturn {
    pub(super) fn states(&self) -> impl Iterator<Item = &Entity> {
        self.current.iter().chain(&self.earlier).map(Arc::as_ref)
    }

    pub(super) fn deletes(&self) -> bool {
        self.stays.is_none() && self.earlier.is_none()
    }

    pub(super) fn creates(&self) -> bool {
        self.stays.is_none() && self.current.is_none()
    }
}

/// Leaves out the remaining entities for which `judge` returns a reason. Each is judged on the plan as it was before.
pub(super) fn leave_out(plan: &mut ReturnPlan, judge: impl Fn(&ReturnPlan, Kind, &EntityReturn) -> Option<StayReason>) {
    let reasons = Vec::from_iter(plan.iter().map(|((kind, _), it)| it.stays.or_else(|| judge(plan, *kind, it))));
    for (planned, reason) in plan.values_mut().zip(reasons) {
        planned.stays = reason;
    }
}

/// Returns the entities that one refers to.
pub(super) fn parents(entity: &Entity) -> impl Iterator<Item = PlanKey> + use<> {
    references(entity.kind(), &entity.indexed_members()).into_iter().map(|(_, kind, id)| (kind, id))
}

pub(super) fn parent(entity: &Entity, kind: Kind) -> Option<PlanKey> {
    parents(entity).find(|(of, _)| *of == kind)
}

/// Whether this is a deleted plugin whose route or service was deleted too.
pub(super) fn returns_with_route(plan: &ReturnPlan, planned: &EntityReturn) -> bool {
    let is_deleted = |key: PlanKey| plan.get(&key).is_some_and(|it| it.current.is_none());
    let mut parents = planned.states().filter(|state| state.kind() == Kind::PLUGINS).flat_map(parents);
    planned.current.is_none() && parents.any(|key| [Kind::ROUTES, Kind::SERVICES].contains(&key.0) && is_deleted(key))
}

pub(super) fn packed(kind: Kind, doc: Option<Doc>) -> Option<Arc<Entity>> {
    Entity::from_doc(kind, &doc?).map(Arc::new)
}
