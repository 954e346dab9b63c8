//! Reads Kong's own tables, for `tidegate migrations import-kong`.
//!
//! Rows are read as JSON objects, so that one query serves all versions of Kong, which have different columns. All
//! tables are read in one read-only transaction, so that their rows belong to the same moment.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use futures_util::TryStreamExt;
use tidegate_base::version::VERSION;
use tidegate_entity::kong_merge::{merged_kinds, unwatched_kinds};
use tidegate_entity::{Doc, Kind};
use tokio_postgres::types::{ToSql, Type};

use crate::StoreError;
use crate::postgres::connect::{PostgresConnection, PostgresConnector};
use crate::postgres::error::{PostgresError, within};
use crate::postgres::kong::drift;
use crate::postgres::options::{PostgresAccess, quoted};
use crate::postgres::schema::HAS_KONG_TABLES;

/// Begins the transaction in which all tables are read.
const READING: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL timezone TO 'UTC'";

const COUNTER_TABLES: [&str; 2] = ["ratelimiting_metrics", "response_ratelimiting_metrics"];

/// The oldest and the newest supported release.
const SUPPORTED: [KongRelease; 2] = [KongRelease { major: 2, minor: 8 }, KongRelease { major: 3, minor: 9 }];

/// Kong's tables in one schema, as of one moment. The transaction ends when the value is dropped.
pub struct KongTables {
    connection: PostgresConnection,
    timeout: Duration,
    /// Name of the schema, quoted.
    schema: String,
    /// Names of all tables in the schema.
    names: BTreeSet<String>,
    pub release: KongRelease,
}

/// Hashes of the rows that Kong's traffic writes, and that `KongTables::digest` therefore leaves out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrafficFingerprint {
    /// Of tokens, sessions and ACME's storage. If there are any, also of this release, which may read them differently.
    pub issued: String,
    /// Of the counters that `KongTables::read_counters` returns.
    pub counters: String,
}

/// A release of Kong, such as 3.9.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KongRelease {
    pub major: u32,
    pub minor: u32,
}

/// The migrations of one subsystem of Kong: a row of its table `schema_meta`.
struct SubsystemMigrations {
    subsystem: String,
    executed: Vec<String>,
    /// Migrations whose second half is still to be executed.
    pending: Vec<String>,
}

impl KongTables {
    /// Opens the tables in the schema of `access`. Returns `None` if the schema has no tables of Kong, and an error if
    /// they belong to a release that is not supported.
    pub async fn open(access: impl Into<PostgresAccess>) -> Result<Option<Self>, StoreError> {
        let connector = PostgresConnector::new(access)?;
        let options = &connector.options;
        let schema = quoted(options.schema());
        let timeout = options.timeout;
        let name = options.schema().to_owned();
        let connection = connector.connect().await?;
        let client = &connection.client;
        within(timeout, client.batch_execute(READING)).await?;
        let quoted_name: [(&(dyn ToSql + Sync), Type); 1] = [(&schema, Type::TEXT)];
        let query = format!("SELECT {HAS_KONG_TABLES}");
        let row = within(timeout, client.query_typed_one(&query, &quoted_name)).await?;
        if !row.try_get::<_, bool>(0).map_err(PostgresError::from)? {
            return Ok(None);
        }
        let query = "SELECT relname::text FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace \
                     WHERE nspname = $1 AND relkind IN ('r', 'p')";
        let plain_name: [(&(dyn ToSql + Sync), Type); 1] = [(&name, Type::TEXT)];
        let mut names = BTreeSet::new();
        for row in within(timeout, client.query_typed(query, &plain_name)).await? {
            names.insert(row.try_get(0).map_err(PostgresError::from)?);
        }
        let query = format!(
            "SELECT subsystem, coalesce(executed, '{{}}'), coalesce(pending, '{{}}') FROM {schema}.schema_meta \
             WHERE key = 'schema_meta' ORDER BY subsystem"
        );
        let mut migrations = Vec::new();
        for row in within(timeout, client.query_typed(&query, &[])).await? {
            let names = |column: usize| row.try_get(column).map_err(PostgresError::from);
            let subsystem = row.try_get(0).map_err(PostgresError::from)?;
            migrations.push(SubsystemMigrations { subsystem, executed: names(1)?, pending: names(2)? });
        }
        let release = release_of(&migrations).map_err(StoreError::Schema)?;
        Ok(Some(Self { connection, timeout, schema, names, release }))
    }

    /// Calls `receive` with each row of the first of these tables that exists, if there is one.
    pub async fn read(&self, names: &[&str], newest_first: bool, receive: impl FnMut(Doc)) -> Result<(), StoreError> {
        let Some(name) = names.iter().find(|name| self.names.contains(**name)) else { return Ok(()) };
        let order = if newest_first { "ORDER BY created_at DESC" } else { "" };
        self.select(name, order, self.timeout, receive).await
    }

    /// Calls `receive` with each row of the table `name` whose id is in `column` of the table `referrer`.
    pub async fn read_referenced(
        &self,
        name: &str,
        referrer: &str,
        column: &str,
        receive: impl FnMut(Doc),
    ) -> Result<(), StoreError> {
        if !self.names.contains(name) || !self.names.contains(referrer) {
            return Ok(());
        }
        let clause = format!("WHERE id IN (SELECT {} FROM {}.{})", quoted(column), self.schema, quoted(referrer));
        self.select(name, &clause, self.timeout + drift::SCAN_LIMIT, receive).await
    }

    /// Calls `receive` with each counter of a rate limit in the hour, day, month or year of `now_s`.
    pub async fn read_counters(&self, now_s: u64, mut receive: impl FnMut(Doc)) -> Result<(), StoreError> {
        let running = running_at(now_s);
        for name in COUNTER_TABLES.into_iter().filter(|name| self.names.contains(*name)) {
            self.select(name, &running, self.timeout + drift::SCAN_LIMIT, &mut receive).await?;
        }
        Ok(())
    }

    /// Returns the hash by which nodes notice later changes of the tables.
    pub async fn digest(&self) -> Result<String, StoreError> {
        let names = Vec::from_iter(drift::watched_tables().into_iter().filter(|name| self.names.contains(*name)));
        Ok(drift::digest(&self.connection.client, &self.schema, &names).await?)
    }

    /// Returns the fingerprint at `now_s`. The server computes it, as it does `digest`.
    pub async fn fingerprint(&self, now_s: u64) -> Result<TrafficFingerprint, StoreError> {
        let client = &self.connection.client;
        let mut issued = drift::digest(client, &self.schema, &self.tables_of(unwatched_kinds())).await?;
        if issued != "0" {
            issued += &format!("/{VERSION}");
        }
        let names = Vec::from_iter(COUNTER_TABLES.into_iter().filter(|name| self.names.contains(*name)));
        let counters = drift::sum(client, &self.schema, &names, drift::ROW_HASH, &running_at(now_s)).await?;
        Ok(TrafficFingerprint { issued, counters })
    }

    /// Returns the number of rows that may become entities.
    pub async fn count(&self) -> Result<u64, StoreError> {
        let count = drift::sum(&self.connection.client, &self.schema, &self.tables_of(merged_kinds()), "1", "").await?;
        Ok(count.parse().unwrap_or_default())
    }

    /// Returns the existing tables of these kinds.
    fn tables_of(&self, kinds: impl Iterator<Item = Kind>) -> Vec<&'static str> {
        let names = BTreeSet::from_iter(drift::tables_of(kinds));
        names.into_iter().filter(|name| self.names.contains(*name)).collect()
    }

    async fn select(
        &self,
        name: &str,
        clause: &str,
        limit: Duration,
        mut receive: impl FnMut(Doc),
    ) -> Result<(), StoreError> {
        let query =
            format!("SELECT row_to_json(kong_row)::text FROM {}.{} AS kong_row {clause}", self.schema, quoted(name));
        let parameters: [(&(dyn ToSql + Sync), Type); 0] = [];
        let rows = within(limit, self.connection.client.query_typed_raw(&query, parameters)).await?;
        let mut rows = std::pin::pin!(rows);
        // The time limit applies to each row, not to the whole table.
        while let Some(row) = within(limit, rows.try_next()).await? {
            let text: &str = row.try_get(0).map_err(PostgresError::from)?;
            let row = serde_json::from_str(text);
            receive(
                row.map_err(|error| StoreError::Broken(format!("cannot read a row of Kong's table {name}: {error}")))?,
            );
        }
        Ok(())
    }
}

/// Returns the clause for the counters in the hour, day, month or year of `now_s`.
fn running_at(now_s: u64) -> String {
    format!("WHERE period_date = date_trunc(substring(period FROM '(hour|day|month|year)$'), to_timestamp({now_s}))")
}

/// Returns the release that the migrations belong to, or an error with the command to run if it is not supported.
fn release_of(migrations: &[SubsystemMigrations]) -> Result<KongRelease, String> {
    if let Some(unfinished) = migrations.iter().find(|migrations| !migrations.pending.is_empty()) {
        let subsystem = &unfinished.subsystem;
        let pending = unfinished.pending.join(", ");
        return Err(format!(
            "a migration of Kong is unfinished ({subsystem}: {pending}): run `kong migrations finish`"
        ));
    }
    let core = migrations.iter().filter(|migrations| migrations.subsystem == "core");
    let releases = core.flat_map(|core| &core.executed).filter_map(|name| KongRelease::after(name));
    let release = releases.max().unwrap_or(KongRelease { major: 0, minor: 0 });
    let [oldest, newest] = SUPPORTED;
    if release < oldest {
        return Err(format!("the tables belong to a Kong before {oldest}: upgrade Kong to {newest}"));
    }
    if release > newest {
        return Err(format!(
            "the tables belong to Kong {release}, and tidegate reads those of {oldest} to {newest}: \
             use `kong config db_export` and `tidegate config db_import`"
        ));
    }
    Ok(release)
}

impl KongRelease {
    /// Returns the release that a migration leads to: 3.9 for `024_380_to_390`. Its last number is major version, minor
    /// version and patch without separators; the first and the last have one digit.
    fn after(migration: &str) -> Option<Self> {
        let (_, version) = migration.split_once("_to_")?;
        let digits = &version[..version.find(|c: char| !c.is_ascii_digit()).unwrap_or(version.len())];
        let minor_end = digits.len().checked_sub(1).filter(|end| *end > 1)?;
        Some(Self { major: digits[..1].parse().ok()?, minor: digits[1..minor_end].parse().ok()? })
    }
}

impl fmt::Display for KongRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_migration_determines_the_release() {
        let check = |executed: &[&str], pending: &[&str], expected: Result<&str, &str>| {
            let texts = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            let core =
                SubsystemMigrations { subsystem: "core".into(), executed: texts(executed), pending: texts(pending) };
            let other =
                SubsystemMigrations { subsystem: "acme".into(), executed: texts(&["9_to_999"]), pending: Vec::new() };
            match (release_of(&[other, core]).map(|release| release.to_string()), expected) {
                (Ok(release), Ok(expected)) => assert_eq!(release, expected),
                (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
                (found, expected) => panic!("{found:?}, expected {expected:?}"),
            }
        };
        check(&["000_base", "002_15_to_1", "015_270_to_280"], &[], Ok("2.8"));
        check(&["024_380_to_390", "015_270_to_280", "queue_parameter"], &[], Ok("3.9"));
        check(&["020_330_to_340_wasm"], &[], Ok("3.4"));
        check(&["014_230_to_270"], &[], Err("before 2.8: upgrade Kong to 3.9"));
        check(&[], &[], Err("before 2.8"));
        check(&["025_390_to_3100"], &[], Err("Kong 3.10"));
        check(&["024_380_to_390"], &["024_380_to_390"], Err("(core: 024_380_to_390): run `kong migrations finish`"));
    }
}
