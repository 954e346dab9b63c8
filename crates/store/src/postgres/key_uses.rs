//! The table `key_uses`: when each API key was last used, apart from the configuration and its revisions.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_proto::call::messages::KeyUse;
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::postgres::counts::execute;
use crate::postgres::error::PostgresError;
use crate::postgres::pool::SingleConnectionPool;
use crate::{KeyUseTable, StoreError};

/// Additional time for a statement, which may carry the uses of all keys.
const TRANSFER_TIME: Duration = Duration::from_secs(10);
/// Maximum number of rows in one statement. Reads of the configuration use the same connection, and wait for it.
const ROWS_MAX: usize = 5_000;

/// In the order of the ids, so that concurrent writers cannot deadlock.
const WRITE: &str = "INSERT INTO key_uses (id, used_at) \
     SELECT id, to_timestamp(hour * 3600) FROM unnest($1, $2) AS new (id, hour) ORDER BY id \
     ON CONFLICT (id) DO UPDATE SET used_at = excluded.used_at, written_at = now() \
     WHERE excluded.used_at > key_uses.used_at";

const READ: &str = "WITH removed AS (DELETE FROM key_uses WHERE used_at < now() - interval '2 days' \
     AND NOT EXISTS (SELECT FROM entities WHERE kind = 'keyauth_credentials' AND entities.id = key_uses.id)) \
     SELECT id, floor(extract(epoch FROM used_at) / 3600)::bigint FROM key_uses \
     WHERE $1 IS NULL OR written_at > now() - make_interval(secs => $1)";

impl KeyUseTable for SingleConnectionPool {
    fn write<'a>(&'a self, uses: &'a [KeyUse]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            for part in uses.chunks(ROWS_MAX) {
                let (ids, hours): (Vec<Uuid>, Vec<i64>) = part.iter().map(|(id, hour)| (*id, i64::from(*hour))).unzip();
                let parameters: [(&(dyn ToSql + Sync), Type); 2] =
                    [(&ids, Type::UUID_ARRAY), (&hours, Type::INT8_ARRAY)];
                self.run(|leased| execute(leased, WRITE, &parameters, TRANSFER_TIME)).await?;
            }
            Ok(())
        })
    }

    fn read(&self, age: Option<Duration>) -> BoxFuture<'_, Result<Vec<KeyUse>, StoreError>> {
        Box::pin(async move {
            let age_s = age.map(|age| age.as_secs_f64());
            let parameters: [(&(dyn ToSql + Sync), Type); 1] = [(&age_s, Type::FLOAT8)];
            let rows = self.run(|leased| execute(leased, READ, &parameters, TRANSFER_TIME)).await?;
            let read = |row: Row| -> Result<KeyUse, PostgresError> {
                Ok((row.try_get(0)?, u32::try_from(row.try_get::<_, i64>(1)?).unwrap_or(u32::MAX)))
            };
            Ok(rows.into_iter().map(read).collect::<Result<_, _>>()?)
        })
    }
}
