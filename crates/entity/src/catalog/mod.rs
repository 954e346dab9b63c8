//! All entities in memory, indexed by unique keys, foreign keys and tags.
//!
//! `draft::Draft` uses these indexes to check rules between entities, before a store writes anything. All stores
//! therefore reject the same writes. `Catalog` itself does no I/O.
//!
//! When an entity is removed, its index entries are derived from its document again instead of being stored with it.
//! The cost of a change grows with the logarithm of the number of entities.
//!
//! These rules are not constraints in the database, so that all stores behave alike and report Kong's error texts.

pub mod billing_dates;
pub mod conflicts;
pub mod draft;
pub mod journal;
pub mod lookup;
mod merge;
mod pages;
mod stamps;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::Arc;

use serde_json::Value;
use tidegate_base::order::Order;
use tidegate_base::pace;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::catalog::journal::{Journal, JournalPosition};
use crate::catalog::stamps::EntityStamps;
use crate::declare::FieldType;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::stored::{Change, Entity};
use crate::syntax::key_hash::stored_form;

/// All entities at one revision.
#[derive(Debug, Default)]
pub struct Catalog {
    revision: Revision,
    /// The entities of each kind, by the kind's name. The name is the key, and not `Kind`, because references can refer
    /// to kinds that this version does not declare.
    tables: BTreeMap<&'static str, KindTable>,
    /// The entities that have each tag.
    tags: BTreeMap<Box<str>, BTreeSet<(Kind, Uuid)>>,
    journal: Journal,
}

/// The entities of one kind with their indexes.
#[derive(Debug)]
struct KindTable {
    kind: Kind,
    entities: BTreeMap<Uuid, Arc<Entity>>,
    stamps: EntityStamps,
    /// Text of each unique key (`index_text`), with the entity that owns the key.
    keys: HashMap<Box<str>, Uuid>,
    /// Unique keys that several entities have, with all of these entities. They occur if several nodes write at the
    /// same time.
    contested: BTreeMap<Box<str>, BTreeSet<Uuid>>,
    /// Index of foreign keys: (field, referenced entity, referring entity).
    children: BTreeSet<(&'static str, Uuid, Uuid)>,
    /// Sum of the hashes of all entities (`Entity::digest`).
    digest: u128,
    /// Sum of `Entity::size`.
    size: usize,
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

/// A foreign key in a document.
#[derive(Clone, Copy, Debug)]
struct ForeignKey {
    field: &'static str,
    /// Name of the referenced kind, which may be undeclared.
    kind: &'static str,
    id: Uuid,
}

impl Catalog {
    /// Creates a catalog without entities.
    pub fn empty(revision: Revision) -> Self {
        Self { revision, ..Self::default() }
    }

    /// Creates a catalog of `entities`. When two have the same id, the later one replaces the earlier one.
    pub fn of(entities: impl IntoIterator<Item = Arc<Entity>>, revision: Revision) -> Self {
        let mut catalog = Self::empty(revision);
        in_id_order(entities.into_iter(), |entity| entity.id()).for_each(|entity| catalog.put(entity));
        catalog
    }

    pub fn revision(&self) -> Revision {
        self.revision
    }

    pub fn get(&self, kind: Kind, id: Uuid) -> Option<&Arc<Entity>> {
        self.table(kind)?.entities.get(&id)
    }

    /// Returns the entity with this value of a unique field, such as `name` or `username`.
    pub fn by_key(&self, kind: Kind, field: &str, value: &str) -> Option<&Arc<Entity>> {
        self.by_key_text(kind, &index_text(kind, key_text(field, value)))
    }

    /// Returns all entities of a kind, in ascending order of id.
    pub fn all(&self, kind: Kind) -> impl DoubleEndedIterator<Item = &Arc<Entity>> + '_ {
        self.table(kind).into_iter().flat_map(|table| table.entities.values())
    }

    /// Returns an entity by the name of its kind, which may be undeclared.
    pub fn named(&self, kind: &str, id: Uuid) -> Option<&Arc<Entity>> {
        self.tables.get(kind)?.entities.get(&id)
    }

    /// Returns the entities of all kinds after `position`, in order of (kind, id).
    pub fn after(&self, position: Option<(&str, Uuid)>) -> impl Iterator<Item = &Arc<Entity>> {
        let from = position.map_or(Bound::Unbounded, |(kind, _)| Bound::Included(kind));
        self.tables.range::<str, _>((from, Bound::Unbounded)).flat_map(move |(kind, table)| {
            let after = position.filter(|(name, _)| name == kind).map(|(_, id)| id);
            table.entities.range((exclusive(after), Bound::Unbounded)).map(|(_, entity)| entity)
        })
    }

    /// Returns the entities of all kinds.
    pub fn everything(&self) -> impl Iterator<Item = &Arc<Entity>> + '_ {
        self.tables.values().flat_map(|table| table.entities.values()).inspect(|_| pace::yield_point())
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
        self.table(kind).map_or(0, |table| table.digest)
    }

    /// Returns the sum of `Entity::memory_bytes`.
    pub fn memory_bytes(&self) -> usize {
        self.tables.values().map(|table| table.size).sum()
    }

    pub fn count(&self, kind: Kind) -> usize {
        self.table(kind).map_or(0, |table| table.entities.len())
    }

    /// Returns at most `size` entities of `kind` with ids greater than `after`. Includes expired entities.
    pub fn page(&self, kind: Kind, filter: &ListFilter, after: Option<Uuid>, size: usize) -> CatalogPage {
        let Some(table) = self.table(kind) else { return CatalogPage::default() };
        let mut ids = match (&filter.parent, &filter.tags) {
            (Some((field, parent)), tags) => table
                .children_of(field, *parent, after)
                .filter(|id| tags.as_ref().is_none_or(|tags| self.has_tags(kind, *id, tags)))
                .take(size + 1)
                .collect(),
            (None, Some(tags)) => self.ids_tagged(kind, tags, after, size + 1),
            (None, None) => {
                table.entities.range((exclusive(after), Bound::Unbounded)).map(|(id, _)| *id).take(size + 1).collect()
            }
        };
        let more = ids.len() > size;
        ids.truncate(size);
        CatalogPage {
            next: ids.last().copied().filter(|_| more),
            entities: ids.iter().filter_map(|id| table.entities.get(id).cloned()).collect(),
        }
    }

    /// Returns at most `size` entries (tag, kind, id) of tagged entities after the entry `after`, in ascending order.
    /// `tag` limits the result to one tag.
    pub fn tagged(
        &self,
        tag: Option<&str>,
        after: Option<(&str, Kind, Uuid)>,
        size: usize,
    ) -> Vec<(String, Kind, Uuid)> {
        let first = tag.or(after.map(|(tag, ..)| tag)).map_or(Bound::Unbounded, Bound::Included);
        let last = tag.map_or(Bound::Unbounded, Bound::Included);
        self.tags
            .range::<str, _>((first, last))
            .flat_map(|(name, members)| {
                let from = match after {
                    Some((tag, kind, id)) if tag == &**name => Bound::Excluded((kind, id)),
                    _ => Bound::Unbounded,
                };
                let is_before_position = after.is_some_and(|(tag, ..)| tag > &**name);
                let members = (!is_before_position).then(|| members.range((from, Bound::Unbounded)));
                members.into_iter().flatten().map(move |(kind, id)| (name.to_string(), *kind, *id))
            })
            .take(size)
            .collect()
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
            pace::drop_all(table.entities);
            table.stamps.release();
            pace::drop_all(table.keys);
            pace::drop_all(table.children);
        }
        pace::drop_all(self.tags.into_values().flatten());
    }

    fn table(&self, kind: Kind) -> Option<&KindTable> {
        self.tables.get(kind.name)
    }

    fn by_key_text(&self, kind: Kind, key: &str) -> Option<&Arc<Entity>> {
        let table = self.table(kind)?;
        table.entities.get(table.keys.get(key)?)
    }

    fn put(&mut self, entity: Arc<Entity>) {
        let kind = entity.kind();
        let id = entity.id();
        let doc = entity.indexed_members();
        self.remove(kind, id);
        self.journal.record(kind, id);
        let table = self.tables.entry(kind.name).or_insert_with(|| KindTable::of(kind));
        for (key, _) in index_keys(kind, &doc) {
            table.add_key(key.as_str().into(), id);
            table.contenders(&key).for_each(|other| self.journal.record(kind, other));
        }
        table.children.extend(foreign_keys(kind, &doc).map(|key| (key.field, key.id, id)));
        table.digest = table.digest.wrapping_add(entity.digest());
        table.size += entity.size();
        table.entities.insert(id, entity);
        for tag in tags(kind, &doc) {
            self.tags.entry(tag.into()).or_default().insert((kind, id));
        }
    }

    fn remove(&mut self, kind: Kind, id: Uuid) {
        pace::yield_point();
        let Some(table) = self.tables.get_mut(kind.name) else { return };
        let Some(entity) = table.entities.remove(&id) else { return };
        table.digest = table.digest.wrapping_sub(entity.digest());
        table.size -= entity.size();
        table.stamps.remove(id);
        self.journal.record(kind, id);
        let doc = entity.indexed_members();
        for (key, _) in index_keys(kind, &doc) {
            table.contenders(&key).for_each(|other| self.journal.record(kind, other));
            table.remove_key(&key, id);
        }
        for key in foreign_keys(kind, &doc) {
            table.children.remove(&(key.field, key.id, id));
        }
        for tag in tags(kind, &doc) {
            if let Some(members) = self.tags.get_mut(tag) {
                members.remove(&(kind, id));
                if members.is_empty() {
                    self.tags.remove(tag);
                }
            }
        }
    }

    fn has_tags(&self, kind: Kind, id: Uuid, filter: &TagFilter) -> bool {
        let has = |tag: &String| self.tags.get(tag.as_str()).is_some_and(|members| members.contains(&(kind, id)));
        match filter {
            TagFilter::All(tags) => tags.iter().all(has),
            TagFilter::Any(tags) => tags.iter().any(has),
        }
    }

    /// Returns the first `size` ids greater than `after` of entities that match the tag filter.
    fn ids_tagged(&self, kind: Kind, filter: &TagFilter, after: Option<Uuid>, size: usize) -> Vec<Uuid> {
        let (TagFilter::All(names) | TagFilter::Any(names)) = filter;
        let sets = names.iter().map(|tag| self.tags.get(tag.as_str()));
        let from = match after {
            Some(id) => Bound::Excluded((kind, id)),
            None => Bound::Included((kind, Uuid::nil())),
        };
        let ids_of = |set: &'_ BTreeSet<(Kind, Uuid)>, size| {
            set.range((from, Bound::Included((kind, Uuid::max())))).map(|(_, id)| *id).take(size).collect::<Vec<_>>()
        };
        match filter {
            TagFilter::All(_) => {
                // Only the entities with the rarest tag are visited, however many have the other tags.
                let Some(rarest) =
                    sets.collect::<Option<Vec<_>>>().and_then(|sets| sets.into_iter().min_by_key(|set| set.len()))
                else {
                    return Vec::new();
                };
                let candidates = ids_of(rarest, usize::MAX).into_iter();
                candidates.filter(|id| self.has_tags(kind, *id, filter)).take(size).collect()
            }
            TagFilter::Any(_) => {
                let union: BTreeSet<Uuid> = sets.flatten().flat_map(|set| ids_of(set, size)).collect();
                union.into_iter().take(size).collect()
            }
        }
    }
}

impl KindTable {
    fn of(kind: Kind) -> Self {
        Self {
            kind,
            entities: BTreeMap::new(),
            stamps: EntityStamps::default(),
            keys: HashMap::new(),
            contested: BTreeMap::new(),
            children: BTreeSet::new(),
            digest: 0,
            size: 0,
        }
    }

    /// Returns the ids greater than `after` of the entities whose foreign key `field` refers to `parent`.
    fn children_of(&self, field: &str, parent: Uuid, after: Option<Uuid>) -> impl Iterator<Item = Uuid> + '_ {
        // The index contains `&'static str`, so the search needs the name from the declaration.
        let field = self.kind.field(field).map(|field| field.name);
        let range = field.map(|field| {
            let from = match after {
                Some(id) => Bound::Excluded((field, parent, id)),
                None => Bound::Included((field, parent, Uuid::nil())),
            };
            self.children.range((from, Bound::Included((field, parent, Uuid::max()))))
        });
        range.into_iter().flatten().map(|(_, _, child)| *child)
    }
}

/// Returns the unique keys of a document: the text of each key, which is unique within the kind, and the members that
/// form it.
///
/// The keys are in the order in which their first fields are declared, because Kong reports conflicts in this order.
pub fn unique_keys(kind: Kind, doc: &Doc) -> Vec<(String, Doc)> {
    let mut keys = Vec::new();
    if !kind.unique_together.is_empty() {
        let members = kind.unique_together.iter().map(|name| ((*name).to_owned(), member(doc, name)));
        // Fields that only tidegate has are omitted while they are null, so that the messages about conflicts, which
        // contain the key, equal Kong's.
        let is_optional = |name: &str| kind.field(name).is_some_and(|field| field.tidegate_only);
        let members: Doc = members.filter(|(name, value)| !value.is_null() || !is_optional(name)).collect();
        keys.push((together_text(&members), members));
    }
    for field in kind.fields.iter().filter(|field| field.unique) {
        let text = match doc.get(field.name) {
            None | Some(Value::Null) => continue,
            Some(Value::String(text)) => key_text(field.name, text),
            Some(value) => key_text(field.name, &value.to_string()),
        };
        keys.push((text, Doc::from_iter([(field.name.to_owned(), member(doc, field.name))])));
    }
    keys.order_by_key(|(_, members)| {
        let first = members.keys().next().map(String::as_str);
        kind.fields.iter().position(|field| Some(field.name) == first)
    });
    keys
}

/// Returns (field, referenced kind, referenced id) for each foreign key that is set in a document. Leaves out
/// references to kinds that this version does not declare.
pub fn references(kind: Kind, doc: &Doc) -> Vec<(&'static str, Kind, Uuid)> {
    foreign_keys(kind, doc).filter_map(|key| Some((key.field, Kind::named(key.kind)?, key.id))).collect()
}

fn foreign_keys(kind: Kind, doc: &Doc) -> impl Iterator<Item = ForeignKey> + '_ {
    kind.0.fields.iter().filter_map(|field| {
        let FieldType::Foreign { kind, .. } = field.field_type else { return None };
        let id = doc.get(field.name)?.get("id")?.as_str()?.parse().ok()?;
        Some(ForeignKey { field: field.name, kind, id })
    })
}

/// Returns the tags of an entity. Empty for unknown kinds, because their entities are not listed.
fn tags(kind: Kind, doc: &Doc) -> impl Iterator<Item = &str> {
    let tags = doc.get("tags").filter(|_| !kind.is_unknown()).and_then(Value::as_array);
    tags.into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the value of a member as it appears in a unique key: a foreign key is reduced to its `id`, and an absent
/// member is null.
fn member(doc: &Doc, name: &str) -> Value {
    match doc.get(name) {
        Some(Value::Object(object)) if object.contains_key("id") => Value::Object(
            object.iter().filter(|(name, _)| *name == "id").map(|(k, v)| (k.clone(), v.clone())).collect(),
        ),
        Some(value) => value.clone(),
        None => Value::Null,
    }
}

/// Returns the index text of the fields that are unique together. `members` has them in the order of the declaration.
fn together_text(members: &Doc) -> String {
    let names: Vec<&str> = members.keys().map(String::as_str).collect();
    key_text(&names.join(","), &Value::Object(members.clone()).to_string())
}

/// Returns the index text of a unique key. Field names contain no `=`, so different keys have different texts.
fn key_text(field: &str, value: &str) -> String {
    format!("{field}={value}")
}

/// As `unique_keys`, with the texts that the catalog's index has.
pub(crate) fn index_keys(kind: Kind, doc: &Doc) -> Vec<(String, Doc)> {
    unique_keys(kind, doc).into_iter().map(|(text, members)| (index_text(kind, text), members)).collect()
}

/// Returns the text of a unique key as the catalog's index has it. A key that can be hashed is always indexed by its hash.
/// So it cannot exist both clear and hashed, either form finds it, and the lookups of a forwarded write contain no key.
fn index_text(kind: Kind, text: String) -> String {
    match text.split_once('=').filter(|_| kind.has_hashable_key()) {
        Some((field, value)) => key_text(field, &stored_form(value)),
        None => text,
    }
}

/// Returns the items by ascending id, and those with the same id in their order. The indexes of a large catalog exceed
/// the processor's cache, so that insertions at random places would get slower as they grow.
pub(crate) fn in_id_order<T>(items: impl Iterator<Item = T>, id: impl Fn(&T) -> Uuid) -> impl Iterator<Item = T> {
    // A bucket for each first byte, because sorting all items in one step would delay requests.
    let mut buckets: Vec<Vec<(Uuid, T)>> = std::iter::repeat_with(Vec::new).take(256).collect();
    for item in items {
        pace::yield_point();
        let id = id(&item);
        buckets[usize::from(id.as_bytes()[0])].push((id, item));
    }
    buckets.into_iter().flat_map(|mut bucket| {
        bucket.order_by_key(|(id, _)| *id);
        bucket.into_iter().map(|(_, item)| item)
    })
}

/// Returns the lower bound of a range that begins after the id `after`, or with the first id if `after` is `None`.
fn exclusive(after: Option<Uuid>) -> Bound<Uuid> {
    after.map_or(Bound::Unbounded, Bound::Excluded)
}

#[cfg(test)]
mod tests;
