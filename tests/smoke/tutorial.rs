//! Sends the requests of the tutorial without curl. The suite `node` runs the same lines in a shell.

use crate::harness::backend::Backend;
use crate::harness::clock::MINUTE;
use crate::harness::manual::{commands, expected_statuses};
use crate::harness::process::Node;
use crate::scenario::client::Client;

#[test]
fn each_command_gets_the_status_that_the_tutorial_names() {
    let backend = Backend::responding_ok();
    let node = Node::started([("database", "embedded")]);

    for command in commands("docs/start/tutorial.md") {
        let expected = expected_statuses(&command);
        if expected.contains(&"429") {
            node.clock.reserve(MINUTE / 2, MINUTE);
        }

        let local = command
            .replace("http://httpbin.org", &backend.url())
            .replace("localhost:8000", &node.proxy.to_string())
            .replace("localhost:8001", &node.admin.to_string());
        let statuses = run(&local);
        if expected.is_empty() {
            assert!(statuses == ["200"] || statuses == ["201"], "{command}: {statuses:?}");
        } else {
            assert_eq!(statuses, expected, "{command}");
        }
    }

    assert!(backend.last_head().starts_with("GET /get "), "{}", backend.last_head());
    assert!(backend.last_head().to_lowercase().contains("x-consumer-username: ann"), "{}", backend.last_head());
}

/// Runs a call of curl, or a `for` loop around one, and returns the statuses of the responses.
fn run(command: &str) -> Vec<String> {
    let code = command.split(" # ").next().unwrap().trim_end();
    match code.strip_prefix("for i in ").and_then(|rest| rest.strip_suffix("; done")?.split_once("; do ")) {
        Some((rounds, call)) => rounds.split(' ').map(|_| curl(call)).collect(),
        None => vec![curl(code)],
    }
}

/// Sends the request that this call of curl would send, and returns the status of the response.
fn curl(call: &str) -> String {
    let mut words = words(call);
    assert_eq!(words.next(), Some("curl"), "{call}");
    let mut url = "";
    let mut headers = Vec::new();
    let mut fields = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "-d" => fields.push(words.next().unwrap()),
            "-H" => headers.push(words.next().unwrap().split_once(": ").unwrap()),
            // These only select the output.
            "-i" => {}
            "-so" | "-w" => _ = words.next(),
            option if option.starts_with('-') => panic!("{call}: this test does not support {option}"),
            _ => url = word,
        }
    }

    let method = if fields.is_empty() { "GET" } else { "POST" };
    if !fields.is_empty() {
        headers.push(("Content-Type", "application/x-www-form-urlencoded"));
    }
    let headers: Vec<_> = headers.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let (address, path) = url.split_at(url.find('/').unwrap());
    let mut client = Client::new(address.parse().unwrap(), false);
    client.request(method, path, &headers, fields.join("&").as_bytes(), MINUTE).unwrap().status.to_string()
}

/// Splits a command at the spaces outside of single quotes.
fn words(command: &str) -> impl Iterator<Item = &str> {
    let parts = command.split('\'').zip([false, true].into_iter().cycle());
    parts.flat_map(|(part, is_quoted)| if is_quoted { vec![part] } else { part.split_whitespace().collect() })
}
