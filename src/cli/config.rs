//! `tidegate config`: creates, validates, imports and exports declarative configuration files.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use tidegate_core::clock::unix_s;
use tidegate_plugins::bundled;

use crate::cli::command_line::Invocation;
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::terminal::print;
use crate::entity::declarative;
use crate::node::stores::read_declarative;
use crate::settings::Settings;
use crate::settings::database::Database;
use crate::store::ledger::WriteError;

/// The file that `tidegate config init` creates.
const EXAMPLE: &str = include_str!("example.yml");

pub fn run(invocation: &Invocation) -> Result<(), CommandFailure> {
    let file = invocation.arguments.first().map(Path::new);
    match invocation.subcommand {
        Some("init") => init(file.unwrap_or(Path::new("kong.yml"))),
        Some("parse") => {
            parse(required(file)?, &load(invocation)?)?;
            print("parse successful\n");
            Ok(())
        }
        Some("db_import") => db_import(required(file)?, &load(invocation)?),
        _ => db_export(file.unwrap_or(Path::new("kong.yml")), &load(invocation)?),
    }
}

fn required(file: Option<&Path>) -> Result<&Path, CommandFailure> {
    file.ok_or_else(|| "expected a declarative configuration file".to_owned().into())
}

fn init(file: &Path) -> Result<(), CommandFailure> {
    write_new(file, EXAMPLE)
}

fn parse(file: &Path, settings: &Settings) -> Result<declarative::LoadedConfig, CommandFailure> {
    let text = fs::read(file).map_err(|error| format!("Failed parsing:\n{}: {}", file.display(), reason(&error)))?;
    read_declarative(&text, &settings.node.declarations()).map_err(|report| format!("Failed parsing:\n{report}").into())
}

/// Returns the error in the wording of the C library, which Kong prints.
fn reason(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::NotFound => "No such file or directory".to_owned(),
        _ => error.to_string(),
    }
}

fn db_import(file: &Path, settings: &Settings) -> Result<(), CommandFailure> {
    needs_database("db_import", settings)?;
    let loaded = parse(file, settings)?;
    print("parse successful, beginning import\n");
    database::with_ledger(settings, async |ledger| {
        let imported = ledger.write(unix_s(), |draft| loaded.import(draft)).await;
        imported.map(|_| ()).map_err(|error| match error {
            WriteError::Rejected(rejection) => format!("Failed importing:\n{}", rejection.message()),
            WriteError::Store(error) => error.to_string(),
        })
    })?;
    print("import successful\n");
    Ok(())
}

fn db_export(file: &Path, settings: &Settings) -> Result<(), CommandFailure> {
    needs_database("db_export", settings)?;
    let mut text = String::new();
    database::with_ledger(settings, async |ledger| {
        let (entities, _) = ledger.entities();
        text = declarative::export(&entities, &bundled::declarations());
        Ok(())
    })?;
    write_new(file, &text)
}

fn needs_database(command: &str, settings: &Settings) -> Result<(), CommandFailure> {
    match settings.database {
        Database::Off(_) => Err(format!("'tidegate config {command}' only works with a database.").into()),
        Database::Embedded | Database::Postgres(_) => Ok(()),
    }
}

/// Creates a file. As in Kong, an existing file is never overwritten.
fn write_new(file: &Path, text: &str) -> Result<(), CommandFailure> {
    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => format!("{} already exists. Will not overwrite it.", file.display()),
        _ => format!("cannot write {}: {error}", file.display()),
    };
    let mut created = OpenOptions::new().write(true).create_new(true).open(file).map_err(failed)?;
    Ok(created.write_all(text.as_bytes()).map_err(failed)?)
}
