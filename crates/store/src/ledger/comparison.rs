//! Compares two configurations in one pass over both, without a table of their entities.
//!
//! Both are in *catalog order*: by the name of the kind, then by id. An entity that both share is skipped by its
//! address.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_base::order::Order;
use tidegate_base::pace;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::{Change, Entity, Kind};
use uuid::Uuid;

/// A new catalog is built if one configuration has this many times the entities of the other. The indexes of the
/// smaller one then cost little, and readers do not wait while most rows are added or removed.
const REBUILD_RATIO: usize = 4;

/// The states of one entity in two configurations.
pub(super) enum EntityStates<'a> {
    OnlyBefore(&'a Arc<Entity>),
    OnlyAfter(&'a Arc<Entity>),
    Both(&'a Arc<Entity>, &'a Arc<Entity>),
}

/// Whether to build a new catalog of `after` entities, instead of changing the one with `before` entities.
pub(super) fn is_worth_rebuilding(before: usize, after: usize) -> bool {
    before.min(after) * REBUILD_RATIO <= before.max(after)
}

/// Returns the entities in catalog order. Of several with the same kind and id, the last one is kept.
pub(super) fn in_catalog_order(entities: Cow<'_, [Arc<Entity>]>) -> Cow<'_, [Arc<Entity>]> {
    let paced = entities.iter().inspect(|_| pace::yield_point());
    if paced.is_sorted_by(|one, next| key(one) < key(next)) {
        return entities;
    }

    // Sorting all entities in one step would delay requests, and exceed the processor's cache.
    let mut ordered: Vec<Arc<Entity>> = Vec::with_capacity(entities.len());
    let mut buckets: BTreeMap<(Kind, u8), Vec<Arc<Entity>>> = BTreeMap::new();
    for entity in entities.into_owned() {
        pace::yield_point();
        buckets.entry((entity.kind(), entity.id().as_bytes()[0])).or_default().push(entity);
    }

    for mut bucket in buckets.into_values() {
        pace::yield_if_due();
        bucket.reverse();
        bucket.order_by_key(|entity| entity.id());
        bucket.dedup_by_key(|entity| entity.id());
        ordered.append(&mut bucket);
    }
    ordered.into()
}

/// Returns the states of the entities that the configurations do not share. Both are in catalog order.
pub(super) fn unshared<'a>(
    before: impl Iterator<Item = &'a Arc<Entity>>,
    after: impl Iterator<Item = &'a Arc<Entity>>,
) -> impl Iterator<Item = EntityStates<'a>> {
    let mut before = before.peekable();
    let mut after = after.peekable();
    std::iter::from_fn(move || {
        while before.next_if(|old| after.peek().is_some_and(|new| Arc::ptr_eq(old, new))).is_some() {
            after.next();
        }

        let order = match (before.peek(), after.peek()) {
            (Some(old), Some(new)) => key(old).cmp(&key(new)),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        Some(match order {
            Ordering::Less => EntityStates::OnlyBefore(before.next()?),
            Ordering::Greater => EntityStates::OnlyAfter(after.next()?),
            Ordering::Equal => EntityStates::Both(before.next()?, after.next()?),
        })
    })
}

/// Returns the changes that give a catalog exactly the `wanted` entities, deletions first. `wanted` is in catalog
/// order.
pub(super) fn changes_to<'a>(catalog: &'a Catalog, wanted: impl Iterator<Item = &'a Arc<Entity>>) -> Vec<Change> {
    let mut deletions = Vec::new();
    let mut writes = Vec::new();
    for states in unshared(catalog.after(None), wanted) {
        match states {
            EntityStates::OnlyBefore(old) => deletions.push(Change { kind: old.kind(), id: old.id(), entity: None }),
            EntityStates::Both(old, new) if old == new => {}
            EntityStates::OnlyAfter(new) | EntityStates::Both(_, new) => {
                writes.push(Change { kind: new.kind(), id: new.id(), entity: Some(new.clone()) });
            }
        }
    }
    writes.splice(..0, deletions);
    writes
}

fn key(entity: &Entity) -> (Kind, Uuid) {
    (entity.kind(), entity.id())
}

/// Returns the changes that turn the catalog's entities into `entities`, which are in catalog order. Entities that are
/// no configuration are kept.
pub(super) fn difference(catalog: &Catalog, entities: &[Arc<Entity>]) -> Vec<Change> {
    let mut changes = changes_to(catalog, entities.iter().inspect(|_| pace::yield_point()));
    changes.retain(|change| change.entity.is_some() || change.kind.is_configuration());
    changes
}
