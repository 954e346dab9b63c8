//! `Draft`, a transaction on a catalog, and the rules between entities: unique keys, references and cascading deletes.
//!
//! A draft has a second, small catalog with the entities that it wrote, and the ids of the entities that it replaced or
//! deleted. The catalog itself does not change until the store has committed the changes.
//!
//! A draft does not copy the catalog, so the cost of a write does not grow with the number of entities.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Mutex};

use serde_json::Value;
use tidegate_base::lock::Lock;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::billing_dates::{ANCHORED, RECORDS, changes_anchor, has_anchored_plan, with_replaced};
use crate::catalog::keys::{foreign_keys, index_keys, index_text, key_text, together_text};
use crate::catalog::lookup::Lookup;
use crate::declare::EntityLookup;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::stored::checked::{Checked, expired};
use crate::stored::{Change, Entity};
use crate::validate::rejection::Rejection;

/// A transaction on a catalog. Reads include the transaction's own writes. A write that breaks a rule returns an error
/// and changes nothing, except that it may remove expired entities.
#[derive(Debug)]
pub struct Draft<'a> {
    pub(super) catalog: &'a Catalog,
    /// Changes of earlier transactions that the catalog does not contain yet.
    earlier: &'a [Change],
    now_s: i64,
    /// Entities that this or an earlier transaction created or changed.
    pub(super) written: Catalog,
    /// Entities of `catalog` that this or an earlier transaction replaced or deleted.
    pub(super) hidden: HashSet<(Kind, Uuid)>,
    /// What each entity was before its first write since `take_edits`.
    replaced: BTreeMap<(Kind, Uuid), Option<Arc<Entity>>>,
    /// Receives everything that the transaction looks up.
    lookups: Option<&'a Mutex<BTreeSet<Lookup>>>,
}

/// What a transaction has done to one entity. `None`: the entity does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityEdit {
    pub kind: Kind,
    pub id: Uuid,
    pub before: Option<Arc<Entity>>,
    pub after: Option<Arc<Entity>>,
}

impl<'a> Draft<'a> {
    /// Starts a transaction. Entities that have expired at `now_s` (Unix seconds) are treated as absent.
    pub fn new(catalog: &'a Catalog, now_s: i64) -> Self {
        Self::following(catalog, &[], now_s)
    }

    /// Starts a transaction that follows on `earlier`: changes of other transactions that will be committed together
    /// with this one. `into_changes` returns them too.
    pub fn following(catalog: &'a Catalog, earlier: &'a [Change], now_s: i64) -> Self {
        let written = Catalog::default();
        let hidden = HashSet::new();
        let mut draft = Self { catalog, earlier, now_s, written, hidden, replaced: BTreeMap::new(), lookups: None };
        draft.apply(earlier);
        draft.replaced.clear();
        draft
    }

    /// Like `new`, and adds to `lookups` all that the transaction reads. It has the same result on any catalog in which
    /// they have the same `outcome`.
    pub fn recording(catalog: &'a Catalog, now_s: i64, lookups: &'a Mutex<BTreeSet<Lookup>>) -> Self {
        Self { lookups: Some(lookups), ..Self::new(catalog, now_s) }
    }

    /// Returns a hash of the entities that a lookup finds.
    pub fn outcome(&self, lookup: &Lookup) -> u128 {
        let Some(kind) = self.kind_named(lookup.kind()) else { return 0 };
        let digest = |kind, id| self.stored(kind, id).map_or(0, |entity| entity.digest());
        match lookup {
            Lookup::Entity(_, id) => digest(kind, *id),
            // Peers of the first build of 0.2.0 send API keys in clear text.
            Lookup::Key(_, key) => {
                self.key_owner(kind, &index_text(kind, key.clone())).map_or(0, |entity| entity.digest())
            }
            Lookup::Children(_, field, parent) => {
                self.child_ids(kind, field, *parent).into_iter().map(|id| digest(kind, id)).fold(0, u128::wrapping_add)
            }
            Lookup::Referrers(_, id) => {
                self.referrers(kind, *id).into_iter().map(|(kind, id, _)| digest(kind, id)).fold(0, u128::wrapping_add)
            }
            Lookup::All(_) => self.digest(kind),
        }
    }

    /// Makes the changes of another transaction, without checking the rules again.
    pub fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            self.remove(change.kind, change.id);
            if let Some(entity) = &change.entity {
                self.written.put(entity.clone());
            }
        }
    }

    /// Returns the entities that this transaction has changed since its start or since the last call, by kind and id.
    pub fn take_edits(&mut self) -> Vec<EntityEdit> {
        let edits = self.edits();
        self.replaced.clear();
        edits
    }

    /// As `take_edits`, without a result.
    pub(crate) fn discard_edits(&mut self) {
        self.replaced.clear();
    }

    /// Returns the entities that were written. They are all entities if the catalog is empty.
    pub(crate) fn written(&self) -> &Catalog {
        &self.written
    }

    pub(crate) fn into_written(self) -> Catalog {
        self.written
    }

    /// Returns what `take_edits` would return now.
    pub fn edits(&self) -> Vec<EntityEdit> {
        let edit = |(&(kind, id), before): (&(Kind, Uuid), &Option<Arc<Entity>>)| EntityEdit {
            kind,
            id,
            before: before.clone(),
            after: self.written.get(kind, id).cloned(),
        };
        self.replaced.iter().map(edit).filter(|edit| edit.before != edit.after).collect()
    }

    /// Returns a copy in which these edits are taken back, to compare the two states. It records its lookups, too.
    #[must_use]
    pub fn without(&self, edits: &[EntityEdit]) -> Self {
        let mut copy = Self { lookups: self.lookups, ..self.unrecorded() };
        for edit in edits {
            copy.remove(edit.kind, edit.id);
        }
        for entity in edits.iter().filter_map(|edit| edit.before.clone()) {
            copy.written.put(entity);
        }
        copy.replaced.clear();
        copy
    }

    /// Returns a copy whose reads are no lookups, for a result on which the write does not depend, such as a warning.
    #[must_use]
    pub fn unrecorded(&self) -> Self {
        let written = Catalog::of(self.written.everything().cloned(), Revision::default());
        Self { written, hidden: self.hidden.clone(), replaced: BTreeMap::new(), lookups: None, ..*self }
    }

    /// Returns an entity as it was before the transaction. Like `peek`, this is no lookup.
    pub(crate) fn peek_before(&self, kind: Kind, id: Uuid) -> Option<&Arc<Entity>> {
        self.catalog.get(kind, id)
    }

    /// Returns the revision of the catalog, and the time of the transaction in Unix seconds.
    pub(crate) fn beginning(&self) -> (Revision, i64) {
        (self.catalog.revision(), self.now_s)
    }

    /// Returns all entities of a kind: first the unchanged ones and then the written ones, each in order of id. This is no
    /// lookup, so a forwarded write does not conflict with other writes of the kind.
    pub(crate) fn peek_all(&self, kind: Kind) -> impl DoubleEndedIterator<Item = &Arc<Entity>> {
        let unchanged = self.catalog.all(kind).filter(move |entity| !self.hidden.contains(&(kind, entity.id())));
        unchanged.chain(self.written.all(kind))
    }

    /// As `peek_all`, but of the unchanged entities only those that `search` finds in the state before the transaction.
    pub fn peek_found(&self, kind: Kind, search: impl FnOnce(&Draft<'_>) -> Vec<Uuid>) -> Vec<&Arc<Entity>> {
        let mut ids = search(&Draft::new(self.catalog, self.now_s));
        ids.retain(|id| !self.hidden.contains(&(kind, *id)));
        ids.into_iter().filter_map(|id| self.catalog.get(kind, id)).chain(self.written.all(kind)).collect()
    }

    /// Returns the sum of `Entity::size` for a kind. This is no lookup.
    pub(crate) fn size(&self, kind: Kind) -> usize {
        let of = |catalog: &Catalog| catalog.table(kind).map_or(0, |table| table.totals.size);
        let hidden = self.hidden.iter().filter(|(of, _)| *of == kind).filter_map(|(_, id)| self.catalog.get(kind, *id));
        of(self.catalog) - hidden.map(|entity| entity.size()).sum::<usize>() + of(&self.written)
    }

    /// Drops all changes of this transaction.
    pub fn reset(&mut self) {
        *self = Self { lookups: self.lookups, ..Self::following(self.catalog, self.earlier, self.now_s) };
    }

    /// Whether the entity existed before this draft's edits.
    pub(crate) fn is_committed(&self, kind: Kind, id: Uuid) -> bool {
        self.catalog.get(kind, id).is_some()
    }

    pub fn get(&self, kind: Kind, id: Uuid) -> Option<Arc<Entity>> {
        self.stored(kind, id).filter(|entity| !self.is_expired(entity)).cloned()
    }

    pub fn by_key(&self, kind: Kind, field: &str, value: &str) -> Option<Arc<Entity>> {
        self.by_index_text(kind, &index_text(kind, key_text(field, value))).cloned()
    }

    /// Returns the entity of `kind` whose fields that are unique together have these values. `members` must have all of
    /// them, in the order of the declaration.
    pub fn by_unique_together(&self, kind: Kind, members: &Doc) -> Option<Arc<Entity>> {
        self.by_index_text(kind, &together_text(members)).cloned()
    }

    /// Returns the entity that has a unique key, unless it has expired.
    pub(crate) fn by_index_text(&self, kind: Kind, key: &str) -> Option<&Arc<Entity>> {
        self.key_owner(kind, key).filter(|entity| !self.is_expired(entity))
    }

    /// Returns the entities of `kind` whose foreign key `field` refers to `parent`, in ascending order of id.
    pub fn children(&self, kind: Kind, field: &str, parent: Uuid) -> Vec<Arc<Entity>> {
        let children = self.child_ids(kind, field, parent).into_iter();
        children.filter_map(|id| self.get(kind, id)).collect()
    }

    /// Returns a hash of all entities of a kind (`Catalog::digest`).
    pub fn digest(&self, kind: Kind) -> u128 {
        self.record(kind, Lookup::All);
        let hidden = self.hidden.iter().filter(|(of, _)| *of == kind).filter_map(|(_, id)| self.catalog.get(kind, *id));
        let unchanged = hidden.fold(self.catalog.digest(kind), |sum, entity| sum.wrapping_sub(entity.digest()));
        unchanged.wrapping_add(self.written.digest(kind))
    }

    /// Creates an entity. Returns an error when a unique key or the id is taken, or when a reference is dangling; in
    /// this order, as Kong does.
    pub fn insert(&mut self, entity: Checked) -> Result<Arc<Entity>, Rejection> {
        let doc = entity.entity().indexed_members();
        self.check_unique_keys(&entity, &doc, false)?;
        if self.get(entity.kind(), entity.id()).is_some() {
            return Err(Rejection::PrimaryKeyTaken { id: entity.id() });
        }
        self.remove_expired(entity.kind(), entity.id());
        self.write(entity, &doc)
    }

    /// Creates or replaces an entity. Returns an error when a unique key is taken or a reference is dangling.
    pub fn put(&mut self, entity: Checked) -> Result<Arc<Entity>, Rejection> {
        let doc = entity.entity().indexed_members();
        self.check_unique_keys(&entity, &doc, true)?;
        self.write(entity, &doc)
    }

    /// Deletes an entity and the entities that are deleted with it (`OnDelete::Cascade`). Returns an error when another
    /// entity still refers to one of them. Returns `Ok(false)` when the entity does not exist.
    pub fn delete(&mut self, kind: Kind, id: Uuid) -> Result<bool, Rejection> {
        if self.get(kind, id).is_none() {
            return Ok(false);
        }
        let cascade = self.cascade(kind, id);
        for (kind, id) in &cascade.deleted {
            if let Some(by) = cascade.restricting_kind(*kind, *id) {
                return Err(Rejection::StillReferenced { kind: *kind, by });
            }
            if let Some(check) = kind.deletion_check {
                check(*id, self).map_err(|message| Rejection::ReferencedByOthers { message })?;
            }
        }
        cascade.deleted.into_iter().for_each(|(kind, id)| self.remove(kind, id));
        Ok(true)
    }

    /// Deletes the entities among `candidates` that have expired, and the entities that are deleted with them. Returns
    /// the number of expired candidates. The caller searches for candidates before the transaction, since that reads
    /// every document.
    pub fn delete_expired(&mut self, candidates: &[(Kind, Uuid)]) -> usize {
        let has_expired =
            |&&(kind, id): &&(Kind, Uuid)| self.stored(kind, id).is_some_and(|entity| self.is_expired(entity));
        let expired: Vec<_> = candidates.iter().filter(has_expired).copied().collect();
        expired.iter().for_each(|(kind, id)| self.remove_expired(*kind, *id));
        expired.len()
    }

    /// Drops the transaction. Frees its entities in small steps, so that freeing many entities does not delay requests.
    pub fn release(self) {
        self.written.release();
    }

    /// Returns the changes of this and the earlier transactions, one per entity, in an order in which no reference is
    /// ever dangling: first the deletions, referring kinds before the kinds that they refer to; then the new states in
    /// the opposite order.
    pub fn into_changes(mut self) -> Vec<Change> {
        self.keep_periods(Vec::from_iter(self.written.all(ANCHORED).cloned()).iter());

        let is_deleted = |(kind, id): &(Kind, Uuid)| self.written.get(*kind, *id).is_none();
        let mut deleted: Vec<_> = self.hidden.iter().filter(|key| is_deleted(key)).copied().collect();
        deleted.sort_unstable_by_key(|(kind, id)| (std::cmp::Reverse(rank(*kind)), *id));
        let mut states: Vec<_> = self.written.everything().cloned().collect();
        states.sort_by_key(|entity| (rank(entity.kind()), entity.id()));
        let deletions = deleted.into_iter().map(|(kind, id)| Change { kind, id, entity: None });
        deletions
            .chain(states.into_iter().map(|entity| Change {
                kind: entity.kind(),
                id: entity.id(),
                entity: Some(entity),
            }))
            .collect()
    }

    /// Whether the periods of a quota depend on the consumer. This is no lookup.
    pub(crate) fn has_anchored_plan(&self) -> bool {
        has_anchored_plan(self.catalog)
    }

    /// Records the anchors that the consumers among these new states replace. The records are no edits: neither the
    /// history nor the rights of a token apply to them.
    pub(crate) fn keep_periods<'e>(&mut self, states: impl Iterator<Item = &'e Arc<Entity>>) {
        let catalog = self.catalog;
        let replaced =
            |after: &Arc<Entity>| catalog.get(after.kind(), after.id()).filter(|it| changes_anchor(it, after));
        let mut consumers = states.filter_map(replaced).peekable();
        if consumers.peek().is_none() || !self.has_anchored_plan() {
            return;
        }
        for consumer in consumers {
            let earlier = self.peek(RECORDS, consumer.id()).map(Arc::as_ref);
            if let Some(record) = with_replaced(earlier, consumer, self.now_s) {
                self.remove(record.kind(), record.id());
                self.replaced.remove(&(record.kind(), record.id()));
                self.written.put(Arc::new(record));
            }
        }
    }

    /// Every method that reads `catalog` calls this. `lookup` gets the name of the kind.
    pub(super) fn record(&self, kind: Kind, lookup: impl FnOnce(String) -> Lookup) {
        if let Some(lookups) = self.lookups {
            lookups.locked().insert(lookup(kind.name.to_owned()));
        }
    }

    /// Returns an entity, even when it has expired.
    fn stored(&self, kind: Kind, id: Uuid) -> Option<&Arc<Entity>> {
        self.record(kind, |kind| Lookup::Entity(kind, id));
        self.peek(kind, id)
    }

    /// As `stored`, but this is no lookup.
    pub(crate) fn peek(&self, kind: Kind, id: Uuid) -> Option<&Arc<Entity>> {
        let unchanged = || self.catalog.get(kind, id).filter(|_| !self.hidden.contains(&(kind, id)));
        self.written.get(kind, id).or_else(unchanged)
    }

    /// Returns all entities of a kind, also expired ones.
    pub fn visible(&self, kind: Kind) -> impl Iterator<Item = &Arc<Entity>> {
        self.record(kind, Lookup::All);
        self.peek_all(kind)
    }

    /// Returns the entity that owns a unique key, even when it has expired.
    fn key_owner(&self, kind: Kind, key: &str) -> Option<&Arc<Entity>> {
        self.record(kind, |kind| Lookup::Key(kind, key.to_owned()));
        let is_visible = |entity: &&Arc<Entity>| !self.hidden.contains(&(kind, entity.id()));
        self.written.by_key_text(kind, key).or_else(|| self.catalog.entities_with_key(kind, key).find(is_visible))
    }

    pub(super) fn child_ids(&self, kind: Kind, field: &str, parent: Uuid) -> BTreeSet<Uuid> {
        self.record(kind, |kind| Lookup::Children(kind, field.to_owned(), parent));
        let of = |catalog: &'_ Catalog| -> Vec<Uuid> {
            let children = catalog.table(kind).into_iter().flat_map(|table| table.children_of(field, parent, None));
            children.map(|child| child.id()).collect()
        };
        let unchanged = of(self.catalog).into_iter().filter(|id| !self.hidden.contains(&(kind, *id)));
        unchanged.chain(of(&self.written)).collect()
    }

    fn is_expired(&self, entity: &Entity) -> bool {
        entity.kind().ttl && expired(entity.kind(), &entity.doc(), self.now_s)
    }

    /// Returns an error about the first unique key that another entity owns. An entity with the same id counts as
    /// another one unless `is_replace` is true. Removes expired owners.
    fn check_unique_keys(&mut self, entity: &Checked, doc: &Doc, is_replace: bool) -> Result<(), Rejection> {
        let kind = entity.kind();
        for (key, members) in index_keys(kind, doc) {
            let Some(owner) = self.key_owner(kind, &key) else { continue };
            let id = owner.id();
            match (self.is_expired(owner), id == entity.id()) {
                (true, true) => {}
                (true, false) => self.remove_expired(kind, id),
                (false, true) if is_replace => {}
                (false, _) => return Err(Rejection::UniqueTaken { key: members }),
            }
        }
        Ok(())
    }

    /// Stores an entity in the transaction after checking its references. `doc` has the indexed members of the entity.
    fn write(&mut self, entity: Checked, doc: &Doc) -> Result<Arc<Entity>, Rejection> {
        let kind = entity.kind();
        let id = entity.id();
        for key in foreign_keys(kind, doc) {
            let exists = self.kind_named(key.kind).is_some_and(|kind| self.get(kind, key.id).is_some());
            let is_self_reference = key.kind == kind.name && key.id == id;
            if !exists && !is_self_reference {
                return Err(Rejection::DanglingReference { field: key.field, kind: key.kind, id: key.id });
            }
        }
        if entity.entity().may_hold_null_character()
            && let Some(field) = null_character(&entity.doc())
        {
            return Err(Rejection::Schema(Violations::field(field, "must not contain a null character")));
        }
        self.remove(kind, id);
        let entity = entity.into_entity();
        self.written.put(entity.clone());
        Ok(entity)
    }

    /// Returns the kind with this name. `None` if it is not declared and has never had entities.
    fn kind_named(&self, name: &str) -> Option<Kind> {
        let table = self.written.tables.get(name).or_else(|| self.catalog.tables.get(name));
        table.map(|table| table.kind).or_else(|| Kind::named(name))
    }

    /// Removes an expired entity and the entities that are deleted with it.
    fn remove_expired(&mut self, kind: Kind, id: Uuid) {
        self.cascade(kind, id).deleted.into_iter().for_each(|(kind, id)| self.remove(kind, id));
    }

    /// Removes an entity from the view of this transaction, without checking rules.
    fn remove(&mut self, kind: Kind, id: Uuid) {
        let before = self.stored(kind, id).cloned();
        self.replaced.entry((kind, id)).or_insert(before);
        self.written.remove(kind, id);
        if self.catalog.get(kind, id).is_some() {
            self.hidden.insert((kind, id));
        }
    }
}

/// All results include the changes of this and the earlier transactions.
impl EntityLookup for Draft<'_> {
    fn entity(&self, kind: &str, id: Uuid) -> Option<Doc> {
        Some(self.get(Kind::named(kind)?, id)?.doc())
    }

    fn entities(&self, kind: &str) -> Vec<Doc> {
        Kind::named(kind).map_or_else(Vec::new, |kind| self.visible(kind).map(|entity| entity.doc()).collect())
    }

    fn children(&self, kind: &str, field: &str, parent: Uuid) -> Vec<Doc> {
        let Some(kind) = Kind::named(kind) else { return Vec::new() };
        Draft::children(self, kind, field, parent).iter().map(|entity| entity.doc()).collect()
    }

    fn containing(&self, kind: &str, text: &str) -> Vec<Doc> {
        let Some(kind) = Kind::named(kind) else { return Vec::new() };
        self.visible(kind).filter(|entity| entity.contains(text)).map(|entity| entity.doc()).collect()
    }
}

/// Returns a sort key by which referenced kinds come before the kinds that refer to them. Unknown kinds come last.
pub(crate) fn rank(kind: Kind) -> (usize, Kind) {
    (Kind::all().iter().position(|known| *known == kind).unwrap_or(usize::MAX), kind)
}

/// Returns the name of a member that contains the character U+0000. PostgreSQL cannot store this character, so it is
/// rejected here for all stores.
fn null_character(doc: &Doc) -> Option<&str> {
    fn contains_null(value: &Value) -> bool {
        match value {
            Value::String(text) => text.contains('\0'),
            Value::Array(values) => values.iter().any(contains_null),
            Value::Object(members) => members.iter().any(|(name, value)| name.contains('\0') || contains_null(value)),
            Value::Null | Value::Bool(_) | Value::Number(_) => false,
        }
    }
    doc.iter().find(|(name, value)| name.contains('\0') || contains_null(value)).map(|(name, _)| name.as_str())
}
