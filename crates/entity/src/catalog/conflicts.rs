//! Conflicts between writes that nodes accepted independently: several entities with the same unique key, and
//! references to deleted entities.
//!
//! The entity with the greatest (stamp, id), which is the one written last, owns the key; all nodes decide this in the
//! same way. The other entities remain available in lists and by id. When the owner is deleted or renamed, the next
//! entity gets the key. A reference to a deleted entity has no effect.
//!
//! Newer writes take precedence, because users expect their latest change to take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::catalog::journal::JournalPosition;
use crate::catalog::keys::{foreign_keys, index_keys, index_text, key_text};
use crate::catalog::table::KindTable;
use crate::declare::OnKeyConflict;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::stored::{Change, Entity};

/// Number of entities whose references one step of a `ConflictWatch` checks, while it reads the whole catalog.
const SEARCHED_PER_STEP: usize = 500;

/// A unique key that several entities have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyConflict {
    pub kind: Kind,
    /// The members that form the key: `{"name": "x"}`.
    pub key: Doc,
    /// The entity that owns the key.
    pub winner: Uuid,
    /// The other entities with the key, in ascending order.
    pub losers: Vec<Uuid>,
}

/// The entities that the data plane uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntitiesInForce {
    /// All of them.
    All(Vec<Arc<Entity>>),
    /// Those that changed since the previous reading, in ascending order of kind and id.
    Changes(Vec<Change>),
}

/// A foreign key that refers to a deleted entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DanglingReference {
    pub kind: Kind,
    pub id: Uuid,
    pub field: &'static str,
    /// Name of the referenced kind.
    pub to_kind: &'static str,
    pub to_id: Uuid,
}

/// Follows a catalog, and counts its conflicts. After one pass over all entities, the work follows the changes.
#[derive(Debug, Default)]
pub struct ConflictWatch {
    position: Option<JournalPosition>,
    is_searching: bool,
    /// The last entity that the pass has checked.
    searched: Option<(&'static str, Uuid)>,
    /// The entities that refer to deleted ones.
    dangling: BTreeSet<(Kind, Uuid)>,
}

impl ConflictWatch {
    /// Does a bounded part of the work. Returns whether the watch is up to date.
    pub fn step(&mut self, catalog: &Catalog) -> bool {
        let position = self.position.replace(catalog.journal.position());
        match position.and_then(|position| catalog.journal.since(&position)) {
            Some(changed) => self.add_suspects(catalog, changed),
            None => {
                self.is_searching = true;
                self.searched = None;
            }
        }

        let is_dangling = |entity: &Entity| !catalog.dangling_of(entity).is_empty();
        self.dangling.retain(|(kind, id)| catalog.get(*kind, *id).is_some_and(|entity| is_dangling(entity)));
        if self.is_searching {
            self.is_searching = false;
            for entity in catalog.after(self.searched).take(SEARCHED_PER_STEP) {
                self.is_searching = true;
                self.searched = Some((entity.kind().name, entity.id()));
                if is_dangling(entity) {
                    self.dangling.insert((entity.kind(), entity.id()));
                }
            }
        }
        !self.is_searching
    }

    /// Returns the number of unique keys that several entities have, for each kind with such keys.
    pub fn contested_keys(catalog: &Catalog) -> BTreeMap<&'static str, usize> {
        let tables = catalog.tables.values().filter(|table| !table.contested.is_empty());
        tables.map(|table| (table.kind.name, table.contested.len())).collect()
    }

    /// Returns the number of entities that refer to deleted ones, for each kind with such entities.
    pub fn dangling(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for (kind, _) in &self.dangling {
            *counts.entry(kind.name).or_default() += 1;
        }
        counts
    }

    /// A reference begins to dangle when it is written, or when the entity that it refers to is deleted.
    fn add_suspects(&mut self, catalog: &Catalog, changed: BTreeSet<(Kind, Uuid)>) {
        let draft = Draft::new(catalog, 0);
        for (kind, id) in changed {
            if catalog.get(kind, id).is_some() {
                self.dangling.insert((kind, id));
            } else {
                self.dangling.extend(draft.referrers(kind, id).into_iter().map(|(kind, id, _)| (kind, id)));
            }
        }
    }
}

impl Draft<'_> {
    /// Whether several entities had the same unique key before the transaction.
    pub(crate) fn has_key_conflicts(&self) -> bool {
        self.catalog.tables.values().any(|table| !table.contested.is_empty())
    }

    /// Returns the entities that share a unique key with `entity` and that the transaction has left unchanged, each
    /// with the names of the key's fields. This is no lookup.
    pub(crate) fn twins_of(&self, entity: &Entity) -> Vec<(&Arc<Entity>, String)> {
        let kind = entity.kind();
        let Some(table) = self.catalog.table(kind).filter(|table| !table.contested.is_empty()) else {
            return Vec::new();
        };
        let is_twin = |other: &&Arc<Entity>| other.id() != entity.id() && !self.hidden.contains(&(kind, other.id()));
        let mut twins = Vec::new();
        for (key, members) in index_keys(kind, &entity.indexed_members()) {
            if table.contested.contains(&key) {
                let set = members.iter().filter(|(_, value)| !value.is_null());
                let fields = Vec::from_iter(set.map(|(name, _)| name.as_str())).join(" and ");
                twins.extend(table.with_key(&key).filter(is_twin).map(|twin| (twin, fields.clone())));
            }
        }
        twins
    }
}

impl Catalog {
    /// Returns the ids of all entities that have this value in a unique field. Only a conflict makes them several.
    pub(crate) fn ids_by_key(&self, kind: Kind, field: &str, value: &str) -> Vec<Uuid> {
        self.entities_with_key(kind, &index_text(kind, key_text(field, value))).map(|entity| entity.id()).collect()
    }

    /// Returns all unique keys that several entities have, in order of kind and key. Empty when one database checks all
    /// writes.
    pub fn conflicts(&self) -> Vec<KeyConflict> {
        let tables = self.tables.values();
        tables.flat_map(|table| table.contested.iter().filter_map(|key| table.conflict(key))).collect()
    }

    /// Returns all references to deleted entities, in order of kind and id. Reads every document, so it is slow.
    pub fn dangling(&self) -> Vec<DanglingReference> {
        self.everything().flat_map(|entity| self.dangling_of(entity)).collect()
    }

    /// Returns the entities as the data plane uses them, or only those that changed after `position`, and the position
    /// after them. An entity that has a unique key without owning it is left out or changed, depending on
    /// `Declaration::on_key_conflict`.
    pub fn in_force_since(&self, position: Option<&JournalPosition>) -> (EntitiesInForce, JournalPosition) {
        let entities = match position.and_then(|position| self.journal.since(position)) {
            Some(changed) => EntitiesInForce::Changes(self.changes_in_force(changed)),
            None => EntitiesInForce::All(self.in_force()),
        };
        (entities, self.journal.position())
    }

    fn in_force(&self) -> Vec<Arc<Entity>> {
        let losers = self.losers();
        if losers.is_empty() {
            return self.everything().cloned().collect();
        }
        let lost = |entity: &Entity| losers.contains(&(entity.kind(), entity.id()));
        self.everything()
            .filter_map(|entity| if lost(entity) { self.without_lost_keys(entity) } else { Some(entity.clone()) })
            .collect()
    }

    fn changes_in_force(&self, changed: BTreeSet<(Kind, Uuid)>) -> Vec<Change> {
        let in_force = |kind: Kind, id: Uuid| {
            let table = self.table(kind)?;
            let entity = table.entities.get(id)?;
            if table.contested.is_empty() { Some(entity.clone()) } else { self.without_lost_keys(entity) }
        };
        changed.into_iter().map(|(kind, id)| Change { kind, id, entity: in_force(kind, id) }).collect()
    }

    /// Returns all entities with a unique key. The owner of the key comes first.
    pub(super) fn entities_with_key(&self, kind: Kind, key: &str) -> impl Iterator<Item = &Arc<Entity>> {
        self.table(kind).into_iter().flat_map(move |table| table.owner(key).into_iter().chain(table.losers_of(key)))
    }

    /// Returns the entities that have a unique key without owning it.
    fn losers(&self) -> BTreeSet<(Kind, Uuid)> {
        self.tables.values().flat_map(|table| table.losers().map(|id| (table.kind, id))).collect()
    }

    /// Returns the form in which the data plane uses an entity: if it has unique keys without owning them, they are set
    /// to null, or the entity is left out.
    fn without_lost_keys(&self, entity: &Arc<Entity>) -> Option<Arc<Entity>> {
        let kind = entity.kind();
        let mut doc = entity.doc();
        let is_lost = |key: &str| self.by_key_text(kind, key).is_none_or(|owner| owner.id() != entity.id());
        let mut lost = index_keys(kind, &doc).into_iter().filter(|(key, _)| is_lost(key)).peekable();
        if lost.peek().is_none() {
            return Some(entity.clone());
        }
        if kind.on_key_conflict == OnKeyConflict::Exclude {
            return None;
        }
        for (_, members) in lost {
            members.keys().for_each(|name| drop(doc.insert(name.clone(), serde_json::Value::Null)));
        }
        Entity::from_doc(kind, &doc).map(Arc::new)
    }

    /// Returns the references of one entity to deleted ones.
    pub fn dangling_of(&self, entity: &Entity) -> Vec<DanglingReference> {
        let kind = entity.kind();
        let id = entity.id();
        let doc = entity.indexed_members();
        let exists = |kind: &str, id| self.tables.get(kind).is_some_and(|table| table.entities.get(id).is_some());
        let dangling = foreign_keys(kind, &doc).filter(|key| !exists(key.kind, key.id));
        dangling.map(|key| DanglingReference { kind, id, field: key.field, to_kind: key.kind, to_id: key.id }).collect()
    }
}

impl KindTable {
    /// Returns the entities of this kind that have a unique key without owning it.
    fn losers(&self) -> impl Iterator<Item = Uuid> {
        self.contested.iter().flat_map(|key| self.losers_of(key)).map(|entity| entity.id())
    }

    /// Returns the entities that have this unique key without owning it, in ascending order of id.
    fn losers_of<'t>(&'t self, key: &str) -> impl Iterator<Item = &'t Arc<Entity>> {
        let winner = self.owner(key).map(|owner| owner.id());
        self.with_key(key).filter(move |entity| Some(entity.id()) != winner)
    }

    /// Returns the conflict about a contested key.
    fn conflict(&self, key: &str) -> Option<KeyConflict> {
        let winner = self.owner(key)?;
        let (_, members) = index_keys(self.kind, &winner.doc()).into_iter().find(|(text, _)| text == key)?;
        let losers = self.losers_of(key).map(|entity| entity.id()).collect();
        Some(KeyConflict { kind: self.kind, key: members, winner: winner.id(), losers })
    }
}
