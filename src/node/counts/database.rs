//! Reads and writes the checkpoints in PostgreSQL.
//!
//! A node that keeps no connection sends its changes to a peer that does, and connects only if that fails.

use std::sync::Arc;
use std::time::Duration;

use tidegate_limits::checkpoint::persister::StoredCounts;
use tidegate_limits::checkpoint::{Checkpoint, MergeRules};
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::STORE_COUNTS;
use tidegate_store::ledger::near_peers::{NearPeer, NearPeers};
use tidegate_store::{CountTable, StoreError};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::node::counts::context::PersisterContext;

/// Number of totals, and maximum number of bytes, in one call. A `Query` frame has at most 256 KiB.
const PART_LEN: usize = 12_000;
const PART_BYTES_MAX: usize = 250 << 10;
/// Larger checkpoints are not sent through a peer, because each part takes a round trip.
const FORWARDED_LEN_MAX: usize = 16 * PART_LEN;
/// Interval at which a starting node checks whether it has reached the database, and the number of checks.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(20);
const CONTACT_CHECKS_MAX: usize = 500;

/// Returns the merge of all rows. With `replaces`, it replaces them.
pub(super) async fn read(
    context: &PersisterContext,
    rules: MergeRules,
    replaces: bool,
) -> Result<StoredCounts, StoreError> {
    // The configuration is read over the same connection, and comes first.
    let is_first_contact = || context.ledger.store().round_trip().is_none() && context.ledger.reachable();
    for _ in (0..CONTACT_CHECKS_MAX).take_while(|_| is_first_contact()) {
        sleep(CONTACT_CHECK_INTERVAL).await;
    }

    let rows = table(context)?.load_shared().await?;
    let (stored, merged) = blocking(move || {
        let stored = StoredCounts::read_shared(rows, rules);
        let merged = replaces.then(|| stored.book.encode());
        (stored, merged)
    })
    .await?;

    if let Some(merged) = merged
        && let Err(error) = table(context)?.replace(&stored.ids, &merged).await
    {
        tracing::warn!(%error, "cannot merge the rows of the table counts: trying again later");
    }
    Ok(stored)
}

/// Writes one checkpoint, through a peer if this node keeps no connection. Returns whether the rows should be merged.
pub(super) async fn store(context: &PersisterContext, checkpoint: Arc<Checkpoint>) -> Result<bool, StoreError> {
    let is_forwarded = !context.ledger.store().keeps_connections() && checkpoint.len() <= FORWARDED_LEN_MAX;
    if is_forwarded
        && let Some(access) = &context.access
        && let Some(peer) = access.best()
    {
        let whole = checkpoint.clone();
        let parts: Vec<Vec<u8>> =
            blocking(move || whole.parts(PART_LEN).iter().map(Checkpoint::encode).collect()).await?;
        if parts.iter().all(|part| part.len() <= PART_BYTES_MAX) {
            if forward(context, &peer, parts).await.is_ok() {
                return Ok(false);
            }
            access.avoid(&peer);
        }
    }

    let bytes = blocking(move || checkpoint.encode()).await?;
    table(context)?.append(&bytes).await
}

pub(super) fn table(context: &PersisterContext) -> Result<&dyn CountTable, StoreError> {
    context.ledger.store().count_table().ok_or(StoreError::ReadOnly)
}

async fn forward(context: &PersisterContext, peer: &NearPeer, checkpoints: Vec<Vec<u8>>) -> Result<(), CallError> {
    for checkpoint in checkpoints {
        context.cluster.call(STORE_COUNTS, &peer.node_id, &checkpoint).await?;
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, StoreError> {
    spawn_blocking(work).await.map_err(|error| StoreError::Broken(error.to_string()))
}
