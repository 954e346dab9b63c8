//! The table `cluster_members`: the nodes that use the database, apart from the configuration and its revisions.

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tidegate_cluster::core::member_record::{MemberFate, MemberRecord};
use tokio::sync::watch;
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

use crate::postgres::PostgresStore;
use crate::postgres::counts::execute;
use crate::{MemberTable, Store, StoreError};

/// In the order of the ids, so that concurrent writers cannot deadlock. An equal row of a running process is written
/// again, because it may have come with a copy of the database.
const WRITE: &str = "INSERT INTO cluster_members AS known \
     (node_id, address, region, version, incarnation, renewals, fate, at, database_address, database_instance) \
     SELECT node_id, address, region, version, incarnation, renewals, fate, now() - age_ms * interval '1 ms', $1, $2 \
     FROM json_to_recordset($3::json) AS given (node_id text, address text, region text, version text, \
         incarnation bigint, renewals bigint, fate smallint, age_ms float8) ORDER BY node_id \
     ON CONFLICT (node_id) DO UPDATE SET address = excluded.address, region = excluded.region, \
         version = excluded.version, incarnation = excluded.incarnation, renewals = excluded.renewals, \
         fate = excluded.fate, at = excluded.at, database_address = $1, database_instance = $2 \
     WHERE (excluded.incarnation, excluded.renewals, excluded.fate) > (known.incarnation, known.renewals, known.fate) \
         OR (excluded.incarnation, excluded.renewals, 0) = (known.incarnation, known.renewals, known.fate)";

const READ: &str = "WITH expired AS (DELETE FROM cluster_members WHERE fate > 0 AND at < now() - interval '30 days') \
     SELECT node_id, address, region, version, incarnation, renewals, fate, \
         (extract(epoch FROM now() - at) * 1000)::bigint \
     FROM cluster_members WHERE fate > 0 OR database_address = $1 OR database_instance = $2 \
     ORDER BY fate > 0, at DESC LIMIT 2000";

impl MemberTable for PostgresStore {
    fn write<'a>(&'a self, records: &'a [MemberRecord]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let [address, instance] = self.identity();
            let rows = Value::from_iter(records.iter().map(to_json)).to_string();
            let parameters: [(&(dyn ToSql + Sync), Type); 3] =
                [(&address, Type::INT8), (&instance, Type::INT8), (&rows, Type::TEXT)];
            self.reader.run(|leased| execute(leased, WRITE, &parameters, Duration::ZERO)).await?;
            Ok(())
        })
    }

    fn read(&self) -> BoxFuture<'_, Result<Vec<MemberRecord>, StoreError>> {
        Box::pin(async move {
            let [address, instance] = self.identity();
            let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&address, Type::INT8), (&instance, Type::INT8)];
            let rows = self.reader.run(|leased| execute(leased, READ, &parameters, Duration::ZERO)).await?;
            Ok(rows.iter().filter_map(from_row).collect())
        })
    }

    fn digests(&self) -> watch::Receiver<u64> {
        self.summary.member_digest.subscribe()
    }
}

impl PostgresStore {
    /// Returns the hashes of the database's address and instance.
    fn identity(&self) -> [i64; 2] {
        [self.address(), self.instance()].map(|hash| hash.unwrap_or(0).cast_signed())
    }
}

fn to_json(record: &MemberRecord) -> Value {
    json!({
        "node_id": record.node_id,
        "address": record.address,
        "region": record.region,
        "version": record.version,
        "incarnation": record.incarnation,
        "renewals": record.renewals,
        "fate": record.fate as u8,
        "age_ms": record.age_ms,
    })
}

/// Returns `None` for a row with values that no node of this version writes.
fn from_row(row: &Row) -> Option<MemberRecord> {
    let number = |column: usize| row.try_get::<_, i64>(column).ok();
    Some(MemberRecord {
        node_id: row.try_get(0).ok()?,
        address: row.try_get(1).ok()?,
        region: row.try_get(2).ok()?,
        version: row.try_get(3).ok()?,
        incarnation: number(4)?.try_into().ok()?,
        renewals: number(5)?.try_into().ok()?,
        fate: MemberFate::from_number(row.try_get::<_, i16>(6).ok()?.try_into().ok()?)?,
        age_ms: number(7)?.try_into().unwrap_or(0),
    })
}
