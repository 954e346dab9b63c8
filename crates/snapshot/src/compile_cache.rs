//! Caches the compiled form of each entity of one kind from one build to the next.
//!
//! A refresh gets the changed entities, or all of them, which it compares with the cached ones. A compiled form may
//! depend on its own entity only, unless `invalidate` is called after a change of the others; `build` adds the links
//! between entities.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_entity::{Change, Entity};
use uuid::Uuid;

/// The compiled form of an entity, and the error if it cannot be compiled. Neither: the entity is skipped. Both: the
/// compiled form is a placeholder.
pub type CompileOutput<T> = (Option<T>, Option<Box<str>>);

/// Returns the output for an entity that is either compiled or has an error.
pub fn compile_output<T>(result: Result<T, Box<str>>) -> CompileOutput<T> {
    match result {
        Ok(compiled) => (Some(compiled), None),
        Err(reason) => (None, Some(reason)),
    }
}

/// The entities of one kind with their compiled forms, in ascending order of id.
#[derive(Clone, Debug)]
pub struct CompileCache<T> {
    items: BTreeMap<Uuid, CachedEntity<T>>,
    /// The errors of entities that could not be compiled.
    errors: BTreeMap<Uuid, Box<str>>,
    /// The entities that the next refresh compiles again although they did not change.
    outdated: BTreeSet<Uuid>,
}

/// One entity with its compiled form.
#[derive(Clone, Debug)]
pub struct CachedEntity<T> {
    pub entity: Arc<Entity>,
    /// `None` if the entity was skipped or could not be compiled.
    pub compiled: Option<T>,
}

/// An entity that a refresh compiled or dropped.
#[derive(Clone, Debug)]
pub struct Recompiled<T> {
    pub id: Uuid,
    /// The compiled form before the refresh. The cache has the new one.
    pub previous: Option<T>,
}

impl<T> Default for CompileCache<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), errors: BTreeMap::new(), outdated: BTreeSet::new() }
    }
}

impl<T> CompileCache<T> {
    /// Replaces the entities: compiles new and changed ones, and drops those that `entities` lacks. The second argument
    /// of `compile` is the compiled form of the entity's previous version. Returns the compiled and dropped entities.
    pub fn refresh_all(
        &mut self,
        mut entities: Vec<Arc<Entity>>,
        compile: impl Fn(&Arc<Entity>, Option<&T>) -> CompileOutput<T>,
    ) -> Vec<Recompiled<T>> {
        sort_by_id(&mut entities);
        let mut recompiled = Vec::new();
        let mut previous = std::mem::take(&mut self.items).into_iter().peekable();
        let mut items = Vec::with_capacity(entities.len());
        for entity in entities {
            pace::yield_point();
            let id = entity.id();
            while let Some((id, dropped)) = previous.next_if(|(previous, _)| *previous < id) {
                pace::yield_point();
                self.errors.remove(&id);
                recompiled.push(Recompiled { id, previous: dropped.compiled });
            }
            let item = match previous.next_if(|(previous, _)| *previous == id) {
                Some((_, item)) if self.is_current(&item, &entity) => item,
                previous => {
                    let previous = previous.and_then(|(_, item)| item.compiled);
                    let item = self.compiled_item(entity, previous.as_ref(), &compile);
                    recompiled.push(Recompiled { id, previous });
                    item
                }
            };
            items.push((id, item));
        }
        for (id, dropped) in previous {
            pace::yield_point();
            self.errors.remove(&id);
            recompiled.push(Recompiled { id, previous: dropped.compiled });
        }
        self.items = items.into_iter().collect();
        self.outdated.clear();
        recompiled
    }

    /// Applies changes of entities. Otherwise like `refresh_all`.
    pub fn refresh_changed(
        &mut self,
        changes: Vec<Change>,
        compile: impl Fn(&Arc<Entity>, Option<&T>) -> CompileOutput<T>,
    ) -> Vec<Recompiled<T>> {
        let outdated = std::mem::take(&mut self.outdated).into_iter();
        let unchanged = outdated.filter_map(|id| Some((id, Some(self.items.get(&id)?.entity.clone()))));
        let mut entities = BTreeMap::new();
        entities.extend(unchanged);
        let is_new = |change: &Change| change.entity.as_ref() != self.items.get(&change.id).map(|item| &item.entity);
        entities.extend(changes.into_iter().filter(is_new).map(|change| (change.id, change.entity)));
        let recompile = |(id, entity): (Uuid, Option<Arc<Entity>>)| {
            pace::yield_point();
            let previous = self.items.remove(&id).and_then(|item| item.compiled);
            match entity {
                Some(entity) => {
                    let item = self.compiled_item(entity, previous.as_ref(), &compile);
                    self.items.insert(id, item);
                }
                None => drop(self.errors.remove(&id)),
            }
            Recompiled { id, previous }
        };
        entities.into_iter().map(recompile).collect()
    }

    /// Compiles an entity and records its error, if any.
    fn compiled_item(
        &mut self,
        entity: Arc<Entity>,
        previous: Option<&T>,
        compile: impl Fn(&Arc<Entity>, Option<&T>) -> CompileOutput<T>,
    ) -> CachedEntity<T> {
        let (compiled, error) = compile(&entity, previous);
        match error {
            Some(error) => drop(self.errors.insert(entity.id(), error)),
            None => drop(self.errors.remove(&entity.id())),
        }
        CachedEntity { entity, compiled }
    }

    /// Whether `item` is the compiled form of `entity` in its current version.
    fn is_current(&self, item: &CachedEntity<T>, entity: &Arc<Entity>) -> bool {
        let is_outdated = !self.outdated.is_empty() && self.outdated.contains(&entity.id());
        !is_outdated && (Arc::ptr_eq(&item.entity, entity) || item.entity == *entity)
    }

    /// Makes the next refresh compile the entities for which `is_outdated` returns true.
    pub fn invalidate(&mut self, is_outdated: impl Fn(&Entity) -> bool) {
        let entities = self.items.iter().inspect(|_| pace::yield_point());
        self.outdated.extend(entities.filter(|(_, item)| is_outdated(&item.entity)).map(|(id, _)| *id));
    }

    /// Whether the next refresh has work even without changes.
    pub(crate) fn has_outdated(&self) -> bool {
        !self.outdated.is_empty()
    }

    pub fn get(&self, id: Uuid) -> Option<&CachedEntity<T>> {
        self.items.get(&id)
    }

    /// Returns the errors of all entities that could not be compiled.
    pub fn errors(&self) -> impl Iterator<Item = (Uuid, &str)> {
        self.errors.iter().map(|(id, reason)| (*id, &**reason))
    }

    /// Returns all compiled forms.
    pub fn compiled(&self) -> impl Iterator<Item = &T> {
        self.items.values().filter_map(|item| item.compiled.as_ref())
    }

    pub fn compiled_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.items.values_mut().filter_map(|item| item.compiled.as_mut())
    }
}

/// Also removes duplicates.
fn sort_by_id(entities: &mut Vec<Arc<Entity>>) {
    // The catalog lists entities in order of id, so sorting is rarely needed. It is avoided because reading an id
    // usually misses the CPU cache.
    let ascends = |pair: &[Arc<Entity>]| {
        pace::yield_point();
        pair.first().map(|entity| entity.id()) < pair.last().map(|entity| entity.id())
    };
    if !entities.windows(2).all(ascends) {
        entities.sort_by_key(|entity| {
            pace::yield_point();
            entity.id()
        });
        entities.dedup_by_key(|entity| entity.id());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::RefCell;

    use tidegate_entity::Kind;

    use super::*;

    fn entity(id: u128, name: &str) -> Arc<Entity> {
        let doc = serde_json::json!({"id": Uuid::from_u128(id), "name": name});
        Arc::new(Entity::from_doc(Kind::SERVICES, doc.as_object().unwrap()).unwrap())
    }

    /// The entities, and the ids of those that are compiled and dropped.
    type Step = (Vec<Arc<Entity>>, &'static [u128], &'static [u128]);

    /// Returns the changes that turn `before` into `after`, and one that changes nothing.
    fn changes(before: &[Arc<Entity>], after: &[Arc<Entity>]) -> Vec<Change> {
        let change = |id, entity| Change { kind: Kind::SERVICES, id, entity };
        let deleted = before.iter().filter(|entity| !after.iter().any(|other| other.id() == entity.id()));
        let deleted = deleted.map(|entity| change(entity.id(), None));
        let written = after.iter().map(|entity| change(entity.id(), Some(entity.clone())));
        deleted.chain(written).collect()
    }

    #[test]
    fn only_changed_entities_are_compiled_again() {
        let two = entity(2, "b");
        let steps: [Step; 6] = [
            (vec![], &[], &[]),
            (vec![entity(3, "c"), two.clone(), entity(1, "a")], &[1, 2, 3], &[]),
            (vec![entity(1, "a"), two.clone(), entity(3, "c")], &[], &[]),
            (vec![entity(1, "a"), two.clone(), entity(3, "C"), entity(4, "d")], &[3, 4], &[]),
            (vec![two.clone(), entity(4, "d")], &[], &[1, 3]),
            (vec![entity(0, "z"), entity(5, "e")], &[0, 5], &[2, 4]),
        ];
        for with_changes in [false, true] {
            let (mut cache, mut before) = (CompileCache::default(), Vec::new());
            for (entities, expected_compiled, expected_dropped) in steps.clone() {
                let compiled = RefCell::new(Vec::new());
                let compile = |entity: &Arc<Entity>, _: Option<&String>| {
                    compiled.borrow_mut().push(entity.id().as_u128());
                    (Some(entity.text().to_string()), None)
                };
                let recompiled = match with_changes {
                    true => cache.refresh_changed(changes(&before, &entities), compile),
                    false => cache.refresh_all(entities.clone(), compile),
                };
                assert_eq!(compiled.into_inner(), expected_compiled, "{entities:?}");
                let mut changed = recompiled.iter().map(|item| item.id.as_u128()).collect::<Vec<_>>();
                changed.sort_unstable();
                let mut expected_changed = [expected_compiled, expected_dropped].concat();
                expected_changed.sort_unstable();
                assert_eq!(changed, expected_changed, "{entities:?}");
                assert_eq!(cache.compiled().count(), entities.len());
                let text = |entity: &Arc<Entity>| Some(entity.text().to_string());
                assert!(entities.iter().all(|entity| cache.get(entity.id()).unwrap().compiled == text(entity)));
                before = entities;
            }
        }
    }

    #[test]
    fn invalidated_entities_are_compiled_again_without_a_change() {
        let entities = vec![entity(1, "a"), entity(2, "b")];
        let mut cache = CompileCache::default();
        let compile = |entity: &Arc<Entity>, previous: Option<&u32>| {
            (Some(previous.map_or(1, |count| count + 1)), (entity.id() == Uuid::from_u128(2)).then(|| "broken".into()))
        };
        cache.refresh_all(entities.clone(), compile);
        cache.invalidate(|entity| entity.id() == Uuid::from_u128(1));
        cache.refresh_changed(Vec::new(), compile);
        cache.invalidate(|entity| entity.id() == Uuid::from_u128(1));
        cache.refresh_all(entities, compile);
        assert_eq!(cache.compiled().copied().collect::<Vec<_>>(), [3, 1]);
        assert_eq!(cache.errors().collect::<Vec<_>>(), [(Uuid::from_u128(2), "broken")]);
    }
}
