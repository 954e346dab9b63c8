//! The table `strict_deposits`: the rights of nodes that have stopped without a peer. Every statement may be repeated.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::postgres::counts::execute;
use crate::postgres::error::PostgresError;
use crate::postgres::pool::SingleConnectionPool;
use crate::{DepositTable, StoreError, StoredDeposit};

/// Additional time for a statement that carries a parcel.
const TRANSFER_TIME: Duration = Duration::from_secs(10);

/// No window is longer than a year.
const PRUNE: &str = "DELETE FROM strict_deposits WHERE epoch < (SELECT epoch FROM revision) \
     OR at < now() - CASE WHEN claimant IS NULL THEN interval '400 days' ELSE interval '1 hour' END";

const ADD: &str =
    "INSERT INTO strict_deposits (id, epoch, parcel) SELECT $1, epoch, $2 FROM revision ON CONFLICT DO NOTHING";

const NEXT: &str = "SELECT id, parcel FROM strict_deposits \
     WHERE id > $1 AND claimant IS NULL AND epoch = (SELECT epoch FROM revision) ORDER BY id LIMIT 1";

const CLAIM: &str = "UPDATE strict_deposits SET claimant = $2, parcel = NULL, at = now() \
     WHERE id = $1 AND (claimant = $2 OR claimant IS NULL AND epoch = (SELECT epoch FROM revision)) RETURNING id";

impl DepositTable for SingleConnectionPool {
    fn prune(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.run(|leased| execute(leased, PRUNE, &[], Duration::ZERO)).await?;
            Ok(())
        })
    }

    fn add<'a>(&'a self, id: Uuid, parcel: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&id, Type::UUID), (&parcel, Type::BYTEA)];
            self.run(|leased| execute(leased, ADD, &parameters, TRANSFER_TIME)).await?;
            Ok(())
        })
    }

    fn next(&self, after: Uuid) -> BoxFuture<'_, Result<Option<StoredDeposit>, StoreError>> {
        Box::pin(async move {
            let parameters: [(&(dyn ToSql + Sync), Type); 1] = [(&after, Type::UUID)];
            let rows = self.run(|leased| execute(leased, NEXT, &parameters, TRANSFER_TIME)).await?;
            let read = |row: &Row| -> Result<StoredDeposit, PostgresError> { Ok((row.try_get(0)?, row.try_get(1)?)) };
            Ok(rows.first().map(read).transpose()?)
        })
    }

    fn claim(&self, id: Uuid, claimant: Uuid) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move {
            let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&id, Type::UUID), (&claimant, Type::UUID)];
            let rows = self.run(|leased| execute(leased, CLAIM, &parameters, Duration::ZERO)).await?;
            Ok(!rows.is_empty())
        })
    }
}
