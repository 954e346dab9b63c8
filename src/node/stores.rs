//! Opens the store selected by the setting `database`, and loads the configuration that the node starts with.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidegate_access::effects::review::files::ReviewedConfig;
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::Entity;
use tidegate_entity::declarative::LoadedConfig;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::stored::batch::EntityBatch;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_plugins::installed;
use tidegate_proto::Revision;
use tidegate_store::declarative::DeclarativeStore;
use tidegate_store::embedded::EmbeddedStore;
use tidegate_store::ledger::Ledger;
use tidegate_store::local_snapshot::{ForeignSnapshot, LocalSnapshot};
use tidegate_store::postgres::{PostgresAccess, PostgresOptions, PostgresStore};
use tidegate_store::snapshot_saver::SnapshotSaver;
use tidegate_store::source_digest::{SourceDigest, load_with_digest};
use tidegate_store::{ConfirmedRevision, Store, StoreContents};
use uuid::Uuid;

use crate::node::process::identity;
use crate::settings::Settings;
use crate::settings::database::{Database, DeclarativeSettings, PostgresSettings};

type InitialConfig = (Vec<Arc<Entity>>, SourceDigest);

/// An open store and the ledger on top of it.
pub struct OpenedStore {
    pub ledger: Arc<Ledger>,
    /// Whether the ledger contains a configuration that can be served.
    pub loaded: bool,
    /// Writes the local snapshot for starts without the store; `None` if the store itself is on this disk.
    pub saver: Option<SnapshotSaver>,
    /// The local snapshot of a database at another address, if the node has none of this one.
    pub moved_from: Option<ForeignSnapshot>,
    /// Interval for polling the changes of other nodes; `None` if only this node writes to the store.
    pub poll_interval: Option<Duration>,
    /// Name of the store for the log.
    pub description: String,
}

impl OpenedStore {
    fn on_this_disk(ledger: Arc<Ledger>, description: String) -> Self {
        Self { ledger, loaded: true, saver: None, moved_from: None, poll_interval: None, description }
    }

    fn embedded(ledger: Arc<Ledger>, prefix: &Path) -> Self {
        Self::on_this_disk(ledger, format!("embedded in {}", prefix.display()))
    }

    async fn declarative((store, problems): (DeclarativeStore, Vec<String>)) -> Result<Self, String> {
        problems.iter().for_each(|problem| tracing::warn!("{problem}"));
        let contents = store.load().await.map_err(|error| error.to_string())?;
        Ok(Self::on_this_disk(ledger(store, contents), "off".to_owned()))
    }
}

/// Opens the store and loads the configuration that is on this machine. Does not wait for PostgreSQL.
pub async fn open(settings: &Settings, plugins: &Plugins) -> Result<OpenedStore, String> {
    let prefix = &settings.node.prefix;
    install_limits(settings);
    match &settings.database {
        Database::Embedded => {
            let opened = EmbeddedStore::open_and_load(prefix, &node_id(settings)?);
            let (store, contents) = opened.map_err(|error| error.to_string())?;
            Ok(OpenedStore::embedded(ledger(store, contents), prefix))
        }
        Database::Postgres(postgres) => open_postgres(prefix, postgres, postgres_access(settings, postgres)?),
        Database::Off(declarative) => {
            let (entities, digest) = initial_config(declarative, plugins)?.unzip();
            OpenedStore::declarative(DeclarativeStore::open_with_digest(prefix, entities, digest)).await
        }
    }
}

/// Like `open`, while another process owns the prefix. `Store::claim` has to follow. The ledger is empty, unless the
/// configuration is declarative.
pub(in crate::node) async fn open_unclaimed(settings: &Settings, plugins: &Plugins) -> Result<OpenedStore, String> {
    let prefix = &settings.node.prefix;
    install_limits(settings);
    match &settings.database {
        Database::Embedded => {
            let store = EmbeddedStore::unclaimed(prefix, &node_id(settings)?).map_err(|error| error.to_string())?;
            Ok(OpenedStore::embedded(ledger(store, StoreContents::default()), prefix))
        }
        Database::Postgres(postgres) => {
            let access = postgres_access(settings, postgres)?;
            let description = access.options.origin();
            let store = PostgresStore::new(access).map_err(|error| error.to_string())?;
            Ok(OpenedStore {
                saver: Some(SnapshotSaver::new(local_snapshot(prefix, description.clone()))),
                poll_interval: Some(postgres.poll_interval),
                ..OpenedStore::on_this_disk(ledger(store, StoreContents::default()), description)
            })
        }
        Database::Off(declarative) => {
            let (entities, digest) = initial_config(declarative, plugins)?.unzip();
            OpenedStore::declarative(DeclarativeStore::unclaimed(prefix, entities, digest)).await
        }
    }
}

/// Returns the id of this node: the one in the settings, else the one stored under `prefix`.
pub(in crate::node) fn node_id(settings: &Settings) -> Result<String, String> {
    let prefix = &settings.node.prefix;
    let node_id = settings.node.id.clone().map_or_else(|| identity::node_id(prefix), Ok);
    node_id.map_err(|error| format!("cannot write the file 'node_id' in {}: {error}", prefix.display()))
}

/// Returns `postgres_options` with the other parameters of the connection URL, and with the client certificate.
pub(crate) fn postgres_access(settings: &Settings, postgres: &PostgresSettings) -> Result<PostgresAccess, String> {
    Ok(PostgresAccess { options: postgres_options(postgres)?, parameters: settings.postgres_parameters.clone() })
}

/// Returns the connection options for PostgreSQL. Reads the PEM files with additional certificate authorities.
pub fn postgres_options(settings: &PostgresSettings) -> Result<PostgresOptions, String> {
    let read = |path: &PathBuf| {
        std::fs::read(path)
            .map_err(|error| format!("lua_ssl_trusted_certificate: cannot read {}: {error}", path.display()))
    };
    Ok(PostgresOptions {
        host: settings.host.clone(),
        port: settings.port,
        user: settings.user.clone(),
        password: settings.password.clone(),
        database: settings.database.clone(),
        schema: settings.schema.clone(),
        timeout: settings.timeout,
        ssl: settings.ssl,
        ssl_verify: settings.ssl_verify,
        roots: settings.trusted_certificates.iter().map(read).collect::<Result<_, _>>()?,
    })
}

/// Returns the local snapshot of the PostgreSQL store with this `PostgresOptions::origin`.
pub(crate) fn local_snapshot(prefix: &Path, origin: String) -> LocalSnapshot {
    LocalSnapshot::new(prefix, "postgres", origin)
}

fn install_limits(settings: &Settings) {
    settings.node.history.install();
    Ledger::limit_tombstones(settings.node.tombstones_max);
}

fn open_postgres(prefix: &Path, settings: &PostgresSettings, access: PostgresAccess) -> Result<OpenedStore, String> {
    let description = access.options.origin();
    let store = PostgresStore::new(access).map_err(|error| error.to_string())?;
    let local = local_snapshot(prefix, description.clone());
    let (found, instances, files) = local.load_to_resume();
    found.skipped.iter().for_each(|problem| tracing::warn!("local snapshot skipped: {problem}"));
    let loaded = found.contents.is_some();
    let mut contents = found.contents.unwrap_or_default();
    if contents.entities.is_empty() {
        // The snapshot may show a database in the middle of a restore, so it is compared with the complete contents.
        contents.confirmed = Some(ConfirmedRevision { revision: Revision::default(), fingerprint: Uuid::nil() });
    }
    let ledger = ledger(store, contents);
    ledger.restore_instances(instances);

    let moved_from = if loaded { None } else { local.open_foreign() };
    let saver = Some(match files {
        Some(files) => SnapshotSaver::resume(local, files, &ledger),
        None => SnapshotSaver::new(local),
    });
    Ok(OpenedStore { ledger, loaded, saver, moved_from, poll_interval: Some(settings.poll_interval), description })
}

/// Returns the entities of `declarative_config_string`, else of the file `declarative_config`. Errors have Kong's
/// wording. Logs the warnings about the configuration.
pub fn initial_entities(
    declarative: &DeclarativeSettings,
    plugins: &Plugins,
) -> Result<Option<Vec<Arc<Entity>>>, String> {
    let Some((entities, _)) = initial_config(declarative, plugins)? else { return Ok(None) };
    log_review(&entities, plugins);
    Ok(Some(entities))
}

/// Logs the review of the configuration that a node has started with. It can take several times as long as the start, and
/// yields only warnings, so call this when the node serves.
pub(in crate::node) async fn review_in_background(ledger: Arc<Ledger>, plugins: Plugins) {
    let review = move || log_review(ledger.view().everything(), &plugins);
    if let Err(error) = pace::run_in_background(review).await {
        tracing::error!(%error, "cannot review the declarative configuration");
    }
}

/// Loads the declarative configuration, and returns its entities with its digest. Does not review it for warnings.
fn initial_config(declarative: &DeclarativeSettings, plugins: &Plugins) -> Result<Option<InitialConfig>, String> {
    let (name, text) = match (&declarative.text, &declarative.file) {
        (Some(text), _) => ("declarative_config_string".to_owned(), text.clone().into_bytes()),
        (None, Some(path)) => {
            let name = shorten(&path.display().to_string()).into_owned();
            let read = std::fs::read(path);
            (name.clone(), read.map_err(|error| format!("error parsing declarative config file {name}:\n{error}"))?)
        }
        (None, None) => return Ok(None),
    };
    let (mut loaded, digest) = read_without_warnings(&text, plugins)
        .map_err(|report| format!("error parsing declarative config file {name}:\n{report}"))?;
    drop(text);
    log_notes(&loaded, plugins);
    if let Some(warning) = loaded.fix_billing_dates() {
        tracing::warn!("{warning}");
    }

    let batch = EntityBatch::pack(&loaded.entities());
    // Before the entities are unpacked, so that they take its place in the heap.
    drop(loaded);
    Ok(Some((batch.unpack(), digest)))
}

/// Checks a declarative configuration and logs the warnings about it. The error is a report for the terminal.
pub fn read_declarative(file: &[u8], plugins: &Plugins) -> Result<LoadedConfig, String> {
    let (loaded, _) = read_without_warnings(file, plugins)?;
    log_warnings(&loaded, plugins);
    Ok(loaded)
}

/// The first part of `read_declarative`.
pub(crate) fn read_without_warnings(file: &[u8], plugins: &Plugins) -> Result<(LoadedConfig, SourceDigest), String> {
    load_with_digest(file, plugins, unix_s()).map_err(|invalid| invalid.report_on(file))
}

/// The second part of `read_declarative`. It takes longer than the first.
pub(crate) fn log_warnings(loaded: &LoadedConfig, plugins: &Plugins) {
    log_notes(loaded, plugins);
    log_review(loaded.checked.iter().map(|checked| checked.entity()), plugins);
}

/// Logs the warnings and the advice about single entities.
fn log_notes(loaded: &LoadedConfig, plugins: &Plugins) {
    loaded.warnings(plugins).iter().for_each(|warning| tracing::warn!("{warning}"));
    for text in loaded.advice(plugins) {
        tracing::info!("{text}");
    }
}

fn log_review<'e>(entities: impl IntoIterator<Item = &'e Arc<Entity>>, plugins: &Plugins) {
    for warning in ReviewedConfig::of(entities).warnings(RouteOrder::of(plugins)) {
        tracing::warn!("{warning}");
    }
}

fn ledger(store: impl Store, contents: StoreContents) -> Arc<Ledger> {
    Arc::new(Ledger::new(Arc::new(store), contents).with_plugins(installed::common_declarations))
}
