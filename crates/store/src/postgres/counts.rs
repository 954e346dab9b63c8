//! The table `counts`: encoded checkpoints, apart from the configuration and its revisions.
//!
//! Checkpoints merge in any order and any number of times, so rows need no lock, and a repeated insertion does no harm.
//! Each operation takes one round trip.

use std::time::Duration;

use futures_util::future::{BoxFuture, try_join3};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

use crate::postgres::error::{PostgresError, within};
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};
use crate::{CountTable, StoreError, StoredBook};

/// Additional time for the statements that may carry all counts, which are tens of megabytes.
const TRANSFER_TIME: Duration = Duration::from_secs(60);
/// Slowest transfer that the time limit of an insertion allows for, in bytes per ms.
const BYTES_PER_MS: u64 = 500;

/// A merge is due when there are many rows, when the rows are twice as large as the last merge, and once an hour, so
/// that expired windows are removed.
const APPEND: &str = "WITH added AS (INSERT INTO counts (book) VALUES ($1)) \
     SELECT coalesce(count(*) > 5000 OR sum(octet_length(book)) > 2::bigint * max(octet_length(book)) + 1000000 \
     OR min(at) < now() - interval '1 hour', false) FROM counts";

const LAST_ID: &str = "SELECT coalesce(max(id), 0) FROM counts";

const LOAD: &str = "SELECT id, book FROM counts ORDER BY id";

/// If another node has replaced all these rows meanwhile, its merge has the same counts.
const REPLACE: &str = "WITH removed AS (DELETE FROM counts WHERE id = ANY($1) RETURNING id) \
     INSERT INTO counts (book) SELECT $2 WHERE EXISTS (SELECT FROM removed)";

type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

impl CountTable for SingleConnectionPool {
    fn append<'a>(&'a self, book: &'a [u8]) -> BoxFuture<'a, Result<bool, StoreError>> {
        Box::pin(async move {
            let parameters: [(&(dyn ToSql + Sync), Type); 1] = [(&book, Type::BYTEA)];
            let transfer = Duration::from_millis(book.len() as u64 / BYTES_PER_MS);
            let rows = self.run(|leased| execute(leased, APPEND, &parameters, transfer)).await?;
            Ok(rows.first().is_some_and(|row| row.try_get(0).unwrap_or(false)))
        })
    }

    fn load(&self) -> BoxFuture<'_, Result<Vec<StoredBook>, StoreError>> {
        Box::pin(async move {
            let rows = self.run(|leased| execute(leased, LOAD, &[], TRANSFER_TIME)).await?;
            let read = |row: Row| -> Result<StoredBook, PostgresError> { Ok((row.try_get(0)?, row.try_get(1)?)) };
            Ok(rows.into_iter().map(read).collect::<Result<_, _>>()?)
        })
    }

    fn last_id(&self) -> BoxFuture<'_, Result<i64, StoreError>> {
        Box::pin(async move {
            let rows = self.run(|leased| execute(leased, LAST_ID, &[], Duration::ZERO)).await?;
            Ok(rows.first().and_then(|row| row.try_get(0).ok()).unwrap_or(0))
        })
    }

    fn replace<'a>(&'a self, ids: &'a [i64], book: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&ids, Type::INT8_ARRAY), (&book, Type::BYTEA)];
            self.run(|leased| execute(leased, REPLACE, &parameters, TRANSFER_TIME)).await?;
            Ok(())
        })
    }
}

/// Runs one statement in a transaction of its own. `transfer` is added to the time limit.
pub(super) async fn execute(
    leased: LeasedConnection,
    statement: &str,
    parameters: &Parameters<'_>,
    transfer: Duration,
) -> Result<Vec<Row>, PostgresError> {
    let client = &leased.connection.client;
    let prelude = leased.connector.prelude("ISOLATION LEVEL READ COMMITTED");
    let steps = try_join3(
        client.batch_execute(&prelude),
        client.query_typed(statement, parameters),
        client.batch_execute("COMMIT"),
    );
    let ((), rows, ()) = within(leased.timeout() + transfer, steps).await?;
    leased.release();
    Ok(rows)
}
