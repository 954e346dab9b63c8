//! The changes of a rollout: how a write becomes one, and how they are made in the configuration.
//!
//! Each changed entity has one record, with the JSON text of its state `before` the rollout first changed it and `after`.
//! So a write stores only its own changes, and concurrent writes of different entities merge.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidegate_base::order::Order;
use tidegate_base::pace;
use uuid::Uuid;

use crate::catalog::draft::{Draft, EntityEdit, rank};
use crate::catalog::references;
use crate::history::lines::name_of;
use crate::kind::Kind;
use crate::rollout::records::{PARENT, RolloutReference, part_id, remove, write};
use crate::stored::checked::{Checked, expired};
use crate::stored::{Change, Entity};
use crate::syntax::excerpt::shorten;
use crate::syntax::key_hash::stored_form;
use crate::validate::rejection::Rejection;

/// Maximum number of changes of a rollout. Each write to it first applies all of them.
pub const CHANGES_MAX: usize = 2_000;
/// Maximum size of these changes in bytes. The commit, with its entry of the history, then fits into one frame.
const BYTES_MAX: usize = 6 << 20;

/// The kinds that plugins and nodes write at any time, so that a change of them could never be committed. Also
/// blocks, which must not wait for a stage.
const VOLATILE: [Kind; 9] = [
    Kind::BLOCKS,
    Kind::OAUTH2_AUTHORIZATION_CODES,
    Kind::OAUTH2_TOKENS,
    Kind::SESSIONS,
    Kind::ACME_STORAGE,
    Kind::STRICT_WEIGHTS,
    Kind::AUTOMATIC_WEIGHTS,
    Kind::CACHE_PURGES,
    Kind::LIMIT_CREDITS,
];

/// An entity of the kind `rollout_changes`.
#[derive(Serialize, Deserialize)]
pub(super) struct ChangeRecord {
    id: Uuid,
    rollout: RolloutReference,
    kind: String,
    entity: Uuid,
    before: Option<String>,
    after: Option<String>,
}

/// Returns the changes of a rollout, referenced kinds first.
pub fn edits(draft: &Draft<'_>, rollout: Uuid) -> Result<Vec<EntityEdit>, String> {
    let records = draft.children(Kind::ROLLOUT_CHANGES, PARENT, rollout);
    let edits: Option<Vec<_>> = records.iter().map(|record| decode(record)).collect();
    let mut edits =
        edits.ok_or("the rollout has changes that only a newer version can read: use a node of that version")?;
    edits.order_by_key(|edit| (rank(edit.kind), edit.id));
    Ok(edits)
}

/// Returns the new states, to read the catalog as it would be with them.
pub fn states(edits: Vec<EntityEdit>) -> Vec<Change> {
    edits.into_iter().map(|EntityEdit { kind, id, after, .. }| Change { kind, id, entity: after }).collect()
}

pub fn count(draft: &Draft<'_>, rollout: Uuid) -> usize {
    draft.children(Kind::ROLLOUT_CHANGES, PARENT, rollout).len()
}

/// Returns a hash of the changes, which is the same on all nodes that have all of them.
pub fn digest(draft: &Draft<'_>, rollout: Uuid) -> Uuid {
    let records = draft.children(Kind::ROLLOUT_CHANGES, PARENT, rollout);
    Uuid::from_u128(records.iter().map(|record| record.digest()).fold(0, u128::wrapping_add))
}

/// Replaces all changes of the draft by records of `edits`, which a write has made on top of the rollout. After an error,
/// the draft must be reset.
pub fn store(draft: &mut Draft<'_>, rollout: Uuid, mut edits: Vec<EntityEdit>) -> Result<(), String> {
    edits.retain(|edit| !is_incidental(edit, draft));
    if let Some(EntityEdit { kind, .. }) = edits.iter().find(|edit| !is_stageable(edit.kind)) {
        return Err(format!("a rollout cannot change {kind}: send the request without the header Tidegate-Rollout"));
    }
    draft.reset();
    draft.keep_periods(edits.iter().filter_map(|edit| edit.after.as_ref()));
    for mut edit in edits {
        let id = record_id(rollout, edit.kind, edit.id);
        if let Some(earlier) = draft.get(Kind::ROLLOUT_CHANGES, id).and_then(|record| decode(&record)) {
            edit.before = earlier.before;
        }
        if is_same(&edit.before, &edit.after) {
            remove(draft, Kind::ROLLOUT_CHANGES, id);
        } else {
            write(draft, Kind::ROLLOUT_CHANGES, &encode(rollout, &edit, Entity::text));
        }
    }
    let records = draft.children(Kind::ROLLOUT_CHANGES, PARENT, rollout);
    if records.len() > CHANGES_MAX || records.iter().map(|record| record.size()).sum::<usize>() > BYTES_MAX {
        let mib = BYTES_MAX >> 20;
        return Err(format!(
            "a rollout can change {CHANGES_MAX} entities with {mib} MiB: use another one for the rest"
        ));
    }
    Ok(())
}

/// Makes the changes in a draft without edits, and checks the rules between entities. Returns the edits of the draft. The
/// error names the entity that has a conflict; the draft must then be reset.
pub fn apply(draft: &mut Draft<'_>, edits: &[EntityEdit]) -> Result<Vec<EntityEdit>, String> {
    let mut pending = BTreeMap::new();
    for edit in edits {
        let current = draft.get(edit.kind, edit.id);
        if is_same(&current, &edit.after) {
            continue;
        }
        if !is_same(&current, &edit.before.clone().filter(|before| !has_expired(before, draft))) {
            let verb = if current.is_some() { "written" } else { "deleted" };
            return Err(format!("{} was {verb} outside of the rollout", label(edit)));
        }
        pending.insert((rank(edit.kind), edit.id), edit);
    }
    // Unique keys and references can move between the written entities, so these are removed first.
    let (puts, deletions): (Vec<&EntityEdit>, Vec<_>) =
        pending.values().copied().partition(|edit| edit.after.is_some());
    puts.iter().for_each(|edit| remove(draft, edit.kind, edit.id));
    for edit in deletions.into_iter().rev().chain(puts) {
        pace::yield_point();
        let written = match &edit.after {
            Some(after) => draft.put(Checked::of_stored(after.clone())).map(drop),
            None => draft.delete(edit.kind, edit.id).map(drop),
        };
        written.map_err(|rejection| match rejection {
            // The message would have the secret, or the name of a customer.
            Rejection::UniqueTaken { .. } if is_personal(edit.kind) => {
                format!("another entity has the key of {}", label(edit))
            }
            rejection => format!("{} does not fit the configuration any more: {}", label(edit), rejection.message()),
        })?;
    }
    let made = draft.take_edits();
    let is_unplanned =
        |edit: &&EntityEdit| !pending.contains_key(&(rank(edit.kind), edit.id)) && !is_incidental(edit, draft);
    match made.iter().find(is_unplanned) {
        Some(EntityEdit { kind, id, .. }) => {
            Err(format!("{kind} {id} was added to an entity that the rollout deletes"))
        }
        None => Ok(made),
    }
}

/// Returns the edits that undo committed ones. Entities that were written since stay, and no credential comes back.
pub(super) fn reversed(draft: &Draft<'_>, edits: Vec<EntityEdit>) -> Vec<EntityEdit> {
    let reverse = |EntityEdit { kind, id, before, after }: EntityEdit| {
        let current = draft.get(kind, id);
        let is_undone = if kind.is_credential() { before.is_none() } else { is_same(&current, &after) };
        is_undone.then_some(EntityEdit { kind, id, before: current, after: before })
    };
    edits.into_iter().filter_map(reverse).collect()
}

/// Replaces the API keys in the changes of a rollout that has ended by their hashes. So none stays behind when a key is
/// converted to a hash.
pub(super) fn forget_keys(draft: &mut Draft<'_>, rollout: Uuid) {
    let without_key = |entity: &Entity| {
        let mut doc = entity.doc();
        if let Some(Value::String(key)) = doc.get_mut("key") {
            *key = stored_form(key).into_owned();
        }
        Value::Object(doc).to_string()
    };
    for edit in edits(draft, rollout).unwrap_or_default().iter().filter(|edit| edit.kind.has_hashable_key()) {
        write(draft, Kind::ROLLOUT_CHANGES, &encode(rollout, edit, without_key));
    }
}

pub(super) fn record_id(rollout: Uuid, kind: Kind, id: Uuid) -> Uuid {
    part_id(rollout, &format!("{kind} {id}"))
}

/// Returns the entity of an edit as a message names it.
pub fn label(edit: &EntityEdit) -> String {
    let members =
        edit.after.as_ref().or(edit.before.as_ref()).map(|entity| entity.indexed_members()).unwrap_or_default();
    match name_of(&members).filter(|_| !is_personal(edit.kind)) {
        Some(name) => format!("{} '{}'", edit.kind, shorten(name)),
        None => format!("{} {}", edit.kind, edit.id),
    }
}

/// Whether messages name such an entity by its id: the reason of an abort is kept where no erasure reaches it.
fn is_personal(kind: Kind) -> bool {
    kind == Kind::CONSUMERS || kind.is_credential()
}

fn is_stageable(kind: Kind) -> bool {
    kind.is_configuration() && !VOLATILE.contains(&kind)
}

/// Whether an edit only removes an expired entity, or a volatile one together with its owner. The commit repeats that.
fn is_incidental(edit: &EntityEdit, draft: &Draft<'_>) -> bool {
    let Some(before) = edit.before.as_ref().filter(|_| edit.after.is_none()) else { return false };
    let has_lost_owner = || {
        references(edit.kind, &before.indexed_members()).into_iter().any(|(_, kind, id)| draft.get(kind, id).is_none())
    };
    has_expired(before, draft) || (VOLATILE.contains(&edit.kind) && has_lost_owner())
}

fn has_expired(entity: &Entity, draft: &Draft<'_>) -> bool {
    entity.kind().ttl && expired(entity.kind(), &entity.doc(), draft.beginning().1)
}

/// Compares digests, because PostgreSQL changes the order of members.
pub(super) fn is_same(one: &Option<Arc<Entity>>, other: &Option<Arc<Entity>>) -> bool {
    one == other || one.as_ref().map(|entity| entity.digest()) == other.as_ref().map(|entity| entity.digest())
}

pub(super) fn encode(rollout: Uuid, edit: &EntityEdit, text: impl Fn(&Entity) -> String) -> ChangeRecord {
    ChangeRecord {
        id: record_id(rollout, edit.kind, edit.id),
        rollout: RolloutReference { id: rollout },
        kind: edit.kind.name.to_owned(),
        entity: edit.id,
        before: edit.before.as_deref().map(&text),
        after: edit.after.as_deref().map(&text),
    }
}

pub(crate) fn decode(record: &Entity) -> Option<EntityEdit> {
    pace::yield_point();
    let ChangeRecord { kind, entity: id, before, after, .. } = record.read().ok()?;
    let kind = Kind::named(&kind).filter(|kind| is_stageable(*kind))?;
    let state = |text: Option<String>| match text {
        Some(text) => Entity::from_text(kind, &text).filter(|entity| entity.id() == id).map(Arc::new).map(Some),
        None => Some(None),
    };
    Some(EntityEdit { kind, id, before: state(before)?, after: state(after)? })
}
