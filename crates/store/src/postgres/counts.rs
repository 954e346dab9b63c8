//! The table `counts`: encoded checkpoints, apart from the configuration and its revisions.
//!
//! Checkpoints merge in any order and any number of times, so rows need no lock, and a repeated insertion does no harm.
//! Each operation takes one round trip, except the replacement with a large merge.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join, try_join3};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

use crate::postgres::error::{PostgresError, within};
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};
use crate::{CountTable, StoreError, StoredBook};

/// Additional time for the statements that may carry all counts, which are tens of megabytes.
const TRANSFER_TIME: Duration = Duration::from_secs(60);
/// Slowest transfer that the time limit of an insertion allows for, in bytes per ms.
const BYTES_PER_MS: u64 = 500;
/// Size in bytes of the parts in which a large merged checkpoint is uploaded. tokio-postgres copies each parameter into
/// two buffers, which then stay that large until the connection ends.
const PART_LEN: usize = 1 << 20;

/// A merge is due when there are many rows, when the rows are twice as large as the last merge, and once an hour, so
/// that expired windows are removed.
const APPEND: &str = "WITH added AS (INSERT INTO counts (book) VALUES ($1)) \
     SELECT coalesce(count(*) > 5000 OR sum(octet_length(book)) > 2::bigint * max(octet_length(book)) + 1000000 \
     OR min(at) < now() - interval '1 hour', false) FROM counts";

const LAST_ID: &str = "SELECT coalesce(max(id), 0) FROM counts";

const LOAD: &str = "SELECT id, book FROM counts ORDER BY id";

/// Uploads one part as a temporary row. `REPLACE` deletes it in the same transaction, so no other node sees it.
const ADD_PART: &str = "INSERT INTO counts (book) VALUES ($1) RETURNING id";

/// Deletes the rows with the ids `$1`, and inserts their merge: the uploaded parts with the ids `$2`, followed by the
/// remaining bytes `$3`. Inserts nothing if all those rows are gone, because another node has then merged them.
const REPLACE: &str = "WITH removed AS (DELETE FROM counts WHERE id = ANY($1) RETURNING id), \
     parts AS (DELETE FROM counts WHERE id = ANY($2) RETURNING id, book) \
     INSERT INTO counts (book) SELECT (SELECT coalesce(string_agg(book, ''::bytea ORDER BY id), ''::bytea) FROM parts) || $3 \
     WHERE EXISTS (SELECT FROM removed)";

type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

/// Wraps a row of `LOAD`, so that `Bytes` can refer to its column `book` without a copy.
struct BookRow(Row);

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
        Box::pin(async { Ok(self.load_shared().await?.into_iter().map(|(id, book)| (id, book.into())).collect()) })
    }

    fn load_shared(&self) -> BoxFuture<'_, Result<Vec<(i64, Bytes)>, StoreError>> {
        Box::pin(async move {
            let rows = self.run(|leased| execute(leased, LOAD, &[], TRANSFER_TIME)).await?;
            let read = |row: Row| -> Result<_, PostgresError> {
                row.try_get::<_, &[u8]>(1)?;
                Ok((row.try_get(0)?, Bytes::from_owner(BookRow(row))))
            };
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
        Box::pin(async move { Ok(self.run(|leased| replace(leased, ids, book)).await?) })
    }
}

impl AsRef<[u8]> for BookRow {
    fn as_ref(&self) -> &[u8] {
        // `load_shared` has checked the column.
        self.0.try_get(1).unwrap_or_default()
    }
}

/// Replaces the rows `ids` with `book`, in one transaction.
async fn replace(leased: LeasedConnection, ids: &[i64], book: &[u8]) -> Result<(), PostgresError> {
    let client = &leased.connection.client;
    let prelude = leased.connector.prelude("ISOLATION LEVEL READ COMMITTED");
    let (parts, rest) = book.split_at(book.len() - book.len() % PART_LEN);

    let write = async {
        let mut part_ids: Vec<i64> = Vec::new();
        for part in parts.chunks(PART_LEN) {
            for row in client.query_typed(ADD_PART, &[(&part, Type::BYTEA)]).await? {
                part_ids.push(row.try_get(0)?);
            }
        }
        let parameters: [(&(dyn ToSql + Sync), Type); 3] =
            [(&ids, Type::INT8_ARRAY), (&part_ids, Type::INT8_ARRAY), (&rest, Type::BYTEA)];
        try_join(client.query_typed(REPLACE, &parameters), client.batch_execute("COMMIT")).await
    };
    within(leased.timeout() + TRANSFER_TIME, try_join(client.batch_execute(&prelude), write)).await?;
    leased.release();
    Ok(())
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
