//! The migrations of this program, and their comparison with those of a database.

use aws_lc_rs::digest;
use tidegate_base::hex::hex;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::postgres::options::quoted;

/// SQL condition: the schema `$1`, quoted, has Kong's own tables. Only Kong's table `schema_meta` has this column.
pub const HAS_KONG_TABLES: &str = "EXISTS (SELECT FROM pg_attribute \
     WHERE attrelid = to_regclass($1 || '.schema_meta') AND attname = 'subsystem')";

/// All migrations, in order. A released file must never be changed.
pub static MIGRATIONS: &[Migration] = &[
    Migration { number: 1, name: "entities", sql: include_str!("../../migrations/0001_entities.sql") },
    Migration { number: 2, name: "edits_by_hand", sql: include_str!("../../migrations/0002_edits_by_hand.sql") },
    Migration { number: 3, name: "views", sql: include_str!("../../migrations/0003_views.sql") },
    Migration { number: 4, name: "marks", sql: include_str!("../../migrations/0004_marks.sql") },
    Migration {
        number: 5,
        name: "views_of_all_kinds",
        sql: include_str!("../../migrations/0005_views_of_all_kinds.sql"),
    },
    Migration { number: 6, name: "writes", sql: include_str!("../../migrations/0006_writes.sql") },
    Migration { number: 7, name: "counts", sql: include_str!("../../migrations/0007_counts.sql") },
    Migration { number: 8, name: "mtls_view", sql: include_str!("../../migrations/0008_mtls_view.sql") },
    Migration { number: 9, name: "usage", sql: include_str!("../../migrations/0009_usage.sql") },
    Migration { number: 10, name: "key_uses", sql: include_str!("../../migrations/0010_key_uses.sql") },
    Migration { number: 11, name: "members", sql: include_str!("../../migrations/0011_members.sql") },
    Migration { number: 12, name: "strict_deposits", sql: include_str!("../../migrations/0012_strict_deposits.sql") },
    Migration { number: 13, name: "statements", sql: include_str!("../../migrations/0013_statements.sql") },
    Migration { number: 14, name: "kong_imports", sql: include_str!("../../migrations/0014_kong_imports.sql") },
    Migration { number: 15, name: "blocks_view", sql: include_str!("../../migrations/0015_blocks_view.sql") },
    Migration { number: 16, name: "sequences", sql: include_str!("../../migrations/0016_sequences.sql") },
];

/// Tables of applied migrations. A program refuses a database with a migration in `REQUIRED` that it does not know, and
/// ignores one in `ADDITIONS`. So a node of the previous release can still start during a deployment, or after it.
pub const REQUIRED: &str = "tidegate_migrations";
pub const ADDITIONS: &str = "tidegate_additions";

/// Number of the first migration that is recorded in `ADDITIONS`.
const FIRST_ADDITION: i32 = 6;

/// One file of `migrations/`.
pub struct Migration {
    pub number: i32,
    pub name: &'static str,
    pub sql: &'static str,
}

/// The migrations of a database compared with this program's. They are named like their files, such as `0001_entities`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MigrationStatus {
    /// Migrations that were applied to the database.
    pub applied: Vec<String>,
    /// Migrations that were not applied yet.
    pub pending: Vec<String>,
    /// Migrations that only the database has, from a newer program version.
    pub newer: Vec<String>,
    /// Migrations whose file differs from the one that was applied.
    pub altered: Vec<String>,
    /// Name of the schema if it has Kong's own tables and none of tidegate's.
    pub kong_schema: Option<String>,
}

impl MigrationStatus {
    /// Whether `migrations bootstrap` was run.
    pub fn is_bootstrapped(&self) -> bool {
        !self.applied.is_empty()
    }

    /// Returns why this program cannot use the database, and the command that resolves the problem.
    pub fn problem(&self) -> Option<String> {
        self.blocking_problem().or_else(|| {
            if !self.is_bootstrapped() {
                return Some("the database has no tidegate schema yet: run `tidegate migrations bootstrap`".into());
            }
            let pending = self.pending.join(", ");
            (!pending.is_empty())
                .then(|| format!("the database lacks migrations ({pending}): run `tidegate migrations up`"))
        })
    }

    /// Returns a problem that applying migrations cannot resolve.
    pub fn blocking_problem(&self) -> Option<String> {
        if let Some(schema) = &self.kong_schema {
            return Some(format!(
                "the schema '{schema}' has the tables of Kong: run `tidegate migrations import-kong` to copy Kong's \
                 configuration, or `tidegate migrations deploy` in each deployment; neither changes Kong's tables"
            ));
        }
        if !self.newer.is_empty() {
            let newer = self.newer.join(", ");
            return Some(format!("the database has migrations of a newer tidegate ({newer}): upgrade tidegate"));
        }
        let altered = self.altered.join(", ");
        (!altered.is_empty()).then(|| {
            format!(
                "the database was migrated by another build of tidegate (its {altered} differs from this binary's): \
                 start that build, or see `tidegate migrations status`"
            )
        })
    }
}

/// Compares the migrations that `schema` records with this program's.
pub async fn check(client: &Client, schema: &str) -> Result<MigrationStatus, tokio_postgres::Error> {
    let name = quoted(schema);
    let query = format!(
        "SELECT to_regclass($1 || '.{REQUIRED}') IS NOT NULL, {HAS_KONG_TABLES}, \
         to_regclass($1 || '.{ADDITIONS}') IS NOT NULL"
    );
    let found = client.query_typed_one(&query, &[(&name, Type::TEXT)]).await?;
    let has_required: bool = found.try_get(0)?;
    let has_kong_tables: bool = found.try_get(1)?;
    let has_additions: bool = found.try_get(2)?;
    if !has_required {
        return Ok(MigrationStatus { kong_schema: has_kong_tables.then(|| schema.to_owned()), ..compare(&[]) });
    }
    let mut query = format!("SELECT number, name, checksum FROM {name}.{REQUIRED}");
    if has_additions {
        let last = MIGRATIONS.last().map_or(0, |migration| migration.number);
        query += &format!(" UNION ALL SELECT number, name, checksum FROM {name}.{ADDITIONS} WHERE number <= {last}");
    }
    let mut rows = Vec::new();
    for row in client.query_typed(&format!("{query} ORDER BY number"), &[]).await? {
        rows.push((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?));
    }
    Ok(compare(&rows))
}

/// Compares recorded migrations (number, name, checksum) with this program's files.
pub fn compare(rows: &[(i32, String, String)]) -> MigrationStatus {
    let own = |number: i32| MIGRATIONS.iter().find(|migration| migration.number == number);
    let mut status = MigrationStatus::default();
    for (number, name, checksum) in rows {
        let title = title(*number, name);
        match own(*number) {
            None => status.newer.push(title.clone()),
            Some(migration) if migration.checksum() != *checksum => status.altered.push(title.clone()),
            Some(_) => {}
        }
        status.applied.push(title);
    }
    let pending = MIGRATIONS.iter().filter(|migration| rows.iter().all(|(number, ..)| *number != migration.number));
    status.pending = pending.map(Migration::title).collect();
    status
}

impl Migration {
    /// Returns the name of the file without its extension, such as `0001_entities`.
    pub fn title(&self) -> String {
        title(self.number, self.name)
    }

    /// Returns the table that records this migration.
    pub fn table(&self) -> &'static str {
        if self.number < FIRST_ADDITION { REQUIRED } else { ADDITIONS }
    }

    /// Returns the SHA-256 of the file in hexadecimal.
    pub fn checksum(&self) -> String {
        let sum = digest::digest(&digest::SHA256, self.sql.as_bytes());
        hex(sum.as_ref())
    }
}

/// Returns the names that follow `statement` at the beginning of a line.
pub(super) fn created(migrations: &[&Migration], statement: &str) -> Vec<&'static str> {
    let lines = migrations.iter().flat_map(|migration| migration.sql.lines());
    lines.filter_map(|line| line.strip_prefix(statement)?.split([' ', '(']).next()).collect()
}

fn title(number: i32, name: &str) -> String {
    format!("{number:04}_{name}")
}
