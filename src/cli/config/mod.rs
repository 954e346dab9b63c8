//! `tidegate config`: creates, validates, imports and exports declarative configuration files.

mod exported_text;
mod openapi;
mod output;
pub(super) mod vault;

use std::fs;
use std::io::{self, IsTerminal, Read, Write};
use std::time::Duration;

use http::StatusCode;
use tidegate_base::clock::unix_s;
use tidegate_entity::declarative::{self, ExportWriter};
use tidegate_entity::write::condition::omission_warning;
use tidegate_entity::{Kind, history};
use tidegate_plugins::bundled;
use tidegate_store::embedded::STORE_FILE;
use tidegate_store::ledger::{Ledger, WriteError};

use crate::cli::arguments::{ConfigCommand, ExportOptions, GlobalOptions};
use crate::cli::check::require_no_warning;
use crate::cli::client::RESPONSE_BYTES_MAX;
use crate::cli::config::exported_text::ExportedText;
use crate::cli::config::output::write_new;
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::progress::StepProgress;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{print, print_error};
use crate::node::members::records_on_disk;
use crate::node::process::pid_file;
use crate::node::stores::{log_warnings, read_without_warnings};
use crate::settings::Settings;
use crate::settings::database::Database;

/// The file that `tidegate config init` creates.
const EXAMPLE: &str = include_str!("example.yml");
/// Time limit for each part of an export from a running node. The first one may wait for other exports.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) fn run(global: &GlobalOptions, command: ConfigCommand) -> Result<(), CommandFailure> {
    match command {
        ConfigCommand::Init { file } => {
            write_new(&file, |out| out.write_all(EXAMPLE.as_bytes()).map_err(|error| error.to_string()))?;
        }
        ConfigCommand::Parse { file, strict } => {
            let settings = load(global)?;
            for advice in parse(&file, &settings)?.advice(&settings.node.declarations()) {
                print_error(&format!("Note: {advice}\n"));
            }
            if strict {
                require_no_warning()?;
            }
            print("parse successful\n");
        }
        ConfigCommand::FromOpenapi(arguments) => openapi::run(&arguments, &load(global)?)?,
        ConfigCommand::DbImport { file } => db_import(&file, &load(global)?)?,
        ConfigCommand::DbExport(options) => db_export(global, &options)?,
    }
    Ok(())
}

pub(super) fn parse(file: &str, settings: &Settings) -> Result<declarative::LoadedConfig, String> {
    let (loaded, _progress) = parse_without_warnings(file, settings)?;
    log_warnings(&loaded, &settings.node.declarations());
    Ok(loaded)
}

/// Also returns the progress, which shows the check of the file until it is dropped.
fn parse_without_warnings(
    file: &str,
    settings: &Settings,
) -> Result<(declarative::LoadedConfig, StepProgress), String> {
    settings.load_plugins().map_err(|problems| problems.join("\n"))?;
    let text = read(file).map_err(|error| format!("Failed parsing:\n{file}: {}", reason(&error)))?;
    let progress = StepProgress::new(false);
    progress.step(format!("checking {file} ({:.1} MB)", text.len() as f64 / 1e6));
    let (loaded, _) = read_without_warnings(&text, &settings.node.declarations())
        .map_err(|report| format!("Failed parsing:\n{report}"))?;
    Ok((loaded, progress))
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
    let is_in_use =
        || matches!(settings.database, Database::Embedded) && pid_file::running(&settings.node.prefix).is_some();
    let (loaded, progress) = parse_without_warnings(file, settings)?;
    if !is_in_use() {
        refuse_if_too_large(&loaded, settings, &progress)?;
    }
    log_warnings(&loaded, &settings.node.declarations());
    drop(progress);

    if is_in_use() {
        let way_out = "stop it first with 'tidegate stop', or send the file to its Admin API with 'deck gateway apply'";
        return Err(format!("{} is in use by the running node: {way_out}", store_name(settings)).into());
    }
    print("parse successful, beginning import\n");
    let progress = StepProgress::new(false);
    let count = loaded.checked.len();
    database::with_ledger(settings, &progress, async |ledger| {
        match settings.database {
            Database::Postgres(_) => ledger.load_members().await.map_err(|error| error.to_string())?,
            Database::Embedded | Database::Off(_) => ledger.set_members(&records_on_disk(settings)),
        }

        progress.step("comparing the entities with the database".to_owned());
        let imported = ledger.write_prepared(unix_s(), |draft| {
            declarative::LoadedConfig { checked: loaded.checked.clone() }.import(draft)?;
            let edits = draft.take_edits();
            let warnings: Vec<String> =
                edits.iter().filter_map(|edit| omission_warning(edit.before.as_ref()?, edit.after.as_ref()?)).collect();
            history::record_import(draft, &database::author("db_import"), edits);
            progress.step(format!("writing {count} entities"));
            Ok(warnings)
        });
        let (warnings, _) = imported.await.map_err(|error| match error {
            WriteError::Rejected(rejection) => format!("Failed importing:\n{}", rejection.message()),
            WriteError::Store(error) => error.to_string(),
        })?;
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        Ok(())
    })?;
    drop(progress);
    print("import successful\n");
    print_error(&format!("Imported {count} entities into {}\n", store_name(settings)));
    Ok(())
}

/// Refuses a file that cannot fit before the warnings and the transaction, which take three quarters of the time.
fn refuse_if_too_large(
    loaded: &declarative::LoadedConfig,
    settings: &Settings,
    progress: &StepProgress,
) -> Result<(), CommandFailure> {
    let entities = loaded.entities();
    if !Ledger::are_too_large_for_this_machine(&entities) {
        return Ok(());
    }
    database::with_ledger(settings, progress, async |ledger| {
        ledger
            .check_room_for_import(&entities)
            .map_err(|rejection| format!("Failed importing:\n{}", rejection.message()))
    })
}

fn db_export(global: &GlobalOptions, options: &ExportOptions) -> Result<(), CommandFailure> {
    let file = &options.file;
    let (count, source) = if options.running || options.remote.admin.is_some() {
        export_from_node(&SelectedNode::new(global, &options.remote)?, file)?
    } else {
        let settings = load(global)?;
        // Only one process can open the embedded store.
        if matches!(settings.database, Database::Embedded) && pid_file::running(&settings.node.prefix).is_some() {
            export_from_node(&SelectedNode::local(&settings, global, &options.remote)?, file)?
        } else {
            export_from_store(&settings, file)?
        }
    };
    print_error(&format!("Exported {count} entities from {source}\n"));
    Ok(())
}

/// Returns the number of exported entities, and the name of their source.
fn export_from_store(settings: &Settings, file: &str) -> Result<(usize, String), CommandFailure> {
    needs_database("db_export", settings)?;
    let prefix = &settings.node.prefix;
    let store = store_name(settings);
    if matches!(settings.database, Database::Embedded) && matches!(prefix.join(STORE_FILE).try_exists(), Ok(false)) {
        return Err(
            format!("{store} does not exist: name the prefix of the node with -p, or its settings with -c").into()
        );
    }

    let plugins = bundled::declarations();
    let kinds = Vec::from_iter(Kind::all().iter().copied().filter(|kind| kind.exported));
    let count = write_new(file, |out| {
        let mut export = ExportWriter::begin(&plugins, out).map_err(|error| error.to_string())?;
        database::scan(settings, &progress_beside(file), &kinds, |entity| export.write(entity))
    })?;
    Ok((count, store))
}

fn export_from_node(node: &SelectedNode, file: &str) -> Result<(usize, String), CommandFailure> {
    let admin = node.admin()?.clone().with_limits(EXPORT_TIMEOUT, RESPONSE_BYTES_MAX);
    let progress = progress_beside(file);
    progress.step(format!("exporting from {}", admin.url));
    let count = write_new(file, |out| {
        database::block_on(async {
            let mut text = ExportedText::new(out);
            match admin.download_or_refusal("/config", &[("export", "true")], &mut text).await? {
                Ok(_) => text.finish().map_err(|error| error.to_string()),
                Err(refusal) if refusal.status == StatusCode::BAD_REQUEST => Err(format!(
                    "the node at {} is older than 0.2.0: export without --running; with the embedded store, stop it first",
                    admin.url
                )),
                Err(refusal) => Err(refusal.failure()),
            }
        })
    })?;
    Ok((count, format!("the node at {}", admin.url)))
}

/// Returns the progress of an export. It is hidden if the export itself appears on the terminal.
fn progress_beside(file: &str) -> StepProgress {
    StepProgress::new(output::is_stdout(file) && io::stdout().is_terminal())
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
