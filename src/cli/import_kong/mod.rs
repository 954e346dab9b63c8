//! `tidegate migrations import-kong`: copies the configuration of a Kong from its own tables in PostgreSQL into
//! tidegate's schema. Kong's tables are only read, so Kong can continue to run.
//!
//! By default, nothing is imported if one row cannot be imported. If that row were a plugin that restricts access, its
//! service would be open to everybody.

mod counts;
mod left_behind;
mod memory_guard;
mod merging;
mod older_plugins;
mod reading;
mod shortcut;

use std::time::Duration;

use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kong_merge::ConflictPolicy;
use tidegate_plugins::installed;
use tidegate_store::StoreError;
use tidegate_store::postgres::{self, ImportLock, ImportSurvey, PostgresAccess};
use tokio::time::timeout;

use crate::cli::arguments::MigrationOptions;
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::import_kong::memory_guard::MemoryGuard;
use crate::cli::import_kong::merging::{Merging, OwnStore};
use crate::cli::import_kong::reading::KongContents;
use crate::cli::import_kong::shortcut::Backlog;
use crate::cli::progress::StepProgress;
use crate::cli::terminal::{listed, printable};
use crate::settings::Settings;

/// Interval of the lines that show that a long step still runs.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// One run of the command.
struct Import<'a> {
    flags: &'a MigrationOptions,
    plugins: &'a Plugins,
    access: &'a PostgresAccess,
    progress: StepProgress,
    guard: MemoryGuard,
}

pub(crate) fn run(
    flags: &MigrationOptions,
    settings: &Settings,
    access: &PostgresAccess,
) -> Result<(), CommandFailure> {
    guarded(flags, settings, access, |import| {
        database::block_on(async {
            let (_lock, survey) = import.take_turn().await?;
            import.run(&survey, import.source(&survey)?).await
        })
    })
}

/// Imports if the database has a Kong, and tidegate has no configuration yet. Returns whether it has imported.
pub(crate) fn run_if_first(
    flags: &MigrationOptions,
    settings: &Settings,
    access: &PostgresAccess,
) -> Result<bool, CommandFailure> {
    if !is_due(flags, &database::block_on(async { ImportSurvey::of(access.clone()).await.map_err(text) })?) {
        return Ok(false);
    }
    guarded(flags, settings, access, import_first)
}

fn import_first(import: Import<'_>) -> Result<bool, CommandFailure> {
    database::block_on(async {
        let (_lock, survey) = import.take_turn().await?;
        if !is_due(import.flags, &survey) {
            return Ok(false);
        }
        let source = import.source(&survey)?;
        // After a mistake in `pg_schema`, a second copy would bring back all that was revoked in the first.
        if let Some((_, other)) = survey.imports.iter().find(|(kong, _)| kong == source) {
            return Err(format!(
                "Kong was already imported into the schema '{0}': set TIDEGATE_PG_SCHEMA={0}, or make a second copy in \
                 '{1}' with `tidegate migrations import-kong`",
                printable(other),
                printable(&survey.target)
            ));
        }
        import.run(&survey, source).await.map(|()| true)
    })
}

/// Merges what Kong has written since the last import, as long as its tables exist. The schema must be up to date.
pub(crate) fn run_again(
    flags: &MigrationOptions,
    settings: &Settings,
    access: &PostgresAccess,
) -> Result<(), CommandFailure> {
    let has_source = |survey: &ImportSurvey| {
        survey.is_imported() && survey.source.as_ref().is_some_and(|source| survey.kongs.contains(source))
    };
    if !has_source(&database::block_on(async { ImportSurvey::of(access.clone()).await.map_err(text) })?) {
        return Ok(());
    }
    guarded(flags, settings, access, import_again)
}

fn import_again(mut import: Import<'_>) -> Result<(), CommandFailure> {
    database::block_on(async {
        let (_lock, survey) = import.take_turn().await?;
        let source = &import.access.with_schema(Some(import.source(&survey)?.to_owned()));
        let own = import.own_store(&survey)?;
        match shortcut::take(source, &own.store, import.plugins).await.map_err(text)? {
            Backlog::Nothing => return Ok(()),
            Backlog::Issued => import.progress = StepProgress::new(true),
            Backlog::Configuration => {}
        }

        let kong = &import.read(&survey, source, &own).await?;
        let last_digest = own.store.import_records().last_digest().await.map_err(text)?;
        let is_unchanged = last_digest.as_ref() == Some(&kong.digest);
        if !is_unchanged && kong.entities.everything().next().is_none() {
            return Err(
                "Kong's tables are empty, so a merge would delete all that was imported: drop these tables, or \
                        confirm it with `tidegate migrations import-kong`"
                    .to_owned(),
            );
        }
        import.merge(&survey, source, kong, own, is_unchanged).await
    })
}

/// Runs `work` under a `MemoryGuard`.
fn guarded<T: Send + 'static>(
    flags: &MigrationOptions,
    settings: &Settings,
    access: &PostgresAccess,
    work: fn(Import<'_>) -> Result<T, CommandFailure>,
) -> Result<T, CommandFailure> {
    settings.load_plugins().map_err(|problems| problems.join("\n"))?;
    settings.node.history.install();

    let plugins = declarations(settings);
    let flags = flags.clone();
    let access = access.clone();
    MemoryGuard::watch(move |guard| {
        let progress = StepProgress::new(flags.quiet);
        work(Import { flags: &flags, plugins: &plugins, access: &access, progress, guard })
    })
}

impl Import<'_> {
    /// Waits for other imports, and returns what they have left.
    async fn take_turn(&self) -> Result<(ImportLock, ImportSurvey), String> {
        self.progress.step("waiting for the database, and for other imports".to_owned());
        let lock = self.with_progress("waiting", ImportLock::acquire(self.access.clone())).await.map_err(text)?;
        Ok((lock, ImportSurvey::of(self.access.clone()).await.map_err(text)?))
    }

    /// Returns the schema of Kong's tables.
    fn source<'s>(&'s self, survey: &'s ImportSurvey) -> Result<&'s str, String> {
        match (&survey.source, &self.flags.kong_schema, &survey.kongs[..]) {
            (Some(source), Some(given), _) if source != given => Err(format!(
                "these settings belong to the Kong in the schema '{}': set pg_schema as in the Kong of '{}'",
                printable(source),
                printable(given)
            )),
            (Some(source), _, _) | (None, Some(source), _) | (None, None, [source]) => Ok(source),
            (None, None, []) => Err(format!(
                "the database '{}' has no tables of Kong that the user '{}' may read, in any schema: set pg_host, \
                 pg_database and pg_user as in Kong",
                self.access.options.database, self.access.options.user
            )),
            (None, None, several) => {
                several.iter().map(String::as_str).find(|schema| *schema == "public").ok_or_else(|| {
                    format!("several schemas have tables of Kong ({}): choose one with --kong-schema", listed(several))
                })
            }
        }
    }

    async fn run(&self, survey: &ImportSurvey, source: &str) -> Result<(), String> {
        self.check_target(survey)?;
        let source = &self.access.with_schema(Some(source.to_owned()));
        let own = self.own_store(survey)?;
        let kong = &self.read(survey, source, &own).await?;
        self.merge(survey, source, kong, own, false).await
    }

    fn own_store(&self, survey: &ImportSurvey) -> Result<OwnStore, String> {
        OwnStore::new(self.access.with_schema(Some(survey.target.clone()))).map_err(text)
    }

    /// Reads tidegate's entities first, so that Kong's can share their rows.
    async fn read(
        &self,
        survey: &ImportSurvey,
        source: &PostgresAccess,
        own: &OwnStore,
    ) -> Result<KongContents, String> {
        if survey.entities > 0 && survey.status.problem().is_none() {
            self.guard.expect_entities(survey.entities);
            self.progress.step("reading the database".to_owned());
            own.ledger.catch_up().await.map_err(text)?;
        }
        reading::contents(source, self.plugins, &own.ledger, &self.guard, &self.progress).await.map_err(text)
    }

    /// `is_unchanged`: whether Kong's configuration is that of the last import, so that only tokens and counts are new.
    async fn merge(
        &self,
        survey: &ImportSurvey,
        source: &PostgresAccess,
        kong: &KongContents,
        own: OwnStore,
        is_unchanged: bool,
    ) -> Result<(), String> {
        let Self { flags, progress, guard, .. } = self;
        let plugins = self.plugins;
        if !kong.refused.is_empty() && !flags.partial && !is_unchanged {
            return Err("nothing was imported: change these rows in Kong, or leave them out with --partial".to_owned());
        }

        let access = self.access.with_schema(Some(survey.target.clone()));
        let count = kong.entities.everything().count();
        let subject = format!("{count} entities into the schema '{}'", printable(&survey.target));
        let has_tables = !flags.dry_run || survey.status.problem().is_none();
        if flags.dry_run {
            progress.print(&format!("Dry run: would import {subject}\n"));
        } else {
            progress.print(&format!("Importing {subject}...\n"));
            postgres::bootstrap(access).await.map_err(text)?;
        }
        if !has_tables && survey.entities > 0 {
            progress
                .print_problem("The differences can be listed only after `tidegate migrations up` in that schema\n");
            return Ok(());
        }

        progress.step("comparing the entities with the database".to_owned());
        let merging =
            Merging { source, kong, plugins, policy: self.policy(), skips_watched: is_unchanged, guard, progress };
        let target = merging.load(own, has_tables).await.map_err(text)?;
        let mut merged = match flags.dry_run {
            true => merging.rehearse(&target),
            false => self.with_progress("writing", merging.commit(&target)).await?,
        };
        if flags.dry_run || survey.entities > 0 {
            merging.print_changes(&target, &mut merged);
        }
        merging.print_report(&target, &merged);
        for note in left_behind::notes(&kong.entities) {
            progress.print(&format!("Note: {note}\n"));
        }

        if merging.has_open_conflicts(&merged) {
            return Err(format!(
                "all changes except the conflicts {} imported: make these entities equal in both gateways and import \
                 again, or drop Kong's side of them with `tidegate migrations import-kong --keep-ours`",
                if flags.dry_run { "would be" } else { "were" }
            ));
        }
        if !flags.dry_run {
            progress.print("import successful\nNodes with the same settings use it\n");
        }
        Ok(())
    }

    /// Refuses a store whose entities have no base to merge with.
    fn check_target(&self, survey: &ImportSurvey) -> Result<(), String> {
        if let Some(problem) = survey.status.blocking_problem() {
            return Err(problem);
        }
        if survey.entities == 0 || survey.is_imported() || self.flags.replace {
            return Ok(());
        }
        Err(format!(
            "the schema '{0}' already has {1} entities, and no record of an import: use them as they are with \
             TIDEGATE_PG_SCHEMA={0}, or replace all of them with `tidegate migrations import-kong --replace`",
            printable(&survey.target),
            survey.entities
        ))
    }

    fn policy(&self) -> ConflictPolicy {
        match (self.flags.replace, self.flags.keep_ours) {
            (true, _) => ConflictPolicy::Replace,
            (false, true) => ConflictPolicy::KeepOurs,
            (false, false) => ConflictPolicy::Report,
        }
    }

    /// Waits for `work` and prints a line after each interval.
    async fn with_progress<T>(&self, activity: &str, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            match timeout(PROGRESS_INTERVAL, work.as_mut()).await {
                Ok(result) => return result,
                Err(_) => self.progress.print_for_log(&format!("  still {activity}\n")),
            }
        }
    }
}

/// Whether a deployment has to make the first import.
fn is_due(flags: &MigrationOptions, survey: &ImportSurvey) -> bool {
    let has_kong = !survey.kongs.is_empty() || flags.kong_schema.is_some();
    survey.needs_import || (has_kong && survey.entities == 0 && !survey.is_imported())
}

/// With any router flavor, a route may have the regular expressions that Kong's older routers accept.
fn declarations(settings: &Settings) -> Plugins {
    let node = &settings.node;
    let plugins = installed::declarations().with_policy(node.unsupported_plugins);
    match (node.router_flavor, node.route_order) {
        (RouterFlavor::TraditionalCompatible, RouteOrder::ByPriority) => plugins,
        (RouterFlavor::Expressions, _) | (_, RouteOrder::Traditional) => plugins.with_kind(node.route_kind()),
    }
}

fn text(error: StoreError) -> String {
    error.to_string()
}
