//! The copies of API keys in the changes of rollouts, which a conversion to hashes has to reach too.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use tidegate_proto::rollout::{RolloutEvent, RolloutStart};

use crate::catalog::draft::{Draft, EntityEdit};
use crate::kind::Kind;
use crate::kinds::credentials::keyauth_credential::{is_hashed, key_of};
use crate::rollout::records::{PARENT, write};
use crate::rollout::{StoredRollout, changes};
use crate::stored::{Change, Entity};
use crate::syntax::key_hash::stored_form;
use crate::write::key_hashing::hash_in;

/// Whether entities of this kind can have an API key.
pub fn may_have_key(kind: Kind) -> bool {
    kind.has_hashable_key() || kind == Kind::ROLLOUT_CHANGES
}

/// Whether an entity is a clear API key, or a change of a rollout that has one.
pub fn has_clear_key(entity: &Entity) -> bool {
    has_key(entity, |key| !is_hashed(&key.doc()))
}

/// Whether a store has to remove its earlier copies of clear keys after this change: it writes a hashed key, or deletes
/// a change of a rollout, whose key no later conversion would find.
pub fn outdates_clear_keys(change: &Change) -> bool {
    match &change.entity {
        Some(entity) => has_key(entity, |key| is_hashed(&key.doc())),
        None => change.kind == Kind::ROLLOUT_CHANGES,
    }
}

/// Hashes the keys in a rollout. Returns the number of those that it creates.
pub fn hash_all(draft: &mut Draft<'_>, rollout: StoredRollout) -> usize {
    let rewritten = rewrite(draft, rollout, |staged| Some(with_hashes(staged)));
    rewritten.iter().filter(|staged| staged.before.is_none()).count()
}

/// Hashes in all rollouts the keys that the `edits` of an ordinary write have hashed.
pub fn follow(draft: &mut Draft<'_>, edits: &[EntityEdit]) {
    let is_hashing =
        |edit: &&EntityEdit| edit.kind.has_hashable_key() && edit.after.as_ref().is_some_and(|it| is_hashed(&it.doc()));
    let written: HashMap<_, _> = edits.iter().filter(is_hashing).map(|edit| (edit.id, edit)).collect();
    if written.is_empty() {
        return;
    }

    let hashes: HashSet<_> = written.values().filter_map(|edit| hash_of(edit.after.as_ref()?)).collect();
    let convert = |staged: &EntityEdit| match written.get(&staged.id) {
        // The rollout continues from the converted key, so that its commit finds no conflict.
        Some(edit) if only_hashes(edit) && changes::is_same(&edit.before, &staged.before) => {
            Some(EntityEdit { before: edit.after.clone(), ..with_hashes(staged) })
        }
        Some(_) => Some(with_hashes(staged)),
        None => states(staged).filter_map(hash_of).any(|hash| hashes.contains(&hash)).then(|| with_hashes(staged)),
    };
    for rollout in StoredRollout::all(draft) {
        rewrite(draft, rollout, convert);
    }
}

/// Replaces each change with a clear key for which `convert` returns another, and returns the new ones.
fn rewrite(
    draft: &mut Draft<'_>,
    mut rollout: StoredRollout,
    convert: impl Fn(&EntityEdit) -> Option<EntityEdit>,
) -> Vec<EntityEdit> {
    let records = draft.children(Kind::ROLLOUT_CHANGES, PARENT, rollout.id);
    let staged = records.iter().filter_map(|record| staged_key(record));
    let clear = staged.filter(|edit| states(edit).any(has_clear_key));
    let converted: Vec<_> = clear.filter_map(|edit| convert(&edit)).collect();
    if converted.is_empty() {
        return converted;
    }

    let digest = changes::digest(draft, rollout.id);
    for edit in &converted {
        write(draft, Kind::ROLLOUT_CHANGES, &changes::encode(rollout.id, edit, Entity::text));
    }

    // Nodes abort a running rollout whose changes lack the digest of its start.
    if let Some(start) = rollout.course.start.clone().filter(|start| start.changes == digest) {
        let start = RolloutStart { changes: changes::digest(draft, rollout.id), ..start };
        rollout.record(draft, RolloutEvent::Started(start));
    }
    converted
}

fn has_key(entity: &Entity, test: impl Fn(&Entity) -> bool) -> bool {
    if entity.kind().has_hashable_key() {
        return test(entity);
    }
    staged_key(entity).is_some_and(|edit| states(&edit).any(test))
}

/// Returns the change in a record of a rollout, if it is that of an API key.
fn staged_key(record: &Entity) -> Option<EntityEdit> {
    if record.kind() != Kind::ROLLOUT_CHANGES || !record.contains(Kind::KEYAUTH_CREDENTIALS.name) {
        return None;
    }
    changes::decode(record).filter(|edit| edit.kind.has_hashable_key())
}

fn states(edit: &EntityEdit) -> impl Iterator<Item = &Entity> {
    edit.before.as_deref().into_iter().chain(edit.after.as_deref())
}

/// Whether an edit converts a key to its hash, and changes nothing else.
fn only_hashes(edit: &EntityEdit) -> bool {
    let converted = with_hashes(edit);
    converted.before.zip(converted.after).is_some_and(|(before, after)| before.doc() == after.doc())
}

fn with_hashes(edit: &EntityEdit) -> EntityEdit {
    let hashed = |key: &Arc<Entity>| {
        let mut doc = key.doc();
        hash_in(&mut doc);
        Entity::from_doc(key.kind(), &doc).map_or_else(|| Arc::clone(key), Arc::new)
    };
    EntityEdit { before: edit.before.as_ref().map(hashed), after: edit.after.as_ref().map(hashed), ..*edit }
}

fn hash_of(key: &Entity) -> Option<String> {
    key_of(&key.doc()).map(|key| stored_form(key).into_owned())
}
