//! Deletes entities whose `ttl` has expired, old entries of the history, and old rollouts. Expired entities already
//! have no effect; this only frees their space. Expired credits stay as long as they are listed.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::retention;
use tidegate_entity::stored::checked::expired;
use tidegate_entity::{Kind, rollout};
use tidegate_limits::counter::consumption::credits::EndedCredits;
use tidegate_store::ledger::{Ledger, WriteError};
use uuid::Uuid;

/// Pause between two runs.
const PAUSE: Duration = Duration::from_secs(300);
/// Maximum number of entities deleted in one transaction. The next run deletes further ones.
const BATCH_MAX: usize = 1_000;
/// Maximum time in seconds for which an expired API key is kept.
const EXPIRED_KEY_MAX_S: i64 = 7 * 86_400;

/// Deletes expired entities every `PAUSE`.
pub async fn run(ledger: &Arc<Ledger>, usage_retention_days: u32) {
    loop {
        tokio::time::sleep(PAUSE).await;
        match sweep(ledger, usage_retention_days, unix_s()).await {
            Ok(0) => {}
            Ok(deleted) => tracing::info!(deleted, "deleted expired entities"),
            // The store is unavailable or busy. The next run tries again.
            Err(error) => tracing::debug!(?error, "cannot delete expired entities"),
        }
        if let Err(error) = trim_history(ledger, unix_s()).await {
            tracing::debug!(?error, "cannot delete old entries of the history");
        }
        let trim = |draft: &mut Draft<'_>| rollout::trim(draft, unix_ms());
        if ledger.read(|catalog| trim(&mut Draft::new(catalog, unix_s())))
            && let Err(error) = ledger.write_from_anywhere(unix_s(), |draft| Ok(trim(draft))).await
        {
            tracing::debug!(?error, "cannot delete old rollouts");
        }
    }
}

/// Deletes the entries that have expired or exceed the bound, in several transactions.
async fn trim_history(ledger: &Ledger, now_s: i64) -> Result<(), WriteError> {
    while ledger.read(|catalog| retention::trim(&mut Draft::new(catalog, now_s))) > 0 {
        if ledger.write_from_anywhere(now_s, |draft| Ok(retention::trim(draft))).await?.0 == 0 {
            break;
        }
    }
    Ok(())
}

/// Deletes expired entities and returns their number. They are searched in the background, before the transaction
/// begins.
async fn sweep(ledger: &Arc<Ledger>, retention_days: u32, now_s: i64) -> Result<usize, WriteError> {
    let searched_ledger = ledger.clone();
    let found = pace::run_in_background(move || find_expired(&searched_ledger, retention_days, now_s))
        .await
        .unwrap_or_default();
    if found.is_empty() {
        return Ok(0);
    }
    ledger.write_from_anywhere(now_s, |draft| Ok(draft.delete_expired(&found))).await.map(|(deleted, _)| deleted)
}

/// Returns the kinds and ids of up to `BATCH_MAX` expired entities.
fn find_expired(ledger: &Ledger, retention_days: u32, now_s: i64) -> Vec<(Kind, Uuid)> {
    let kinds = Kind::all()
        .iter()
        .copied()
        .chain([Kind::ADMIN_TOKENS, Kind::BILLING_ANCHORS, Kind::ERASURES])
        .filter(|kind| kind.ttl);
    let mut entities: Vec<_> = ledger.read(|catalog| kinds.flat_map(|kind| catalog.all(kind)).cloned().collect());
    entities.retain(|entity| is_due(entity, now_s));

    let mut ended = EndedCredits::new(retention_days);
    let credits = entities.iter().filter(|entity| entity.kind() == Kind::LIMIT_CREDITS);
    ended.add(credits.filter_map(|entity| entity.read().ok().map(Arc::new)), now_s.unsigned_abs());
    let listed: HashSet<_> = ended.records().map(|record| (Kind::LIMIT_CREDITS, record.credit.id)).collect();

    entities
        .iter()
        .map(|entity| (entity.kind(), entity.id()))
        .filter(|key| !listed.contains(key))
        .take(BATCH_MAX)
        .collect()
}

/// Whether an entity has expired and may be deleted. An API key stays for as long again as it has lived, so that
/// operators can see why its client is refused, while short-lived keys at most double in number.
fn is_due(entity: &Entity, now_s: i64) -> bool {
    let had_expired = |time_s| expired(entity.kind(), &entity.members(&["expires_at"]), time_s);
    let created_s = entity.created_s().filter(|_| entity.kind().has_hashable_key());
    let half_age_s = created_s.map_or(0, |created_s| now_s.saturating_sub(created_s) / 2);
    had_expired(now_s - half_age_s.clamp(0, EXPIRED_KEY_MAX_S))
}

#[cfg(test)]
mod tests {
    use tidegate_entity::catalog::draft::EntityEdit;
    use tidegate_entity::history;
    use tidegate_store::embedded::EmbeddedStore;
    use tidegate_store::{Store, StoreContents};

    use super::*;

    const NOW_S: i64 = 1_000;

    fn key(number: u8, expires_at: i64) -> Arc<Entity> {
        let id = Uuid::from_u128(number.into());
        let text = format!(r#"{{"id":"{id}","key":"{number}","ttl":9,"created_at":1,"expires_at":{expires_at}}}"#);
        Arc::new(Entity::from_text(Kind::KEYAUTH_CREDENTIALS, &text).unwrap())
    }

    #[test]
    fn credits_stay_as_long_as_the_usage_and_the_oldest_leave_at_the_bound() {
        let credit = |until: u32| {
            let doc = serde_json::json!({ "id": Uuid::from_u128(until.into()), "counter": "0".repeat(16), "amount": 5,
                "window_start": 0, "until": until, "expires_at": until, "is_reset": until == 9 });
            Arc::new(Entity::from_text(Kind::LIMIT_CREDITS, &doc.to_string()).unwrap())
        };
        let folder = tempfile::tempdir().unwrap();
        let store = EmbeddedStore::open(folder.path(), "node").unwrap();
        let contents = StoreContents { entities: (1..=20_003).map(credit).collect(), ..StoreContents::default() };
        let ledger = Ledger::new(Arc::new(store), contents);

        let deleted = |now_s| Vec::from_iter(find_expired(&ledger, 1, now_s).iter().map(|(_, id)| id.as_u128()));
        assert_eq!(deleted(30_000), [1, 2, 9]);
        assert_eq!(deleted(86_404), [1, 2, 3, 4, 9]);
    }

    #[test]
    fn an_expired_key_stays_as_long_as_it_has_lived_and_at_most_a_week() {
        for (end_s, due_s) in [(101, 200), (10_000_000, 10_604_800)] {
            assert_eq!([due_s - 2, due_s].map(|now_s| is_due(&key(1, end_s), now_s)), [false, true]);
        }
    }

    #[tokio::test]
    async fn expired_entities_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let store = EmbeddedStore::open(folder.path(), "node").unwrap();
        let contents = store.load().await.unwrap();
        let ledger = Arc::new(Ledger::new(Arc::new(store), contents));
        ledger.replace_all(vec![key(1, NOW_S / 2), key(2, NOW_S + 60)]).await.unwrap();
        assert_eq!(sweep(&ledger, 1, NOW_S).await.unwrap(), 1);
        assert_eq!(sweep(&ledger, 1, NOW_S).await.unwrap(), 0);
        let (left, _) = ledger.entities();
        assert_eq!(left.iter().map(|entity| entity.id().as_u128()).collect::<Vec<_>>(), [2]);

        let (kind, id, after) = (Kind::KEYAUTH_CREDENTIALS, left[0].id(), Some(left[0].clone()));
        let recorded = ledger.write(unix_s(), |draft| {
            history::record(draft, "ann", vec![EntityEdit { kind, id, before: None, after }]);
            Ok(())
        });
        recorded.await.unwrap();
        for (days, entries) in [(89, 1), (91, 0)] {
            trim_history(&ledger, unix_s() + days * 86_400).await.unwrap();
            assert_eq!(ledger.read(|catalog| catalog.count(Kind::HISTORY_ENTRIES)), entries);
        }
    }
}
