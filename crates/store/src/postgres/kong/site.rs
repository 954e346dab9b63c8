//! What an import finds in a database before it begins, and the lock by which imports take turns.

use std::time::{Duration, Instant};

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::StoreError;
use crate::postgres::connect::{PostgresConnection, PostgresConnector};
use crate::postgres::error::{PostgresError, within};
use crate::postgres::kong::drift::{merged_names, watched_tables};
use crate::postgres::layout::{SchemaLayout, locate};
use crate::postgres::migrate::{LIMIT, check_bootstrap};
use crate::postgres::options::{PostgresAccess, PostgresOptions, quoted};
use crate::postgres::schema::{MigrationStatus, check};

/// Takes the lock if it is free. The key is arbitrary, but it must never change.
const TRY_LOCK: &str = "SELECT pg_try_advisory_xact_lock(7741240803418599791)";
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = 0";
/// Maximum time that an import waits for another one, and the pause between its attempts.
const WAIT_MAX: Duration = Duration::from_secs(1_800);
const PAUSE: Duration = Duration::from_millis(200);

/// Excludes other imports until it is dropped.
pub struct ImportLock {
    connection: PostgresConnection,
}

#[derive(Debug)]
#[non_exhaustive]
pub struct ImportSurvey {
    /// The schema that has tidegate's tables, or that gets them.
    pub target: String,
    pub status: MigrationStatus,
    /// Whether nodes with these settings use `target` only after an import.
    pub needs_import: bool,
    /// Number of entities in the configuration of `target`.
    pub entities: u64,
    /// The only schema that `target` can be imported from: that of an earlier import, or else that of the settings.
    pub source: Option<String>,
    /// All schemas with Kong's tables.
    pub kongs: Vec<String>,
    /// Kong's schema and tidegate's, for each import in the database.
    pub imports: Vec<(String, String)>,
}

impl ImportLock {
    /// Waits until no other import runs. Not within a statement, which would occupy a connection of a pooler.
    pub async fn acquire(access: PostgresAccess) -> Result<Self, StoreError> {
        let lock = Self { connection: PostgresConnector::new(access)?.connect().await? };
        let deadline = Instant::now() + WAIT_MAX;
        while !within(LIMIT, lock.try_lock()).await? {
            if Instant::now() >= deadline {
                let reason = format!("another import has not ended within {} s: repeat this one", WAIT_MAX.as_secs());
                return Err(StoreError::Unavailable(reason));
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(lock)
    }

    async fn try_lock(&self) -> Result<bool, tokio_postgres::Error> {
        let client = &self.connection.client;
        client.batch_execute(BEGIN).await?;
        let is_locked: bool = client.query_typed_one(TRY_LOCK, &[]).await?.try_get(0)?;
        if !is_locked {
            client.batch_execute("ROLLBACK").await?;
        }
        Ok(is_locked)
    }
}

impl ImportSurvey {
    /// Fails if the tables of tidegate are missing and cannot be created.
    pub async fn of(access: PostgresAccess) -> Result<Self, StoreError> {
        let connector = PostgresConnector::new(access)?;
        let connection = connector.connect().await?;
        Ok(within(LIMIT, Self::read(&connection.client, &connector.options)).await?)
    }

    async fn read(client: &Client, options: &PostgresOptions) -> Result<Self, PostgresError> {
        let (mut target, mut status) = locate(client, options).await?;
        let layout = SchemaLayout::read(client, options).await?;
        let needs_import = status.kong_schema.is_some();
        if let Some(kong) = &status.kong_schema {
            target = layout.new_schema_beside(kong);
            status = check(client, &target).await?;
        }

        let mut entities = 0_i64;
        if status.is_bootstrapped() {
            let query = format!("SELECT count(*) FROM {}.entities WHERE kind = ANY ($1)", quoted(&target));
            entities = client.query_typed_one(&query, &[(&merged_names(), Type::TEXT_ARRAY)]).await?.try_get(0)?;
        } else {
            check_bootstrap(client, &target).await?;
        }

        let earlier = layout.imports.iter().find(|(_, schema)| *schema == target);
        let source = earlier.map(|(kong, _)| kong.as_str()).or(layout.own_kong()).map(str::to_owned);
        let SchemaLayout { kongs, imports, .. } = layout;
        Ok(Self { target, status, needs_import, entities: entities.unsigned_abs(), source, kongs, imports })
    }

    pub fn is_imported(&self) -> bool {
        self.imports.iter().any(|(_, schema)| *schema == self.target)
    }
}

/// Whether a node with these settings would find entities: in tidegate's tables, or in those of a Kong.
pub async fn has_configuration(access: PostgresAccess) -> Result<bool, StoreError> {
    let connector = PostgresConnector::new(access)?;
    let connection = connector.connect().await?;
    Ok(within(LIMIT, read_has_configuration(&connection.client, &connector.options)).await?)
}

async fn read_has_configuration(client: &Client, options: &PostgresOptions) -> Result<bool, PostgresError> {
    let (schema, status) = locate(client, options).await?;
    let mut conditions = vec!["false".to_owned()];
    if status.is_bootstrapped() {
        conditions.push(format!("EXISTS (SELECT FROM {}.entities WHERE kind = ANY ($1))", quoted(&schema)));
    }
    let kongs = SchemaLayout::read(client, options).await?.kongs;
    let tables = "SELECT format('%I.%I', schemaname, tablename) FROM pg_tables \
        WHERE schemaname::text = ANY ($1) AND tablename::text = ANY ($2)";
    for row in client.query_typed(tables, &[(&kongs, Type::TEXT_ARRAY), (&watched_tables(), Type::TEXT_ARRAY)]).await? {
        conditions.push(format!("EXISTS (SELECT FROM {})", row.try_get::<_, &str>(0)?));
    }
    let query = format!("SELECT {}", conditions.join(" OR "));
    Ok(client.query_typed_one(&query, &[(&merged_names(), Type::TEXT_ARRAY)]).await?.try_get(0)?)
}
