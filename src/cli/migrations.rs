//! `tidegate migrations`: creates and updates the schema in PostgreSQL.
//!
//! With `database = embedded` or `off`, the subcommands of a deployment do nothing and succeed, because Helm charts and
//! container entrypoints always call them.

use std::io::{self, IsTerminal};

use futures_util::FutureExt;
use serde_json::json;
use tidegate_store::StoreError;
use tidegate_store::postgres::{self, MigrationStatus, PostgresAccess};

use crate::cli::arguments::{MigrationCommand, MigrationOptions};
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::import_kong;
use crate::cli::terminal::{print, print_error};
use crate::node::stores;
use crate::settings::Settings;
use crate::settings::database::Database;

pub(crate) fn run(options: &MigrationOptions, settings: &Settings) -> Result<(), CommandFailure> {
    let print_unless_quiet = |text: &str| {
        if !options.quiet {
            print(text);
        }
    };
    let is_import = options.command == MigrationCommand::ImportKong;
    check_options(options)?;
    database::warn_of_unused_settings(settings);
    let Database::Postgres(postgres) = &settings.database else {
        if is_import {
            let database = settings.database.name();
            return Err(format!(
                "import-kong does not work with database = {database}: set database = postgres, or use \
                 `kong config db_export` and `tidegate config db_import`"
            )
            .into());
        }
        if options.command == MigrationCommand::Reset {
            return Err(format!(
                "reset does not work with database = {}: stop the node, and start it with an empty prefix",
                settings.database.name()
            )
            .into());
        }
        print_unless_quiet(&format!("Nothing to migrate with database = {}\n", settings.database.name()));
        return Ok(());
    };
    let access = &stores::postgres_access(settings, postgres)?;
    match options.command {
        MigrationCommand::Deploy if import_kong::run_if_first(options, settings, access)? => Ok(()),
        MigrationCommand::Bootstrap | MigrationCommand::Deploy => {
            bootstrap(access, &print_unless_quiet)?;
            if options.command == MigrationCommand::Deploy {
                import_kong::run_again(options, settings, access)?;
            }
            database::block_on(database::warn_of_kong(access).map(Ok))
        }
        MigrationCommand::Up => up(access, &print_unless_quiet),
        MigrationCommand::Finish => finish(access, &print_unless_quiet),
        MigrationCommand::List => list(access, &print_unless_quiet),
        MigrationCommand::Status => print_status(access),
        MigrationCommand::Reset => reset(access, options.yes, &print_unless_quiet),
        MigrationCommand::ImportKong => import_kong::run(options, settings, access),
    }
}

/// Creates or updates the schema for `tidegate start --run-migrations`.
pub fn bring_up(settings: &Settings) -> Result<(), CommandFailure> {
    match &settings.database {
        Database::Postgres(postgres) => bootstrap(&stores::postgres_access(settings, postgres)?, &print),
        Database::Embedded | Database::Off(_) => Ok(()),
    }
}

fn check_options(options: &MigrationOptions) -> Result<(), String> {
    let is_import = options.command == MigrationCommand::ImportKong;
    let may_import = is_import || options.command == MigrationCommand::Deploy;
    for (option, is_misplaced, others) in [
        ("--dry-run", options.dry_run && !is_import, ""),
        ("--replace", options.replace && !is_import, ""),
        ("--keep-ours", options.keep_ours && !is_import, ""),
        ("--partial", options.partial && !may_import, " and `deploy`"),
        ("--kong-schema", options.kong_schema.is_some() && !may_import, " and `deploy`"),
    ] {
        if is_misplaced {
            return Err(format!("{option} is an option of `tidegate migrations import-kong`{others} only"));
        }
    }
    if options.replace && options.keep_ours {
        return Err("--replace and --keep-ours exclude each other: choose one".to_owned());
    }
    Ok(())
}

fn bootstrap(access: &PostgresAccess, print_unless_quiet: &dyn Fn(&str)) -> Result<(), CommandFailure> {
    let status = status(access)?;
    if let Some(problem) = status.blocking_problem() {
        return Err(problem.into());
    }
    if status.problem().is_none() {
        print_unless_quiet("Database already bootstrapped\n");
        return Ok(());
    }
    print_unless_quiet("Bootstrapping database...\n");
    let applied = apply(access, postgres::bootstrap)?;
    print_applied(&applied, print_unless_quiet);
    Ok(())
}

fn up(access: &PostgresAccess, print_unless_quiet: &dyn Fn(&str)) -> Result<(), CommandFailure> {
    let applied = apply(access, postgres::up)?;
    if applied.is_empty() {
        print_unless_quiet("Database is already up-to-date\n");
        return Ok(());
    }
    print_applied(&applied, print_unless_quiet);
    Ok(())
}

/// Does nothing on an up-to-date schema. In Kong this command executes the second half of a migration. Here migrations
/// have only one part, which old and new nodes both support.
fn finish(access: &PostgresAccess, print_unless_quiet: &dyn Fn(&str)) -> Result<(), CommandFailure> {
    if let Some(problem) = status(access)?.problem() {
        return Err(problem.into());
    }
    print_unless_quiet("No pending migrations to finish\n");
    Ok(())
}

fn reset(access: &PostgresAccess, is_confirmed: bool, print_unless_quiet: &dyn Fn(&str)) -> Result<(), CommandFailure> {
    if !is_confirmed && !confirm_reset(access)? {
        return Err("cancelled: nothing was reset".into());
    }
    if !apply(access, postgres::reset)? {
        return Err("Database not bootstrapped, nothing to reset".into());
    }
    print_unless_quiet("Database successfully reset\n");
    Ok(())
}

fn confirm_reset(access: &PostgresAccess) -> Result<bool, String> {
    if !io::stdin().is_terminal() {
        return Err("not a tty: invoke 'reset' non-interactively with the --yes flag".to_owned());
    }
    print_error(&format!("This deletes all data of tidegate in {}.\n", access.options.origin()));
    print_error("Are you sure? This operation is irreversible. [y/n] ");

    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| format!("cannot read the answer: {error}"))?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// Lists the migrations. As in Kong, the exit status is 3 if the schema does not exist, and 5 if there are pending
/// migrations.
fn list(access: &PostgresAccess, print_unless_quiet: &dyn Fn(&str)) -> Result<(), CommandFailure> {
    let status = status(access)?;
    if !status.is_bootstrapped() {
        return Err(CommandFailure { message: status.problem().unwrap_or_default(), status: 3 });
    }
    for (title, names) in [("Executed migrations", &status.applied), ("New migrations available", &status.pending)] {
        if !names.is_empty() {
            print_unless_quiet(&format!("{title}:\n  {}\n", names.join("\n  ")));
        }
    }
    match status.problem() {
        None => Ok(()),
        Some(message) => Err(CommandFailure { message, status: 5 }),
    }
}

fn print_status(access: &PostgresAccess) -> Result<(), CommandFailure> {
    let status = status(access)?;
    let document = json!({
        "bootstrapped": status.is_bootstrapped(),
        "executed_migrations": status.applied,
        "new_migrations": status.pending,
        "of_a_newer_version": status.newer,
        "altered": status.altered,
        "problem": status.problem(),
    });
    print(&format!("{document:#}\n"));
    Ok(())
}

fn status(access: &PostgresAccess) -> Result<MigrationStatus, CommandFailure> {
    apply(access, postgres::status)
}

fn apply<T>(
    access: &PostgresAccess,
    work: impl AsyncFnOnce(PostgresAccess) -> Result<T, StoreError>,
) -> Result<T, CommandFailure> {
    database::block_on(async { work(access.clone()).await.map_err(|error| format!("[PostgreSQL error] {error}")) })
}

fn print_applied(applied: &[String], print_unless_quiet: &dyn Fn(&str)) {
    for name in applied {
        print_unless_quiet(&format!("  {name}\n"));
    }
    print_unless_quiet("Database is up-to-date\n");
}
