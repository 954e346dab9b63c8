//! `tidegate key`: finds the owner of a leaked API key, and revokes or rotates the key.
//!
//! The key comes from stdin and goes into a request's body, so neither the shell's history nor a log has it.

use std::io::{BufRead, IsTerminal, Read};

use serde_json::json;
use tidegate_admin::answers::keys::KeySummary;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::key::KeyCommand;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, listed, pretty, print, print_error, printable, utc_time};

const WAIT: &str = "wait=all&timeout_ms=3000";
/// Maximum number of bytes that are read from stdin.
const KEY_LEN_MAX: u64 = 8_192;

pub(crate) async fn run(global: &GlobalOptions, command: &KeyCommand) -> Result<(), String> {
    let (KeyCommand::Find(options) | KeyCommand::Revoke(options) | KeyCommand::Rotate(options)) = command;
    if options.misplaced_key.is_some() {
        return Err(
            "an argument stays in the shell's history: run the command without it, and paste the key".to_owned()
        );
    }
    let node = SelectedNode::new(global, &options.remote)?;
    let admin = node.admin()?;
    let found = admin.post("/api-keys/lookup", "application/json", json!({ "key": read_key()? }).to_string()).await?;
    let key: KeySummary = found.read()?;
    let path = format!("/key-auths/{}?{WAIT}", key.id);

    match command {
        KeyCommand::Find(_) => print(&found.json_or(options.json, described)?),
        KeyCommand::Revoke(_) => {
            let response = admin.delete(&path).await?.warned();
            if !response.status.is_success() {
                return Err(response.failure());
            }
            print(&found.json_or(options.json, |key| described(key) + "The key is revoked.\n")?);
        }
        KeyCommand::Rotate(_) if key.expired => {
            return Err(format!("the key has expired already: create a new one for the consumer {}", owner(&key)));
        }
        KeyCommand::Rotate(_) => {
            let new = admin.patch(&path, &json!({ "key": null })).await?.warned().json()?;
            print_error(&(described(&key) + "The key is replaced. Give the new one to its owner:\n"));
            print(&if options.json { pretty(&new) } else { format!("{}\n", new["key"].as_str().unwrap_or_default()) });
        }
    }
    Ok(())
}

fn read_key() -> Result<String, String> {
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        print_error("Paste the key, and press Enter: ");
    }
    let mut line = String::new();
    stdin.lock().take(KEY_LEN_MAX).read_line(&mut line).map_err(|error| format!("cannot read the key: {error}"))?;
    match line.trim_start_matches('\u{feff}').trim() {
        "" => Err("stdin has no key: paste it, or redirect a file, as in 'tidegate key find < leaked.key'".to_owned()),
        key => Ok(key.to_owned()),
    }
}

fn owner(key: &KeySummary) -> String {
    key.consumer.name.as_deref().map_or_else(|| key.consumer.id.to_string(), printable)
}

fn described(key: &KeySummary) -> String {
    let last_use = key.last_used_at.and_then(utc_time).map(|hour| format!("in the hour from {hour}"));
    let facts = [
        ("consumer", owner(key)),
        ("name", cell(&key.name)),
        ("id", key.id.to_string()),
        ("tags", if key.tags.is_empty() { "-".to_owned() } else { listed(&key.tags) }),
        ("last use", last_use.unwrap_or_else(|| "none recorded".to_owned())),
        (if key.expired { "expired" } else { "expires" }, key.expires_at.and_then(utc_time).unwrap_or("never".into())),
    ];
    facts.map(|(name, value)| format!("{name:<9} {value}\n")).concat()
}
