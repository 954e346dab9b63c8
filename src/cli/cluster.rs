//! `tidegate cluster status` and `tidegate cluster leave`: send requests to the node that runs in this prefix.

use serde_json::{Value, json};

use crate::cli::command_line::Invocation;
use crate::cli::failure::CommandFailure;
use crate::cli::local_http::{LocalHttpResponse, local_address, post_json, request, token};
use crate::cli::running::{await_end, seconds};
use crate::cli::terminal::print;
use crate::node::process::pid_file;
use crate::settings::Settings;

const COLUMNS: [&str; 8] = ["NODE", "REGION", "STATE", "ADDRESS", "REVISION", "RTT", "HEARD", "VERSION"];

pub fn run(invocation: &Invocation, settings: &Settings) -> Result<(), CommandFailure> {
    match invocation.subcommand {
        Some("leave") => leave(invocation, settings),
        _ => status(settings),
    }
}

fn status(settings: &Settings) -> Result<(), CommandFailure> {
    print(&format_table(&cluster_document(settings)?));
    Ok(())
}

/// Returns the response of `GET /cluster`.
fn cluster_document(settings: &Settings) -> Result<Value, CommandFailure> {
    let answer = fetch_cluster(settings)?;
    if answer.status != 200 {
        return Err(format!("GET /cluster failed with status {}: {}", answer.status, answer.body.trim()).into());
    }
    Ok(serde_json::from_str(&answer.body).map_err(|error| format!("GET /cluster returned invalid JSON: {error}"))?)
}

/// Sends `GET /cluster` to the status listener, which requires no token, or to the Admin API if that fails.
fn fetch_cluster(settings: &Settings) -> Result<LocalHttpResponse, CommandFailure> {
    let admin = &settings.admin;
    let status = local_address(&admin.status_listen).map(|address| (address, None));
    let api = local_address(&admin.listen).map(|address| (address, token(settings, true)));
    let mut failure = "neither status_listen nor admin_listen has a listener without TLS".to_owned();
    for (address, token) in status.into_iter().chain(api) {
        match request(address, "GET", "/cluster", token) {
            Ok(answer) => return Ok(answer),
            Err(error) => failure = format!("the node at {address} does not respond: {error}"),
        }
    }
    Err(failure.into())
}

/// Makes the node leave the cluster, and waits until it has stopped.
fn leave(invocation: &Invocation, settings: &Settings) -> Result<(), CommandFailure> {
    let seconds = seconds(invocation)?;
    let address = local_address(&settings.admin.listen).ok_or("admin_listen has no listener without TLS")?;
    let pid = pid_file::running(&settings.node.prefix);
    let node_id = json!({ "node_id": cluster_document(settings)?["self"] });
    let answer = post_json(address, "/cluster/leave", token(settings, false), &node_id.to_string())
        .map_err(|error| format!("the Admin API at {address} does not respond: {error}"))?;
    if !(200..300).contains(&answer.status) {
        return Err(format!("POST /cluster/leave failed with status {}: {}", answer.status, answer.body.trim()).into());
    }
    if let Some(pid) = pid {
        await_end(&settings.node.prefix, pid, seconds)?;
    }
    print("The node left the cluster\n");
    Ok(())
}

/// Formats the response of `GET /cluster` as a table. `*` marks the node that sent it.
fn format_table(document: &Value) -> String {
    let me = text(&document["self"]);
    let nodes = document["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
    let header = COLUMNS.map(str::to_owned);
    let rows: Vec<_> = std::iter::once(header).chain(nodes.iter().map(|node| row(node, &me))).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; 8] = std::array::from_fn(width);
    let mut table = String::new();
    for row in &rows {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}"));
        table += cells.collect::<Vec<_>>().join("  ").trim_end();
        table.push('\n');
    }
    let agreed = if document["converged"] == true { "converged" } else { "not converged" };
    let count = if nodes.len() == 1 { "1 node".to_owned() } else { format!("{} nodes", nodes.len()) };
    table + &format!("\n{count}, {agreed}, revision {}\n", revision(&document["revision"])) + &limits(document)
}

/// Returns a line with the reason why the counts of some node are missing for rate limits; empty if none are missing.
fn limits(document: &Value) -> String {
    match &document["limits"]["reason"] {
        Value::String(reason) => format!("limits are degraded: {}\n", text(&Value::from(reason.as_str()))),
        _ => String::new(),
    }
}

fn row(node: &Value, me: &str) -> [String; 8] {
    let id = text(&node["node_id"]);
    let own = id == me;
    let ms = |value: &Value| value.as_f64().map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms"));
    [
        if own { format!("{id} *") } else { id },
        text(&node["region"]),
        text(&node["state"]),
        text(&node["address"]),
        revision(&node["revision"]),
        ms(&node["rtt_ms"]),
        if own { "-".to_owned() } else { ms(&node["last_heard_ms"]) },
        text(&node["version"]),
    ]
}

/// Returns a text without control characters, which could manipulate the terminal, or `-` if it is empty.
fn text(value: &Value) -> String {
    match value.as_str().unwrap_or_default() {
        "" => "-".to_owned(),
        text => text.chars().filter(|c| !c.is_control()).collect(),
    }
}

fn revision(value: &Value) -> String {
    let number = |name: &str| value[name].as_u64().unwrap_or_default();
    format!("{}.{}", number("epoch"), number("number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_shown_as_a_table() {
        let node = |id: &str, state: &str, rtt: Value| {
            json!({"node_id": id, "region": "fra", "address": "[fdaa::3]:8005", "state": state, "version": "0.1.0",
                   "revision": {"epoch": 1, "number": 42}, "rtt_ms": rtt, "last_heard_ms": 80})
        };
        let document = json!({"self": "a", "converged": true, "revision": {"epoch": 1, "number": 42},
                              "limits": {"mode": "degraded", "reason": "b (fra) is suspect"},
                              "nodes": [node("a", "alive", Value::Null), node("b\u{1b}[2J", "suspect", json!(12.34))]});
        let expected = "\
NODE  REGION  STATE    ADDRESS         REVISION  RTT      HEARD    VERSION
a *   fra     alive    [fdaa::3]:8005  1.42      -        -        0.1.0
b[2J  fra     suspect  [fdaa::3]:8005  1.42      12.3 ms  80.0 ms  0.1.0

2 nodes, converged, revision 1.42
limits are degraded: b (fra) is suspect
";
        assert_eq!(format_table(&document), expected);
    }

    #[test]
    fn unexpected_responses_are_shown() {
        for document in [json!(null), json!({"nodes": [1, null, {}]}), json!({"nodes": {}})] {
            assert!(format_table(&document).contains("not converged"));
        }
    }
}
