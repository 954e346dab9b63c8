//! Applies the purges of `proxy-cache` that reach this node only through the store, as entities of `cache_purges`.

use std::collections::HashSet;
use std::sync::Arc;

use tidegate_core::plugin::tools::response_cache::{ResponseCache, purge_entity};
use tidegate_entity::{Entity, Kind};
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

/// Executes each new purge once.
pub async fn run(ledger: &Ledger, cache: &ResponseCache) {
    let mut revisions = ledger.revisions();
    let mut executed = HashSet::new();
    loop {
        revisions.borrow_and_update();
        let purges: Vec<Arc<Entity>> = ledger.read(|catalog| catalog.all(Kind::CACHE_PURGES).cloned().collect());
        executed = execute(&purges, &executed, cache);
        if revisions.changed().await.is_err() {
            return;
        }
    }
}

/// Executes the purges whose ids are not in `executed`, and returns the ids of all `purges`.
fn execute(purges: &[Arc<Entity>], executed: &HashSet<Uuid>, cache: &ResponseCache) -> HashSet<Uuid> {
    for purge in purges.iter().filter(|purge| !executed.contains(&purge.id())) {
        let (origin, number) = purge.id().as_u64_pair();
        if !cache.has_received(origin, number) {
            cache.purge_here(&purge_entity::read(purge.doc().get("key")));
        }
    }
    purges.iter().map(|purge| purge.id()).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn each_purge_is_executed_once() {
        let purge = |id: u128, key: &str| {
            let text = format!(r#"{{"id":"{}","created_at":1,"key":{key}}}"#, Uuid::from_u128(id));
            Arc::new(Entity::from_text(Kind::CACHE_PURGES, &text).unwrap())
        };
        let (cache, all) = (ResponseCache::default(), [purge(1, "null"), purge(2, &format!("\"{:064}\"", 7))]);
        let purges_after = |purges: &[Arc<Entity>], executed: &HashSet<Uuid>| {
            let executed = execute(purges, executed, &cache);
            (cache.purges(), executed)
        };
        let (count, executed) = purges_after(&all[..1], &HashSet::new());
        assert_eq!((count, executed.len()), (1, 1));
        let (count, executed) = purges_after(&all, &executed);
        assert_eq!((count, executed.len()), (2, 2));
        let (count, executed) = purges_after(&all[1..], &executed);
        assert_eq!((count, executed.len()), (2, 1));
    }
}
