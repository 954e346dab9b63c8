//! Leaves out the entities that cannot go back while others stay.
//!
//! So a partial restore deletes nothing by a cascade that was to stay, and leaves no route without its login.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::catalog::draft::Draft;
use crate::catalog::keys::index_keys;
use crate::history::going_back::plan::{EntityReturn, PlanKey, ReturnPlan, leave_out, parent, parents};
use crate::history::going_back::terms::StayReason;
use crate::kind::Kind;
use crate::stored::Entity;

/// For each entity, those that have to stay if it does.
#[derive(Default)]
struct Dependents(BTreeMap<PlanKey, Vec<PlanKey>>);

pub(super) fn keep_dependents(plan: &mut ReturnPlan) {
    let mut staying = Vec::from_iter(plan.iter().filter(|(_, planned)| planned.stays.is_some()).map(|(key, _)| *key));
    if staying.is_empty() {
        return;
    }

    let mut dependents = Dependents::default();
    for (key, planned) in &*plan {
        dependents.add_new_parents(plan, *key, planned);
        dependents.add_deleted_parents(plan, *key, planned);
    }
    dependents.add_unique_keys(plan);

    while let Some(key) = staying.pop() {
        for dependent in dependents.0.remove(&key).unwrap_or_default() {
            if let Some(planned) = plan.get_mut(&dependent).filter(|planned| planned.stays.is_none()) {
                planned.stays = Some(StayReason::Dependent);
                staying.push(dependent);
            }
        }
    }
}

/// A restore by actor takes entities back to different times, so their states may not fit together. Leaves out an entity
/// that would refer to a missing one, or would share a unique key with one that also goes back or has not changed.
pub(super) fn keep_contradictory(plan: &mut ReturnPlan, draft: &Draft<'_>) {
    let owners = former_owners(plan.iter().filter(|(_, planned)| planned.stays.is_none()));
    leave_out(plan, |plan, _, planned| {
        let earlier = planned.earlier.as_deref()?;
        let is_missing =
            |key: PlanKey| plan.get(&key).map_or_else(|| draft.get(key.0, key.1).is_none(), |it| it.deletes());
        let is_unchanged = |owner: &Arc<Entity>| !plan.contains_key(&(owner.kind(), owner.id()));
        let is_contested = |unique: (Kind, String)| {
            owners.get(&unique).is_some_and(|owners| owners.len() > 1)
                || draft.by_index_text(unique.0, &unique.1).is_some_and(is_unchanged)
        };
        (parents(earlier).any(is_missing) || unique_keys(earlier).any(is_contested)).then_some(StayReason::Conflict)
    });
}

impl Dependents {
    fn add(&mut self, staying: PlanKey, dependent: PlanKey) {
        self.0.entry(staying).or_default().push(dependent);
    }

    /// An entity keeps the new ones that it refers to. Those keep their plugins and parts, except what a selected actor
    /// has added to the entity of another.
    fn add_new_parents(&mut self, plan: &ReturnPlan, key: PlanKey, planned: &EntityReturn) {
        let is_part = ![Kind::ROUTES, Kind::SERVICES, Kind::UPSTREAMS].contains(&key.0);
        for parent in planned.current.iter().flat_map(|current| parents(current)) {
            let Some(new) = plan.get(&parent).filter(|it| it.earlier.is_none()) else { continue };
            self.add(key, parent);
            let is_member = parent.0 == Kind::CONSUMER_GROUPS && key.0 != Kind::PLUGINS;
            if is_part && !is_member && !new.is_of_others {
                self.add(parent, key);
            }
        }
    }

    /// An entity needs the deleted ones that it has referred to, and those come back only with their plugins and blocks.
    fn add_deleted_parents(&mut self, plan: &ReturnPlan, key: PlanKey, planned: &EntityReturn) {
        let Some(earlier) = planned.earlier.as_deref() else { return };
        // A route does not need the plugin of a consumer that stays deleted, or that has another one now.
        let client = parent(earlier, Kind::CONSUMERS).or_else(|| parent(earlier, Kind::CONSUMER_GROUPS));
        let is_withheld = planned.stays.is_some_and(|reason| reason != StayReason::Ban);
        for parent in parents(earlier).filter(|parent| plan.get(parent).is_some_and(|it| it.current.is_none())) {
            self.add(parent, key);
            if key.0 == Kind::BLOCKS || key.0 == Kind::PLUGINS && (client.is_none() || is_withheld) {
                self.add(key, parent);
            }
        }
    }

    /// If one entity has taken the unique key of another, it has replaced it: both go back, or neither.
    fn add_unique_keys(&mut self, plan: &ReturnPlan) {
        let kinds = BTreeSet::from_iter(plan.iter().filter(|(_, it)| it.stays.is_none()).map(|((kind, _), _)| *kind));
        let concerned = || plan.iter().filter(|((kind, _), _)| kinds.contains(kind));

        let former_owners = former_owners(concerned());
        for (key, planned) in concerned() {
            let owned = planned.current.as_deref().into_iter().flat_map(unique_keys);
            for former in owned.filter_map(|unique| former_owners.get(&unique)).flatten().filter(|it| *it != key) {
                self.add(*key, *former);
                // The successor of a credential is that of its consumer.
                if !key.0.is_credential() {
                    self.add(*former, *key);
                }
            }
        }
    }
}

/// Returns the entities whose earlier states have each unique key.
fn former_owners<'a>(
    plan: impl Iterator<Item = (&'a PlanKey, &'a EntityReturn)>,
) -> BTreeMap<(Kind, String), Vec<PlanKey>> {
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    for (key, planned) in plan {
        for unique in planned.earlier.as_deref().into_iter().flat_map(unique_keys) {
            owners.entry(unique).or_default().push(*key);
        }
    }
    owners
}

fn unique_keys(entity: &Entity) -> impl Iterator<Item = (Kind, String)> + use<> {
    let kind = entity.kind();
    index_keys(kind, &entity.indexed_members()).into_iter().map(move |(text, _)| (kind, text))
}
