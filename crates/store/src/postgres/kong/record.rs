//! The record of the last import: the bases of the next merge, and the counts that were imported.
//!
//! The record, the counts and the entities are one transaction, so a failed import leaves nothing to be counted twice.

use std::collections::HashMap;
use std::sync::Arc;

use tidegate_base::lock::Lock;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::kong_merge::sparse::SparseBases;
use tidegate_entity::kong_merge::{ImportBase, ImportBases};
use tidegate_entity::{Entity, Kind};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::StoreError;
use crate::postgres::attachment::AttachedRecord;
use crate::postgres::connect::PostgresConnector;
use crate::postgres::counts::execute;
use crate::postgres::erasures::CLEAR_BASES;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::kong::drift::SCAN_LIMIT;
use crate::postgres::kong::tables::TrafficFingerprint;
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};
use crate::postgres::statement::Statement;

/// Maximum number of rows in one statement.
const ROWS_MAX: usize = 5_000;

/// If another import has come between, because a lock was lost, the number is null and the transaction fails.
const WRITE_IMPORT: &str = "INSERT INTO kong_import (number, kong_schema, digest) VALUES ($1, $2, $3) ON CONFLICT (one) \
     DO UPDATE SET number = CASE WHEN kong_import.number + 1 = $1 THEN $1 END, digest = $3, at = now()";
const DELETE_BASES: &str = "DELETE FROM kong_bases WHERE (kind, id) IN (SELECT * FROM unnest($1, $2))";
const WRITE_BASES: &str = "INSERT INTO kong_bases (kind, id, customer, digests) SELECT * FROM unnest($1, $2, $3, $4) \
     ON CONFLICT (kind, id) DO UPDATE SET customer = excluded.customer, digests = excluded.digests";
const NEXT_BASES: &str =
    "SELECT kind, id, customer, digests FROM kong_bases WHERE (kind, id) > ($1, $2) ORDER BY kind, id LIMIT $3";
/// The fingerprint is a row of `kong_bases` that all readers of bases skip, because it has no known kind. Its text begins
/// with the number of its import, so the import of a release without fingerprints makes it invalid.
const WRITE_FINGERPRINT: &str = "INSERT INTO kong_bases (kind, id, digests) \
     VALUES ('fingerprint', '00000000-0000-0000-0000-000000000000', $1) \
     ON CONFLICT (kind, id) DO UPDATE SET digests = excluded.digests";
const READ_FINGERPRINT: &str = "SELECT split_part(digests, ' ', 2), split_part(digests, ' ', 3) \
     FROM kong_bases, kong_import WHERE kind = 'fingerprint' AND split_part(digests, ' ', 1) = number::text";
const WRITE_COUNTS: &str = "INSERT INTO kong_counts (key, ends_s, count) SELECT * FROM unnest($1, $2, $3) \
     ON CONFLICT (key, ends_s) DO UPDATE SET count = excluded.count";
/// The delay allows for a clock that is behind.
const EXPIRE_COUNTS: &str = "DELETE FROM kong_counts WHERE to_timestamp(ends_s) < now() - interval '1 day'";

/// Kong's counts, by the key of the counter and the end of its window in Unix seconds.
pub type ImportedCounts = HashMap<(u64, u64), u64>;

/// What one import adds to the record.
pub struct ImportRecord<'a> {
    /// One more than `ImportRecords::last_number`.
    pub number: u64,
    pub kong_schema: &'a str,
    /// From `KongTables::digest`; `None` while conflicts are open.
    pub digest: Option<&'a str>,
    pub bases: &'a [(Kind, Uuid, Option<ImportBase>)],
    /// The counts that have grown, and an encoded count book with their growth.
    pub counts: &'a ImportedCounts,
    pub book: &'a [u8],
}

/// Data that is stored together with an `ImportRecord`. That struct is public, so adding these fields to it would break
/// the programs that construct one.
pub struct RecordSupplement<'a> {
    pub fingerprint: &'a TrafficFingerprint,
    pub kong: Arc<Catalog>,
    /// Further entities of `kong` that get `ImportBase::of`. Their bases are computed while they are written.
    pub adopted: Vec<Arc<Entity>>,
}

/// Reads and writes the record in one store.
pub struct ImportRecords<'a> {
    pub(in crate::postgres) pool: &'a SingleConnectionPool,
    pub(in crate::postgres) connector: &'a PostgresConnector,
}

impl ImportRecords<'_> {
    /// Returns the number of imports so far.
    pub async fn last_number(&self) -> Result<u64, StoreError> {
        let numbers: Vec<u64> = self.select("SELECT number FROM kong_import", |row| unsigned(row, 0).map(Some)).await?;
        Ok(numbers.first().copied().unwrap_or(0))
    }

    /// Returns the `digest` of the last import.
    pub async fn last_digest(&self) -> Result<Option<String>, StoreError> {
        let mut digests: Vec<String> = self.select("SELECT digest FROM kong_import", |row| row.try_get(0)).await?;
        Ok(digests.pop())
    }

    pub async fn bases(&self) -> Result<ImportBases, StoreError> {
        self.select("SELECT kind, id, customer, digests FROM kong_bases", |row| {
            let (name, id, base) = base_in(row)?;
            Ok(Kind::named(name).map(|kind| ((kind, id), base)))
        })
        .await
    }

    /// As `bases`, but reads them page by page, and keeps only what `kong` does not imply.
    pub async fn bases_relative_to(&self, kong: &Catalog) -> Result<SparseBases, StoreError> {
        let mut bases = SparseBases::default();
        let mut after = (String::new(), Uuid::nil());
        loop {
            let parameters: [(&(dyn ToSql + Sync), Type); 3] =
                [(&after.0, Type::TEXT), (&after.1, Type::UUID), (&(ROWS_MAX as i64), Type::INT8)];
            let rows = self.pool.run(|leased| execute(leased, NEXT_BASES, &parameters, SCAN_LIMIT)).await?;
            for row in &rows {
                let (name, id, base) = base_in(row).map_err(PostgresError::from)?;
                if let Some(kind) = Kind::named(name) {
                    bases.add(kind, id, base, kong);
                }
                after = (name.to_owned(), id);
            }
            if rows.len() < ROWS_MAX {
                return Ok(bases);
            }
        }
    }

    /// Returns the fingerprint of the last import, if it has stored one.
    pub async fn last_fingerprint(&self) -> Result<Option<TrafficFingerprint>, StoreError> {
        let read = |row: &Row| Ok(Some(TrafficFingerprint { issued: row.try_get(0)?, counters: row.try_get(1)? }));
        let mut found: Vec<_> = self.select(READ_FINGERPRINT, read).await?;
        Ok(found.pop())
    }

    pub async fn counts(&self) -> Result<ImportedCounts, StoreError> {
        let query = "SELECT key, ends_s, count FROM kong_counts";
        self.select(query, |row| Ok(Some(((unsigned(row, 0)?, unsigned(row, 1)?), unsigned(row, 2)?)))).await
    }

    /// Makes the record a part of the store's next commit, in place of one that was attached before. Call `finish` then.
    pub fn attach(&self, record: &ImportRecord<'_>) {
        let attached = AttachedRecord { statements: record.statements(), ..AttachedRecord::default() };
        *self.connector.attachment.locked() = Some(Arc::new(attached));
    }

    /// As `attach`, with a supplement.
    pub fn attach_with(&self, record: &ImportRecord<'_>, supplement: RecordSupplement<'_>) {
        let RecordSupplement { fingerprint: TrafficFingerprint { issued, counters }, kong, adopted } = supplement;
        let mut statements = record.statements();
        let text = format!("{} {issued} {counters}", record.number);
        statements.push(Statement::new(WRITE_FINGERPRINT).with(text, Type::TEXT));
        *self.connector.attachment.locked() = Some(Arc::new(AttachedRecord { statements, kong, adopted }));
    }

    /// Detaches the record. Unless a commit has had it, because no entity has changed, writes it first.
    pub async fn finish(&self, has_committed: bool) -> Result<(), StoreError> {
        if !has_committed {
            self.pool.run(write_alone).await?;
        }
        *self.connector.attachment.locked() = None;
        Ok(())
    }

    async fn select<T, C: FromIterator<T>>(
        &self,
        query: &str,
        read: impl Fn(&Row) -> Result<Option<T>, tokio_postgres::Error>,
    ) -> Result<C, StoreError> {
        let rows = self.pool.run(|leased| execute(leased, query, &[], SCAN_LIMIT)).await?;
        let all: Result<C, _> = rows.into_iter().filter_map(|row| read(&row).transpose()).collect();
        Ok(all.map_err(PostgresError::from)?)
    }
}

impl ImportRecord<'_> {
    fn statements(&self) -> Vec<Statement> {
        let import = Statement::new(WRITE_IMPORT)
            .with(self.number.cast_signed(), Type::INT8)
            .with(self.kong_schema.to_owned(), Type::TEXT)
            .with(self.digest.map(str::to_owned), Type::TEXT);
        let mut statements = vec![import, Statement::new(EXPIRE_COUNTS)];

        for part in self.bases.chunks(ROWS_MAX) {
            let removed = part.iter().filter(|(.., base)| base.is_none());
            let (kinds, ids): (Vec<_>, Vec<_>) = removed.map(|(kind, id, _)| (kind.declaration().name, *id)).unzip();
            statements.push(Statement::new(DELETE_BASES).with(kinds, Type::TEXT_ARRAY).with(ids, Type::UUID_ARRAY));
            statements.push(write_bases(part.iter().filter_map(|(kind, id, base)| Some((*kind, *id, base.clone()?)))));
        }
        // For an erasure since the bases were read.
        statements.push(Statement::new(CLEAR_BASES));

        let counts = Vec::from_iter(self.counts.iter().map(|(&(key, ends_s), &count)| [key, ends_s, count]));
        for part in counts.chunks(ROWS_MAX) {
            let column = |at: usize| Vec::from_iter(part.iter().map(|row| row[at].cast_signed()));
            statements.push((0..3).fold(Statement::new(WRITE_COUNTS), |it, at| it.with(column(at), Type::INT8_ARRAY)));
        }
        if !counts.is_empty() {
            statements
                .push(Statement::new("INSERT INTO counts (book) VALUES ($1)").with(self.book.to_vec(), Type::BYTEA));
        }
        statements
    }
}

/// Writes the attached record, if there is one, in the open transaction.
pub async fn write_attached(leased: &LeasedConnection) -> Result<(), PostgresError> {
    let Some(attached) = leased.connector.attachment.locked().clone() else { return Ok(()) };
    // First, because one of the statements clears the bases of erased customers.
    for part in attached.adopted.chunks(ROWS_MAX) {
        let statement = write_bases(part.iter().map(|it| (it.kind(), it.id(), ImportBase::of(it, &attached.kong))));
        within(SCAN_LIMIT, statement.run(&leased.connection.client)).await?;
    }
    for statement in &attached.statements {
        within(SCAN_LIMIT, statement.run(&leased.connection.client)).await?;
    }
    Ok(())
}

async fn write_alone(leased: LeasedConnection) -> Result<(), PostgresError> {
    let client = &leased.connection.client;
    let prelude = leased.connector.prelude("ISOLATION LEVEL READ COMMITTED");
    within(leased.timeout(), client.batch_execute(&prelude)).await?;
    write_attached(&leased).await?;
    within(leased.timeout(), client.batch_execute("COMMIT")).await?;
    leased.release();
    Ok(())
}

fn write_bases(bases: impl Iterator<Item = (Kind, Uuid, ImportBase)>) -> Statement {
    let rows = bases.map(|(kind, id, base)| (kind.declaration().name, id, base.customer, base.digests));
    let (kinds, ids, customers, digests): (Vec<_>, Vec<_>, Vec<_>, Vec<_>) = rows.collect();
    Statement::new(WRITE_BASES)
        .with(kinds, Type::TEXT_ARRAY)
        .with(ids, Type::UUID_ARRAY)
        .with(customers, Type::UUID_ARRAY)
        .with(digests, Type::TEXT_ARRAY)
}

fn base_in(row: &Row) -> Result<(&str, Uuid, ImportBase), tokio_postgres::Error> {
    Ok((row.try_get(0)?, row.try_get(1)?, ImportBase { customer: row.try_get(2)?, digests: row.try_get(3)? }))
}

fn unsigned(row: &Row, column: usize) -> Result<u64, tokio_postgres::Error> {
    row.try_get::<_, i64>(column).map(i64::cast_unsigned)
}
