//! All entities in memory, indexed by unique keys, foreign keys and tags.
//!
//! `draft::Draft` uses these indexes to check rules between entities, before a store writes anything. All stores
//! therefore reject the same writes. `Catalog` itself does no I/O.
//!
//! The indexes hold no keys, only their hashes (`stored::index`), because there can be millions of entities.
//! The cost of a change grows with the logarithm of the number of entities.
//!
//! These rules are not constraints in the database, so that all stores behave alike and report Kong's error texts.

pub mod arrival_index;
pub mod arrivals;
pub mod billing_dates;
mod cascade;
pub mod conflicts;
pub mod draft;
pub mod frozen;
pub mod journal;
pub(crate) mod keys;
pub mod linked;
pub mod lookup;
mod merge;
mod neighbours;
mod pages;
pub mod search;
mod shared_set;
mod stamps;
mod table;
mod tag_index;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::catalog::arrival_index::ArrivalCache;
use crate::catalog::journal::{Journal, JournalPosition};
use crate::catalog::keys::{index_text, key_text};
pub use crate::catalog::keys::{references, unique_keys};
use crate::catalog::table::KindTable;
use crate::catalog::tag_index::{TagEntry, TagIndex};
use crate::kind::Kind;
use crate::stored::{Change, Entity};

/// All entities at one revision.
#[derive(Debug, Default)]
pub struct Catalog {
    revision: Revision,
    /// The entities of each kind, by the kind's name. The name is the key, and not `Kind`, because references can refer
    /// to kinds that this version does not declare.
    tables: BTreeMap<&'static str, KindTable>,
    tags: TagIndex,
    journal: Journal,
    arrivals: ArrivalCache,
}

/// One page of a list of entities, in ascending order of id.
#[derive(Debug, Default)]
pub struct CatalogPage {
    pub entities: Vec<Arc<Entity>>,
    /// Last id of this page, after which the next page begins. `None` on the last page.
    pub next: Option<Uuid>,
}

/// Conditions on the entities in a list.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// Only entities whose foreign key (first value) refers to this entity (second value).
    pub parent: Option<(&'static str, Uuid)>,
    pub tags: Option<TagFilter>,
}

/// The tags that an entity must have: all of a list, or any of a list.
#[derive(Clone, Debug)]
pub enum TagFilter {
    All(Vec<String>),
    Any(Vec<String>),
}

impl Catalog {
    /// Creates a catalog without entities.
    pub fn empty(revision: Revision) -> Self {
        Self { revision, ..Self::default() }
    }

    /// Creates a catalog of `entities`. When two have the same id, the later one replaces the earlier one.
    pub fn of(entities: impl IntoIterator<Item = Arc<Entity>>, revision: Revision) -> Self {
        let mut by_kind: Vec<(Kind, Vec<Arc<Entity>>)> = Vec::new();
        for entity in entities {
            pace::yield_point();
            // The entities of a kind mostly arrive together.
            match by_kind.iter_mut().rev().find(|(kind, _)| *kind == entity.kind()) {
                Some((_, of_kind)) => of_kind.push(entity),
                None => by_kind.push((entity.kind(), vec![entity])),
            }
        }

        let mut catalog = Self::empty(revision);
        for (kind, entities) in by_kind {
            let table = KindTable::of(kind, entities);
            for entity in table.entities.iter() {
                pace::yield_point();
                catalog.tags.insert(entity);
            }
            catalog.tables.insert(kind.name, table);
        }
        catalog
    }

    /// Returns a copy for long reads, which then need no lock. It shares all entities and indexes with this catalog, and
    /// has an empty journal.
    #[must_use]
    pub fn view(&self) -> Self {
        Self {
            revision: self.revision,
            tables: self.tables.clone(),
            tags: self.tags.clone(),
            journal: Journal::default(),
            arrivals: self.arrivals.for_view(),
        }
    }

    pub fn revision(&self) -> Revision {
        self.revision
    }

    pub fn get(&self, kind: Kind, id: Uuid) -> Option<&Arc<Entity>> {
        self.table(kind)?.entities.get(id)
    }

    /// Returns the entity with this value of a unique field, such as `name` or `username`.
    pub fn by_key(&self, kind: Kind, field: &str, value: &str) -> Option<&Arc<Entity>> {
        self.by_key_text(kind, &index_text(kind, key_text(field, value)))
    }

    /// Returns all entities of a kind, in ascending order of id.
    pub fn all(&self, kind: Kind) -> impl DoubleEndedIterator<Item = &Arc<Entity>> + '_ {
        self.table(kind).into_iter().flat_map(|table| table.entities.iter())
    }

    /// Returns an entity by the name of its kind, which may be undeclared.
    pub fn named(&self, kind: &str, id: Uuid) -> Option<&Arc<Entity>> {
        self.tables.get(kind)?.entities.get(id)
    }

    /// Returns the entities of all kinds after `position`, in order of (kind, id).
    pub fn after(&self, position: Option<(&str, Uuid)>) -> impl Iterator<Item = &Arc<Entity>> {
        let from = position.map_or(Bound::Unbounded, |(kind, _)| Bound::Included(kind));
        self.tables.range::<str, _>((from, Bound::Unbounded)).flat_map(move |(kind, table)| {
            let after = position.filter(|(name, _)| name == kind).map(|(_, id)| id);
            table.entities.after(after)
        })
    }

    /// Returns the entities of all kinds.
    pub fn everything(&self) -> impl Iterator<Item = &Arc<Entity>> + '_ {
        self.tables.values().flat_map(|table| table.entities.iter()).inspect(|_| pace::yield_point())
    }

    /// Returns the position in the journal after the latest change.
    pub fn journal_position(&self) -> JournalPosition {
        self.journal.position()
    }

    /// Returns the present state of the entities that changed after `position`. `None` if the journal lacks them.
    pub fn changes_since(&self, position: &JournalPosition) -> Option<Vec<Change>> {
        let changed = self.journal.since(position)?.into_iter();
        Some(changed.map(|(kind, id)| Change { kind, id, entity: self.get(kind, id).cloned() }).collect())
    }

    /// Returns a hash of all entities of a kind, which does not depend on their order.
    pub fn digest(&self, kind: Kind) -> u128 {
        self.table(kind).map_or(0, |table| table.totals.digest)
    }

    /// Returns the sum of `Entity::memory_bytes`.
    pub fn memory_bytes(&self) -> usize {
        self.tables.values().map(|table| table.totals.memory_bytes).sum()
    }

    pub fn count(&self, kind: Kind) -> usize {
        self.table(kind).map_or(0, |table| table.entities.len())
    }

    /// Returns at most `size` entities of `kind` with ids greater than `after`. Includes expired entities.
    pub fn page(&self, kind: Kind, filter: &ListFilter, after: Option<Uuid>, size: usize) -> CatalogPage {
        let Some(table) = self.table(kind) else { return CatalogPage::default() };
        let mut entities: Vec<Arc<Entity>> = match (&filter.parent, &filter.tags) {
            (Some((field, parent)), tags) => table
                .children_of(field, *parent, after)
                .filter(|child| tags.as_ref().is_none_or(|tags| self.has_tags(kind, child.id(), tags)))
                .take(size + 1)
                .cloned()
                .collect(),
            (None, Some(tags)) => {
                let ids = self.ids_tagged(kind, tags, after, size + 1).into_iter();
                ids.filter_map(|id| table.entities.get(id)).cloned().collect()
            }
            (None, None) => table.entities.after(after).take(size + 1).cloned().collect(),
        };
        let has_more = entities.len() > size;
        entities.truncate(size);
        CatalogPage { next: entities.last().map(|last| last.id()).filter(|_| has_more), entities }
    }

    /// Returns at most `size` entries (tag, kind, id) of tagged entities after the entry `after`, in ascending order.
    /// `tag` limits the result to one tag.
    pub fn tagged(
        &self,
        tag: Option<&str>,
        after: Option<(&str, Kind, Uuid)>,
        size: usize,
    ) -> Vec<(String, Kind, Uuid)> {
        let is_skipped =
            |entry: TagEntry<'_>| tag.is_some_and(|tag| entry.0 < tag) || after.is_some_and(|after| entry <= after);
        let entries = self.tags.after(is_skipped).take_while(|(name, ..)| tag.is_none_or(|tag| tag == *name));
        entries.take(size).map(|(name, kind, id)| (name.to_owned(), kind, id)).collect()
    }

    /// Applies changes without checking them, and sets the revision.
    pub fn apply(&mut self, changes: &[Change], revision: Revision) {
        for change in changes {
            match &change.entity {
                Some(entity) => self.put(entity.clone()),
                None => self.remove(change.kind, change.id),
            }
        }
        self.revision = revision;
    }

    /// Frees the catalog in small steps, so that freeing a large catalog does not delay requests.
    pub fn release(self) {
        for table in self.tables.into_values() {
            table.release();
        }
        self.tags.release();
    }

    fn table(&self, kind: Kind) -> Option<&KindTable> {
        self.tables.get(kind.name)
    }

    fn by_key_text(&self, kind: Kind, key: &str) -> Option<&Arc<Entity>> {
        self.table(kind)?.owner(key)
    }

    fn put(&mut self, entity: Arc<Entity>) {
        let kind = entity.kind();
        let id = entity.id();
        self.remove(kind, id);
        self.journal.record(kind, id);
        self.tags.insert(&entity);
        self.arrivals.outdate(&entity);

        let table = self.tables.entry(kind.name).or_insert_with(|| KindTable::of(kind, Vec::new()));
        for rival in table.insert(entity) {
            self.journal.record(kind, rival);
        }
    }

    fn remove(&mut self, kind: Kind, id: Uuid) {
        pace::yield_point();
        let Some((entity, rivals)) = self.tables.get_mut(kind.name).and_then(|table| table.remove(id)) else { return };
        self.journal.record(kind, id);
        self.arrivals.outdate(&entity);
        for rival in rivals {
            self.journal.record(kind, rival);
        }
        self.tags.remove(&entity);
    }

    fn has_tags(&self, kind: Kind, id: Uuid, filter: &TagFilter) -> bool {
        let has = |tag: &String| self.tags.contains((tag.as_str(), kind, id));
        match filter {
            TagFilter::All(tags) => tags.iter().all(has),
            TagFilter::Any(tags) => tags.iter().any(has),
        }
    }

    /// Returns the first `size` ids greater than `after` of entities that match the tag filter.
    fn ids_tagged(&self, kind: Kind, filter: &TagFilter, after: Option<Uuid>, size: usize) -> Vec<Uuid> {
        let next = |previous: Option<Uuid>| {
            let least = Uuid::from_u128(previous.map_or(Some(0), |id| id.as_u128().checked_add(1))?);
            match filter {
                TagFilter::All(names) => self.tags.first_with_all(names, kind, least),
                TagFilter::Any(names) => names.iter().filter_map(|name| self.tags.first_with(name, kind, least)).min(),
            }
        };
        std::iter::successors(next(after), |id| next(Some(*id))).take(size).collect()
    }
}

#[cfg(test)]
mod tests;
