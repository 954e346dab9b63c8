//! Reads the entities of one revision one at a time, for commands that must not hold them all, such as an export.

use std::io;

use futures_util::TryStreamExt;
use tidegate_entity::{Entity, Kind};
use tidegate_proto::Revision;
use tokio_postgres::types::{ToSql, Type};

use crate::StoreError;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::pool::LeasedConnection;
use crate::postgres::{PostgresStore, read, rows};

/// The transaction is idle while the visitor waits for its output. The primary key has the order of the rows, so the
/// first ones arrive at once, and a small server needs no memory for a sort.
const SETTINGS: &str = "SET LOCAL idle_in_transaction_session_timeout = '10min'; SET LOCAL enable_sort = off";

const ENTITIES: &str = "SELECT doc::text FROM entities WHERE kind = $1 ORDER BY id";

impl PostgresStore {
    /// Calls `visit` with the entities of each of the `kinds`, in ascending order of id. Ends with the first error of
    /// the database or of `visit`.
    pub async fn scan(&self, kinds: &[Kind], mut visit: impl FnMut(&Entity) -> io::Result<()>) -> io::Result<()> {
        let leased = self.reader.run(begin).await.map_err(as_io)?;
        let failed = |error| as_io(self.connector.with_server(error));
        for kind in kinds {
            let parameters: [(&(dyn ToSql + Sync), Type); 1] = [(&kind.name, Type::TEXT)];
            let query = leased.connection.client.query_typed_raw(ENTITIES, parameters);
            let mut found = std::pin::pin!(within(leased.timeout(), query).await.map_err(failed)?);
            while let Some(row) = within(leased.timeout(), found.try_next()).await.map_err(failed)? {
                match rows::entity(kind.name, row.try_get(0).map_err(io::Error::other)?) {
                    Some(entity) => visit(&entity)?,
                    None => tracing::debug!(kind = kind.name, "cannot read a stored entity; it is left out"),
                }
            }
        }
        leased.end_reading().await.map_err(failed)
    }
}

/// Begins the transaction, unless the database is being restored.
async fn begin(leased: LeasedConnection) -> Result<LeasedConnection, PostgresError> {
    let prelude = format!("{}; {SETTINGS}", leased.connector.reading_prelude(read::READING));
    let state = within(leased.timeout() * 2, read::read_revision(&leased, &prelude, "", Revision::default())).await?;
    state.obstacle.map_or(Ok(leased), Err)
}

fn as_io(error: PostgresError) -> io::Error {
    io::Error::other(StoreError::from(error).to_string())
}
