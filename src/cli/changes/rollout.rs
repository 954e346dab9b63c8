//! `tidegate rollout`: creates, shows, starts and ends rollouts, and watches one until its end.

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::rollout::{NamedRollout, RolloutCommand, RolloutOptions};
use crate::cli::changes::difference;
use crate::cli::client::{NodeClient, RESPONSE_BYTES_MAX};
use crate::cli::failure::CommandFailure;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, elements, json_or, print, print_error, printable, table};

/// Time limit for a request. A commit may wait for peers and for the database.
const TIMEOUT: Duration = Duration::from_secs(60);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum time between two lines about the same stage.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a watched node may fail to answer, such as during its restart.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// Exit status of `start --watch` after an abort.
const ABORTED: u8 = 2;

/// The characters that no valid name has.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const JSON: &str = "application/json";

pub(crate) async fn run(global: &GlobalOptions, command: RolloutCommand) -> Result<(), CommandFailure> {
    let client = |options: &RolloutOptions| -> Result<NodeClient, String> {
        Ok(SelectedNode::new(global, &options.remote)?.admin()?.clone().with_limits(TIMEOUT, 4 * RESPONSE_BYTES_MAX))
    };
    let text = match command {
        RolloutCommand::List(options) => {
            json_or(options.json, &client(&options)?.get("/rollouts", &[]).await?.json()?, format_list)
        }
        RolloutCommand::Create(NamedRollout { name, options }) => {
            let created = client(&options)?.post("/rollouts", JSON, json!({ "name": name }).to_string()).await?;
            json_or(options.json, &created.json()?, |_| {
                format!("Created the rollout {name}. Fill it by calls with the header 'Tidegate-Rollout: {name}'.\n")
            })
        }
        RolloutCommand::Show(NamedRollout { name, options }) => {
            json_or(options.json, &client(&options)?.get(&path(&name, ""), &[]).await?.json()?, format_rollout)
        }
        RolloutCommand::Start { rollout: NamedRollout { name, options }, stages, watch: is_watched, timeout } => {
            let admin = client(&options)?;
            if admin.get(&path(&name, ""), &[("changes", "false")]).await?.json()?["change_count"] == 0 {
                let way_out = format!("fill it by calls with the header 'Tidegate-Rollout: {name}'");
                return Err(format!("the rollout {name} has no changes: {way_out}").into());
            }
            let started = admin.post(&path(&name, "/start"), JSON, json!({ "stages": stages }).to_string()).await?;
            let rollout = started.json()?;
            started.warnings.iter().for_each(|warning| print_error(&format!("Warning: {warning}\n")));
            if is_watched {
                return watch(&admin, (&name, options.json), rollout, timeout.map(Duration::from_secs)).await;
            }
            json_or(options.json, &rollout, headline)
        }
        RolloutCommand::Commit(NamedRollout { name, options }) => {
            json_or(options.json, &end(&client(&options)?, &name, "/commit").await?, headline)
        }
        RolloutCommand::Abort(NamedRollout { name, options }) => {
            json_or(options.json, &end(&client(&options)?, &name, "/abort").await?, headline)
        }
        RolloutCommand::Delete(NamedRollout { name, options }) => {
            let deleted = client(&options)?.delete(&path(&name, "")).await?;
            if !deleted.status.is_success() {
                return Err(deleted.failure().into());
            }
            json_or(options.json, &json!({}), |_| format!("Deleted the rollout {name}.\n"))
        }
    };
    print(&text);
    Ok(())
}

fn path(name: &str, action: &str) -> String {
    format!("/rollouts/{}{action}", utf8_percent_encode(name, ENCODED))
}

async fn end(admin: &NodeClient, name: &str, action: &str) -> Result<Value, String> {
    let ended = admin.post(&path(name, action), JSON, "{}".to_owned()).await?;
    ended.warnings.iter().for_each(|warning| print_error(&format!("Warning: {warning}\n")));
    ended.json()
}

/// Prints the stages of a rollout until it ends. With JSON, prints only the end.
async fn watch(
    admin: &NodeClient,
    (name, is_json): (&str, bool),
    mut rollout: Value,
    timeout: Option<Duration>,
) -> Result<(), CommandFailure> {
    let begun = Instant::now();
    let (mut printed, mut answered) = ((Value::Null, begun), begun);
    while rollout["state"] == "running" {
        if !is_json && (rollout["stage"] != printed.0 || printed.1.elapsed() >= LINE_INTERVAL) {
            print(&progress(&rollout));
            printed = (rollout["stage"].clone(), Instant::now());
        }
        sleep(WATCH_INTERVAL).await;
        // The abort fails if the commit was faster.
        if timeout.is_some_and(|timeout| begun.elapsed() >= timeout) && end(admin, name, "/abort").await.is_ok() {
            print_error("The time of --timeout is over.\n");
        }
        match admin.get(&path(name, ""), &[("changes", "false")]).await {
            Ok(response) if !response.status.is_server_error() => {
                (rollout, answered) = (response.json()?, Instant::now())
            }
            failed if answered.elapsed() > SILENCE_MAX => {
                let why = failed.map_or_else(|error| error, |response| response.failure());
                return Err(format!("{why}\nThe rollout goes on: see 'tidegate rollout show {name}'.").into());
            }
            _ => {}
        }
    }
    print(&json_or(is_json, &rollout, |rollout| headline(rollout) + &figures(rollout)));
    if rollout["state"] == "committed" {
        Ok(())
    } else {
        Err(CommandFailure { message: String::new(), status: ABORTED })
    }
}

fn format_list(list: &Value) -> String {
    let row = |rollout: &Value| {
        let stage = rollout["stage"].as_u64().map(|stage| format!("{stage} of {}", elements(&rollout["stages"]).len()));
        let [name, state, actor, changes] =
            ["name", "state", "actor", "change_count"].map(|member| cell(&rollout[member]));
        [name, state, actor, stage.unwrap_or_else(|| "-".to_owned()), changes]
    };
    match elements(&list["data"]) {
        [] => "There are no rollouts.\n".to_owned(),
        rollouts => table(["NAME", "STATE", "ACTOR", "STAGE", "CHANGES"], 4, rollouts.iter().map(row)),
    }
}

fn format_rollout(rollout: &Value) -> String {
    let stages = (1..).zip(elements(&rollout["stages"])).map(|(number, stage): (u64, _)| {
        let mark = if rollout["stage"] == number && rollout["state"] == "running" { " (now)" } else { "" };
        format!("Stage {number}: {}{mark}\n", describe(stage))
    });
    format!(
        "{}{}{}\n{}",
        headline(rollout),
        stages.collect::<String>(),
        figures(rollout),
        difference::of_changes(rollout)
    )
}

fn headline(rollout: &Value) -> String {
    let state = if rollout["state"] == "draft" { "a draft".to_owned() } else { printable(&rollout["state"]) };
    let changes = if rollout["change_count"] == 1 { "change" } else { "changes" };
    let (name, count) = (printable(&rollout["name"]), &rollout["change_count"]);
    let line = format!(
        "The rollout {name} with {count} {changes} is {state}{}\n",
        reason(rollout, ": ").unwrap_or_else(|| ".".into())
    );

    let missing: Vec<_> = elements(&rollout["missing"]).iter().map(printable).collect();
    if state != "aborted" || missing.is_empty() {
        return line;
    }
    format!("{line}These nodes may still serve its changes: {}\n", missing.join(", "))
}

fn progress(rollout: &Value) -> String {
    let (stages, number) = (elements(&rollout["stages"]), rollout["stage"].as_u64().unwrap_or(1));
    let stage = stages.get(number.saturating_sub(1) as usize).map(describe).unwrap_or_default();
    let news =
        reason(rollout, "; ").unwrap_or_else(|| format!("; {} requests so far", rollout["guard"]["new"]["requests"]));
    format!("Stage {number} of {}: {stage}{news}\n", stages.len())
}

fn reason(rollout: &Value, separator: &str) -> Option<String> {
    rollout["reason"].is_string().then(|| format!("{separator}{}", printable(&rollout["reason"])))
}

fn describe(stage: &Value) -> String {
    let regions: Vec<_> = elements(&stage["regions"]).iter().map(printable).collect();
    let regions = if regions.is_empty() { "all regions".to_owned() } else { regions.join(", ") };
    format!("{}% of the clients in {regions} for {} s", stage["percent"], stage["seconds"])
}

/// Returns the figures of the guard; nothing before the first request with the changes.
fn figures(rollout: &Value) -> String {
    if rollout["guard"]["new"]["requests"] == 0 {
        return String::new();
    }
    let row = |(side, label): (&str, &str)| {
        let count = |member: &str| cell(&rollout["guard"][side][member]);
        [
            label.to_owned(),
            count("requests"),
            count("server_errors"),
            count("denied"),
            count("not_found"),
            count("limited"),
        ]
    };
    let rows = [("old", "without the changes"), ("new", "with the changes")].map(row);
    format!("\n{}", table(["CONFIGURATION", "REQUESTS", "5XX", "401/403", "404", "429"], 1, rows))
}
