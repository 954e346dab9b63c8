//! Finds out whether Kong's tables have changed since the import, without a trigger on them.
//!
//! The server hashes the rows, but only when its statistics show writes to these tables.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_entity::Kind;
use tidegate_entity::kong_merge::{merged_kinds, watched_kinds};
use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

use crate::KongDrift;
use crate::postgres::counts::execute;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::layout::{IS_OF_KONG, IS_READABLE};
use crate::postgres::options::quoted;
use crate::postgres::pool::{LeasedConnection, SingleConnectionPool};

/// Time limit for a statement that reads whole tables.
pub(super) const SCAN_LIMIT: Duration = Duration::from_secs(120);
/// The hash of one row. Sums of it are stored, so it must not change.
pub(super) const ROW_HASH: &str = "hashtextextended(row_to_json(kong_row)::text, 0)";
/// Age at which a hash is computed again, because statistics can be lost or turned off.
const DIGEST_AGE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub struct DriftQuery {
    last: Mutex<Option<Comparison>>,
}

#[derive(Clone)]
struct Comparison {
    /// The statistics of Kong's tables, and the number of the import.
    stamp: String,
    digest: String,
    at: Instant,
}

impl DriftQuery {
    pub async fn run(&self, pool: &SingleConnectionPool) -> Result<KongDrift, PostgresError> {
        let query = format!(
            "SELECT nspname::text AS kong_schema, number IS NOT NULL AS is_imported, digest, names, \
                 concat(number, '/', writes) AS stamp, NOT EXISTS (SELECT FROM kong_import) \
                     AND NOT EXISTS (SELECT FROM entities WHERE kind = ANY ($2)) AS is_empty \
             FROM pg_class own JOIN pg_namespace ON pg_namespace.oid = own.relnamespace \
             LEFT JOIN kong_import ON kong_schema = nspname::text, \
             LATERAL (SELECT coalesce(array_agg(relname::text), '{{}}') AS names, \
                     sum(relfilenode::bigint + pg_stat_get_tuples_inserted(oid) + pg_stat_get_tuples_updated(oid) \
                         + pg_stat_get_tuples_deleted(oid)) AS writes \
                 FROM pg_class WHERE relnamespace = own.relnamespace AND relkind IN ('r', 'p') \
                     AND relname = ANY ($1::name[])) AS watched \
             WHERE {IS_OF_KONG} AND {IS_READABLE} ORDER BY is_imported DESC, 1 LIMIT 1"
        );
        let tables = watched_tables();
        let kinds = merged_names();
        let parameters: [(&(dyn ToSql + Sync), Type); 2] = [(&tables, Type::TEXT_ARRAY), (&kinds, Type::TEXT_ARRAY)];
        let rows = pool.run(|leased| execute(leased, &query, &parameters, Duration::ZERO)).await?;

        let Some(row) = rows.first() else { return Ok(KongDrift::NoKong) };
        let schema: String = row.try_get("kong_schema")?;
        if !row.try_get::<_, bool>("is_imported")? {
            return Ok(if row.try_get("is_empty")? { KongDrift::NotImported(schema) } else { KongDrift::Settled });
        }
        let Some(imported) = row.try_get::<_, Option<&str>>("digest")? else { return Ok(KongDrift::Changed(schema)) };

        let stamp: String = row.try_get("stamp")?;
        let last = self.last.locked().clone().filter(|last| last.stamp == stamp && last.at.elapsed() < DIGEST_AGE_MAX);
        let comparison = match last {
            Some(last) => last,
            None => {
                let names: Vec<&str> = row.try_get("names")?;
                let digest = pool.run(|leased| current_digest(leased, &schema, &names)).await?;
                Comparison { stamp, digest, at: Instant::now() }
            }
        };
        let is_same = comparison.digest == imported;
        *self.last.locked() = Some(comparison);
        Ok(if is_same { KongDrift::Settled } else { KongDrift::Changed(schema) })
    }
}

/// Returns the names of the kinds of which an empty store has no entity.
pub(super) fn merged_names() -> Vec<&'static str> {
    merged_kinds().map(|kind| kind.declaration().name).collect()
}

pub(super) fn watched_tables() -> Vec<&'static str> {
    tables_of(watched_kinds())
}

/// Returns all names that the tables of these kinds can have.
pub(super) fn tables_of(kinds: impl Iterator<Item = Kind>) -> Vec<&'static str> {
    let declarations = kinds.map(|kind| kind.declaration());
    declarations.flat_map(|kind| kind.kong_tables.iter().copied().chain([kind.name])).collect()
}

/// Returns a hash of all rows of these tables. `schema` is quoted, and the time zone of the transaction is UTC.
pub(super) async fn digest(client: &Client, schema: &str, names: &[&str]) -> Result<String, PostgresError> {
    sum(client, schema, names, ROW_HASH, "").await
}

/// Returns the sum of the expression `term` over the rows of these tables that `clause` selects.
pub(super) async fn sum(
    client: &Client,
    schema: &str,
    names: &[&str],
    term: &str,
    clause: &str,
) -> Result<String, PostgresError> {
    let mut sum = "0".to_owned();
    for name in names {
        sum += &format!(" + (SELECT coalesce(sum({term}), 0) FROM {schema}.{} AS kong_row {clause})", quoted(name));
    }
    let query = format!("SELECT ({sum})::text");
    Ok(within(SCAN_LIMIT, client.query_typed_one(&query, &[])).await?.try_get(0)?)
}

async fn current_digest(leased: LeasedConnection, schema: &str, names: &[&str]) -> Result<String, PostgresError> {
    let client = &leased.connection.client;
    let prelude = leased.connector.reading_prelude("READ ONLY; SET LOCAL timezone TO 'UTC'");
    within(leased.timeout(), client.batch_execute(&prelude)).await?;
    let digest = digest(client, &quoted(schema), names).await?;
    leased.end_reading().await?;
    Ok(digest)
}
