//! A configuration that another history has replaced, and the entities in which the two differ.

use std::collections::HashMap;
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_entity::catalog::Catalog;

use crate::StoreContents;

/// The configuration before and after a restore, a failover or a rollback.
#[derive(Debug)]
pub struct Replacement {
    pub before: StoreContents,
    pub after: StoreContents,
}

/// What a replacement did to an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplacementEffect {
    /// The entity exists only afterwards. Sorts first, because a revoked credential may be valid again.
    Reappeared,
    Reverted,
    Removed,
}

impl ReplacementEffect {
    pub fn name(self) -> &'static str {
        match self {
            Self::Reappeared => "reappeared",
            Self::Reverted => "reverted",
            Self::Removed => "removed",
        }
    }
}

/// Returns the revision and the entities of a catalog.
pub(super) fn contents_of(catalog: &Catalog) -> StoreContents {
    let entities = catalog.everything().cloned().collect();
    StoreContents { revision: catalog.revision(), entities, ..StoreContents::default() }
}

/// Returns the entities that differ, in order of effect, kind and id.
pub fn differences(before: &[Arc<Entity>], after: &[Arc<Entity>]) -> Vec<(ReplacementEffect, Arc<Entity>)> {
    let key = |entity: &Entity| (entity.kind().name, entity.id());
    let mut unmatched: HashMap<_, _> = after.iter().map(|entity| (key(entity), entity)).collect();
    let mut found = Vec::new();
    for entity in before {
        pace::yield_point();
        match unmatched.remove(&key(entity)) {
            None => found.push((ReplacementEffect::Removed, entity.clone())),
            Some(other) if has_same_document(Some(entity), Some(other)) => {}
            Some(_) => found.push((ReplacementEffect::Reverted, entity.clone())),
        }
    }
    found.extend(unmatched.into_values().map(|entity| (ReplacementEffect::Reappeared, entity.clone())));
    found.sort_by_key(|(effect, entity)| (*effect, key(entity)));
    found
}

/// Whether both entities are missing, or equal but for the order of members, which PostgreSQL does not keep.
pub(super) fn has_same_document(one: Option<&Arc<Entity>>, other: Option<&Arc<Entity>>) -> bool {
    one == other || one.zip(other).is_some_and(|(one, other)| one.doc() == other.doc())
}

#[cfg(test)]
mod tests {
    use tidegate_entity::Kind;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn entities_differ_by_their_documents_in_any_order_of_members() {
        let plugin = |number: u128, config: &str| {
            let text = format!(r#"{{"id":"{}","config":{config}}}"#, Uuid::from_u128(number));
            Arc::new(Entity::from_text(Kind::PLUGINS, &text).unwrap())
        };
        let before = [plugin(1, r#"{"a":1,"b":2}"#), plugin(2, "{}"), plugin(3, r#"{"a":1}"#)];
        let after = [plugin(1, r#"{"b":2,"a":1}"#), plugin(3, r#"{"a":2}"#), plugin(4, "{}")];
        let found = differences(&before, &after);
        let found: Vec<_> = found.iter().map(|(effect, entity)| (effect.name(), entity.id().as_u128())).collect();
        assert_eq!(found, [("reappeared", 4), ("reverted", 3), ("removed", 2)]);
    }
}
