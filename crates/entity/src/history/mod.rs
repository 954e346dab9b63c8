//! The history: who changed which entities, and from what.
//!
//! An entry is an entity that is written to the same draft as its changes. So every store commits both or neither, and
//! replication, forwarded writes and local snapshots need no code for it. In return each node has the history in
//! memory, which `retention` bounds.
//!
//! The id of an entry begins with its time, and is greater than that of every entry that its writer had. So entries
//! are in the order of their commits, and concurrent ones of the embedded store in the same order on all nodes.

pub mod format;
pub mod going_back;
pub mod last_writer;
pub mod lines;
pub mod retention;
pub(crate) mod states;

use std::collections::HashMap;
use std::sync::Arc;

use tidegate_base::clock::unix_ms;
use tidegate_base::pace;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::{Draft, EntityEdit};
use crate::history::format::{EntryWriter, HistoryAuthor, HistoryEntry, RecordedRollout, next_id};
use crate::history::retention::HistoryLimits;
use crate::history::states::{TIMESTAMPS, is_same};
use crate::kind::Kind;
use crate::stored::{Change, Entity};

/// Maximum number of expired entries that one write deletes. The sweep deletes the others.
const EXPIRED_PER_WRITE: usize = 16;

/// Adds the entry for the `edits` of a transaction to its draft, unless they change nothing.
pub fn record(draft: &mut Draft<'_>, actor: &str, edits: Vec<EntityEdit>) {
    record_as(draft, &HistoryAuthor::named(actor), edits);
}

/// As `record`, with more facts about the author.
pub fn record_as(draft: &mut Draft<'_>, author: &HistoryAuthor, edits: Vec<EntityEdit>) {
    record_within(draft, author, edits, unix_ms(), HistoryLimits::of_process());
}

/// As `record_as`, for the end of a rollout. An abort gets an entry also without edits.
pub(crate) fn record_rollout(
    draft: &mut Draft<'_>,
    author: &HistoryAuthor,
    edits: Vec<EntityEdit>,
    rollout: RecordedRollout,
) {
    add_entry(draft, author, Some(rollout), edits, unix_ms(), HistoryLimits::of_process());
}

/// As `record_as`, without the entities of which only timestamps change. An import writes those of all its entities.
pub fn record_import(draft: &mut Draft<'_>, author: &HistoryAuthor, mut edits: Vec<EntityEdit>) {
    edits.retain(|edit| {
        pace::yield_point();
        let Some((before, after)) = edit.before.as_ref().zip(edit.after.as_ref()) else { return true };
        !before.has_text_of(after, TIMESTAMPS) && !is_same(&before.doc(), &after.doc(), TIMESTAMPS)
    });
    record_as(draft, author, edits);
}

/// Returns the changes of the history for a transaction that replaces the configuration of `catalog` with `entities`.
pub fn of_replacement(catalog: &Catalog, entities: &[Arc<Entity>], author: &HistoryAuthor, now_s: i64) -> Vec<Change> {
    let old = catalog.everything().filter(|entity| entity.kind().is_configuration());
    let mut old: HashMap<_, _> = old.map(|entity| ((entity.kind(), entity.id()), entity)).collect();
    let mut edits = Vec::with_capacity(entities.len());
    for entity in entities {
        pace::yield_point();
        let kind = entity.kind();
        let id = entity.id();
        edits.push(EntityEdit { kind, id, before: old.remove(&(kind, id)).cloned(), after: Some(entity.clone()) });
    }
    let deleted =
        old.into_iter().map(|((kind, id), it)| EntityEdit { kind, id, before: Some(it.clone()), after: None });
    edits.extend(deleted);
    let mut draft = Draft::new(catalog, now_s);
    record_import(&mut draft, author, edits);
    draft.into_changes()
}

/// Returns a change of a forwarded write as `draft` has to commit it: an entry gets its place and its revision from this
/// transaction, which the proposing node could not know.
pub fn placed(draft: &Draft<'_>, change: &Change) -> Change {
    let entry = change.entity.as_ref().filter(|_| change.kind == Kind::HISTORY_ENTRIES);
    let moved = entry.and_then(|entity| {
        let (previous, revision) = place(draft);
        let id = next_id(previous, entity.read::<HistoryEntry>().ok()?.at_ms);
        // Not through `HistoryEntry`, which lacks the members of newer versions.
        let mut doc = entity.doc();
        doc.insert("id".to_owned(), id.to_string().into());
        doc.insert("previous".to_owned(), previous.map(|id| id.to_string()).into());
        doc.insert("revision".to_owned(), revision.to_string().into());
        Entity::from_doc(change.kind, &doc)
    });
    moved.map_or_else(|| change.clone(), creation)
}

fn record_within(
    draft: &mut Draft<'_>,
    author: &HistoryAuthor,
    edits: Vec<EntityEdit>,
    at_ms: u64,
    limits: HistoryLimits,
) {
    add_entry(draft, author, None, edits, at_ms, limits);
}

fn add_entry(
    draft: &mut Draft<'_>,
    author: &HistoryAuthor,
    rollout: Option<RecordedRollout>,
    mut edits: Vec<EntityEdit>,
    at_ms: u64,
    limits: HistoryLimits,
) {
    let mut writer = EntryWriter::new(limits.entry_bytes_max());
    lines::of_edits(draft, &mut edits).for_each(|line| writer.push(&line));
    let (previous, revision) = place(draft);
    let entities = writer.finish(author, rollout, previous, revision, at_ms);
    if entities.is_empty() {
        return;
    }
    retention::make_room(draft, entities.iter().map(Entity::size).sum(), EXPIRED_PER_WRITE, limits);
    draft.apply(&entities.into_iter().map(creation).collect::<Vec<_>>());
}

/// Returns the newest entry, and the revision that the transaction will get.
fn place(draft: &Draft<'_>) -> (Option<Uuid>, Revision) {
    let (revision, _) = draft.beginning();
    let newest = draft.peek_all(Kind::HISTORY_ENTRIES).next_back().map(|entity| entity.id());
    (newest, Revision::new(revision.epoch.max(1), revision.number + 1))
}

fn creation(entity: Entity) -> Change {
    Change { kind: entity.kind(), id: entity.id(), entity: Some(Arc::new(entity)) }
}

#[cfg(test)]
mod tests;
