//! No error of a command repeats more than a line of an argument, a setting or a file.

use std::process::Command;

use serde_json::json;

use crate::harness::process::Node;

/// Returns a word, a text of many lines, and a path. Only their letter `Q` counts as a repetition.
fn long_texts() -> [String; 3] {
    ["Q".repeat(20_000), "QQQQ Q\n".repeat(4_000), "QQQQQ/".repeat(4_000)]
}

/// Runs a command, and returns whether its output quotes the input.
#[track_caller]
fn check(command: &mut Command, what: &str) -> bool {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let repeated = text.matches(['Q', 'q']).count();
    assert!(repeated < 1_000 && text.len() < 5_000, "{what}: {repeated} of {} bytes in {text:.400}", text.len());
    repeated > 50
}

#[test]
fn long_arguments_are_shortened() {
    let node = Node::new([("database", "off")]);
    for text in long_texts() {
        for words in ["cluster", "version", "check", "config parse", "completion", "stop --timeout", "health --admin"] {
            assert!(check(node.command(words).arg(&text), words), "{words}");
        }
        for option in ["--", "--conf=", "--timeout="] {
            assert!(check(node.command("stop").arg(format!("{option}{text}")), option), "{option}");
        }
    }
}

#[test]
fn long_settings_are_shortened() {
    for text in long_texts() {
        for name in ["log_level", "proxy_listen", "trusted_ips", "pg_port", "plugins", "declarative_config"] {
            let node = Node::new([("database", "off"), (name, &text)]);
            assert!(check(&mut node.command("check"), name), "{name}");
        }
    }
    let (node, [word, ..]) = (Node::new([("database", "off")]), long_texts());
    for line in [format!("{word} = 1"), format!("nginx_http_{word} = 1"), format!("headers = {word}"), word] {
        let file = node.prefix().join("long.conf");
        std::fs::write(&file, &line).unwrap();
        check(node.command("check").arg(&file), &line[..20]);
    }
}

#[test]
fn long_parts_of_a_declarative_file_are_shortened() {
    let node = Node::new([("database", "off")]);
    let file = node.prefix().join("long.json");
    for text in long_texts() {
        for (list, entities) in [
            (text.as_str(), json!([])),
            ("services", json!([{"name": text, "host": "a.test"}])),
            ("services", json!([{"host": "a.test", &text: 1}])),
            ("routes", json!([{"paths": ["/"], "service": text}])),
            ("plugins", json!([{"name": text}])),
            ("plugins", json!([{"name": "key-auth", "config": {"key_names": [format!("{text}!")]}}])),
        ] {
            std::fs::write(&file, json!({"_format_version": "3.0", list: entities}).to_string()).unwrap();
            assert!(check(node.command("config parse").arg(&file), &list[..6]), "{list:.20}");
        }
    }
}

#[test]
fn no_part_of_a_long_repeated_key_is_shown() {
    let node = Node::new([("database", "off")]);
    let (file, key) = (node.prefix().join("keys.json"), json!({"key": "Q".repeat(2_000)}));
    let consumers = json!([{"username": "ann", "keyauth_credentials": [key, key]}]);
    std::fs::write(&file, json!({"_format_version": "3.0", "consumers": consumers}).to_string()).unwrap();
    let errors = String::from_utf8(node.command("config parse").arg(&file).output().unwrap().stderr).unwrap();
    assert!(errors.contains("'REDACTED'") && !errors.contains("QQQQ"), "{errors}");
}
