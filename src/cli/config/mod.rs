//! `tidegate config`: creates, validates, imports and exports declarative configuration files.

pub(super) mod vault;

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::time::Duration;

use http::StatusCode;
use tidegate_admin::answers::shared::ExportedConfig;
use tidegate_base::clock::unix_s;
use tidegate_entity::{declarative, history};
use tidegate_plugins::bundled;
use tidegate_store::embedded::STORE_FILE;
use tidegate_store::ledger::WriteError;

use crate::cli::arguments::{ConfigCommand, ExportOptions, GlobalOptions};
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::progress::StepProgress;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{print, print_error, try_print};
use crate::node::process::pid_file;
use crate::node::stores::read_declarative;
use crate::settings::Settings;
use crate::settings::database::Database;

/// The file that `tidegate config init` creates.
const EXAMPLE: &str = include_str!("example.yml");
/// Time limit for an export from a running node, and its maximum size in bytes. Both suffice for a million entities.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(600);
const EXPORT_BYTES_MAX: usize = 2 << 30;

pub(crate) fn run(global: &GlobalOptions, command: ConfigCommand) -> Result<(), CommandFailure> {
    match command {
        ConfigCommand::Init { file } => write_new(&file, EXAMPLE)?,
        ConfigCommand::Parse { file } => {
            parse(&file, &load(global)?)?;
            print("parse successful\n");
        }
        ConfigCommand::DbImport { file } => db_import(&file, &load(global)?)?,
        ConfigCommand::DbExport(options) => db_export(global, &options)?,
    }
    Ok(())
}

fn parse(file: &str, settings: &Settings) -> Result<declarative::LoadedConfig, String> {
    settings.load_plugins().map_err(|problems| problems.join("\n"))?;
    let text = read(file).map_err(|error| format!("Failed parsing:\n{file}: {}", reason(&error)))?;
    let progress = StepProgress::new(false);
    progress.step(format!("checking {file} ({:.1} MB)", text.len() as f64 / 1e6));
    read_declarative(&text, &settings.node.declarations()).map_err(|report| format!("Failed parsing:\n{report}"))
}

fn read(file: &str) -> io::Result<Vec<u8>> {
    if file != "-" {
        return fs::read(file);
    }
    let mut text = Vec::new();
    io::stdin().read_to_end(&mut text).map(|_| text)
}

/// Returns the error in the wording of the C library, which Kong prints.
fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "No such file or directory".to_owned(),
        _ => error.to_string(),
    }
}

fn db_import(file: &str, settings: &Settings) -> Result<(), CommandFailure> {
    needs_database("db_import", settings)?;
    let loaded = parse(file, settings)?;
    if matches!(settings.database, Database::Embedded) && pid_file::running(&settings.node.prefix).is_some() {
        let way_out = "stop it first with 'tidegate stop', or send the file to its Admin API with 'deck gateway apply'";
        return Err(format!("{} is in use by the running node: {way_out}", store_name(settings)).into());
    }
    print("parse successful, beginning import\n");
    let progress = StepProgress::new(false);
    let count = loaded.checked.len();
    database::with_ledger(settings, &progress, async |ledger| {
        progress.step("comparing the entities with the database".to_owned());
        let imported = ledger.write_prepared(unix_s(), |draft| {
            declarative::LoadedConfig { checked: loaded.checked.clone() }.import(draft)?;
            let edits = draft.take_edits();
            history::record_import(draft, &database::author("db_import"), edits);
            progress.step(format!("writing {count} entities"));
            Ok(())
        });
        imported.await.map(drop).map_err(|error| match error {
            WriteError::Rejected(rejection) => format!("Failed importing:\n{}", rejection.message()),
            WriteError::Store(error) => error.to_string(),
        })
    })?;
    drop(progress);
    print("import successful\n");
    print_error(&format!("Imported {count} entities into {}\n", store_name(settings)));
    Ok(())
}

fn db_export(global: &GlobalOptions, options: &ExportOptions) -> Result<(), CommandFailure> {
    let from_node = |node| database::block_on(export_from_node(node));
    let (text, source) = if options.running || options.remote.admin.is_some() {
        from_node(SelectedNode::new(global, &options.remote)?)?
    } else {
        let settings = load(global)?;
        // Only one process can open the embedded store.
        if matches!(settings.database, Database::Embedded) && pid_file::running(&settings.node.prefix).is_some() {
            from_node(SelectedNode::local(&settings, global, &options.remote)?)?
        } else {
            export_from_store(&settings)?
        }
    };
    write_new(&options.file, &text)?;
    // Each entity is an element of a list at the top level.
    let count = text.lines().filter(|line| line.starts_with("- ")).count();
    print_error(&format!("Exported {count} entities from {source}\n"));
    Ok(())
}

/// Returns the export, and the name of its source.
fn export_from_store(settings: &Settings) -> Result<(String, String), CommandFailure> {
    needs_database("db_export", settings)?;
    let prefix = &settings.node.prefix;
    let store = store_name(settings);
    // Opening the store would create an empty one, and the backup would be empty.
    if matches!(settings.database, Database::Embedded) && matches!(prefix.join(STORE_FILE).try_exists(), Ok(false)) {
        return Err(
            format!("{store} does not exist: name the prefix of the node with -p, or its settings with -c").into()
        );
    }
    let progress = StepProgress::new(false);
    let mut text = String::new();
    database::with_ledger(settings, &progress, async |ledger| {
        let (mut entities, _) = ledger.entities();
        entities.retain(|entity| entity.kind().is_configuration());
        progress.step(format!("exporting {} entities", entities.len()));
        text = declarative::export(&entities, &bundled::declarations());
        Ok(())
    })?;
    Ok((text, store))
}

async fn export_from_node(node: SelectedNode) -> Result<(String, String), String> {
    let admin = node.admin()?.clone().with_limits(EXPORT_TIMEOUT, EXPORT_BYTES_MAX);
    let progress = StepProgress::new(false);
    progress.step(format!("exporting from {}", admin.url));
    let response = admin.get("/config", &[("export", "true")]).await?;
    if response.status == StatusCode::BAD_REQUEST {
        return Err(format!(
            "the node at {} is older than 0.2.0: export without --running; with the embedded store, stop it first",
            admin.url
        ));
    }
    let exported: ExportedConfig = response.read()?;
    Ok((exported.config, format!("the node at {}", admin.url)))
}

fn store_name(settings: &Settings) -> String {
    match &settings.database {
        Database::Postgres(postgres) => format!("the database '{}'", postgres.database),
        Database::Embedded | Database::Off(_) => {
            let file = settings.node.prefix.join(STORE_FILE);
            std::path::absolute(&file).unwrap_or(file).display().to_string()
        }
    }
}

fn needs_database(command: &str, settings: &Settings) -> Result<(), String> {
    match settings.database {
        Database::Off(_) => Err(format!("'tidegate config {command}' only works with a database.")),
        Database::Embedded | Database::Postgres(_) => Ok(()),
    }
}

/// Creates a file, or writes to stdout. As in Kong, an existing file is never overwritten.
fn write_new(file: &str, text: &str) -> Result<(), String> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => format!("{file} already exists. Will not overwrite it."),
        _ => format!("cannot write {file}: {error}"),
    };
    if matches!(file, "-" | "/dev/stdout") {
        return try_print(text).map_err(|error| format!("cannot write to stdout: {error}"));
    }
    let mut created = OpenOptions::new().write(true).create_new(true).open(file).map_err(failed)?;
    // The beginning of an export would pass for a backup.
    let written = created.write_all(text.as_bytes()).and_then(|()| created.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(file))).map_err(failed)
}
