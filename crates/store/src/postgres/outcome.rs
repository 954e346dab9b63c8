//! The outcome of a write whose answer was lost.
//!
//! A transaction inserts the ids of its writes into the table `writes`. Whoever misses the answer inserts the same id
//! without a revision. Only one of the two can succeed, so afterwards the write is either known to be committed, or it
//! can never be committed any more.

use std::time::Duration;

use futures_util::future::{try_join, try_join4};
use tidegate_proto::Revision;
use tokio::time::{Instant, timeout_at};
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::StoreError;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};

/// Time limit for `settle`. The server needs 4 s to end the transaction of a writer that is cut off, and a new
/// connection from the other side of the world takes as long.
const SETTLE_LIMIT: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_millis(200);

const RECORD: &str = "INSERT INTO writes (id, number) SELECT unnest($1), $2 ON CONFLICT DO NOTHING";

/// No write is under way for this long, so nobody asks for older ids.
const FORGET: &str = "DELETE FROM writes WHERE at < now() - interval '1 hour'";

/// Records in the open transaction that the writes `ids` have the revision `number`. Returns false if one of them was
/// settled before; the transaction must then be rolled back.
pub async fn record(client: &Client, ids: &[Uuid], number: i64) -> Result<bool, tokio_postgres::Error> {
    let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&ids, Type::UUID_ARRAY), (&number, Type::INT8)];
    let (inserted, ()) = try_join(client.execute_typed(RECORD, &parameters), client.batch_execute(FORGET)).await?;
    Ok(usize::try_from(inserted) == Ok(ids.len()))
}

/// Implements `Store::settle`.
pub async fn settle(pool: &SingleConnectionPool, id: Uuid) -> Result<Option<Revision>, StoreError> {
    let deadline = Instant::now() + SETTLE_LIMIT;
    loop {
        match timeout_at(deadline, pool.run(|leased| ask(leased, id))).await {
            Ok(Ok(revision)) => return Ok(revision),
            Ok(Err(_)) if Instant::now() + RETRY_PAUSE < deadline => tokio::time::sleep(RETRY_PAUSE).await,
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => return Err(StoreError::Unavailable("the database did not respond in time".into())),
        }
    }
}

/// Settles a write in one round trip. The insertion waits for the end of a transaction that has inserted the same id.
async fn ask(leased: LeasedConnection, id: Uuid) -> Result<Option<Revision>, PostgresError> {
    let client = &leased.connection.client;
    let prelude = leased.connector.prelude("ISOLATION LEVEL READ COMMITTED");
    let parameters: [(&(dyn ToSql + Sync), Type); 1] = [(&id, Type::UUID)];
    let asking = try_join4(
        client.batch_execute(&prelude),
        client.execute_typed("INSERT INTO writes (id) VALUES ($1) ON CONFLICT DO NOTHING", &parameters),
        client.query_typed_one("SELECT epoch, writes.number FROM writes, revision WHERE id = $1", &parameters),
        client.batch_execute("COMMIT"),
    );
    let ((), _, row, ()) = within(leased.timeout(), asking).await?;
    let epoch: i64 = row.try_get(0)?;
    let number: Option<i64> = row.try_get(1)?;
    leased.release();
    Ok(number.map(|number| Revision::new(epoch.unsigned_abs(), number.unsigned_abs())))
}
