//! `tidegate check`: finds the mistakes in the settings, their files and the database with which a start would fail.
//!
//! The database and the prefix cause only warnings, because the command may run on another machine than the node.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use tidegate_core::listen::certificate_verifier::read_bundles;
use tidegate_core::listen::tls;
use tidegate_entity::kinds::vault::Vault;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_entity::syntax::pem;
use tidegate_entity::{Entity, Kind};
use tidegate_store::StoreError;
use tidegate_store::embedded::STORE_FILE;
use tidegate_store::postgres::{PostgresStore, status};

use crate::cli::arguments::GlobalOptions;
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load_from;
use crate::cli::terminal::{print, print_error};
use crate::cli::upgrade_review;
use crate::node::counting_alone::CountingAlone;
use crate::node::process::ownership;
use crate::node::process::pid_file::pid_file;
use crate::node::{stores, telemetry};
use crate::settings::Settings;
use crate::settings::database::Database;
use crate::settings::edge::ClientCertificates;
use crate::settings::listen::ListenEntry;
use crate::settings::named_files::try_append;

pub(crate) fn run(
    global: &GlobalOptions,
    file: Option<String>,
    is_offline: bool,
    is_strict: bool,
) -> Result<(), CommandFailure> {
    let file = file.or_else(|| global.conf.clone()).map(PathBuf::from);
    let settings = load_from(file, global.prefix.clone()).map_err(failure)?;
    let checked = report(portable_problems(&settings, |entities| upgrade_review::warn_of_routes(&settings, entities)));
    if !is_offline {
        let problems = local_problems(&settings);
        problems.iter().for_each(|problem| tracing::warn!("{problem}"));
        if problems.is_empty() {
            upgrade_review::warn_of_stored(global, &settings);
        } else if !matches!(settings.database, Database::Off(_)) {
            tracing::warn!("the stored routes and plugins are not reviewed: fix the cause above, and check again");
        }
    }
    settings.log_warnings();
    if let Some((_, sentence)) = settings.cluster.isolation() {
        tracing::warn!("{sentence}");
    }
    database::warn_of_unused_settings(&settings);
    checked?;
    if is_strict {
        require_no_warning()?;
    }
    print(&match settings.file {
        Some(file) => format!("configuration at {} is valid\n", file.display()),
        None => "configuration in the environment is valid; there is no configuration file\n".to_owned(),
    });
    Ok(())
}

/// The option `--strict`: fails if the command has logged a warning.
pub(crate) fn require_no_warning() -> Result<(), CommandFailure> {
    if telemetry::has_command_warned() {
        return Err("--strict allows no warning: fix the causes above".into());
    }
    Ok(())
}

/// Checks all that a start needs except free ports and the database. A node may be running in the prefix.
pub(crate) fn problems(settings: &Settings) -> Vec<String> {
    portable_problems(settings, |_| {}).into_iter().chain(prefix(settings)).collect()
}

/// Tries the prefix and the database.
fn local_problems(settings: &Settings) -> Vec<String> {
    let of_database = database::block_on(try_database(settings)).err().map(|failure| failure.message);
    prefix(settings).into_iter().chain(of_database).collect()
}

/// Checks the host names, the files and the custom plugins that the settings name. `review` gets the entities of a
/// declarative configuration.
fn portable_problems(settings: &Settings, review: impl FnOnce(&[Arc<Entity>])) -> Vec<String> {
    let of_settings = [
        listeners(settings),
        repeated_stream_addresses(settings),
        certificates(settings),
        settings.file_problems(),
        postgres(settings),
    ];
    let mut problems: Vec<String> = of_settings.iter().flatten().map(|problem| shorten(problem).into()).collect();
    problems.extend(settings.load_plugins().map_or_else(|problems| problems, |()| declarative(settings, review)));
    problems
}

/// Finds out whether a node can create or use its prefix, without taking a lock.
fn prefix(settings: &Settings) -> Option<String> {
    let prefix = &settings.node.prefix;
    // A node that has run before starts on a read-only disk, unless its store is there.
    let pid_file = Some(pid_file(prefix)).filter(|path| File::open(path).is_err());
    let store = matches!(settings.database, Database::Embedded).then(|| prefix.join(STORE_FILE));
    let error = pid_file.iter().chain(&store).find_map(|path| try_append(path).err())?;
    let problem = format!("cannot use the prefix {}: {error}", shorten(&prefix.to_string_lossy()));
    Some(ownership::explain(prefix, problem))
}

/// Connects to PostgreSQL and checks the schema. An outage is only a warning for a node that has a local snapshot.
pub(crate) async fn try_database(settings: &Settings) -> Result<(), String> {
    let Database::Postgres(options) = &settings.database else { return Ok(()) };
    // `portable_problems` has the mistakes with which no connection can be tried.
    let access = stores::postgres_access(settings, options).ok().filter(|_| postgres(settings).is_empty());
    let Some(access) = access else { return Ok(()) };

    let local = stores::local_snapshot(&settings.node.prefix, access.options.origin());
    match status(access.clone()).await.map(|status| status.problem()) {
        Ok(None) => database::warn_of_kong(&access).await,
        Ok(Some(problem)) => return Err(format!("{}: {problem}", shorten(&access.options.origin()))),
        Err(StoreError::Unavailable(why)) if local.exists() => {
            tracing::warn!("{why}; the node would start from its local snapshot");
        }
        Err(error) => return Err(error.to_string()),
    }
    Ok(())
}

fn report(problems: Vec<String>) -> Result<(), CommandFailure> {
    if problems.is_empty() { Ok(()) } else { Err(failure(problems)) }
}

fn failure(problems: Vec<String>) -> CommandFailure {
    let now = jiff::ZonedDateTime::now().strftime("%Y/%m/%d %H:%M:%S").to_string();
    for problem in &problems {
        print_error(&format!("{now} [error] {problem}\n"));
    }
    String::new().into()
}

/// Resolves the host names of all listeners, and loads the certificates of those with TLS.
fn listeners(Settings { proxy, streams, admin, console, .. }: &Settings) -> Vec<String> {
    let mut problems = Vec::new();
    let stream_listen = Vec::from_iter(streams.iter().flat_map(|it| &it.listen).map(|stream| stream.entry.clone()));
    for (name, entries, sources, prefix) in [
        ("proxy_listen", &proxy.listen, &proxy.certificates, ""),
        ("stream_listen", &stream_listen, &proxy.certificates, ""),
        ("admin_listen", &admin.listen, &admin.certificates, "admin_"),
        ("admin_gui_listen", &console.listen, &console.certificates, "admin_gui_"),
        ("status_listen", &admin.status_listen, &admin.status_certificates, "status_"),
    ] {
        let unresolved =
            |entry: &ListenEntry| Some(format!("{name}: cannot resolve '{entry}': {}", entry.addresses().err()?));
        problems.extend(entries.iter().filter_map(unresolved));
        if entries.iter().any(ListenEntry::ssl) {
            problems.extend(tls::problems(sources, prefix));
        }
    }
    // Requests and streams use the same certificates.
    let mut seen = std::collections::HashSet::new();
    problems.retain(|problem| seen.insert(problem.clone()));
    problems
}

/// Finds the addresses of `stream_listen` that an earlier entry or `proxy_listen` has, too.
fn repeated_stream_addresses(Settings { proxy, streams, .. }: &Settings) -> Vec<String> {
    let of_proxy = proxy.listen.iter().flat_map(|entry| entry.addresses().unwrap_or_default());
    let mut used: std::collections::HashSet<_> = of_proxy.map(|address| (address.socket, false)).collect();
    let entries = streams.iter().flat_map(|it| &it.listen);
    let sockets =
        entries.flat_map(|entry| entry.addresses().unwrap_or_default()).map(|it| (it.address.socket, it.is_udp));
    sockets
        .filter(|socket| socket.0.port() != 0 && !used.insert(*socket))
        .map(|(socket, _)| {
            format!("stream_listen: {socket} is listed twice, there or in proxy_listen: use another port")
        })
        .collect()
}

/// Loads the certificates and keys that are not those of listeners.
fn certificates(Settings { proxy, streams, admin, cluster, .. }: &Settings) -> Vec<String> {
    let mut problems = tls::problems(&proxy.client_certificate, "client_");
    let trusted = read_bundles(&proxy.upstream.trusted_certificates);
    problems.extend(trusted.err().map(|why| format!("lua_ssl_trusted_certificate: {why}")));
    let of_streams = streams.iter().flat_map(|it| &it.trusted_certificates);
    let own = Vec::from_iter(of_streams.filter(|path| !proxy.upstream.trusted_certificates.contains(path)).cloned());
    problems.extend(read_bundles(&own).err().map(|why| format!("nginx_sproxy_proxy_ssl_trusted_certificate: {why}")));
    if let ClientCertificates::Optional(source) | ClientCertificates::Required(source) = &admin.client_certificates {
        let verifier = tls::client_verifier(source, true);
        problems.extend(verifier.err().map(|why| format!("nginx_admin_ssl_client_certificate: {why}")));
    }
    let files = [
        ("cluster_cert", &cluster.cert),
        ("cluster_cert_key", &cluster.cert_key),
        ("cluster_ca_cert", &cluster.ca_cert),
    ];
    for (name, path) in files.into_iter().filter(|_| cluster.listen.is_some()) {
        let Some(path) = path else { continue };
        let read = std::fs::read(path).map_err(|error| error.to_string()).and_then(|file| match name {
            "cluster_cert_key" => pem::private_key(&file).map(drop),
            _ => pem::certificates(&file).map(drop),
        });
        problems.extend(read.err().map(|why| format!("{name}: {}: {why}", path.display())));
    }
    problems
}

/// Loads the certificates and the key for PostgreSQL, without connecting.
fn postgres(settings: &Settings) -> Vec<String> {
    let Database::Postgres(postgres) = &settings.database else { return Vec::new() };
    // `certificates` reports the files that `postgres_access` cannot read.
    let access = stores::postgres_access(settings, postgres).ok();
    Vec::from_iter(access.and_then(|access| PostgresStore::new(access).err()).map(|error| error.to_string()))
}

/// Loads the declarative configuration of a node without a database, and logs the warnings about it.
fn declarative(settings: &Settings, review: impl FnOnce(&[Arc<Entity>])) -> Vec<String> {
    let Database::Off(declarative) = &settings.database else { return Vec::new() };
    let entities = match stores::initial_entities(declarative, &settings.node.enabled_plugins()) {
        Ok(entities) => entities.unwrap_or_default(),
        Err(problem) => return vec![problem],
    };
    if let Some(sentence) = CountingAlone::of(settings).and_then(|alone| alone.sentence(&entities)) {
        tracing::warn!("{sentence}");
    }
    warn_of_missing_secrets(settings, &entities);
    review(&entities);
    Vec::new()
}

/// Names the credentials that admit nobody, because this environment lacks their secrets.
fn warn_of_missing_secrets(settings: &Settings, entities: &[Arc<Entity>]) {
    let vaults = entities.iter().filter(|entity| entity.kind() == Kind::VAULTS);
    let vaults = Vec::from_iter(vaults.filter_map(|entity| entity.read::<Vault>().ok()));
    let prefixes = vaults.iter().map(|vault| (&*vault.prefix, vault.config.prefix.as_deref().unwrap_or_default()));
    let secrets = settings.node.secrets.with_vaults(prefixes);
    for entity in entities.iter().filter(|entity| entity.kind().is_credential() && entity.contains("{vault://")) {
        if let Err(why) = secrets.resolve_credential_fields(entity.kind(), &mut entity.doc()) {
            tracing::warn!("{} {} admits nobody: {why}", entity.kind(), entity.id());
        }
    }
}
