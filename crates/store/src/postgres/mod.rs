//! The store in PostgreSQL: a table of entities, a log of changes, and a revision row that each writing transaction
//! locks first.
//!
//! Each operation is one transaction, with unnamed statements and only local settings, so it works through a pooler
//! in transaction mode. A node has at most three connections: for writing, for reading, and for notifications. More
//! would not help, because writes run one at a time, and requests never use the database. A connection that was closed
//! while idle is replaced; an operation is not retried once a change was sent.

mod attachment;
mod connect;
mod counts;
mod deposits;
mod erasures;
mod error;
mod fingerprints;
mod key_uses;
mod kong;
mod layout;
mod members;
mod migrate;
mod notifications;
mod options;
mod outcome;
mod pool;
mod read;
mod reset;
mod restore;
mod rows;
mod scan;
mod schema;
mod servers;
mod silence;
mod statement;
mod summary;
mod tls;
mod usage;
mod write;

pub use kong::record::{ImportRecord, ImportRecords, ImportedCounts, RecordSupplement};
pub use kong::site::{ImportLock, ImportSurvey, has_configuration};
pub use kong::tables::{KongRelease, KongTables, TrafficFingerprint};
pub use migrate::{bootstrap, status, up};
pub use options::{ConnectionParameters, ServerAddress};
pub use options::{PostgresAccess, PostgresOptions};
pub use reset::reset;
pub use schema::MigrationStatus;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_base::lock::Lock;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::known_entities::KnownEntities;
use crate::postgres::connect::PostgresConnector;
use crate::postgres::error::PostgresError;
use crate::postgres::kong::drift::DriftQuery;
use crate::postgres::notifications::RevisionNotifications;
use crate::postgres::pool::{Pooling, SingleConnectionPool};
use crate::postgres::summary::SummaryQuery;
use crate::postgres::usage::UsageTables;
use crate::postgres::write::{BeginOutcome, PostgresTransaction};
use crate::{CountTable, DepositTable, KeyUseTable, KongDrift, MemberTable, UsageTable};
use crate::{Store, StoreContents, StoreError, StoreSummary, StoreUpdates, Transaction};

/// Stores entities in a PostgreSQL database.
pub struct PostgresStore {
    writer: SingleConnectionPool,
    reader: SingleConnectionPool,
    usage: UsageTables,
    connector: Arc<PostgresConnector>,
    pooling: Arc<Pooling>,
    notifications: RevisionNotifications,
    summary: SummaryQuery,
    drift: DriftQuery,
}

impl PostgresStore {
    /// Creates the store without connecting, because a node can start while the database is unreachable. An error means
    /// that `access` is not valid.
    pub fn new(access: impl Into<PostgresAccess>) -> Result<Self, StoreError> {
        let connector = Arc::new(PostgresConnector::new(access)?);
        let pooling = Arc::new(Pooling::new());
        let pool = || SingleConnectionPool::new(connector.clone(), pooling.clone());
        let writer = pool();
        let reader = pool();
        let usage = UsageTables::new(reader.clone(), connector.clone());
        let notifications = RevisionNotifications::new(connector.clone());
        let summary = SummaryQuery::default();
        Ok(Self { writer, reader, usage, connector, pooling, notifications, summary, drift: DriftQuery::default() })
    }

    /// Returns the access to what imports from Kong have recorded in this store.
    pub fn import_records(&self) -> ImportRecords<'_> {
        ImportRecords { pool: &self.reader, connector: &self.connector }
    }

    /// Begins a writing transaction.
    async fn open(&self, seen: Revision, is_brief: bool) -> Result<PostgresTransaction, PostgresError> {
        // If the database has another history than `seen`, the first round gives it a new epoch, and the second one
        // succeeds.
        for _ in 0..2 {
            let begin = |leased| write::begin(leased, self.writer.clone(), seen, is_brief);
            if let BeginOutcome::Open(transaction) = self.writer.run(begin).await? {
                return Ok(*transaction);
            }
        }
        Err(PostgresError::unavailable("the history of the database keeps changing"))
    }

    /// Reads what was committed after `seen`.
    async fn read(&self, seen: Revision) -> Result<StoreUpdates, PostgresError> {
        for _ in 0..2 {
            match self.reader.run(|leased| read::since(leased, seen)).await? {
                read::SinceOutcome::Updates(updates) => return Ok(updates),
                read::SinceOutcome::Forked => drop(self.open(seen, true).await?),
            }
        }
        Err(PostgresError::unavailable("the history of the database keeps changing"))
    }
}

impl Store for PostgresStore {
    fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>> {
        Box::pin(async { Ok(self.reader.run(read::load).await?) })
    }

    fn reuse_entities(&self, known: KnownEntities) {
        *self.connector.known.locked() = known;
    }

    fn begin(&self, seen: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        Box::pin(async move { Ok(Box::new(self.open(seen, false).await?) as Box<dyn Transaction>) })
    }

    fn begin_brief(&self, seen: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        Box::pin(async move { Ok(Box::new(self.open(seen, true).await?) as Box<dyn Transaction>) })
    }

    fn settle(&self, id: Uuid) -> BoxFuture<'_, Result<Option<Revision>, StoreError>> {
        Box::pin(outcome::settle(&self.writer, id))
    }

    fn round_trip(&self) -> Option<Duration> {
        self.pooling.round_trip()
    }

    fn until_hanging(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.pooling.silence.until_hanging(self.round_trip().unwrap_or_default()))
    }

    fn skip_if_hanging(&self, assumed_round_trip: Option<Duration>) {
        self.pooling.silence.skips.send_replace(assumed_round_trip);
    }

    fn time_connecting(&self) -> Duration {
        self.writer.time_connecting()
    }

    fn keeps_connections(&self) -> bool {
        self.pooling.keeps_connections.load(Ordering::Relaxed)
    }

    fn keep_connections(&self, keeps: bool) {
        self.pooling.keeps_connections.store(keeps, Ordering::Relaxed);
        self.writer.close_unneeded();
        self.reader.close_unneeded();
        self.usage.close_unneeded();
        if !keeps {
            self.notifications.close();
        }
    }

    fn since(&self, seen: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>> {
        Box::pin(async move { Ok(self.read(seen).await?) })
    }

    fn summary(&self) -> BoxFuture<'_, Option<StoreSummary>> {
        Box::pin(async {
            let summary = self.summary.run(&self.reader).await;
            summary.inspect_err(|error| tracing::debug!(error = %error.error, "cannot poll the database")).ok()
        })
    }

    fn start_epoch(&self, seen: Revision) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move { Ok(self.writer.run(|leased| write::start_epoch(leased, seen)).await?) })
    }

    fn fingerprint(&self, revision: Revision) -> Option<Uuid> {
        self.connector.fingerprints.find(revision)
    }

    fn restore_fingerprint(&self, revision: Revision, fingerprint: Uuid) {
        self.connector.fingerprints.insert(revision, fingerprint);
    }

    fn address(&self) -> Option<u64> {
        Some(fingerprints::short_hash(&self.connector.options.origin()))
    }

    fn instance(&self) -> Option<u64> {
        self.connector.fingerprints.instance()
    }

    fn next_announcement(&self) -> BoxFuture<'_, Revision> {
        if self.keeps_connections() { Box::pin(self.notifications.next()) } else { Box::pin(std::future::pending()) }
    }

    fn deposit_table(&self) -> Option<&dyn DepositTable> {
        Some(&self.reader)
    }

    fn count_table(&self) -> Option<&dyn CountTable> {
        Some(&self.reader)
    }

    fn member_table(&self) -> Option<&dyn MemberTable> {
        Some(self)
    }

    fn key_use_table(&self) -> Option<&dyn KeyUseTable> {
        Some(&self.reader)
    }

    fn usage_table(&self) -> Option<&dyn UsageTable> {
        Some(&self.usage)
    }

    fn kong_drift(&self) -> BoxFuture<'_, Result<KongDrift, StoreError>> {
        Box::pin(async { Ok(self.drift.run(&self.reader).await?) })
    }

    fn server(&self) -> Option<String> {
        Some(self.connector.servers.current())
    }

    fn name(&self) -> &'static str {
        "postgres"
    }
}
