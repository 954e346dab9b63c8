//! Reads the earlier states of entities from the entries that are undone.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use serde_json::json;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::declare::FieldType;
use crate::doc::Doc;
use crate::history::format::{HistoryEntry, StoredHistory, time_of};
use crate::history::going_back::merge::{ChangedAgain, undone};
use crate::history::going_back::plan::{EntityReturn, ReturnPlan, packed};
use crate::history::going_back::terms::{HistoryRefusal, HistoryTarget, NamedChange, ReturnReport, StayReason};
use crate::history::lines::{ChangeLine, ChangeNames, name_of};
use crate::history::retention::HistoryLimits;
use crate::history::states::state_of;
use crate::kind::Kind;
use crate::kinds::credentials::keyauth_credential::{is_hashed, key_of};
use crate::stored::Entity;
use crate::stored::checked::{EXPIRES_AT, expired, expires_at};
use crate::syntax::key_hash::stored_form;

/// The kinds that plugins write for their clients. They do not keep their parent from being deleted by a revert.
const ISSUED: [Kind; 2] = [Kind::OAUTH2_AUTHORIZATION_CODES, Kind::OAUTH2_TOKENS];

/// Returns the entries that follow on the target of a restore, the newest first.
pub(super) fn later_entries(
    history: &StoredHistory,
    target: HistoryTarget,
    now_s: i64,
    report: &mut ReturnReport,
) -> Result<Vec<HistoryEntry>, HistoryRefusal> {
    if let HistoryTarget::Restore(id) = target {
        history.position(id).ok_or(HistoryRefusal::NoEntry(id))?;
    }
    let mut later = Vec::new();
    let mut last_kept = None;
    for entity in history.entities().iter().rev() {
        let entry: HistoryEntry = entity.read().map_err(|_| HistoryRefusal::Incomplete(entity.id()))?;
        let is_kept = match target {
            HistoryTarget::Revert(id) | HistoryTarget::Restore(id) => entry.id == id,
            HistoryTarget::RestoreTime(time_ms) => entry.at_ms <= time_ms,
        };
        if is_kept {
            last_kept = Some(entry.id);
            break;
        }
        later.push(entry);
    }
    let mut missing = later.iter().filter_map(|entry| entry.previous).filter(|id| history.position(*id).is_none());
    let has_gap = match (last_kept, target) {
        (None, HistoryTarget::RestoreTime(time_ms)) => {
            report.begins_ms = later.last().filter(|first| first.previous.is_none()).map(|first| first.at_ms);
            time_ms < HistoryLimits::of_process().horizon_ms(now_s) || missing.any(|id| time_of(id) > time_ms)
        }
        _ => missing.any(|id| Some(id) > last_kept),
    };
    if has_gap {
        return Err(HistoryRefusal::Gap);
    }
    Ok(later)
}

/// Returns the states before all `later` entries.
pub(super) fn before_entries(history: &StoredHistory, later: &[HistoryEntry]) -> Result<ReturnPlan, HistoryRefusal> {
    let mut plan = ReturnPlan::new();
    for entry in later.iter().rev() {
        for_each_change(history, entry, |line| {
            if let Entry::Vacant(place) = plan.entry((Kind::named_or_record(line.kind)?, line.id)) {
                let (kind, before, _) = line.states()?;
                place.insert(EntityReturn { earlier: packed(kind, before), names: line.names(), ..Default::default() });
            }
            Some(())
        })?;
    }
    Ok(plan)
}

/// Narrows a plan to the changes of some of its entries, which are given with the newest first.
pub(super) fn narrow(
    plan: &mut ReturnPlan,
    history: &StoredHistory,
    entries: &[&HistoryEntry],
    draft: &Draft<'_>,
) -> Result<(), HistoryRefusal> {
    let mut states = BTreeMap::new();
    for entry in entries {
        for_each_change(history, entry, |line| {
            let (kind, [before, after]) = unexpired_states(&line, draft)?;
            let state = states.entry((kind, line.id)).or_insert_with(|| Ok(draft.get(kind, line.id)));
            if let Ok(later) = state {
                let later = later.as_deref().map(state_of);
                *state = undone([&before, &after, &later].map(Option::as_ref), true).map(|doc| packed(kind, doc));
            }
            Some(())
        })?;
    }

    for (key, planned) in plan {
        match states.remove(key) {
            Some(Ok(earlier)) => planned.earlier = earlier,
            Some(Err(ChangedAgain)) => planned.stays = Some(StayReason::Conflict),
            None => {
                planned.stays = Some(StayReason::NotSelected);
                planned.is_of_others = true;
            }
        }
    }
    Ok(())
}

/// Returns the states without one entry, unless its fields have changed since. `may_be_undone`: an entity may have its
/// earlier state already, as after a revert that has left the credentials out.
pub(super) fn without_entry(
    history: &StoredHistory,
    entry: &HistoryEntry,
    may_be_undone: bool,
    draft: &Draft<'_>,
) -> Result<ReturnPlan, HistoryRefusal> {
    let mut states = ReturnPlan::new();
    let mut changed = Vec::new();
    for_each_change(history, entry, |line| {
        let (kind, [before, after]) = unexpired_states(&line, draft)?;
        let current = draft.get(kind, line.id).as_deref().map(state_of);
        let merged = undone([&before, &after, &current].map(Option::as_ref), may_be_undone);
        // The entry of a credit has only a summary of it.
        let is_credit = kind == Kind::LIMIT_CREDITS && after.is_some() && current.is_some();
        if merged.is_err() && !is_credit {
            changed.push(NamedChange { kind, id: line.id, names: line.names() });
        }
        let earlier = packed(kind, merged.unwrap_or(before));
        states.insert((kind, line.id), EntityReturn { earlier, names: line.names(), ..Default::default() });
        Some(())
    })?;

    let mut added = BTreeMap::new();
    for ((kind, id), _) in states.iter().filter(|(_, state)| state.earlier.is_none()) {
        let others = children(draft, *kind, *id).filter(|child| !states.contains_key(&(child.kind(), child.id())));
        added.extend(others.map(|child| ((child.kind(), child.id()), name_of(&child.doc()).map(str::to_owned))));
    }
    let named = |((kind, id), name)| NamedChange { kind, id, names: ChangeNames { name, ..ChangeNames::default() } };
    changed.extend(added.into_iter().map(named));
    if changed.is_empty() { Ok(states) } else { Err(HistoryRefusal::Changed(changed)) }
}

/// Corrects the states that an entry before `end` had replaced already. The writer of a later entry had such a state if
/// that earlier entry had not reached it. The right state is then the one that the last earlier entry has written.
pub(super) fn correct_outdated(history: &StoredHistory, end: Uuid, states: &mut ReturnPlan) {
    let mut last_written = BTreeMap::new();
    let mut corrections = BTreeMap::new();
    for entry in history.newest_first(Some(end)) {
        // What an incomplete entry has is used as well.
        let _ = for_each_change(history, &entry, |line| {
            let key = (Kind::named_or_record(line.kind)?, line.id);
            let Some(state) = states.get(&key) else { return Some(()) };
            let (kind, before, after) = line.states()?;
            let written = last_written.entry(key).or_insert_with(|| packed(kind, after));
            if before == state.earlier.as_ref().map(|entity| entity.doc()) {
                corrections.insert(key, written.clone());
            }
            Some(())
        });
    }
    for (key, entity) in corrections {
        states.entry(key).and_modify(|state| state.earlier = entity);
    }
}

/// Calls `visit` with each stored change of an entry. Fails if there are others, or if `visit` returns `None`.
pub(super) fn for_each_change(
    history: &StoredHistory,
    entry: &HistoryEntry,
    mut visit: impl FnMut(ChangeLine<'_>) -> Option<()>,
) -> Result<(), HistoryRefusal> {
    let mut count = 0;
    for chunk in history.chunks(entry) {
        count += chunk.unwrap_or_default().lines().filter_map(|line| visit(ChangeLine::parse(line)?)).count();
    }
    if count == entry.count { Ok(()) } else { Err(HistoryRefusal::Incomplete(entry.id)) }
}

/// Adds the current states to a plan, and removes the entities that have their earlier state.
pub(super) fn compare(plan: &mut ReturnPlan, draft: &Draft<'_>) {
    let (_, now_s) = draft.beginning();
    plan.retain(|&(kind, id), planned| {
        planned.current = draft.get(kind, id);
        let current = planned.current.as_deref().map(Entity::doc);
        let earlier = planned.earlier.as_deref().map(Entity::doc).filter(|doc| !expired(kind, doc, now_s));
        let earlier = earlier.map(|doc| with_storable_key(kind, doc, current.as_ref()));
        let differs = earlier != current;
        planned.earlier = packed(kind, earlier);
        differs
    });
}

/// Returns the kind of a change, and the states before and after it.
fn unexpired_states(line: &ChangeLine<'_>, draft: &Draft<'_>) -> Option<(Kind, [Option<Doc>; 2])> {
    let (_, now_s) = draft.beginning();
    let (kind, before, after) = line.states()?;
    Some((kind, [before, after].map(|state| state.filter(|doc| !expired(kind, doc, now_s)))))
}

/// Returns the entities that refer to one, except those that plugins have issued.
fn children(draft: &Draft<'_>, parent: Kind, id: Uuid) -> impl Iterator<Item = Arc<Entity>> {
    let kinds = Kind::all().iter().filter(|kind| !ISSUED.contains(kind));
    let fields = kinds.flat_map(|kind| kind.declaration().fields.iter().map(move |field| (*kind, field)));
    fields
        .filter(move |(_, field)| matches!(field.field_type, FieldType::Foreign { kind, .. } if kind == parent.name))
        .flat_map(move |(kind, field)| draft.children(kind, field.name, id))
}

/// Gives the state of an API key its stored form. An entry has only the hash, so the key is clear only if it is so now.
fn with_storable_key(kind: Kind, mut doc: Doc, current: Option<&Doc>) -> Doc {
    if !kind.has_hashable_key() {
        return doc;
    }
    let clear = current.filter(|current| !is_hashed(current)).and_then(key_of);
    let clear = clear.filter(|key| Some(&*stored_form(key)) == key_of(&doc));
    let end = expires_at(&doc);
    doc.shift_remove(EXPIRES_AT);
    doc.extend(clear.map(|key| ("key".to_owned(), key.into())));
    let expiry = if clear.is_some() { end.map(|end| json!(end)) } else { Some(json!([end])) };
    doc.extend(expiry.map(|expiry| (EXPIRES_AT.to_owned(), expiry)));
    doc
}
