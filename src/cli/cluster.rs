//! `tidegate cluster`: shows the members and the rate limits of a cluster, and removes a node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use tidegate_admin::answers::cluster::{ClusterReport, PerNodeLimits, RemovalRefusal, ShownMember};
use tidegate_admin::answers::counters::{CounterList, LimitMode};
use tidegate_admin::answers::word::Word;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::{MemberState, Reachability};

use crate::cli::arguments::{ClusterCommand, GlobalOptions, MemberListOptions};
use crate::cli::database::block_on;
use crate::cli::failure::CommandFailure;
use crate::cli::running::process::await_end;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{
    self, cell, is_terminal, pretty, print, printable, shortened, table, try_print, without_controls, wrapped,
};
use crate::node::process::pid_file;

const MEMBER_COLUMNS: [&str; 9] =
    ["NODE", "REGION", "STATE", "ADDRESS", "REVISION", "RTT", "HEARD", "VERSION", LINK_COLUMN];
/// The column that exists only while a link is broken.
const LINK_COLUMN: &str = "NO LINK TO";
/// The columns that a narrow terminal loses, one after the other, and the length to which it first cuts the ids.
const SPARE_COLUMNS: [&str; 4] = ["ADDRESS", "HEARD", "VERSION", "REVISION"];
const ID_CHARS_MIN: usize = 14;
const LIMIT_COLUMNS: [&str; 7] = ["IDENTIFIER", "BY", "PERIOD", "LIMIT", "OWN", "REMOTE", "REMAINING"];
/// Pause between two lists of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Moves the cursor to the first line and clears the screen.
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

pub(crate) fn run(global: &GlobalOptions, command: ClusterCommand, timeout_s: u64) -> Result<(), CommandFailure> {
    match command {
        ClusterCommand::Status(options) => {
            let last = block_on(show_members(&SelectedNode::new(global, &options.remote)?, &options))?;
            if options.check && !last.passes_check() {
                return Err(CommandFailure { message: String::new(), status: 2 });
            }
        }
        ClusterCommand::Limits { json, remote } => {
            let response = block_on(SelectedNode::new(global, &remote)?.admin()?.get("/cluster/limits", &[]))?;
            print(&response.json_or(json, format_limits)?);
        }
        ClusterCommand::Leave(remote) => block_on(leave(&SelectedNode::new(global, &remote)?, timeout_s))?,
        ClusterCommand::Remove { node, remote } => block_on(remove(&SelectedNode::new(global, &remote)?, &node))?,
    }
    Ok(())
}

/// Prints the members once, or with `--watch` until the output is closed. Returns the last response of `GET /cluster`.
async fn show_members(node: &SelectedNode, options: &MemberListOptions) -> Result<ClusterReport, String> {
    let clear = if options.watch && !options.json && is_terminal() { CLEAR_SCREEN } else { "" };
    let start = Instant::now();
    let mut has_responded = false;
    loop {
        let width = terminal::width().filter(|_| options.watch);
        let (cluster, text) = match fetch_members(node, options.json, width).await {
            Ok((cluster, text)) => {
                if options.check
                    && let Some(pause) = cluster.pause_of_check(start.elapsed())
                {
                    tokio::time::sleep(pause).await;
                    continue;
                }
                (cluster, text)
            }
            // The node may be restarting.
            Err(failure) if options.watch && has_responded => {
                let text = match options.json {
                    true => pretty(&json!({ "message": failure })),
                    false => wrapped(&format!("{failure}\n"), width),
                };
                (ClusterReport::default(), text)
            }
            Err(failure) => return Err(failure),
        };
        has_responded = true;

        if try_print(&format!("{clear}{text}")).is_err() || !options.watch {
            return Ok(cluster);
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Returns the answer to `GET /cluster`, and the output for it.
async fn fetch_members(
    node: &SelectedNode,
    is_json: bool,
    width: Option<usize>,
) -> Result<(ClusterReport, String), String> {
    let response = node.ask_any_listener("/cluster").await?;
    let text = response.json_or(is_json, |cluster| format_members(cluster, width))?;
    Ok((response.read()?, text))
}

/// Makes the node leave the cluster. Waits until it has stopped if it runs in the prefix.
async fn leave(node: &SelectedNode, timeout_s: u64) -> Result<(), String> {
    let admin = node.admin()?;
    let running = node.prefix.as_deref().filter(|prefix| pid_file::running(prefix).is_some());
    let node_id = node.ask_any_listener("/cluster").await?.read::<ClusterReport>()?.me;
    admin.post("/cluster/leave", "application/json", json!({ "node_id": node_id }).to_string()).await?.json()?;
    if let Some(prefix) = running {
        await_end(prefix, timeout_s)?;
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
    if response.status != StatusCode::NO_CONTENT {
        let refusal = response.error().filter(RemovalRefusal::is_about_node);
        return Err(refusal.map_or_else(|| response.failure(), |refusal| without_controls(&refusal.message)));
    }

    print(&format!("The node {} was removed\n", without_controls(node_id)));
    Ok(())
}

/// Formats the members as a table. `*` marks the node that has answered.
fn format_members(cluster: &ClusterReport, width: Option<usize>) -> String {
    let mut summary = cluster.summary() + "\n";
    summary += &degraded(&cluster.limits);
    summary += &other_databases(cluster);
    summary += &differing_configurations(cluster);
    if let Some(rollout) = &cluster.rollout {
        summary += &format!("note: {}\n", printable(&rollout.message));
    }
    summary += &per_node_limits(&cluster.per_node_limits);
    for problem in &cluster.problems {
        summary += &format!("problem: {}\n", printable(&problem.message));
    }
    format!("{}\n{}", member_table(cluster, width.unwrap_or(usize::MAX)), wrapped(&summary, width))
}

/// Returns the most complete table of the members that fits `width`.
fn member_table(cluster: &ClusterReport, width: usize) -> String {
    let has_all_links = cluster.nodes.iter().all(|node| node.broken_links.is_empty());
    let without = |id_chars_max: usize, spared: &[&str]| {
        let rows = cluster.nodes.iter().map(|node| member_row(node, node.node_id == cluster.me, id_chars_max));
        let is_hidden = |name| spared.contains(&name) || name == LINK_COLUMN && has_all_links;
        let header = MEMBER_COLUMNS.map(|name| if is_hidden(name) { "" } else { name });
        table(header, header.len(), rows)
    };

    let narrower = (0..=SPARE_COLUMNS.len()).map(|spared| without(ID_CHARS_MIN, &SPARE_COLUMNS[..spared]));
    let mut tables = std::iter::once(without(usize::MAX, &[])).chain(narrower);
    let fitting = tables.find(|table| table.lines().all(|line| line.chars().count() <= width));
    let cut = || without(ID_CHARS_MIN, &SPARE_COLUMNS).lines().map(|line| shortened(line, width) + "\n").collect();
    fitting.unwrap_or_else(cut)
}

/// Returns a line with the alive nodes that use another database than the node that has answered, or nothing.
fn other_databases(cluster: &ClusterReport) -> String {
    let alive = cluster.nodes.iter().filter(|node| node.state == MemberState::Alive);
    let others = alive.filter(|node| node.database == Some(Word::Known(DatabaseRelation::Other)));
    let names: Vec<_> = others.map(|node| printable(&node.node_id)).collect();
    if names.is_empty() { String::new() } else { format!("on another database: {}\n", names.join(", ")) }
}

/// Returns a line with the nodes of each DB-less configuration, or nothing if all have the same.
fn differing_configurations(cluster: &ClusterReport) -> String {
    let mut by_hash = BTreeMap::<&str, Vec<&str>>::new();
    for node in &cluster.nodes {
        if let Some(hash) = &node.configuration_hash {
            by_hash.entry(hash).or_default().push(&node.node_id);
        }
    }
    if by_hash.len() <= 1 {
        return String::new();
    }
    let lines = by_hash.iter().map(|(hash, nodes)| printable(&format!("configuration {hash}: {}", nodes.join(", "))));
    lines.fold(String::new(), |text, line| text + &line + "\n")
}

/// Returns a note about each limit that counts on each node alone.
fn per_node_limits(limits: &PerNodeLimits) -> String {
    let notes = limits.plugins.iter().map(|limit| {
        let note =
            format!("{} for {} counts per node: {} (plugin {})", limit.name, limit.scope, limit.remedy, limit.id);
        printable(&note)
    });
    let more = limits.has_more.then(|| "more limits count per node".to_owned());
    notes.chain(more).map(|note| format!("note: {note}\n")).fold(String::new(), |text, line| text + &line)
}

fn member_row(node: &ShownMember, is_own: bool, id_chars_max: usize) -> [String; 9] {
    let is_alive = node.state == MemberState::Alive;
    let is_indirect = node.reachable == Reachability::Indirect;
    let state = match is_alive {
        true if node.draining => "draining",
        true if is_indirect => "indirect",
        true | false => node.state.as_str(),
    };
    let build = node.build.as_deref().map(|build| format!("+{}", printable(build))).unwrap_or_default();
    let duration = |ms: Option<f64>| match ms.filter(|_| !is_own) {
        Some(ms) if ms >= 1000.0 => format!("{:.1} s", ms / 1000.0),
        Some(ms) => format!("{ms:.1} ms"),
        None => "-".to_owned(),
    };

    [
        shortened(&printable(&node.node_id), id_chars_max) + if is_own { " *" } else { "" },
        printable(&node.region),
        printable(state),
        printable(&node.address),
        if is_alive || node.revision.epoch > 0 { node.revision.to_string() } else { "-".to_owned() },
        duration(node.rtt_ms.filter(|_| is_alive && !is_indirect)),
        duration(Some(node.last_heard_ms as f64)),
        printable(&node.version) + &build,
        if node.broken_links.is_empty() { "-".to_owned() } else { printable(&node.broken_links.join(",")) },
    ]
}

fn format_limits(list: &CounterList) -> String {
    let rows = list.data.iter().map(|counter| {
        [
            cell(&counter.identifier),
            cell(&counter.limit_by),
            printable(&counter.period),
            counter.limit.to_string(),
            counter.own.to_string(),
            counter.remote.to_string(),
            counter.remaining.to_string(),
        ]
    });
    table(LIMIT_COLUMNS, 3, rows) + &degraded(&list.summary.mode)
}

/// Returns a line with the reason why the counts of some node are missing for rate limits; empty if none are missing.
pub(crate) fn degraded(limits: &LimitMode) -> String {
    limits.reason.as_deref().map(|reason| format!("limits are degraded: {}\n", printable(reason))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn read(document: &Value) -> ClusterReport {
        serde_json::from_value(document.clone()).unwrap()
    }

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
        assert_eq!(format_members(&read(&document), None), expected);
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
        assert!(
            format_members(&read(&document), Some(80)).starts_with(expected),
            "{}",
            format_members(&read(&document), Some(80))
        );
        for width in [1, 20, 60, 80] {
            let text = format_members(&read(&document), Some(width));
            assert!(text.lines().all(|line| line.chars().count() <= width), "{text}");
            assert_eq!(text.matches('x').count(), 90, "{text}");
        }
    }

    #[test]
    fn nodes_that_have_left_are_not_missed() {
        assert!(read(&cluster(&["alive", "left"])).passes_check());
        assert!(!read(&cluster(&["alive", "suspect"])).passes_check());
        assert!(
            format_members(&read(&cluster(&["alive", "alive", "left"])), None)
                .ends_with("\n2 nodes, converged, revision 1.42\n")
        );
    }

    #[test]
    fn a_problem_fails_the_check() {
        let mut document = cluster(&["alive"]);
        document["problems"] = json!([{"code": "seeds_unreachable", "message": "no seed responded"}]);
        assert!(!read(&document).passes_check());
    }

    #[test]
    fn unexpected_responses_are_shown() {
        for document in [json!({}), json!({"nodes": [{}]}), json!({"members": {}})] {
            assert!(
                format_members(&read(&document), None).contains("not converged") && !read(&document).passes_check()
            );
        }
    }
}
