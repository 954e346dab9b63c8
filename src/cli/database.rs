//! Access to the store for commands that run without a node.

use std::io;

use futures_util::FutureExt;
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::{Entity, Kind};
use tidegate_store::Store;
use tidegate_store::embedded::EmbeddedStore;
use tidegate_store::ledger::Ledger;
use tidegate_store::postgres::{PostgresAccess, PostgresStore};

use crate::cli::failure::CommandFailure;
use crate::cli::progress::StepProgress;
use crate::node::process::identity::hostname;
use crate::node::process::ownership;
use crate::node::{kong_tables, stores};
use crate::settings::Settings;
use crate::settings::database::Database;

/// Opens the store, loads its current contents into a ledger and runs `work` with it.
pub fn with_ledger(
    settings: &Settings,
    progress: &StepProgress,
    work: impl AsyncFnOnce(&Ledger) -> Result<(), String>,
) -> Result<(), CommandFailure> {
    with_store(settings, progress, async {
        let opened = stores::open(settings, &settings.node.declarations()).await?;
        opened.ledger.catch_up().await.map_err(|error| error.to_string())?;
        work(&opened.ledger).await
    })
}

/// Calls `visit` with the stored entities of each of the `kinds`, all of one revision and in the order of their ids. Holds
/// one entity at a time, so a command can run beside a node that takes most of the machine's memory.
pub(crate) fn scan(
    settings: &Settings,
    progress: &StepProgress,
    kinds: &[Kind],
    visit: impl FnMut(&Entity) -> io::Result<()>,
) -> Result<(), CommandFailure> {
    with_store(settings, progress, async {
        let scanned = match &settings.database {
            Database::Postgres(postgres) => {
                let store = PostgresStore::new(stores::postgres_access(settings, postgres)?);
                store.map_err(|error| error.to_string())?.scan(kinds, visit).await
            }
            Database::Embedded => EmbeddedStore::scan(&settings.node.prefix, kinds, visit),
            Database::Off(_) => Ok(()),
        };
        scanned.map_err(|error| error.to_string())
    })
}

/// Runs `work`, which opens the store. Its error also says if the owner of a file is the cause.
fn with_store(
    settings: &Settings,
    progress: &StepProgress,
    work: impl Future<Output = Result<(), String>>,
) -> Result<(), CommandFailure> {
    warn_of_unused_settings(settings);
    let prefix = &settings.node.prefix;
    if let (Database::Embedded, Some(warning)) = (&settings.database, ownership::warning(prefix)) {
        tracing::warn!("{warning}");
    }
    progress.step("reading the database".to_owned());
    block_on(work).map_err(|failure| CommandFailure { message: ownership::explain(prefix, failure.message), ..failure })
}

/// Returns the author of the entry for a command that writes to the store itself. It has no token, so the actor is the
/// user of this machine.
pub(crate) fn author(command: &str) -> HistoryAuthor {
    let user = ["SUDO_USER", "USER"].into_iter().find_map(|name| std::env::var(name).ok().filter(|it| !it.is_empty()));
    let actor = format!("{}@{}", user.as_deref().unwrap_or("command"), hostname());
    HistoryAuthor { actor, action: Some(command.to_owned()), ..HistoryAuthor::default() }
}

/// Warns of settings of PostgreSQL without `database`.
pub(crate) fn warn_of_unused_settings(settings: &Settings) {
    if let Some(unused) = &settings.unused_postgres {
        tracing::warn!("{}", unused.sentence());
    }
}

/// Warns if the tables of a Kong in the same database have what the store lacks.
pub(crate) async fn warn_of_kong(access: &PostgresAccess) {
    let drift = async { PostgresStore::new(access.clone())?.kong_drift().await };
    match drift.await.as_ref().map(kong_tables::problem) {
        Ok(None) => {}
        Ok(Some((_, sentence))) => tracing::warn!("{sentence}"),
        Err(error) => tracing::warn!("cannot look for the tables of Kong: {error}"),
    }
}

/// Runs a future to completion on a new single-threaded runtime.
pub fn block_on<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, CommandFailure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the runtime: {error}"))?;
    // Boxed, so that the runtime's loop is not compiled for each command.
    Ok(runtime.block_on(work.boxed_local())?)
}
