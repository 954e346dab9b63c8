//! Going back: writes the earlier states of entities to a draft, as a new change.
//!
//! The earlier state of an entity is the `before` of the first entry that is undone. It is validated like an entity of
//! an import, and written with its old timestamps. Entities that no undone entry names stay as they are.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::json;
use uuid::Uuid;

use crate::catalog::draft::{Draft, rank};
use crate::catalog::references;
use crate::declare::FieldType;
use crate::doc::Doc;
use crate::history::format::{HistoryEntry, StoredHistory, time_of};
use crate::history::lines::{ChangeLine, ChangeNames, name_of};
use crate::history::retention::HistoryLimits;
use crate::history::states::{TIMESTAMPS, is_same, state_of};
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kinds::credentials::keyauth_credential::{is_hashed, key_of};
use crate::stored::checked::{Checked, EXPIRES_AT, expired, expires_at};
use crate::stored::{Change, Entity};
use crate::syntax::key_hash::stored_form;
use crate::validate::recheck::recheck;
use crate::validate::rejection::Rejection;
use crate::write::{Intent, prepare_standalone, present_for_export, supported};

/// The members of a credential that have no effect on whom it admits. `EXPIRES_AT` has two forms, and is compared apart.
const NOT_ACCESS: &[&str] = &["created_at", "updated_at", "tags", "name", EXPIRES_AT];
/// The kinds that plugins write for their clients. They do not keep their parent from being deleted by a revert.
const ISSUED: [Kind; 2] = [Kind::OAUTH2_AUTHORIZATION_CODES, Kind::OAUTH2_TOKENS];

/// How far to go back.
#[derive(Clone, Copy, Debug)]
pub enum HistoryTarget {
    /// Undo this entry alone.
    Revert(Uuid),
    /// Undo all entries after this one.
    Restore(Uuid),
    /// Undo all entries after this Unix time in milliseconds.
    RestoreTime(u64),
}

/// A request to go back.
pub struct GoingBack<'a> {
    pub target: HistoryTarget,
    /// Whether deleted and replaced credentials come back.
    pub with_credentials: bool,
    /// Whether nodes write without having each other's latest entries, as with the embedded store.
    pub is_multi_leader: bool,
    pub plugins: &'a Plugins,
}

/// What going back has done, besides the edits of the draft.
#[derive(Debug, Default)]
pub struct WentBack {
    /// Number of entries that were undone.
    pub entries: usize,
    pub left_out: Vec<(NamedChange, LeftOutReason)>,
    /// The time of the first entry, if the requested time is earlier and no entry was ever trimmed.
    pub begins_ms: Option<u64>,
}

/// An entity in a report.
#[derive(Debug)]
pub struct NamedChange {
    pub kind: Kind,
    pub id: Uuid,
    pub names: ChangeNames,
}

/// Why an entity stays as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeftOutReason {
    /// It was deleted or replaced, and would give access again.
    Credential,
    /// It is newer, and its consumer would lose it without getting back the credential that it has replaced.
    Successor,
    /// Credits and strict weights only move forward, and a restore changes nothing but the configuration.
    NotRestorable,
}

/// Why going back is refused. The draft may have some of the changes, and must be dropped.
#[derive(Debug)]
pub enum HistoryRefusal {
    NoEntry(Uuid),
    /// Entries after the target were trimmed, or have not arrived.
    Gap,
    /// This entry lacks changes, or has some that this version cannot read.
    Incomplete(Uuid),
    /// These entities have changed since the entry, or refer to one that it has created.
    Changed(Vec<NamedChange>),
    Rejected(Box<(NamedChange, Rejection)>),
}

/// The state that an entity goes back to.
struct EarlierState {
    /// Packed, because a restore may have 100,000 of them.
    entity: Option<Arc<Entity>>,
    names: ChangeNames,
}

type EarlierStates = BTreeMap<(Kind, Uuid), EarlierState>;

impl GoingBack<'_> {
    /// Makes the changes in `draft`.
    pub fn execute(&self, draft: &mut Draft<'_>) -> Result<WentBack, HistoryRefusal> {
        let history = StoredHistory::of(draft);
        let mut outcome = WentBack::default();
        let states = match self.target {
            HistoryTarget::Revert(id) => {
                // A lookup, so that a forwarded write is decided again if this node lacks the entry.
                draft.get(Kind::HISTORY_ENTRIES, id);
                outcome.entries = 1;
                let entry = history.entry(id).ok_or(HistoryRefusal::NoEntry(id))?;
                before_entry(&history, &entry, self.with_credentials, draft)?
            }
            HistoryTarget::Restore(_) | HistoryTarget::RestoreTime(_) => {
                // A lookup, so that a forwarded write is decided again after any new entry.
                draft.digest(Kind::HISTORY_ENTRIES);
                self.before_later_entries(&history, draft.beginning().1, &mut outcome)?
            }
        };
        let writes = self.select(states, draft, &mut outcome);
        self.write(writes, draft)?;
        Ok(outcome)
    }

    /// Returns the states before the entries that follow on the target of a restore.
    fn before_later_entries(
        &self,
        history: &StoredHistory,
        now_s: i64,
        outcome: &mut WentBack,
    ) -> Result<EarlierStates, HistoryRefusal> {
        if let HistoryTarget::Restore(id) = self.target {
            history.position(id).ok_or(HistoryRefusal::NoEntry(id))?;
        }
        let mut later = Vec::new();
        let mut last_kept = None;
        for entity in history.entities().iter().rev() {
            let entry: HistoryEntry = entity.read().map_err(|_| HistoryRefusal::Incomplete(entity.id()))?;
            let is_kept = match self.target {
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
        let has_gap = match (last_kept, self.target) {
            (None, HistoryTarget::RestoreTime(time_ms)) => {
                outcome.begins_ms = later.last().filter(|first| first.previous.is_none()).map(|first| first.at_ms);
                time_ms < HistoryLimits::of_process().horizon_ms(now_s) || missing.any(|id| time_of(id) > time_ms)
            }
            _ => missing.any(|id| Some(id) > last_kept),
        };
        if has_gap {
            return Err(HistoryRefusal::Gap);
        }
        let mut states = EarlierStates::new();
        for entry in later.iter().rev() {
            for_each_change(history, entry, |line| {
                if let Entry::Vacant(place) = states.entry((Kind::named_or_record(line.kind)?, line.id)) {
                    let (kind, before, _) = line.states()?;
                    place.insert(EarlierState { entity: packed(kind, before), names: line.names() });
                }
                Some(())
            })?;
        }
        if let Some(first) = later.last().filter(|_| self.is_multi_leader) {
            correct_outdated(history, first.id, &mut states);
        }
        outcome.entries = later.len();
        Ok(states)
    }

    /// Returns the states that differ from the current ones and may be written. Adds the others to `left_out`.
    fn select(&self, states: EarlierStates, draft: &Draft<'_>, outcome: &mut WentBack) -> EarlierStates {
        let (mut writes, (_, now_s)) = (EarlierStates::new(), draft.beginning());
        // The kind and the consumer of each deleted credential that is left out.
        let mut replaced = BTreeSet::new();
        for ((kind, id), EarlierState { entity, names }) in states {
            let current = draft.get(kind, id);
            let earlier = entity.map(|entity| entity.doc());
            let earlier = earlier.filter(|doc| !expired(kind, doc, now_s));
            let gives_access = kind.is_credential()
                && earlier.as_ref().is_some_and(|earlier| {
                    current.as_deref().map(state_of).is_none_or(|current| {
                        !is_same(earlier, &current, NOT_ACCESS) || expires_at(earlier) != expires_at(&current)
                    })
                });
            let current = current.map(|entity| entity.doc());
            let earlier = earlier.map(|doc| with_storable_key(kind, doc, current.as_ref()));
            if earlier == current {
                continue;
            }
            let is_restorable = ![Kind::LIMIT_CREDITS, Kind::STRICT_WEIGHTS].contains(&kind)
                && (kind.is_configuration() || matches!(self.target, HistoryTarget::Revert(_)));
            if !is_restorable || (gives_access && !self.with_credentials) {
                let reason = if is_restorable { LeftOutReason::Credential } else { LeftOutReason::NotRestorable };
                outcome.left_out.push((NamedChange { kind, id, names }, reason));
                let deleted = earlier.filter(|_| is_restorable && current.is_none());
                replaced.extend(deleted.and_then(|doc| holder(kind, &doc)));
            } else {
                writes.insert((kind, id), EarlierState { entity: packed(kind, earlier), names });
            }
        }
        replaced.retain(|(_, id)| writes.get(&(Kind::CONSUMERS, *id)).is_none_or(|state| state.entity.is_some()));
        let is_successor = |&(kind, id): &(Kind, Uuid), state: &mut EarlierState| {
            let deleted = draft.get(kind, id).filter(|_| state.entity.is_none() && kind.is_credential());
            deleted.and_then(|it| holder(kind, &it.doc())).is_some_and(|holder| replaced.contains(&holder))
        };
        for ((kind, id), EarlierState { names, .. }) in writes.extract_if(.., is_successor) {
            outcome.left_out.push((NamedChange { kind, id, names }, LeftOutReason::Successor));
        }
        writes
    }

    /// Writes the states. Entities that get another state are removed first, because unique keys and references can
    /// move between them.
    fn write(&self, states: EarlierStates, draft: &mut Draft<'_>) -> Result<(), HistoryRefusal> {
        let mut states: Vec<_> = states.into_iter().collect();
        states.sort_by_cached_key(|((kind, _), _)| rank(*kind));
        let (puts, deletions): (Vec<_>, Vec<_>) = states.into_iter().partition(|(_, state)| state.entity.is_some());
        draft.apply(
            &puts.iter().map(|((kind, id), _)| Change { kind: *kind, id: *id, entity: None }).collect::<Vec<_>>(),
        );
        let (_, now_s) = draft.beginning();
        for ((kind, id), EarlierState { entity, names }) in deletions.into_iter().rev().chain(puts) {
            let written = match entity {
                Some(entity) => self.checked(&entity, now_s).and_then(|checked| draft.put(checked)).map(drop),
                None => draft.delete(kind, id).map(drop),
            };
            written.map_err(|why| HistoryRefusal::Rejected(Box::new((NamedChange { kind, id, names }, why))))?;
        }
        Ok(())
    }

    /// Validates an earlier state with the rules and plugins of today.
    fn checked(&self, entity: &Entity, now_s: i64) -> Result<Checked, Rejection> {
        let kind = entity.kind();
        let doc = entity.doc();
        if kind.is_configuration() {
            let input = present_for_export(kind, doc.clone(), self.plugins);
            let intent = Intent::Document { hashes_secrets: false };
            supported(prepare_standalone(kind, input, intent, self.plugins, now_s)?, self.plugins)?;
        }
        recheck(entity, self.plugins).map_err(Rejection::Schema)?;
        Entity::from_doc(kind, &doc).map(Checked::new).ok_or(Rejection::InvalidPrimaryKey)
    }
}

/// Returns the states before one entry, unless its entities have changed since. `may_be_undone`: an entity may have its
/// earlier state already, as after a revert that has left the credentials out.
fn before_entry(
    history: &StoredHistory,
    entry: &HistoryEntry,
    may_be_undone: bool,
    draft: &Draft<'_>,
) -> Result<EarlierStates, HistoryRefusal> {
    let (mut states, mut changed, (_, now_s)) = (EarlierStates::new(), Vec::new(), draft.beginning());
    for_each_change(history, entry, |line| {
        let (kind, before, after) = line.states()?;
        let current = draft.get(kind, line.id).as_deref().map(state_of);
        let is_current = |state: Option<&Doc>| match (state.filter(|doc| !expired(kind, doc, now_s)), &current) {
            (Some(state), Some(current)) => kind == Kind::LIMIT_CREDITS || is_same(state, current, TIMESTAMPS),
            (state, current) => state.is_none() && current.is_none(),
        };
        let is_as_expected = is_current(after.as_ref()) || (may_be_undone && is_current(before.as_ref()));
        if !is_as_expected {
            changed.push(NamedChange { kind, id: line.id, names: line.names() });
        }
        states.insert((kind, line.id), EarlierState { entity: packed(kind, before), names: line.names() });
        Some(())
    })?;
    let mut added = BTreeMap::new();
    for ((kind, id), _) in states.iter().filter(|(_, state)| state.entity.is_none()) {
        let others = children(draft, *kind, *id).filter(|child| !states.contains_key(&(child.kind(), child.id())));
        added.extend(others.map(|child| ((child.kind(), child.id()), name_of(&child.doc()).map(str::to_owned))));
    }
    let named = |((kind, id), name)| NamedChange { kind, id, names: ChangeNames { name, ..ChangeNames::default() } };
    changed.extend(added.into_iter().map(named));
    if changed.is_empty() { Ok(states) } else { Err(HistoryRefusal::Changed(changed)) }
}

/// Corrects the states that an entry before `end` had replaced already. The writer of a later entry had such a state if
/// that earlier entry had not reached it. The right state is then the one that the last earlier entry has written.
fn correct_outdated(history: &StoredHistory, end: Uuid, states: &mut EarlierStates) {
    let mut last_written = BTreeMap::new();
    let mut corrections = BTreeMap::new();
    for entry in history.newest_first(Some(end)) {
        // What an incomplete entry has is used as well.
        let _ = for_each_change(history, &entry, |line| {
            let key = (Kind::named_or_record(line.kind)?, line.id);
            let Some(state) = states.get(&key) else { return Some(()) };
            let (kind, before, after) = line.states()?;
            let written = last_written.entry(key).or_insert_with(|| packed(kind, after));
            if before == state.entity.as_ref().map(|entity| entity.doc()) {
                corrections.insert(key, written.clone());
            }
            Some(())
        });
    }
    for (key, entity) in corrections {
        states.entry(key).and_modify(|state| state.entity = entity);
    }
}

/// Calls `visit` with each stored change of an entry. Fails if there are others, or if `visit` returns `None`.
fn for_each_change(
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

/// Returns the entities that refer to one, except those that plugins have issued.
fn children(draft: &Draft<'_>, parent: Kind, id: Uuid) -> impl Iterator<Item = Arc<Entity>> {
    let kinds = Kind::all().iter().filter(|kind| !ISSUED.contains(kind));
    let fields = kinds.flat_map(|kind| kind.declaration().fields.iter().map(move |field| (*kind, field)));
    fields
        .filter(move |(_, field)| matches!(field.field_type, FieldType::Foreign { kind, .. } if kind == parent.name))
        .flat_map(move |(kind, field)| draft.children(kind, field.name, id))
}

/// Returns the kind of a credential with its consumer.
fn holder(kind: Kind, credential: &Doc) -> Option<(Kind, Uuid)> {
    references(kind, credential).into_iter().find(|(_, of, _)| *of == Kind::CONSUMERS).map(|(.., id)| (kind, id))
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

fn packed(kind: Kind, doc: Option<Doc>) -> Option<Arc<Entity>> {
    Entity::from_doc(kind, &doc?).map(Arc::new)
}
