//! Exchanges the records of the members with PostgreSQL, so that nodes of one database expect each other.
//!
//! Each node does so at its start and its stop. In between, only the nodes that keep connections do, when their records
//! have changed or the regular poll shows that the table has. So an idle cluster sends no statement for it.

use std::time::Duration;

use tidegate_base::backoff::Backoff;
use tidegate_cluster::core::databases::ReadStatus;
use tidegate_cluster::core::member_record::{MemberRecord, unstored};
use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tidegate_store::{MemberTable, StoreError};
use tokio::time::{sleep, timeout};

/// Minimum pause in ms after an exchange, and the maximum one after failures.
const PAUSE_MIN_MS: u64 = 500;
const PAUSE_MAX_MS: u64 = 30_000;
/// Time limit for storing the departure: enough for a new connection to a distant database. Shorter during an outage.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(4);
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn keep(ledger: &Ledger, cluster: &dyn Cluster) {
    let Some(table) = ledger.store().member_table() else { return };
    let mut changes = cluster.member_changes();
    let mut database = ledger.database();
    let mut digests = table.digests();
    // The digest of the table and the version of the records before the last exchange.
    let mut exchanged = None;
    let mut failures = 0;

    loop {
        let current = Some((*digests.borrow_and_update(), cluster.member_records_version()));
        let is_reachable = database.borrow_and_update().status == ReadStatus::Reachable;
        let is_responsible = exchanged.is_none() || ledger.store().keeps_connections();
        if current != exchanged && is_reachable && is_responsible {
            if let Err(error) = exchange(table, cluster).await {
                if failures == 0 {
                    tracing::warn!(%error, "cannot exchange the list of members with the database: trying again");
                }
                failures += 1;
            } else {
                exchanged = current;
                failures = 0;
            }
            sleep(Duration::from_millis(Backoff::from_ms(PAUSE_MIN_MS, PAUSE_MAX_MS).pause_ms(failures))).await;
            continue;
        }

        tokio::select! {
            () = changes.next() => {}
            Ok(()) = database.changed() => {}
            Ok(()) = digests.changed() => {}
        }
    }
}

/// Stores the ends among `records`, which include that of this process.
pub(super) async fn store_departure(ledger: &Ledger, mut records: Vec<MemberRecord>) {
    let Some(table) = ledger.store().member_table() else { return };
    records.retain(MemberRecord::has_ended);

    let limit = if ledger.reachable() { DEPARTURE_TIMEOUT } else { OUTAGE_TIMEOUT };
    if !matches!(timeout(limit, table.write(&unstored(records, &[]))).await, Ok(Ok(()))) {
        tracing::warn!("cannot store the departure in the database: unless a peer does, this node will count as dead");
    }
}

/// Gives the cluster the records that the database has now.
pub(in crate::node) async fn read_stored(ledger: &Ledger, cluster: &dyn Cluster) -> Result<(), StoreError> {
    if cluster.view().has_mesh()
        && let Some(table) = ledger.store().member_table()
    {
        cluster.merge_member_records(table.read().await?);
    }
    Ok(())
}

async fn exchange(table: &dyn MemberTable, cluster: &dyn Cluster) -> Result<(), StoreError> {
    let stored = table.read().await?;
    cluster.merge_member_records(stored.clone());

    let lacking = unstored(cluster.member_records(), &stored);
    if lacking.is_empty() { Ok(()) } else { table.write(&lacking).await }
}
