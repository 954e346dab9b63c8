//! Commands read the answers of older and newer nodes, which lack members, or have unknown members and values.

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::program;

/// Runs a command against a server that gives one answer to all requests. Returns its output and its error output.
fn output(words: &str, status: u16, answer: &Value) -> String {
    let body = answer.to_string();
    let server = Backend::always(response(status, "Connection: close\r\n", &body.to_string()));

    let mut command = Command::new(program());
    let output = command.env_clear().args(words.split(' ')).args(["--admin", &server.url()]).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn unknown_values_are_shown_and_json_keeps_unknown_members() {
    let list = |row: Value| json!({ "later": 1, "data": [row] });
    for (words, answer) in [
        ("cluster status", json!({ "nodes": [{ "state": "novel", "later": 1 }], "limits": { "mode": "later" } })),
        ("cluster limits", list(json!({ "period": "novel", "later": 1 }))),
        ("limits --ip ::1", list(json!({ "policy": "novel", "later": 1 }))),
        ("limits credits", json!({ "data": [{ "state": "novel", "later": 1 }] })),
        ("usage", list(json!({ "username": "novel", "later": 1 }))),
        ("top", list(json!({ "route": { "name": "novel" }, "later": 1 }))),
        ("explain /", json!({ "candidates": [{ "lost": "novel", "later": 1 }] })),
        ("history", list(json!({ "changes": [{ "operation": "novel", "later": 1 }] }))),
        ("rollout list", list(json!({ "state": "novel", "later": 1 }))),
        ("rollout show a", json!({ "state": "novel", "later": 1 })),
        ("token list", json!({ "data": [{ "role": "novel", "scope": { "later": 1 } }] })),
    ] {
        let text = output(words, 200, &answer);
        assert!(text.contains("novel") && !text.contains("Error"), "{words}: {text}");
        assert_eq!(output(&format!("{words} --json"), 200, &answer), format!("{answer:#}\n"), "{words}");
    }
}

#[test]
fn the_answer_of_another_program_is_an_error() {
    for answer in [json!(null), json!({ "nodes": [1, null, {}] }), json!({ "nodes": {} })] {
        let text = output("cluster status", 200, &answer);
        assert!(text.contains("GET /cluster returned an unexpected answer"), "{answer}: {text}");
    }
}

#[test]
fn a_refused_removal_is_recognized_in_any_words() {
    for (answer, expected) in [
        (json!({ "message": "a is no member", "node_id": "a" }), "Error: a is no member"),
        (json!({ "message": "cannot remove the node 'a'" }), "Error: cannot remove the node 'a'"),
        (json!({ "message": "Not found" }), "Error: DELETE /cluster/nodes/a failed with status 404: Not found"),
    ] {
        let text = output("cluster remove a", 404, &answer);
        assert!(text.starts_with(expected), "{text}");
    }
}
