//! The regular poll: one statement that shows whether the configuration, the counts, the usage or the members have changed.
//!
//! It runs outside of a transaction, because `BEGIN`, the settings and `COMMIT` would be six more statements. So it has
//! no `search_path`, and no `lock_timeout`: after a failure it runs in a transaction, or each attempt would leave
//! another process of the server waiting for the same lock.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tidegate_proto::Revision;
use tokio::sync::watch;
use tokio_postgres::Row;

use crate::StoreSummary;
use crate::postgres::counts::execute;
use crate::postgres::error::PostgresError;
use crate::postgres::fingerprints::short_hash;
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};
use crate::postgres::read::SERVER_AND_DATABASE;

/// Reads the summary of one schema.
#[derive(Default)]
pub struct SummaryQuery {
    has_failed: AtomicBool,
    /// A hash of the instance and of the table `cluster_members` at the last poll.
    pub member_digest: watch::Sender<u64>,
}

impl SummaryQuery {
    fn statement(schema: &str) -> String {
        format!(
            "SELECT epoch, number, (SELECT mark FROM {schema}.marks WHERE marks.number = revision.number), \
                 concat_ws('/', {SERVER_AND_DATABASE}, revision.tableoid), \
                 (SELECT coalesce(max(id), 0) FROM {schema}.counts), \
                 (SELECT concat_ws('/', max(day), count(*), sum(version)) FROM {schema}.usage_parts \
                  WHERE day >= (SELECT max(day) - 1 FROM {schema}.usage_parts)), \
                 (SELECT concat_ws('/', sum(incarnation), sum(renewals), sum(fate), sum(database_instance)) \
                  FROM {schema}.cluster_members) \
             FROM {schema}.revision"
        )
    }

    pub async fn run(&self, pool: &SingleConnectionPool) -> Result<StoreSummary, PostgresError> {
        let has_failed = self.has_failed.swap(true, Relaxed);
        let rows = pool.run(|leased| self.ask(leased, has_failed)).await?;
        self.has_failed.store(false, Relaxed);

        let row = rows.first().ok_or_else(|| PostgresError::unavailable("the table revision is empty"))?;
        let epoch: i64 = row.try_get(0)?;
        let number: i64 = row.try_get(1)?;
        let instance = short_hash(row.try_get(3)?);
        self.member_digest.send_replace(instance ^ short_hash(row.try_get(6)?));
        Ok(StoreSummary {
            revision: Revision::new(epoch.unsigned_abs(), number.unsigned_abs()),
            fingerprint: row.try_get(2)?,
            instance,
            last_count_id: row.try_get(4)?,
            usage_digest: short_hash(row.try_get(5)?),
        })
    }

    async fn ask(&self, leased: LeasedConnection, has_failed: bool) -> Result<Vec<Row>, PostgresError> {
        let statement = Self::statement(&leased.connector.quoted_schema());
        if has_failed {
            return execute(leased, &statement, &[], Duration::ZERO).await;
        }
        leased.query_briefly(&statement).await
    }
}
