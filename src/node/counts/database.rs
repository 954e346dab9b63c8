//! Counts in PostgreSQL: loads them at the start, adds the changes of this node, and merges the rows.
//!
//! A node that keeps no connection sends its changes to a peer that does, and connects only if that fails.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use backon::BackoffBuilder;
use tidegate_core::supervisor::retry_pauses;
use tidegate_limits::books::{CountBook, MergeRules};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::BookReceipt;
use tidegate_proto::call::topics::STORE_COUNTS;
use tidegate_store::ledger::near_peers::{NearPeer, NearPeers};
use tidegate_store::{CountTable, StoreError};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::node::counts::keeper::has_running_peer;
use crate::node::counts::shared::SharedCounts;

/// Number of totals, and maximum number of bytes, in one call. A `Query` frame has at most 256 KiB.
const PART_LEN: usize = 12_000;
const PART_BYTES_MAX: usize = 250 << 10;
/// Larger books are not sent through a peer, because each part takes a round trip.
const FORWARDED_LEN_MAX: usize = 16 * PART_LEN;
/// First and longest pause after a failure.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);
/// Interval at which a starting node checks whether it has reached the database.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Time after which the first node of a database checks whether another one has started at the same moment.
const FIRST_NODE_RECHECK: Duration = Duration::from_secs(2);
/// Minimum time between two merges of the rows by one node.
const MERGE_PAUSE: Duration = Duration::from_secs(30);

/// Loads the counts, and then writes the changes after each save.
pub(super) async fn run(counts: &SharedCounts) {
    let Some(table) = counts.ledger.store().count_table() else { return };
    // The configuration is read over the same connection, and comes first.
    while counts.ledger.store().round_trip().is_none() {
        sleep(if counts.is_serving.load(SeqCst) { RETRY_PAUSE_MIN } else { CONTACT_CHECK_INTERVAL }).await;
    }
    let retries = retry_pauses(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
    let mut pauses = retries.build();
    let (mut load_at, mut is_first_load) = (Some(Instant::now()), true);
    loop {
        let mut result = Ok(());
        if load_at.is_some_and(|at| at <= Instant::now()) {
            result = load(counts, table, is_first_load).await.map(|had_key| {
                load_at = (is_first_load && !had_key).then(|| Instant::now() + FIRST_NODE_RECHECK);
                is_first_load = false;
            });
        }
        if result.is_ok() {
            result = upload(counts).await;
        }
        let has_counts = result.is_err() && counts.keeper.lock().await.has_counted;
        let sentence = |error| {
            format!(
                "cannot store the counts of rate limits in the database: {error}: keep the nodes or their disks until it works again"
            )
        };
        counts.ledger.problems().update("counts_database", result.as_ref().err().filter(|_| has_counts).map(sentence));
        if let Err(error) = result {
            tracing::debug!(%error, "cannot exchange counts with the database");
            sleep(pauses.next().unwrap_or(RETRY_PAUSE_MAX)).await;
        } else {
            pauses = retries.build();
            counts.saved.notified().await;
        }
    }
}

/// Writes all books that the database lacks.
pub(super) async fn upload(counts: &SharedCounts) -> Result<(), StoreError> {
    let _uploading = counts.uploading.lock().await;
    loop {
        let next = counts.keeper.lock().await.unsent.as_mut().and_then(|unsent| unsent.pop_front());
        let Some(book) = next.map(Arc::new) else { return Ok(()) };
        if let Err(error) = send(counts, book.clone()).await {
            if let Some(unsent) = &mut counts.keeper.lock().await.unsent {
                unsent.push_front(Arc::unwrap_or_clone(book));
            }
            return Err(error);
        }
    }
}

/// Writes a book that a peer has sent.
pub(super) async fn store_for_peer(counts: Arc<SharedCounts>, book: Vec<u8>) -> Result<BookReceipt, CallError> {
    CountBook::decode(&mut &book[..]).map_err(|_| CallError::Unknown)?;
    append(&counts, &book).await.map(|()| BookReceipt::Stored).map_err(|_| CallError::Lost)
}

/// Replaces the rows with their merge whenever an insertion finds that this is due.
pub(super) async fn merge_rows(counts: &SharedCounts) {
    let Some(table) = counts.ledger.store().count_table() else { return };
    loop {
        counts.merge_due.notified().await;
        let rules = MergeRules { is_informed: true, ..counts.keeper.lock().await.rules() };
        let merged = async {
            let (ids, book) = read(table, rules).await?;
            table.replace(&ids, &blocking(move || book.encode()).await?).await
        };
        if let Err(error) = merged.await {
            tracing::warn!(%error, "cannot merge the rows of the table counts: trying again later");
        }
        sleep(MERGE_PAUSE).await;
    }
}

/// Merges the counts in the database into those of this node. Returns whether the database had a key.
async fn load(counts: &SharedCounts, table: &dyn CountTable, is_first: bool) -> Result<bool, StoreError> {
    let (started, rules) = (Instant::now(), counts.keeper.lock().await.rules());
    let (_, book) = read(table, rules).await?;
    let (had_key, totals, inherits) = (book.key.is_some(), book.len(), counts.is_new_disk && is_first);
    counts.expects_peers.fetch_or(has_running_peer(&book, &counts.cluster.view().me), SeqCst);
    counts.with_keeper(move |keeper| keeper.learn_database(book, inherits)).await;
    counts.has_database_counts.send_replace(true);
    if totals > 0 {
        let elapsed_ms = started.elapsed().as_millis();
        tracing::info!(totals, elapsed_ms, "loaded the counts of rate limits from the database");
    }
    Ok(had_key)
}

/// Returns the ids of all rows, and the merge of their books.
async fn read(table: &dyn CountTable, rules: MergeRules) -> Result<(Vec<i64>, CountBook), StoreError> {
    let rows = table.load().await?;
    blocking(move || {
        let ids = rows.iter().map(|(id, _)| *id).collect();
        let decode = |(id, bytes): (i64, Vec<u8>)| {
            let skipped = |defect: &&str| tracing::warn!(id, "skipped a row of the table counts: {defect}");
            CountBook::decode(&mut &bytes[..]).inspect_err(skipped).ok()
        };
        let books: Vec<CountBook> = rows.into_iter().filter_map(decode).collect();
        (ids, CountBook::merge(&books, rules))
    })
    .await
}

/// Writes one book, through a peer if this node keeps no connection.
async fn send(counts: &SharedCounts, book: Arc<CountBook>) -> Result<(), StoreError> {
    let is_forwarded = !counts.ledger.store().keeps_connections() && book.len() <= FORWARDED_LEN_MAX;
    let access = counts.access.as_ref().filter(|_| is_forwarded);
    if let Some((access, peer)) = access.and_then(|access| Some((access, access.best()?))) {
        let whole = book.clone();
        let parts: Vec<Vec<u8>> =
            blocking(move || whole.parts(PART_LEN).iter().map(CountBook::encode).collect()).await?;
        if parts.iter().all(|part| part.len() <= PART_BYTES_MAX) {
            if forward(counts, &peer, parts).await.is_ok() {
                return Ok(());
            }
            access.avoid(&peer);
        }
    }
    append(counts, &blocking(move || book.encode()).await?).await
}

async fn forward(counts: &SharedCounts, peer: &NearPeer, books: Vec<Vec<u8>>) -> Result<(), CallError> {
    for book in books {
        counts.cluster.call(STORE_COUNTS, &peer.node_id, &book).await?;
    }
    Ok(())
}

async fn append(counts: &SharedCounts, book: &[u8]) -> Result<(), StoreError> {
    let table = counts.ledger.store().count_table().ok_or(StoreError::ReadOnly)?;
    if table.append(book).await? {
        counts.merge_due.notify_waiters();
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, StoreError> {
    spawn_blocking(work).await.map_err(|error| StoreError::Broken(error.to_string()))
}
