//! `tidegate history`: lists who changed what, shows an entry, and goes back after a dry run and a question.

use std::time::Duration;

use serde_json::{Value, json};
use tidegate_admin::answers::history::{HistoryPage, HistoryReturn, ShownEntry};
use tidegate_entity::history::going_back::terms::StayReason;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::history::{GoingBackOptions, HistoryCommand, HistoryOptions, RestoreOptions};
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::changes::difference;
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{confirm, pretty, print, print_error, printable, table, utc_time};

/// Time limit for a request, and maximum size of its response in bytes. A restore may write 100,000 entities.
const TIMEOUT: Duration = Duration::from_secs(300);
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Maximum number of printed entities that are left out as customers, and of those that are not selected.
const UNSELECTED_MAX: usize = 10;

pub(crate) async fn run(
    global: &GlobalOptions,
    command: Option<HistoryCommand>,
    options: &HistoryOptions,
) -> Result<(), String> {
    match command {
        None => list(&client(global, &options.remote)?, options).await,
        Some(HistoryCommand::Show { id, json, remote }) => {
            let response = client(global, &remote)?.get(&format!("/history/{id}"), &[]).await?;
            print(&response.json_or(json, format_entry)?);
            Ok(())
        }
        Some(HistoryCommand::Revert { id, options }) => {
            go_back(global, &format!("/history/{id}/revert"), None, &json!({}), &options).await
        }
        Some(HistoryCommand::Restore { id, to, selection, options }) => {
            let path = id.map_or_else(|| "/history/restore".to_owned(), |id| format!("/history/{id}/restore"));
            go_back(global, &path, to, &body_of(&selection), &options).await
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
    let response = admin.get("/history", &arguments).await?.warned();
    if *json {
        print(&pretty(&response.json()?));
        return Ok(());
    }

    let page: HistoryPage = response.read()?;
    let row = |entry: &ShownEntry| [entry.id.to_string(), time(entry), author(entry), difference::summary(entry)];
    print(&table(["ID", "TIME", "WHO", "WHAT"], 4, page.data.iter().map(row)));

    if page.data.is_empty() && [entity, actor].iter().any(|name| name.is_some()) {
        print_error("No entry has this name: check its spelling, or list all entries without --entity and --actor\n");
    }
    if page.next.is_some() {
        print_error("There are older entries: raise --size, or select with --entity, --kind or --actor\n");
    }
    Ok(())
}

async fn go_back(
    global: &GlobalOptions,
    path: &str,
    mut to: Option<String>,
    body: &Value,
    options: &GoingBackOptions,
) -> Result<(), String> {
    let admin = client(global, &options.remote)?;
    let mut expect = None;
    if options.dry_run || !options.yes {
        let response = post(&admin, path, body, options, [("dry_run", Some("1")), ("to", to.as_deref())]).await?;
        let planned: HistoryReturn = response.read()?;
        if options.dry_run || planned.count == 0 {
            print(&response.json_or(options.json, |planned| format_outcome(planned) + &conclusion(planned, true))?);
            return Ok(());
        }

        // With `--json`, stdout has only the result.
        (if options.json { print_error } else { print })(&format_outcome(&planned));
        confirm(&format!("Change {} on all nodes?", entities(&planned)))?;
        expect = Some(planned.digest);
        to = planned.to;
    }

    let done = post(&admin, path, body, options, [("expect", expect.as_deref()), ("to", to.as_deref())]).await?;
    let format = |done: &HistoryReturn| {
        let difference = if options.yes { format_outcome(done) } else { String::new() };
        difference + &conclusion(done, false)
    };
    print(&done.json_or(options.json, format)?);
    Ok(())
}

/// Not the query, in which an earlier release would ignore the selection and restore everything.
fn body_of(RestoreOptions { keep_customers, tag, kind, actor }: &RestoreOptions) -> Value {
    let lists = [("tag", tag), ("kind", kind), ("actor", actor)].into_iter().filter(|(_, list)| !list.is_empty());
    lists.map(|(name, list)| (name, json!(list))).chain(keep_customers.then_some(("customers", json!(false)))).collect()
}

async fn post(
    admin: &NodeClient,
    path: &str,
    body: &Value,
    options: &GoingBackOptions,
    arguments: [(&str, Option<&str>); 2],
) -> Result<NodeResponse, String> {
    let arguments = arguments.into_iter().chain([("credentials", options.credentials.then_some("true"))]);
    let arguments = arguments.filter_map(|(name, value)| Some((name, value?)));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(arguments).finish();
    admin.post(&format!("{path}?{query}"), "application/json", body.to_string()).await.map(NodeResponse::warned)
}

fn format_entry(entry: &ShownEntry) -> String {
    let mut text =
        format!("entry     {}\ntime      {}\nrevision  {}\n", entry.id, time(entry), printable(&entry.revision));
    let ShownEntry { actor, consumer, client, action, drafted_by, reason, .. } = entry;
    let who = [("actor", actor), ("consumer", consumer), ("client", client), ("draft by", drafted_by)];
    for (label, value) in who.into_iter().chain([("action", action), ("reason", reason)]) {
        if let Some(value) = value {
            text += &format!("{label:<9} {}\n", printable(value));
        }
    }

    text += "\n";
    text += &difference::of_changes(&entry.changes);
    text += &difference::more(entry.count, entry.changes.len(), "\n");
    if !entry.complete {
        text += "This entry is incomplete, and cannot be undone.\n";
    }
    text
}

fn format_outcome(outcome: &HistoryReturn) -> String {
    let mut text = difference::of_changes(&outcome.changes);
    text += &difference::more(outcome.count, outcome.changes.len(), "\n");

    let mut printed = 0;
    for alike in outcome.left_out.chunk_by(|one, other| one.reason == other.reason) {
        let is_chosen = matches!(alike[0].reason.known(), Some(StayReason::Customer | StayReason::NotSelected));
        for left_out in alike.iter().take(if is_chosen { UNSELECTED_MAX } else { alike.len() }) {
            text += &format!("left out {}: {}\n", difference::subject(&left_out.entity), left_out.why());
            printed += 1;
        }
    }
    text += &difference::more(outcome.left_out_count, printed, " left out\n");

    if outcome.keeps_revocations() {
        text += "note: --credentials brings back revoked keys and secrets, and lifts bans\n";
    }
    if let count @ 1.. = outcome.customer_count {
        text += &format!(
            "warning: customers are rolled back too ({count} of the changes): --keep-customers leaves them out\n"
        );
    }
    text.extend(outcome.warnings.iter().map(|warning| format!("warning: {}\n", printable(warning))));
    text
}

/// Returns the last line.
fn conclusion(outcome: &HistoryReturn, is_dry_run: bool) -> String {
    let verb = match outcome.count {
        0 => return "There is nothing to change\n".to_owned(),
        _ if is_dry_run => "would be",
        1 => "was",
        _ => "were",
    };
    format!("{} {verb} changed\n", entities(outcome))
}

fn entities(outcome: &HistoryReturn) -> String {
    format!("{} {}", outcome.count, if outcome.count == 1 { "entity" } else { "entities" })
}

fn time(entry: &ShownEntry) -> String {
    utc_time(entry.at).unwrap_or_default()
}

fn author(entry: &ShownEntry) -> String {
    let names = [&entry.actor, &entry.consumer, &entry.client].into_iter().flatten();
    let mut names: Vec<_> = names.map(|name| printable(name)).collect();
    names.dedup();
    let drafted_by = entry.drafted_by.as_ref().filter(|_| entry.drafted_by != entry.actor);
    names.extend(drafted_by.map(|name| format!("(draft by {})", printable(name))));
    names.join(" ")
}
