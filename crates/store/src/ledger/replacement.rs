//! A configuration that another history has replaced, and the entities in which the two differ.

use std::sync::Arc;

use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_entity::catalog::Catalog;

use crate::StoreContents;
use crate::known_entities::has_same_document;
use crate::ledger::comparison::{EntityStates, in_catalog_order, unshared};

/// The configuration before and after a restore, a failover or a rollback. Both share the entities that are unchanged.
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

/// Returns the revision and the entities of a catalog. Does not yield the CPU, so the caller may hold the write lock.
pub(super) fn contents_of(catalog: &Catalog) -> StoreContents {
    let entities = catalog.after(None).cloned().collect();
    StoreContents { revision: catalog.revision(), entities, ..StoreContents::default() }
}

/// Returns the entities that differ, in order of effect, kind and id.
pub fn differences(before: &[Arc<Entity>], after: &[Arc<Entity>]) -> Vec<(ReplacementEffect, Arc<Entity>)> {
    let before = in_catalog_order(before.into());
    let after = in_catalog_order(after.into());
    let difference = |states: EntityStates<'_>| match states {
        EntityStates::OnlyBefore(old) => Some((ReplacementEffect::Removed, old.clone())),
        EntityStates::OnlyAfter(new) => Some((ReplacementEffect::Reappeared, new.clone())),
        EntityStates::Both(old, new) if has_same_document(Some(old), Some(new)) => None,
        EntityStates::Both(old, _) => Some((ReplacementEffect::Reverted, old.clone())),
    };

    let paced = before.iter().inspect(|_| pace::yield_point());
    let mut found: Vec<_> = unshared(paced, after.iter()).filter_map(difference).collect();
    found.sort_by_key(|(effect, _)| *effect);
    found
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
