//! The entities of a kind of which each customer has one. They are not compiled: a snapshot shares the packed rows with
//! the catalog, and adds only indexes.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_core::plugin::directory::rows::IndexedRows;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::stored::index::{EntitiesByHash, EntitiesById, KeyHashes, in_id_order};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::compiled::BuildError;
use crate::compiled_kind::{AnyCompiledKind, UpdatesByKind, take};
use crate::secrets;

/// Keeps the indexes of one kind up to date. Clones share them.
#[derive(Clone)]
pub(crate) struct RowKind {
    kind: Kind,
    is_credential: bool,
    keys: Arc<Keys>,
    pub(crate) rows: IndexedRows,
    /// The credentials with vault references, as they were written. `rows` has them with the secrets.
    pub(crate) from_vaults: EntitiesById,
    /// Whether the next refresh resolves the references again.
    are_secrets_outdated: bool,
    /// Why entities are not in `rows`.
    errors: BTreeMap<Uuid, Box<str>>,
    /// The rows that the last refresh has removed, and those that it has added. A changed row is in both.
    removed: Vec<Arc<Entity>>,
    added: Vec<Arc<Entity>>,
}

/// Returns the hashes by which a row is found, or the reason why it cannot be used.
type Keys = dyn Fn(&Entity) -> Result<KeyHashes, Box<str>> + Send + Sync;

impl RowKind {
    pub(crate) fn new(
        kind: Kind,
        keys: impl Fn(&Entity) -> Result<KeyHashes, Box<str>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            kind,
            is_credential: kind.is_credential(),
            keys: Arc::new(keys),
            rows: IndexedRows::default(),
            from_vaults: EntitiesById::default(),
            are_secrets_outdated: false,
            errors: BTreeMap::new(),
            removed: Vec::new(),
            added: Vec::new(),
        }
    }

    /// Whether the last refresh changed anything.
    pub(crate) fn changed(&self) -> bool {
        !self.removed.is_empty() || !self.added.is_empty()
    }

    /// Returns the old and the new versions of the rows that the last refresh changed.
    pub(crate) fn changed_rows(&self) -> impl Iterator<Item = &Arc<Entity>> {
        self.removed.iter().chain(&self.added).inspect(|_| pace::yield_point())
    }

    /// Returns the rows that the last refresh deleted.
    pub(crate) fn deleted(&self) -> impl Iterator<Item = Uuid> {
        let removed = self.removed.iter().inspect(|_| pace::yield_point());
        removed.map(|row| row.id()).filter(|id| !self.contains(*id))
    }

    pub(crate) fn contains(&self, id: Uuid) -> bool {
        self.rows.by_id.get(id).is_some()
    }

    /// Makes the next refresh resolve all vault references again.
    pub(crate) fn outdate_secrets(&mut self) {
        self.are_secrets_outdated = true;
    }

    /// Replaces all entities.
    fn replace(&mut self, entities: Vec<Arc<Entity>>, tools: &Tools) {
        let entities = in_id_order(entities);
        let known = self.rows.by_id.iter().map(|row| row.id()).chain(self.errors.keys().copied());
        let is_gone = |id: &Uuid| entities.binary_search_by_key(id, |entity| entity.id()).is_err();
        for id in Vec::from_iter(known.inspect(|_| pace::yield_point()).filter(is_gone)) {
            self.remove(id);
        }

        if self.rows.by_id.is_empty() && self.errors.is_empty() {
            return self.fill(entities, tools);
        }
        for entity in entities {
            self.put(entity, tools);
        }
    }

    /// Adds the first entities, which `in_id_order` has returned. Several times faster than `put`.
    fn fill(&mut self, entities: Vec<Arc<Entity>>, tools: &Tools) {
        let (rows, hashes): (Vec<_>, Vec<_>) = entities.into_iter().filter_map(|it| self.admit(it, tools)).unzip();
        self.rows.by_key = EntitiesByHash::of(rows.iter().zip(hashes));
        self.rows.by_id = EntitiesById::of(rows.iter().cloned());
        self.added = rows;
    }

    fn put(&mut self, entity: Arc<Entity>, tools: &Tools) {
        pace::yield_point();
        let id = entity.id();
        // An equal entity in another allocation replaces the row too, or the node would keep both.
        let known = self.from_vaults.get(id).or_else(|| self.rows.by_id.get(id));
        if known.is_none_or(|known| !Arc::ptr_eq(known, &entity)) {
            self.remove(id);
            self.insert(entity, tools);
        }
    }

    fn insert(&mut self, entity: Arc<Entity>, tools: &Tools) {
        let Some((row, hashes)) = self.admit(entity, tools) else { return };
        self.rows.by_key.insert(&row, hashes);
        self.rows.by_id.insert(Arc::clone(&row));
        self.added.push(row);
    }

    fn remove(&mut self, id: Uuid) {
        pace::yield_point();
        self.errors.remove(&id);
        self.from_vaults.remove(id);
        let Some(row) = self.rows.by_id.remove(id) else { return };
        self.rows.by_key.remove(id, (self.keys)(&row).unwrap_or_default());
        self.removed.push(row);
    }

    /// Returns the row of an entity with its hashes, or records why there is none.
    fn admit(&mut self, entity: Arc<Entity>, tools: &Tools) -> Option<(Arc<Entity>, KeyHashes)> {
        pace::yield_point();
        let id = entity.id();
        let row = if self.is_credential && secrets::has_references(&entity) {
            self.from_vaults.insert(Arc::clone(&entity));
            secrets::resolved_credential(&entity, &tools.secrets).map(Arc::new)
        } else {
            Ok(entity)
        };
        let admitted = row.and_then(|row| (self.keys)(&row).map(|hashes| (row, hashes)));
        admitted.map_err(|reason| self.errors.insert(id, reason)).ok()
    }
}

impl AnyCompiledKind for RowKind {
    fn refresh(&mut self, updates: &mut UpdatesByKind, tools: &Tools) {
        if std::mem::take(&mut self.are_secrets_outdated) {
            for entity in self.from_vaults.clone().iter() {
                self.remove(entity.id());
                self.insert(Arc::clone(entity), tools);
            }
        }

        match updates {
            UpdatesByKind::All(lists) => self.replace(take(lists, self.kind), tools),
            UpdatesByKind::Changes(lists) => {
                for change in take(lists, self.kind) {
                    match change.entity {
                        Some(entity) => self.put(entity, tools),
                        None => self.remove(change.id),
                    }
                }
            }
        }
    }

    fn finish(&mut self) {
        pace::drop_all(std::mem::take(&mut self.removed));
        pace::drop_all(std::mem::take(&mut self.added));
    }

    fn append_errors(&self, errors: &mut Vec<BuildError>) {
        let kind = self.kind;
        errors.extend(self.errors.iter().map(|(id, reason)| BuildError { kind, id: *id, reason: reason.to_string() }));
    }
}
