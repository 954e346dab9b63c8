//! Behaviour of the gateway that decK depends on, as state files in `tests/counterparts/go/cases`.
//!
//! Each file is synced in steps, separated by `---`. Comments at the beginning of a step say what to do and what to
//! expect:
//!
//! - `# sync 3 0 1`: run this command, which creates 3 entities, updates none and deletes 1. Options may follow.
//! - `# fails TEXT`: the command fails, and its errors contain the text.
//! - `# GET PATH JSON`: afterwards, the response to this request has these members.

use serde_json::Value;

use crate::counterparts::clients::program::{Changes, Deck, DeckOfNode, module};
use crate::counterparts::clients::{UNCHANGED, store_all};
use crate::harness::process::Node;
use crate::scenario::matching::matches;

const COMMANDS: [&str; 4] = ["sync", "diff", "apply", "validate"];

#[test]
fn state_files_have_the_effect_that_deck_expects() {
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    let deck = deck.of(&node);
    let mut files: Vec<_> =
        std::fs::read_dir(module().join("cases")).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() > 20, "{files:?}");
    let mut failures = Vec::new();
    for file in files {
        let name = file.file_stem().unwrap().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&file).unwrap();
        deck.changes("reset", &[]);
        for (i, step) in text.split("\n---\n").enumerate() {
            let path = deck.write("state.yaml", &format!("_format_version: \"3.0\"\n{step}"));
            if let Err(problem) = run_step(&deck, &node, step, &path) {
                failures.push(format!("{name}, step {}: {problem}", i + 1));
                break;
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn run_step(deck: &DeckOfNode<'_>, node: &Node, step: &str, path: &str) -> Result<(), String> {
    let comments = || step.lines().filter_map(|line| line.strip_prefix("# "));
    let is_command = |line: &&str| COMMANDS.iter().any(|command| line.split(' ').next() == Some(command));
    let mut words = comments().find(is_command).ok_or("no command")?.split(' ');
    let command = words.next().unwrap_or_default();
    let (options, numbers): (Vec<&str>, Vec<&str>) = words.partition(|word| word.starts_with('-'));

    let output = deck.run(&options, command, &[path]);
    let mut errors = comments().filter_map(|line| line.strip_prefix("fails ")).peekable();
    let fails = errors.peek().is_some();
    if let Some(missing) = errors.find(|text| !output.errors.contains(text)) {
        return Err(format!("expected the error {missing}, got {}", output.errors));
    }
    if output.succeeded == fails {
        return Err(format!("{command}: {}", output.errors));
    }
    if let [created, updated, deleted] = numbers.as_slice() {
        let number = |text: &str| text.parse().map_err(|_| format!("{text} is not a number"));
        let expected = Changes { created: number(created)?, updated: number(updated)?, deleted: number(deleted)? };
        if output.changes() != expected {
            return Err(format!("expected {expected:?}, got {}", output.text));
        }
    }
    if command == "sync" && !fails {
        let again = deck.run(&options, "diff", &[path]);
        if again.changes() != UNCHANGED {
            return Err(format!("differences after the sync: {}{}", again.text, again.errors));
        }
    }
    comments().filter_map(|line| line.strip_prefix("GET ")).try_for_each(|request| expect_response(node, request))
}

fn expect_response(node: &Node, request: &str) -> Result<(), String> {
    let (path, expected) = request.split_once(' ').ok_or("a request without a response")?;
    let expected: Value = serde_json::from_str(expected).map_err(|error| format!("{request}: {error}"))?;
    let response = node.admin("GET", path, &Value::Null).map_err(|error| format!("{error:?}"))?;
    matches(&expected, response.json().as_ref(), path).map_err(|mismatch| mismatch.0)
}
