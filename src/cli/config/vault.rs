//! `tidegate vault get`: prints the secret that a reference stands for, from the environment of the command.

use std::sync::Arc;

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tidegate_entity::kinds::vault::VAULTS;
use tidegate_entity::{Entity, Kind};
use tidegate_store::embedded::STORE_FILE;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::database;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::progress::StepProgress;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::try_print;
use crate::node::process::pid_file;
use crate::node::stores;
use crate::settings::Settings;
use crate::settings::database::Database;

/// The members of a vault entity that resolve a reference.
#[derive(Deserialize)]
struct Vault {
    prefix: String,
    config: Option<VaultConfig>,
}

#[derive(Deserialize)]
struct VaultConfig {
    /// The prefix of the environment variables.
    prefix: Option<String>,
}

pub(crate) fn print_secret(global: &GlobalOptions, reference: Option<&str>) -> Result<(), CommandFailure> {
    let reference = reference.ok_or("the 'get' command needs a <reference> argument, such as env/NAME")?;
    let short = reference.strip_prefix("{vault://").and_then(|rest| rest.strip_suffix('}')).unwrap_or(reference);
    let name = short.split('/').next().unwrap_or_default();
    let settings = load(global)?;

    let mut secrets = (*settings.node.secrets).clone();
    if !VAULTS.contains(&name) {
        let vault = find_vault(name, &settings, global)?.ok_or_else(|| format!("could not find vault ({name})"))?;
        let variable_prefix = vault.config.and_then(|config| config.prefix).unwrap_or_default();
        secrets = secrets.with_vaults([(name, variable_prefix.as_str())]);
    }

    let secret = secrets.resolve(&format!("{{vault://{short}}}"))?;
    Ok(try_print(&format!("{secret}\n")).map_err(|error| format!("cannot write to stdout: {error}"))?)
}

/// Returns the entity of the vault whose prefix is `name`.
fn find_vault(name: &str, settings: &Settings, global: &GlobalOptions) -> Result<Option<Vault>, CommandFailure> {
    let named = |vault: &Entity| vault.read::<Vault>().ok().filter(|vault| vault.prefix == name);
    let among = |entities: Vec<Arc<Entity>>| {
        entities.iter().filter(|entity| entity.kind() == Kind::VAULTS).find_map(|vault| named(vault))
    };
    let prefix = &settings.node.prefix;

    match &settings.database {
        Database::Off(declarative) if declarative.file.is_some() || declarative.text.is_some() => {
            settings.load_plugins().map_err(|problems| problems.join("\n"))?;
            Ok(stores::initial_entities(declarative, &settings.node.enabled_plugins())?.and_then(among))
        }
        // Only one process can open these stores.
        Database::Off(_) | Database::Embedded if pid_file::running(prefix).is_some() => {
            database::block_on(ask_node(name, SelectedNode::local(settings, global, &RemoteOptions::default())?))
        }
        Database::Off(_) => Ok(None),
        Database::Embedded if matches!(prefix.join(STORE_FILE).try_exists(), Ok(false)) => Ok(None),
        Database::Embedded | Database::Postgres(_) => {
            let mut found = None;
            database::scan(settings, &StepProgress::new(true), &[Kind::VAULTS], |vault| {
                found = found.take().or_else(|| named(vault));
                Ok(())
            })?;
            Ok(found)
        }
    }
}

async fn ask_node(name: &str, node: SelectedNode) -> Result<Option<Vault>, String> {
    let response = node.admin()?.get(&format!("/vaults/{}", utf8_percent_encode(name, NON_ALPHANUMERIC)), &[]).await?;
    if response.status == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    Ok(Some(response.read::<Vault>()?).filter(|vault| vault.prefix == name))
}
