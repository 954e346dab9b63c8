//! `tidegate rollout`: creates, shows, starts and ends rollouts, and watches one until its end.

use std::time::Duration;

use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tidegate_admin::answers::rollouts::{RolloutList, RolloutSummary, RolloutView};
use tidegate_proto::rollout::{RolloutStage, RolloutState};
use tokio::time::{Instant, sleep};

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::rollout::{NamedRollout, RolloutCommand, RolloutOptions};
use crate::cli::changes::difference;
use crate::cli::changes::evidence::{awaited, charged, figures, of_changes};
use crate::cli::client::{NodeClient, NodeResponse, RESPONSE_BYTES_MAX};
use crate::cli::failure::CommandFailure;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, listed, pretty, print, print_error, printable, table};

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
            client(&options)?.get("/rollouts", &[]).await?.json_or(options.json, format_list)?
        }
        RolloutCommand::Create(NamedRollout { name, options }) => {
            let created = client(&options)?.post("/rollouts", JSON, json!({ "name": name }).to_string()).await?;
            created.warned().json_or(options.json, |_: &RolloutView| {
                format!("Created the rollout {name}. Fill it by calls with the header 'Tidegate-Rollout: {name}'.\n")
            })?
        }
        RolloutCommand::Show(NamedRollout { name, options }) => {
            client(&options)?.get(&path(&name, ""), &[]).await?.json_or(options.json, format_rollout)?
        }
        RolloutCommand::Start {
            rollout: NamedRollout { name, options },
            stages,
            accept,
            watch: is_watched,
            timeout,
        } => {
            let admin = client(&options)?;
            if let Some(text) = delete_if_empty(&admin, &name, options.json).await? {
                print(&text);
                return Ok(());
            }

            // Older nodes refuse `accept`.
            let body = if accept.is_empty() {
                json!({ "stages": stages })
            } else {
                json!({ "stages": stages, "accept": accept })
            };
            let started = act(&admin, &name, "/start", body).await?;
            if is_watched {
                return watch(&admin, &name, options.json, started, timeout.map(Duration::from_secs)).await;
            }
            started.json_or(options.json, headline)?
        }
        RolloutCommand::Commit(NamedRollout { name, options }) => {
            act(&client(&options)?, &name, "/commit", json!({})).await?.json_or(options.json, headline)?
        }
        RolloutCommand::Abort(NamedRollout { name, options }) => act(&client(&options)?, &name, "/abort", json!({}))
            .await?
            .json_or(options.json, |it| headline(it) + &charged(it))?,
        RolloutCommand::Delete(NamedRollout { name, options }) => {
            let deleted = client(&options)?.delete(&path(&name, "")).await?;
            if !deleted.status.is_success() {
                return Err(deleted.failure().into());
            }
            if options.json { pretty(&json!({})) } else { format!("Deleted the rollout {name}.\n") }
        }
    };
    print(&text);
    Ok(())
}

fn path(name: &str, action: &str) -> String {
    format!("/rollouts/{}{action}", utf8_percent_encode(name, ENCODED))
}

/// Deletes a draft that has no changes, as a CI job leaves it if its file is unchanged. Returns the output in that case.
async fn delete_if_empty(admin: &NodeClient, name: &str, is_json: bool) -> Result<Option<String>, String> {
    let shown = admin.get(&path(name, ""), &[("changes", "false")]).await?;
    let draft = shown.read::<RolloutView>()?.summary;
    if draft.change_count > 0 || draft.state != RolloutState::Draft {
        return Ok(None);
    }

    let deleted = admin.delete(&path(name, "?if_empty=true")).await?;
    let text = format!(
        "The rollout {name} is deleted, because no call with the header 'Tidegate-Rollout: {name}' has changed anything.\n"
    );
    match deleted.status {
        StatusCode::NO_CONTENT => shown.json_or(is_json, |_: &RolloutView| text).map(Some),
        // Changes were on their way to this node.
        StatusCode::CONFLICT => Ok(None),
        _ => Err(deleted.failure()),
    }
}

/// Starts or ends a rollout, and prints the warnings of the node.
async fn act(admin: &NodeClient, name: &str, action: &str, body: Value) -> Result<NodeResponse, String> {
    let response = admin.post(&path(name, action), JSON, body.to_string()).await?.warned();
    if response.status.is_success() { Ok(response) } else { Err(response.failure()) }
}

/// Prints the stages of a rollout until it ends. With JSON, prints only the end.
async fn watch(
    admin: &NodeClient,
    name: &str,
    is_json: bool,
    mut latest: NodeResponse,
    timeout: Option<Duration>,
) -> Result<(), CommandFailure> {
    let begun = Instant::now();
    let mut answered_at = begun;
    let mut printed_at = begun;
    let mut printed_step = None;

    let mut rollout: RolloutView = latest.read()?;
    if rollout.summary.state == RolloutState::Running {
        let output = if is_json { print_error } else { print };
        output(&awaited(&rollout));
    }
    while rollout.summary.state == RolloutState::Running {
        let step = Some((rollout.summary.stage, rollout.waiting));
        if !is_json && (step != printed_step || printed_at.elapsed() >= LINE_INTERVAL) {
            print(&progress(&rollout));
            printed_step = step;
            printed_at = Instant::now();
        }
        sleep(WATCH_INTERVAL).await;

        // The abort fails if the commit was faster.
        let is_overdue = timeout.is_some_and(|timeout| begun.elapsed() >= timeout);
        if is_overdue && act(admin, name, "/abort", json!({})).await.is_ok() {
            print_error(&format!("The time of --timeout is over.\n{}", progress(&rollout)));
        }

        match admin.get(&path(name, ""), &[("changes", "false")]).await {
            Ok(response) if !response.status.is_server_error() => {
                rollout = response.read()?;
                latest = response;
                answered_at = Instant::now();
            }
            failed if answered_at.elapsed() > SILENCE_MAX => {
                let why = failed.map_or_else(|error| error, |response| response.failure());
                return Err(format!("{why}\nThe rollout goes on: see 'tidegate rollout show {name}'.").into());
            }
            _ => {}
        }
    }

    print(&latest.json_or(is_json, |ended: &RolloutView| headline(ended) + &figures(ended) + &charged(ended))?);
    if rollout.summary.state == RolloutState::Committed {
        Ok(())
    } else {
        Err(CommandFailure { message: String::new(), status: ABORTED })
    }
}

fn format_list(list: &RolloutList) -> String {
    if list.data.is_empty() {
        return "There are no rollouts.\n".to_owned();
    }

    let rows = list.data.iter().map(|rollout| {
        [
            printable(&rollout.name),
            printable(rollout.state.as_str()),
            printable(&rollout.actor),
            cell(&rollout.stage.map(|stage| format!("{stage} of {}", rollout.stages.len()))),
            rollout.change_count.to_string(),
        ]
    });
    table(["NAME", "STATE", "ACTOR", "STAGE", "CHANGES"], 4, rows)
}

fn format_rollout(rollout: &RolloutView) -> String {
    let summary = &rollout.summary;
    let current = summary.stage.filter(|_| summary.state == RolloutState::Running);

    let mut text = headline(rollout);
    for (number, stage) in (1..).zip(&summary.stages) {
        let mark = if current == Some(number) { " (now)" } else { "" };
        text += &format!("Stage {number}: {}{mark}\n", describe(stage));
    }
    text += &[figures(rollout), of_changes(rollout), charged(rollout)].concat();
    format!("{text}\n{}", difference::of_changes(&rollout.changes))
}

fn headline(rollout: &RolloutView) -> String {
    let RolloutSummary { name, state, change_count, reason, .. } = &rollout.summary;
    let changes = if *change_count == 1 { "change" } else { "changes" };
    let status = printable(if *state == RolloutState::Draft { "a draft" } else { state.as_str() });
    let end = reason.as_deref().map_or_else(|| ".".to_owned(), |reason| format!(": {}", printable(reason)));

    let mut text = format!("The rollout {} with {change_count} {changes} is {status}{end}\n", printable(name));
    if *state == RolloutState::Aborted && !rollout.missing.is_empty() {
        text += &format!("These nodes may still serve its changes: {}\n", listed(&rollout.missing));
    }
    text
}

fn progress(rollout: &RolloutView) -> String {
    let RolloutSummary { stages, stage, reason, .. } = &rollout.summary;
    let number = stage.unwrap_or(1);
    let stage = stages.get(number.saturating_sub(1)).map(describe).unwrap_or_default();
    let news = reason.as_deref().map_or_else(|| format!("{} requests so far", rollout.guard.new.requests), printable);
    format!("Stage {number} of {}: {stage}; {news}\n", stages.len())
}

fn describe(stage: &RolloutStage) -> String {
    let regions = if stage.regions.is_empty() { "all regions".to_owned() } else { listed(&stage.regions) };
    format!("{}% of the clients in {regions} for {} s", stage.percent, stage.seconds)
}
