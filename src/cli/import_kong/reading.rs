//! Reads Kong's tables into entities, and reports the rows that are left out.

use std::sync::Arc;

use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::declarative::kong_import::{KongImport, RefusedRow, SkippedRows};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kong_merge::sparse::equal_in;
use tidegate_store::StoreError;
use tidegate_store::ledger::Ledger;
use tidegate_store::postgres::{KongTables, PostgresAccess, TrafficFingerprint};

use crate::cli::import_kong::memory_guard::MemoryGuard;
use crate::cli::import_kong::older_plugins;
use crate::cli::progress::StepProgress;
use crate::cli::terminal::without_controls;

/// Number of rows of one table after which the progress on a terminal is updated.
const STEP_ROWS: usize = 100;

/// Number of rows of one table after which a line of a log shows the progress.
const PROGRESS_ROWS: usize = 10_000;

const OTHER_ROUTER: &str = "Warning: Kong before 3.0 has only the router flavor traditional, and with another one, a request \
                            that matches several routes can get another route and other plugins: set router_flavor = \
                            traditional on all nodes, or compare the routes with `tidegate explain --log`\n";

/// The configuration of Kong at one moment.
pub(super) struct KongContents {
    pub entities: Arc<Catalog>,
    pub refused: Vec<RefusedRow>,
    /// From `KongTables::digest`.
    pub digest: String,
    pub fingerprint: TrafficFingerprint,
}

pub(super) async fn open(source: &PostgresAccess) -> Result<KongTables, StoreError> {
    let schema = source.options.schema.as_deref().unwrap_or_default();
    let missing = || StoreError::Schema(format!("the schema '{schema}' has no tables of Kong"));
    KongTables::open(source.clone()).await?.ok_or_else(missing)
}

/// Reads all tables. An entity that is equal in `ours` shares its row.
pub(super) async fn contents(
    source: &PostgresAccess,
    plugins: &Plugins,
    ours: &Ledger,
    guard: &MemoryGuard,
    progress: &StepProgress,
) -> Result<KongContents, StoreError> {
    let tables = open(source).await?;
    progress.print(&format!("Reading the tables of Kong {}...\n", tables.release));
    guard.expect_entities(tables.count().await?);
    let empty = Catalog::default();
    let mut import = KongImport::new(&empty, plugins, unix_s(), tables.release.major < 3);
    read(&tables, &mut import, ours, guard, progress).await?;
    if tables.release.major < 3 && RouteOrder::of(plugins) != RouteOrder::Traditional {
        progress.print_problem(OTHER_ROUTER);
    }
    let digest = tables.digest().await?;
    let fingerprint = tables.fingerprint(unix_ms() / 1_000).await?;
    drop(tables);

    report(&import, progress);
    let refused = std::mem::take(&mut import.refused);
    Ok(KongContents { entities: Arc::new(import.into_catalog()), refused, digest, fingerprint })
}

/// Reads only the plugins and the entities that they may refer to, which is enough to continue the counts.
pub(super) async fn plugins(tables: &KongTables, plugins: &Plugins) -> Result<Catalog, StoreError> {
    let empty = Catalog::default();
    let mut import = KongImport::new(&empty, plugins, unix_s(), tables.release.major < 3);
    tables.read(&["workspaces"], false, |row| import.add_workspace(&row)).await?;
    for &kind in Kind::all().iter().take_while(|kind| **kind != Kind::PLUGINS) {
        if kind == Kind::CONSUMERS {
            tables.read_referenced("consumers", "plugins", "consumer_id", |row| import.add(kind, row)).await?;
        } else {
            tables.read(&table_names(kind), false, |row| import.add(kind, row)).await?;
        }
    }

    let receive = |mut row| {
        older_plugins::convert(&mut row, tables.release);
        import.add(Kind::PLUGINS, row);
    };
    tables.read(&table_names(Kind::PLUGINS), false, receive).await?;
    Ok(import.into_catalog())
}

/// Prints rows with their reasons, even with `--quiet`.
pub(super) fn print_rows(title: &str, rows: &[RefusedRow], progress: &StepProgress) {
    if !rows.is_empty() {
        progress.print_problem(&format!("{title}: {}\n", rows.len()));
    }
    for row in rows {
        progress.print_problem(&format!("  {}\n", without_controls(&row.to_string())));
    }
}

/// Reads and checks all rows. A table comes after the tables that it refers to.
async fn read(
    tables: &KongTables,
    import: &mut KongImport<'_>,
    ours: &Ledger,
    guard: &MemoryGuard,
    progress: &StepProgress,
) -> Result<(), StoreError> {
    tables.read(&["workspaces"], false, |row| import.add_workspace(&row)).await?;
    // In Kong, a table `blocks` can only be that of a custom plugin.
    for kind in Kind::all().iter().filter(|kind| **kind != Kind::BLOCKS) {
        let mut rows = 0;
        let before = import.accepted;
        progress.step(format!("reading {kind}"));
        let newest_first = import.needs_newest_first(*kind);
        let receive = |mut row| {
            if *kind == Kind::PLUGINS {
                older_plugins::convert(&mut row, tables.release);
            }
            import.add_shared(*kind, row, |entity| ours.read(|catalog| equal_in(catalog, entity)));
            rows += 1;
            if rows % STEP_ROWS == 0 {
                progress.step(format!("reading {kind}: {rows} rows"));
                guard.expect_average(import.average_bytes());
            }
            if rows % PROGRESS_ROWS == 0 {
                progress.print_for_log(&format!("  {kind}: {rows} rows so far\n"));
            }
        };
        tables.read(&table_names(*kind), newest_first, receive).await?;
        if rows > 0 {
            progress.print(&format!("  {kind}: {} of {rows}\n", import.accepted - before));
        }
    }
    Ok(())
}

fn table_names(kind: Kind) -> Vec<&'static str> {
    if kind.kong_tables.is_empty() { vec![kind.declaration().name] } else { kind.kong_tables.to_vec() }
}

fn report(import: &KongImport<'_>, progress: &StepProgress) {
    let SkippedRows { expired, superseded, .. } = import.skipped;
    let skipped = [(expired, "have expired"), (superseded, "are older states of a target")];
    for (count, reason) in skipped.into_iter().filter(|(count, _)| *count > 0) {
        progress.print(&format!("Left out: {count} rows, which {reason}\n"));
    }
    for warning in import.warnings() {
        progress.print_problem(&format!("Warning: {}\n", without_controls(&warning)));
    }
    print_rows("Rows that cannot be imported", &import.refused, progress);
}
