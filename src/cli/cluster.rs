//! `tidegate cluster`: shows the members and the rate limits of a cluster, and removes a node.

use std::time::{Duration, Instant};

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::cli::arguments::{ClusterCommand, GlobalOptions, MemberListOptions};
use crate::cli::database::block_on;
use crate::cli::failure::CommandFailure;
use crate::cli::running::await_end;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{
    self, cell, elements, is_terminal, json_or, print, printable, shortened, table, try_print, without_controls,
    wrapped,
};
use crate::node::process::pid_file;

const MEMBER_COLUMNS: [&str; 8] = ["NODE", "REGION", "STATE", "ADDRESS", "REVISION", "RTT", "HEARD", "VERSION"];
/// The columns that a narrow terminal loses, one after the other, and the length to which it first cuts the ids.
const SPARE_COLUMNS: [&str; 4] = ["ADDRESS", "HEARD", "VERSION", "REVISION"];
const ID_CHARS_MIN: usize = 14;
const LIMIT_COLUMNS: [&str; 7] = ["IDENTIFIER", "BY", "PERIOD", "LIMIT", "OWN", "REMOTE", "REMAINING"];
/// Pause between two lists of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Time that `--check` gives a change to reach all nodes, and the pause between its requests meanwhile.
const CONVERGENCE_WAIT: Duration = Duration::from_secs(5);
const CONVERGENCE_PAUSE: Duration = Duration::from_millis(100);
/// Moves the cursor to the first line and clears the screen.
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

pub(crate) fn run(global: &GlobalOptions, command: ClusterCommand, timeout_s: u64) -> Result<(), CommandFailure> {
    match command {
        ClusterCommand::Status(options) => {
            let last = block_on(show_members(&SelectedNode::new(global, &options.remote)?, &options))?;
            if options.check && !is_complete(&last) {
                return Err(CommandFailure { message: String::new(), status: 2 });
            }
        }
        ClusterCommand::Limits { json, remote } => {
            let response = block_on(SelectedNode::new(global, &remote)?.admin()?.get("/cluster/limits", &[]))?;
            print(&json_or(json, &response.json()?, format_limits));
        }
        ClusterCommand::Leave(remote) => block_on(leave(&SelectedNode::new(global, &remote)?, timeout_s))?,
        ClusterCommand::Remove { node, remote } => block_on(remove(&SelectedNode::new(global, &remote)?, &node))?,
    }
    Ok(())
}

/// Prints the members once, or with `--watch` until the output is closed. Returns the last response of `GET /cluster`.
async fn show_members(node: &SelectedNode, options: &MemberListOptions) -> Result<Value, String> {
    let clear = if options.watch && !options.json && is_terminal() { CLEAR_SCREEN } else { "" };
    let (start, mut has_responded) = (Instant::now(), false);
    loop {
        let width = terminal::width().filter(|_| options.watch);
        let (document, text) = match node.ask_any_listener("/cluster").await.and_then(|response| response.json()) {
            Ok(document) if options.check && is_converging(&document) && start.elapsed() < CONVERGENCE_WAIT => {
                tokio::time::sleep(CONVERGENCE_PAUSE).await;
                continue;
            }
            Ok(document) => {
                let text = json_or(options.json, &document, |document| format_members(document, width));
                (document, text)
            }
            // The node may be restarting.
            Err(failure) if options.watch && has_responded => {
                let format = |_: &Value| wrapped(&format!("{failure}\n"), width);
                (Value::Null, json_or(options.json, &json!({ "message": failure }), format))
            }
            Err(failure) => return Err(failure),
        };
        has_responded = true;
        if try_print(&format!("{clear}{text}")).is_err() || !options.watch {
            return Ok(document);
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Makes the node leave the cluster. Waits until it has stopped if it runs in the prefix.
async fn leave(node: &SelectedNode, timeout_s: u64) -> Result<(), String> {
    let admin = node.admin()?;
    let running = node.prefix.as_deref().and_then(|prefix| Some((prefix, pid_file::running(prefix)?)));
    let node_id = node.ask_any_listener("/cluster").await?.json()?["self"].clone();
    admin.post("/cluster/leave", "application/json", json!({ "node_id": node_id }).to_string()).await?.json()?;
    if let Some((prefix, pid)) = running {
        await_end(prefix, pid, timeout_s)?;
    }
    print(&match node.prefix {
        Some(_) => "The node left the cluster\n".to_owned(),
        None => format!("The node {} drains and leaves the cluster\n", printable(&node_id)),
    });
    Ok(())
}

/// Asks the node to remove the member `node_id` on all nodes.
async fn remove(node: &SelectedNode, node_id: &str) -> Result<(), String> {
    let path = format!("/cluster/nodes/{}", utf8_percent_encode(node_id, NON_ALPHANUMERIC));
    let response = node.admin()?.delete(&path).await?;
    let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
    match (response.status, body["message"].as_str()) {
        (StatusCode::NO_CONTENT, _) => print(&format!("The node {} was removed\n", without_controls(node_id))),
        (_, Some(refusal)) if refusal.starts_with("cannot remove") => return Err(without_controls(refusal)),
        _ => return Err(response.failure()),
    }
    Ok(())
}

/// Returns the number of alive nodes, and of all nodes that have not left.
fn alive_and_expected(document: &Value) -> (usize, usize) {
    let nodes = elements(&document["nodes"]);
    let count = |state: &str| nodes.iter().filter(|node| node["state"] == state).count();
    (count("alive"), nodes.len() - count("left"))
}

/// Whether the nodes differ in their configuration without a known reason, as they do just after a write.
fn is_converging(document: &Value) -> bool {
    document["converged"] == false && elements(&document["problems"]).is_empty()
}

/// Whether all nodes that have not left are alive and have the same configuration, and there is no problem.
fn is_complete(document: &Value) -> bool {
    let (alive, expected) = alive_and_expected(document);
    alive == expected && document["converged"] == true && elements(&document["problems"]).is_empty()
}

/// Formats the response of `GET /cluster` as a table. `*` marks the node that sent it.
fn format_members(document: &Value, width: Option<usize>) -> String {
    let count = match alive_and_expected(document) {
        (1, 1) => "1 node".to_owned(),
        (alive, expected) if alive == expected => format!("{alive} nodes"),
        (alive, expected) => format!("{alive} of {expected} alive"),
    };
    let agreed = if document["converged"] == true { "converged" } else { "not converged" };
    let (revision, degraded) = (revision(&document["revision"]), degraded(&document["limits"]));
    let line = |problem: &Value| format!("problem: {}\n", printable(&problem["message"]));
    let problems: String = elements(&document["problems"]).iter().map(line).collect();
    let databases = other_databases(document);
    let summary = format!("{count}, {agreed}, revision {revision}\n{degraded}{databases}{problems}");
    format!("{}\n{}", member_table(document, width.unwrap_or(usize::MAX)), wrapped(&summary, width))
}

/// Returns the most complete table of the members that fits `width`.
fn member_table(document: &Value, width: usize) -> String {
    let without = |id_chars_max: usize, spared: &[&str]| {
        let row = |node: &Value| member_row(node, node["node_id"] == document["self"], id_chars_max);
        let header = MEMBER_COLUMNS.map(|name| if spared.contains(&name) { "" } else { name });
        table(header, header.len(), elements(&document["nodes"]).iter().map(row))
    };
    let narrower = (0..=SPARE_COLUMNS.len()).map(|spared| without(ID_CHARS_MIN, &SPARE_COLUMNS[..spared]));
    let mut tables = std::iter::once(without(usize::MAX, &[])).chain(narrower);
    let fitting = tables.find(|table| table.lines().all(|line| line.chars().count() <= width));
    let cut = || without(ID_CHARS_MIN, &SPARE_COLUMNS).lines().map(|line| shortened(line, width) + "\n").collect();
    fitting.unwrap_or_else(cut)
}

/// Returns a line with the alive nodes that use another database than the node that sent the response, or nothing.
fn other_databases(document: &Value) -> String {
    let alive = elements(&document["nodes"]).iter().filter(|node| node["state"] == "alive");
    let names: Vec<String> =
        alive.filter(|node| node["database"] == "other").map(|node| printable(&node["node_id"])).collect();
    if names.is_empty() { String::new() } else { format!("on another database: {}\n", names.join(", ")) }
}

fn member_row(node: &Value, is_own: bool, id_chars_max: usize) -> [String; 8] {
    let text = |name: &str| printable(&node[name]);
    let duration = |name: &str, is_shown: bool| match node[name].as_f64().filter(|_| is_shown && !is_own) {
        Some(ms) if ms >= 1000.0 => format!("{:.1} s", ms / 1000.0),
        Some(ms) => format!("{ms:.1} ms"),
        None => "-".to_owned(),
    };
    [
        shortened(&text("node_id"), id_chars_max) + if is_own { " *" } else { "" },
        text("region"),
        if node["draining"] == true && node["state"] == "alive" { "draining".to_owned() } else { text("state") },
        text("address"),
        revision(&node["revision"]),
        duration("rtt_ms", node["state"] == "alive"),
        duration("last_heard_ms", true),
        if node["build"].is_string() { format!("{}+{}", text("version"), text("build")) } else { text("version") },
    ]
}

/// Formats the response of `GET /cluster/limits` as a table.
fn format_limits(document: &Value) -> String {
    let rows = elements(&document["data"]).iter().map(|counter| {
        let members = ["identifier", "limit_by", "period", "limit", "own", "remote", "remaining"];
        members.map(|name| cell(&counter[name]))
    });
    table(LIMIT_COLUMNS, 3, rows) + degraded(&document["summary"]).as_str()
}

/// Returns a line with the reason why the counts of some node are missing for rate limits; empty if none are missing.
pub(crate) fn degraded(limits: &Value) -> String {
    let reason = &limits["reason"];
    if reason.is_string() { format!("limits are degraded: {}\n", printable(reason)) } else { String::new() }
}

fn revision(value: &Value) -> String {
    let number = |name: &str| value[name].as_u64().unwrap_or_default();
    format!("{}.{}", number("epoch"), number("number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(states: &[&str]) -> Value {
        let node = |(number, state): (usize, &&str)| {
            json!({"node_id": format!("n{number}"), "region": "fra", "address": "[fdaa::3]:8005", "state": state,
                   "version": "0.1.0", "revision": {"epoch": 1, "number": 42}, "rtt_ms": 12.34, "last_heard_ms": 80})
        };
        let nodes: Vec<_> = states.iter().enumerate().map(node).collect();
        json!({"self": "n0", "converged": true, "revision": {"epoch": 1, "number": 42}, "nodes": nodes})
    }

    #[test]
    fn members_are_shown_as_a_table() {
        let mut document = cluster(&["alive", "alive", "dead"]);
        document["limits"] = json!({"mode": "degraded", "reason": "b (fra) is dead"});
        document["problems"] = json!([{"code": "nodes_dead", "message": "b\u{1b}[2J is dead: start it"}]);
        document["nodes"][0]["build"] = "0b5d4c58".into();
        document["nodes"][2]["node_id"] = "b\u{1b}[2J".into();
        document["nodes"][2]["last_heard_ms"] = 10_168.into();
        let expected = "\
NODE  REGION  STATE  ADDRESS         REVISION  RTT      HEARD    VERSION
n0 *  fra     alive  [fdaa::3]:8005  1.42      -        -        0.1.0+0b5d4c58
n1    fra     alive  [fdaa::3]:8005  1.42      12.3 ms  80.0 ms  0.1.0
b[2J  fra     dead   [fdaa::3]:8005  1.42      -        10.2 s   0.1.0

2 of 3 alive, converged, revision 1.42
limits are degraded: b (fra) is dead
problem: b[2J is dead: start it
";
        assert_eq!(format_members(&document, None), expected);
    }

    #[test]
    fn a_watched_table_fits_the_terminal() {
        let mut document = cluster(&["alive", "alive"]);
        document["nodes"][1]["node_id"] = "6f1c2a9e-0b7d-4c55-9a31-d2e8f4b6c0aa".into();
        document["nodes"][1]["build"] = "0b5d4c58".into();
        document["problems"] = json!([{"message": format!("{} {}", "start it ".repeat(9), "x".repeat(90))}]);
        let expected = "\
NODE            REGION  STATE  REVISION  RTT      HEARD    VERSION
n0 *            fra     alive  1.42      -        -        0.1.0
6f1c2a9e-0b7d…  fra     alive  1.42      12.3 ms  80.0 ms  0.1.0+0b5d4c58
";
        assert!(format_members(&document, Some(80)).starts_with(expected), "{}", format_members(&document, Some(80)));
        for width in [1, 20, 60, 80] {
            let text = format_members(&document, Some(width));
            assert!(text.lines().all(|line| line.chars().count() <= width), "{text}");
            assert_eq!(text.matches('x').count(), 90, "{text}");
        }
    }

    #[test]
    fn nodes_that_have_left_are_not_missed() {
        assert!(is_complete(&cluster(&["alive", "left"])) && !is_complete(&cluster(&["alive", "suspect"])));
        assert!(
            format_members(&cluster(&["alive", "alive", "left"]), None)
                .ends_with("\n2 nodes, converged, revision 1.42\n")
        );
    }

    #[test]
    fn a_problem_fails_the_check() {
        let mut document = cluster(&["alive"]);
        document["problems"] = json!([{"code": "seeds_unreachable", "message": "no seed responded"}]);
        assert!(!is_complete(&document));
    }

    #[test]
    fn unexpected_responses_are_shown() {
        for document in [json!(null), json!({"nodes": [1, null, {}]}), json!({"nodes": {}})] {
            assert!(format_members(&document, None).contains("not converged") && !is_complete(&document));
        }
    }
}
