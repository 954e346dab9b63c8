//! `tidegate history`: lists who changed what, shows an entry, and goes back after a dry run and a question.

use std::time::Duration;

use serde_json::Value;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::history::{GoingBackOptions, HistoryCommand, HistoryOptions};
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::changes::difference;
use crate::cli::client::NodeClient;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, elements, json_or, print, print_error, printable, table};

/// Time limit for a request, and maximum size of its response in bytes. A restore may write 100,000 entities.
const TIMEOUT: Duration = Duration::from_secs(300);
const RESPONSE_BYTES_MAX: usize = 256 << 20;

pub(crate) async fn run(
    global: &GlobalOptions,
    command: Option<HistoryCommand>,
    options: &HistoryOptions,
) -> Result<(), String> {
    match command {
        None => list(&client(global, &options.remote)?, options).await,
        Some(HistoryCommand::Show { id, json, remote }) => {
            let entry = client(global, &remote)?.get(&format!("/history/{id}"), &[]).await?.json()?;
            print(&json_or(json, &entry, format_entry));
            Ok(())
        }
        Some(HistoryCommand::Revert { id, options }) => {
            go_back(global, &format!("/history/{id}/revert"), None, &options).await
        }
        Some(HistoryCommand::Restore { id, to, options }) => {
            let path = id.map_or_else(|| "/history/restore".to_owned(), |id| format!("/history/{id}/restore"));
            go_back(global, &path, to, &options).await
        }
    }
}

fn client(global: &GlobalOptions, remote: &RemoteOptions) -> Result<NodeClient, String> {
    Ok(SelectedNode::new(global, remote)?.admin()?.clone().with_limits(TIMEOUT, RESPONSE_BYTES_MAX))
}

async fn list(admin: &NodeClient, options: &HistoryOptions) -> Result<(), String> {
    let HistoryOptions { entity, kind, actor, since, size, json, .. } = options;
    let size = Some(size.to_string());
    let named = [("entity", entity), ("kind", kind), ("actor", actor), ("since", since), ("size", &size)];
    let arguments = Vec::from_iter(named.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?))));
    let page = admin.get("/history", &arguments).await?.json()?;
    let row = |entry: &Value| [printable(&entry["id"]), time(entry), author(entry), difference::summary(entry)];
    print(&json_or(*json, &page, |page| {
        table(["ID", "TIME", "WHO", "WHAT"], 4, elements(&page["data"]).iter().map(row))
    }));
    if !json && elements(&page["data"]).is_empty() && [entity, actor].iter().any(|name| name.is_some()) {
        print_error("No entry has this name: check its spelling, or list all entries without --entity and --actor\n");
    }
    if !json && page["next"].is_string() {
        print_error("There are older entries: raise --size, or select with --entity, --kind or --actor\n");
    }
    Ok(())
}

async fn go_back(
    global: &GlobalOptions,
    path: &str,
    mut to: Option<String>,
    options: &GoingBackOptions,
) -> Result<(), String> {
    let admin = client(global, &options.remote)?;
    let mut expect = None;
    if options.dry_run || !options.yes {
        let planned = post(&admin, path, options, [("dry_run", Some("1")), ("to", to.as_deref())]).await?;
        if options.dry_run || planned["count"] == 0 {
            print(&json_or(options.json, &planned, |planned| {
                format_outcome(planned) + &conclusion(planned, "would be")
            }));
            return Ok(());
        }
        // With `--json`, stdout has only the result.
        (if options.json { print_error } else { print })(&format_outcome(&planned));
        confirm(&format!("Change {} on all nodes?", entities(&planned)))?;
        [expect, to] = ["digest", "to"].map(|name| planned[name].as_str().map(str::to_owned));
    }
    let done = post(&admin, path, options, [("expect", expect.as_deref()), ("to", to.as_deref())]).await?;
    let difference = if options.yes { format_outcome(&done) } else { String::new() };
    print(&json_or(options.json, &done, |done| difference + &conclusion(done, "were")));
    Ok(())
}

async fn post(
    admin: &NodeClient,
    path: &str,
    options: &GoingBackOptions,
    arguments: [(&str, Option<&str>); 2],
) -> Result<Value, String> {
    let arguments = arguments.into_iter().chain([("credentials", options.credentials.then_some("true"))]);
    let arguments = arguments.filter_map(|(name, value)| Some((name, value?)));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(arguments).finish();
    admin.post(&format!("{path}?{query}"), "application/json", "{}".to_owned()).await?.json()
}

/// Asks on stderr, and fails unless stdin has a line that says yes.
fn confirm(question: &str) -> Result<(), String> {
    print_error(&format!("{question} [y/N] "));
    let mut answer = String::new();
    let is_yes = std::io::stdin().read_line(&mut answer).is_ok()
        && ["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str());
    if !answer.ends_with('\n') {
        print_error("\n");
    }
    if is_yes { Ok(()) } else { Err("nothing was changed: answer y, or pass --yes".to_owned()) }
}

fn format_entry(entry: &Value) -> String {
    let mut text = format!("entry     {}\ntime      {}\n", printable(&entry["id"]), time(entry));
    for name in ["revision", "actor", "consumer", "client", "action"] {
        if entry[name].is_string() {
            text += &format!("{name:<9} {}\n", printable(&entry[name]));
        }
    }
    let incomplete = if entry["complete"] == false { "This entry is incomplete, and cannot be undone.\n" } else { "" };
    format!("{text}\n{}{incomplete}", difference::of_changes(entry))
}

fn format_outcome(outcome: &Value) -> String {
    let (mut text, left_out) = (difference::of_changes(outcome), elements(&outcome["left_out"]));
    for entity in left_out {
        let why = match entity["reason"].as_str() {
            Some("credential") => "comes back with --credentials, as do all other revoked ones",
            Some("successor") => "stays, because it has replaced a credential that does not come back",
            _ => "stays as it is",
        };
        text += &format!("left out {}: {why}\n", difference::subject(entity));
    }
    text += &difference::more(&outcome["left_out_count"], left_out.len(), " left out\n");
    text.extend(elements(&outcome["warnings"]).iter().map(|warning| format!("warning: {}\n", printable(warning))));
    text
}

/// Returns the last line. `verb` is in the plural.
fn conclusion(outcome: &Value, verb: &str) -> String {
    match outcome["count"].as_u64() {
        Some(0) => "There is nothing to change\n".to_owned(),
        Some(1) => format!("1 entity {} changed\n", verb.replace("were", "was")),
        _ => format!("{} {verb} changed\n", entities(outcome)),
    }
}

fn entities(outcome: &Value) -> String {
    format!("{} {}", cell(&outcome["count"]), if outcome["count"] == 1 { "entity" } else { "entities" })
}

fn time(entry: &Value) -> String {
    let time = entry["at"].as_i64().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    time.map(|time| time.to_string()).unwrap_or_default()
}

fn author(entry: &Value) -> String {
    let names = ["actor", "consumer", "client"].into_iter().filter(|name| entry[*name].is_string());
    let mut names: Vec<_> = names.map(|name| printable(&entry[name])).collect();
    names.dedup();
    names.join(" ")
}
