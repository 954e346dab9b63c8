//! Keeps revoked credentials revoked, and those that have replaced them valid.

use std::collections::BTreeSet;

use crate::catalog::draft::Draft;
use crate::history::format::StoredHistory;
use crate::history::going_back::earlier::for_each_change;
use crate::history::going_back::plan::{EntityReturn, PlanKey, ReturnPlan, leave_out, packed, parent};
use crate::history::going_back::terms::StayReason;
use crate::history::states::{is_same, state_of};
use crate::kind::Kind;
use crate::stored::Entity;
use crate::stored::checked::{EXPIRES_AT, expires_at};

/// The members of a credential that have no effect on whom it admits. `EXPIRES_AT` has two forms, and is compared apart.
const NOT_ACCESS: &[&str] = &["created_at", "updated_at", "tags", "name", EXPIRES_AT];

/// A kind with a consumer.
type Holder = (Kind, PlanKey);

pub(super) fn keep_revoked(plan: &mut ReturnPlan) {
    leave_out(plan, |_, kind, planned| {
        let earlier = state_of(planned.earlier.as_deref().filter(|_| kind.is_credential())?);
        let is_valid = planned.current.as_deref().map(state_of).is_some_and(|current| {
            is_same(&earlier, &current, NOT_ACCESS) && expires_at(&earlier) == expires_at(&current)
        });
        (!is_valid).then_some(StayReason::Credential)
    });
}

/// Keeps a new credential, ACL or membership if an earlier one of its consumer does not come back.
pub(super) fn keep_successors(plan: &mut ReturnPlan) {
    let revoked = plan.values().filter(|planned| planned.stays.is_some_and(StayReason::is_revocation));
    let holders = revoked.filter_map(|planned| holder(planned.earlier.as_deref()?)).collect();
    keep_new(plan, &holders);
}

/// Keeps a new credential if its consumer has or had another one. The client may use only the new one, long before the old
/// one is revoked.
pub(super) fn keep_rotations(plan: &mut ReturnPlan, history: &StoredHistory, draft: &Draft<'_>) {
    let is_other = |key: PlanKey| !plan.get(&key).is_some_and(EntityReturn::deletes);
    let has_other = |&(kind, (_, consumer)): &Holder| {
        draft.children(kind, "consumer", consumer).iter().any(|other| is_other((kind, other.id())))
    };
    let losers = plan.values().filter_map(|planned| loser(plan, planned)).filter(|(kind, _)| kind.is_credential());
    let (mut holders, without): (BTreeSet<_>, BTreeSet<_>) = losers.partition(has_other);

    let kinds = BTreeSet::from_iter(without.iter().map(|(kind, _)| kind.name));
    for entry in history.newest_first(None).take_while(|_| !kinds.is_empty()) {
        // What an incomplete entry has is used as well.
        let _ = for_each_change(history, &entry, |line| {
            let kind = Kind::named(kinds.get(line.kind)?)?;
            if is_other((kind, line.id)) {
                let (_, before, after) = line.states()?;
                holders.extend(holder(&*packed(kind, before.or(after))?));
            }
            Some(())
        });
    }
    keep_new(plan, &holders);
}

fn keep_new(plan: &mut ReturnPlan, holders: &BTreeSet<Holder>) {
    leave_out(plan, |plan, _, planned| holders.contains(&loser(plan, planned)?).then_some(StayReason::Successor));
}

/// Returns the holder of an entity that is deleted without its consumer.
fn loser(plan: &ReturnPlan, planned: &EntityReturn) -> Option<Holder> {
    let holder = holder(planned.current.as_deref().filter(|_| planned.deletes())?);
    holder.filter(|(_, consumer)| !plan.get(consumer).is_some_and(EntityReturn::deletes))
}

fn holder(entity: &Entity) -> Option<Holder> {
    parent(entity, Kind::CONSUMERS).map(|consumer| (entity.kind(), consumer))
}
