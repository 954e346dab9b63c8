//! `POST /api-keys/hash`: replaces all clear API keys by their hashes, also in rollouts.
//!
//! The path is not below `/key-auths`, where any segment can be a key.

use http::StatusCode;
use serde_json::json;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::pace;
use tidegate_cluster::core::plugin_lists::lacking_hashes;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::rules::is_vault_reference;
use tidegate_entity::kinds::credentials::keyauth_credential::{HASH_KEY, is_hashed};
use tidegate_entity::rollout::{self, StoredRollout};
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Doc, Kind};
use uuid::Uuid;

use crate::entities::EntityApi;
use crate::entities::address::EntityAddress;
use crate::handles::AdminHandles;

const KEYS: Kind = Kind::KEYAUTH_CREDENTIALS;
/// Maximum number of keys in one transaction. Other writes wait for it, about 0.1 ms for each key.
const TRANSACTION_KEYS_MAX: usize = 500;

/// Hashes the keys in several transactions. After a failure, a repeated request continues with the remaining ones.
pub(super) async fn hash_all(handles: &AdminHandles, entities: EntityApi<'_>, is_dry_run: bool) -> Reply {
    let ledger = &handles.ledger;
    let now_s = entities.now_s;
    if !ledger.store().writable() {
        let message = "cannot hash keys when not using a database: put their stored forms into the file".to_owned();
        return reply::rejected(Rejection::Unsupported { message });
    }
    if let Some(nodes) = lacking_hashes(&*handles.cluster) {
        let text = format!("no key was hashed, because {nodes} would reject all of them: upgrade these nodes first");
        return reply::message(StatusCode::CONFLICT, &text);
    }
    let keys: Vec<_> = ledger.read(|catalog| catalog.all(KEYS).cloned().collect());
    let clear = move || Vec::from_iter(keys.iter().filter(|key| has_clear_key(&key.doc())).map(|key| key.id()));
    let ids = match pace::run_in_background(clear).await {
        Ok(ids) => ids,
        Err(error) => return reply::unexpected(&error),
    };
    let mut hashed = 0;
    let mut failed = Vec::new();
    let mut revision = ledger.read(|catalog| catalog.revision());
    for ids in ids.chunks(TRANSACTION_KEYS_MAX) {
        let outcome = if is_dry_run {
            tokio::task::yield_now().await;
            Ok((ledger.read(|catalog| hash(entities, ids, &mut Draft::new(catalog, now_s))), revision))
        } else {
            let recorded = |draft: &mut Draft<'_>| Ok(hash(entities, ids, draft)).inspect(|_| entities.record(draft));
            ledger.write_from_anywhere(now_s, recorded).await
        };
        match outcome {
            Ok(((count, rejected), committed)) => {
                (hashed, revision) = (hashed + count, committed);
                failed.extend(rejected);
            }
            Err(error) => return reply::write_failed(error),
        }
    }

    for StoredRollout { id, .. } in ledger.read(|catalog| StoredRollout::all(&Draft::new(catalog, now_s))) {
        if is_dry_run {
            hashed += ledger.read(|catalog| hash_staged(id, &mut Draft::new(catalog, now_s)));
            continue;
        }
        match ledger.write_from_anywhere(now_s, |draft| Ok(hash_staged(id, draft))).await {
            Ok((count, committed)) => {
                hashed += count;
                revision = committed;
            }
            Err(error) => return reply::write_failed(error),
        }
    }

    let reply = reply::ok(&json!({ "hashed": hashed, "failed": failed }));
    if is_dry_run {
        return reply::with_dry_run(reply);
    }
    reply::with_revision(reply, revision)
}

/// Returns the number of the keys that were hashed, and the ids of those that cannot be written.
fn hash(entities: EntityApi<'_>, ids: &[Uuid], draft: &mut Draft<'_>) -> (usize, Vec<Uuid>) {
    let writer = entities.writer(KEYS);
    let input = Doc::from_iter([(HASH_KEY.to_owned(), true.into())]);
    let mut hashed = 0;
    let mut failed = Vec::new();
    for id in ids {
        match writer.update(draft, &EntityAddress::Id(*id), input.clone()).map_err(Rejection::from) {
            Ok(_) => hashed += 1,
            // The key has expired, or was deleted meanwhile.
            Err(Rejection::NotFound { .. }) => {}
            Err(_) => failed.push(*id),
        }
    }
    (hashed, failed)
}

/// Hashes the keys in the rollout with this id, and returns the number of those that only the rollout has.
fn hash_staged(id: Uuid, draft: &mut Draft<'_>) -> usize {
    StoredRollout::by_id(draft, id).map_or(0, |stored| rollout::keys::hash_all(draft, stored))
}

fn has_clear_key(doc: &Doc) -> bool {
    !is_hashed(doc) && !doc.get("key").is_some_and(is_vault_reference)
}
