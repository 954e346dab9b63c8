//! `tidegate migrations import-kong`: copies the configuration of a Kong from its own tables in PostgreSQL into
//! tidegate's schema. Kong's tables are only read, so Kong can continue to run.
//!
//! By default, nothing is imported if one row cannot be imported. If that row were a plugin that restricts access, its
//! service would be open to everybody.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::declarative::kong_import::{KongImport, SkippedRows};
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_entity::{Change, Entity, Kind, history};
use tidegate_plugins::installed;
use tidegate_proto::Revision;
use tidegate_store::postgres::{self, KongTables, PostgresAccess, PostgresStore};
use tidegate_store::{Store, StoreError, StoreUpdates};
use tokio::time::timeout;

use crate::cli::arguments::MigrationOptions;
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::progress::StepProgress;

/// Schema that the configuration is copied to if `pg_schema` is Kong's own.
const NEW_SCHEMA: &str = "tidegate";

/// Number of rows of one table after which the progress on a terminal is updated.
const STEP_ROWS: usize = 100;

/// Number of rows of one table after which a line of a log shows the progress.
const PROGRESS_ROWS: usize = 10_000;

/// Interval of the lines that show the progress of the writing transaction.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn run(
    flags: &MigrationOptions,
    access: &PostgresAccess,
    unsupported: UnsupportedPlugins,
) -> Result<(), CommandFailure> {
    let progress = &StepProgress::new(flags.quiet);
    progress.step("connecting to the database".to_owned());
    database::block_on(async {
        let (tables, target) = open(access).await?;
        let release = tables.release;
        progress.print(&format!("Reading the tables of Kong {release}...\n"));
        let plugins = installed::declarations().with_policy(unsupported);
        let catalog = Catalog::empty(Revision::default());
        let mut import = KongImport::new(&catalog, &plugins, unix_s(), release.major < 3);
        read(&tables, &mut import, progress).await.map_err(text)?;
        drop(tables);
        report(&import, progress);
        if !import.refused.is_empty() && !flags.partial {
            return Err("nothing was imported: change these rows in Kong, or leave them out with --partial".to_owned());
        }
        let entities = import.into_entities();
        let schema = target.options.schema.clone();
        write(target, entities, flags, progress).await?;
        if schema != access.options.schema && !flags.dry_run {
            let schema = schema.unwrap_or_default();
            progress.print(&format!("Set pg_schema = {schema} before you start tidegate\n"));
        }
        Ok(())
    })
}

/// Finds Kong's tables, in `pg_schema` or else in Kong's default schema. Also returns the connection options with the
/// schema that the configuration is copied to.
async fn open(access: &PostgresAccess) -> Result<(KongTables, PostgresAccess), String> {
    let options = &access.options;
    if let Some(tables) = KongTables::open(access.clone()).await.map_err(text)? {
        let is_shared = postgres::status(access.clone()).await.map_err(text)?.is_bootstrapped();
        let schema = if is_shared { options.schema.clone() } else { Some(NEW_SCHEMA.to_owned()) };
        return Ok((tables, access.with_schema(schema)));
    }
    let in_public = KongTables::open(access.with_schema(None)).await.map_err(text)?;
    in_public.map(|tables| (tables, access.clone())).ok_or_else(|| {
        let database = &options.database;
        let schema = options.schema.as_deref().unwrap_or("public");
        format!(
            "the database '{database}' has no tables of Kong in the schema '{schema}' or 'public': \
             set pg_host, pg_database and pg_schema as in Kong"
        )
    })
}

/// Reads and checks all rows. A table comes after the tables that it refers to.
async fn read(tables: &KongTables, import: &mut KongImport<'_>, progress: &StepProgress) -> Result<(), StoreError> {
    tables.read(&["workspaces"], false, |row| import.add_workspace(&row)).await?;
    for kind in Kind::all() {
        let own_name = [kind.declaration().name];
        let names: &[&str] = if kind.kong_tables.is_empty() { &own_name } else { kind.kong_tables };
        let mut rows = 0;
        let before = import.accepted;
        progress.step(format!("reading {kind}"));
        let newest_first = import.needs_newest_first(*kind);
        let receive = |row| {
            import.add(*kind, row);
            rows += 1;
            if rows % STEP_ROWS == 0 {
                progress.step(format!("reading {kind}: {rows} rows"));
            }
            if rows % PROGRESS_ROWS == 0 {
                progress.print_for_log(&format!("  {kind}: {rows} rows so far\n"));
            }
        };
        tables.read(names, newest_first, receive).await?;
        if rows > 0 {
            progress.print(&format!("  {kind}: {} of {rows}\n", import.accepted - before));
        }
    }
    Ok(())
}

/// Prints which rows can be imported. Refused rows are printed even with `--quiet`.
fn report(import: &KongImport<'_>, progress: &StepProgress) {
    let SkippedRows { expired, of_other_workspaces, superseded } = import.skipped;
    let skipped = [
        (expired, "have expired"),
        (of_other_workspaces, "belong to another workspace than 'default'"),
        (superseded, "are older states of a target"),
    ];
    for (count, reason) in skipped.into_iter().filter(|(count, _)| *count > 0) {
        progress.print(&format!("Left out: {count} rows, which {reason}\n"));
    }
    if !import.refused.is_empty() {
        progress.print_problem(&format!("Rows that cannot be imported: {}\n", import.refused.len()));
        for row in &import.refused {
            progress.print_problem(&format!("  {row}\n"));
        }
    }
}

/// Replaces the contents of tidegate's schema in one transaction. Creates or updates the schema first.
async fn write(
    target: PostgresAccess,
    entities: Vec<Arc<Entity>>,
    flags: &MigrationOptions,
    progress: &StepProgress,
) -> Result<(), String> {
    let schema = target.options.schema.clone().unwrap_or_else(|| "public".to_owned());
    let is_configuration = |entity: &&Arc<Entity>| entity.kind().is_configuration();
    let check_existing = |stored: &[Arc<Entity>]| match stored.iter().filter(is_configuration).count() {
        existing @ 1.. if !flags.replace => {
            Err(format!("the schema '{schema}' already has {existing} entities: replace all of them with --replace"))
        }
        _ => Ok(()),
    };
    let status = postgres::status(target.clone()).await.map_err(text)?;
    if let Some(problem) = status.blocking_problem() {
        return Err(problem);
    }
    let count = entities.len();
    progress.step(format!("writing {count} entities"));
    if flags.dry_run {
        // A dry run does not update the schema, so it can only read one that is up to date.
        if status.problem().is_none() {
            let contents = PostgresStore::new(target).map_err(text)?.load().await.map_err(text)?;
            check_existing(&contents.entities)?;
        }
        progress.print(&format!("Dry run: would import {count} entities into the schema '{schema}'\n"));
        return Ok(());
    }
    postgres::bootstrap(target.clone()).await.map_err(text)?;
    let store = PostgresStore::new(target).map_err(text)?;
    let mut transaction = store.begin(Revision::default()).await.map_err(text)?;
    // A caller that knows no revision always gets the complete contents.
    let StoreUpdates::Full(contents) = transaction.updates() else {
        return Err(format!("the schema '{schema}' has no revision: run `tidegate migrations status`"));
    };
    check_existing(&contents.entities)?;
    progress.print(&format!("Importing {count} entities into the schema '{schema}'...\n"));
    let catalog = Catalog::of(contents.entities.iter().cloned(), contents.revision);
    let entry = history::of_replacement(&catalog, &entities, &database::author("import-kong"), unix_s());
    let mut changes = difference(contents.entities, entities);
    changes.extend(entry);
    if !changes.is_empty() {
        with_progress(transaction.commit(changes), progress).await.map_err(text)?;
    }
    progress.print("import successful\n");
    Ok(())
}

/// Returns the changes that turn `existing` into `entities`. Entities that are no configuration are kept.
fn difference(existing: Vec<Arc<Entity>>, entities: Vec<Arc<Entity>>) -> Vec<Change> {
    let known = existing.into_iter().filter(|entity| entity.kind().is_configuration());
    let mut existing: HashMap<_, _> = known.map(|entity| ((entity.kind(), entity.id()), entity)).collect();
    let mut changed = Vec::new();
    for entity in entities {
        let kind = entity.kind();
        let id = entity.id();
        if existing.remove(&(kind, id)).as_ref() != Some(&entity) {
            changed.push(Change { kind, id, entity: Some(entity) });
        }
    }
    let deleted = existing.into_keys().map(|(kind, id)| Change { kind, id, entity: None });
    deleted.chain(changed).collect()
}

/// Waits for `work` and prints a line after each interval.
async fn with_progress<T>(work: impl Future<Output = T>, progress: &StepProgress) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        match timeout(PROGRESS_INTERVAL, work.as_mut()).await {
            Ok(result) => return result,
            Err(_) => progress.print_for_log("  still writing\n"),
        }
    }
}

fn text(error: StoreError) -> String {
    error.to_string()
}
