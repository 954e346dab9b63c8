//! Rollouts for whoever is on call: where they show, what an abort ends, restored backups, and teams.

mod long_exchanges;
mod restores;
mod teams;
mod visibility;

use serde_json::{Value, json};

use crate::harness::process::Node;

/// A stage in all regions that outlasts each test.
fn lasting() -> Value {
    json!([{"seconds": 3_600}])
}

/// Runs a command that must succeed, and returns stdout and stderr.
#[track_caller]
fn output_of(node: &Node, words: &str) -> String {
    let output = node.command(words).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{words}: {text}");
    text
}

/// Returns the entries of the history about the abort of a rollout.
fn aborts_of(node: &Node, name: &str) -> Vec<Value> {
    let history = node.read("/history");
    let entries = history["data"].as_array().unwrap().iter();
    entries.filter(|entry| entry["action"] == format!("abort {name}")).cloned().collect()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no '{part}' in: {text}");
}
