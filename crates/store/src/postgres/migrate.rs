//! Applies migrations: SQL files that run in order, each once. The database records their checksums.
//!
//! All pending migrations run in one transaction under an advisory lock, which ends with the transaction. So nodes that
//! start at the same time wait for each other, and a failed run changes nothing. A migration crate could replace this
//! module only if it takes such a lock.

use std::time::Duration;

use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use crate::StoreError;
use crate::postgres::connect::PostgresConnector;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::layout::locate;
use crate::postgres::options::{PostgresAccess, PostgresOptions, quoted};
use crate::postgres::schema::{ADDITIONS, MIGRATIONS, MigrationStatus, REQUIRED};

/// Time limit for waiting for another migration and for the migrations themselves.
pub(super) const LIMIT: Duration = Duration::from_secs(120);

/// Key of the advisory lock; arbitrary, but it must never change.
const LOCK: i64 = 0x7469_6465_6761_7465;

/// Columns of the tables of applied migrations.
const COLUMNS: &str = "number integer PRIMARY KEY, name text NOT NULL, checksum text NOT NULL, \
    applied_at timestamptz NOT NULL DEFAULT now()";

/// Creates the schema if it does not exist, and applies all pending migrations. Returns their names.
pub async fn bootstrap(access: impl Into<PostgresAccess>) -> Result<Vec<String>, StoreError> {
    Ok(migrate(access.into(), true).await?)
}

/// Applies all pending migrations to an existing schema. Returns their names.
pub async fn up(access: impl Into<PostgresAccess>) -> Result<Vec<String>, StoreError> {
    Ok(migrate(access.into(), false).await?)
}

/// Returns the state of the schema without changing it.
pub async fn status(access: impl Into<PostgresAccess>) -> Result<MigrationStatus, StoreError> {
    let connector = PostgresConnector::new(access)?;
    let connection = connector.connect().await?;
    Ok(within(connector.options.timeout, locate(&connection.client, &connector.options)).await?.1)
}

/// Connects and applies the migrations. `create` allows creating the schema.
async fn migrate(access: PostgresAccess, create: bool) -> Result<Vec<String>, PostgresError> {
    let connector = PostgresConnector::new(access)?;
    let connection = connector.connect().await?;
    within(LIMIT, run(&connection.client, &connector.options, create)).await
}

/// Begins a transaction that excludes other migrations, and returns tidegate's schema with its state. Fails if this
/// program must not change the schema.
pub(super) async fn begin(
    client: &Client,
    options: &PostgresOptions,
) -> Result<(String, MigrationStatus), PostgresError> {
    // With a stricter level as the database's default, the snapshot would be older than the lock.
    client
        .batch_execute(&format!("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock({LOCK})"))
        .await?;
    let (schema, status) = locate(client, options).await?;
    client.batch_execute(&format!("SET LOCAL search_path TO {}", quoted(&schema))).await?;
    if let Some(problem) = status.blocking_problem() {
        return Err(PostgresError::schema(problem));
    }
    Ok((schema, status))
}

/// Applies the migrations in one transaction.
async fn run(client: &Client, options: &PostgresOptions, create: bool) -> Result<Vec<String>, PostgresError> {
    let (schema, status) = begin(client, options).await?;
    let name = quoted(&schema);
    if !create && !status.is_bootstrapped() {
        return Err(PostgresError::schema(status.problem().unwrap_or_default()));
    }
    if !status.is_bootstrapped() {
        check_bootstrap(client, &schema).await?;
    }
    // Not `IF NOT EXISTS`, which needs the right to create the object even if it exists.
    for (lookup, object, statement) in [
        ("to_regnamespace", name.clone(), format!("CREATE SCHEMA {name}")),
        ("to_regclass", format!("{name}.{REQUIRED}"), format!("CREATE TABLE {REQUIRED} ({COLUMNS})")),
        ("to_regclass", format!("{name}.{ADDITIONS}"), format!("CREATE TABLE {ADDITIONS} ({COLUMNS})")),
    ] {
        let is_missing = format!("SELECT {lookup}($1) IS NULL");
        if client.query_typed_one(&is_missing, &[(&object, Type::TEXT)]).await?.try_get(0)? {
            client.batch_execute(&statement).await?;
        }
    }
    for migration in MIGRATIONS.iter().filter(|migration| status.pending.contains(&migration.title())) {
        client.batch_execute(migration.sql).await?;
        let checksum = migration.checksum();
        let row: [(&(dyn ToSql + Sync), Type); 3] =
            [(&migration.number, Type::INT4), (&migration.name, Type::TEXT), (&checksum, Type::TEXT)];
        let insert = format!("INSERT INTO {} (number, name, checksum) VALUES ($1, $2, $3)", migration.table());
        client.execute_typed(&insert, &row).await?;
    }
    client.batch_execute("COMMIT").await?;
    Ok(status.pending)
}

/// Fails if tidegate's tables cannot be created in this schema.
pub(super) async fn check_bootstrap(client: &Client, schema: &str) -> Result<(), PostgresError> {
    check_encoding(client).await?;

    let query = "SELECT CASE WHEN oid IS NULL AND NOT has_database_privilege(current_database(), 'CREATE') \
             THEN format('`CREATE SCHEMA %I AUTHORIZATION %I` or `GRANT CREATE ON DATABASE %I TO %2$I`', \
                 $1, current_user, current_database()) \
         WHEN NOT (has_schema_privilege(oid, 'CREATE') AND has_schema_privilege(oid, 'USAGE')) \
             THEN format('`GRANT USAGE, CREATE ON SCHEMA %I TO %I`', $1, current_user) END \
         FROM (SELECT) AS one LEFT JOIN pg_namespace ON nspname = $1::name";
    let grant: Option<String> = client.query_typed_one(query, &[(&schema, Type::TEXT)]).await?.try_get(0)?;
    let Some(grant) = grant else { return Ok(()) };
    Err(PostgresError::schema(format!(
        "permission denied to create tidegate's tables in the schema '{schema}': let an administrator run {grant}"
    )))
}

/// Refuses a database that cannot store all characters. `SQL_ASCII` stores any bytes.
async fn check_encoding(client: &Client) -> Result<(), PostgresError> {
    let encoding: String =
        client.query_typed_one("SELECT current_setting('server_encoding')", &[]).await?.try_get(0)?;
    if matches!(encoding.as_str(), "UTF8" | "SQL_ASCII") {
        return Ok(());
    }
    Err(PostgresError::schema(format!(
        "the database has the encoding {encoding}, which cannot store all characters: create one with \
         `CREATE DATABASE NAME ENCODING 'UTF8' LOCALE 'C' TEMPLATE template0`"
    )))
}
