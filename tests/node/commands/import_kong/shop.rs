//! A Kong with one route behind `key-auth`, and the consumer `ann` with the keys `k1` and `k2`.

use serde_json::{Value, json};

use crate::commands::import_kong::{ID, TABLES};
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, settings_of};

/// Returns a database with that Kong in `schema`, and a node with Kong's settings except `pg_schema`.
pub fn shop(schema: &str) -> (Database, Node) {
    let database = Server::shared().create_empty_database();
    add_shop(&database, schema);
    let mut node = Node::new(settings_of(&database));
    node.change_setting("db_update_frequency", "0.1");
    (database, node)
}

pub fn add_shop(database: &Database, schema: &str) {
    let plugins = plugin("key-auth", &json!({})) + &plugin("request-termination", &json!({"status_code": 200}));
    let keys = key("k1") + &key("k2");
    database.sql(&format!(
        "CREATE SCHEMA IF NOT EXISTS {schema}; SET search_path TO {schema}; {TABLES}
         INSERT INTO schema_meta VALUES ('schema_meta', 'core', NULL, '{{024_380_to_390}}', NULL);
         INSERT INTO workspaces (id, name) VALUES ('{ID}', 'default');
         INSERT INTO services (id, name, host, port, retries) VALUES ('{ID}', 'shop', '127.0.0.1', 1, 5);
         INSERT INTO routes (id, name, paths, service_id, path_handling, regex_priority)
             VALUES ('{ID}', 'all', '{{/}}', '{ID}', 'v0', 0);
         INSERT INTO consumers (id, username) VALUES ('{ID}', 'ann'); {plugins} {keys}"
    ));
}

/// Returns the statement that adds a plugin to the route.
pub fn plugin(name: &str, config: &Value) -> String {
    format!(
        "INSERT INTO plugins (id, name, enabled, route_id, config)
         VALUES (gen_random_uuid(), '{name}', true, '{ID}', '{config}');"
    )
}

/// Returns the statement that gives the consumer a key.
pub fn key(key: &str) -> String {
    format!("INSERT INTO keyauth_credentials (id, consumer_id, key) VALUES (gen_random_uuid(), '{ID}', '{key}');")
}

/// Waits until the route admits exactly these keys.
pub fn await_keys(node: &mut Node, expected: &[&str]) {
    node.wait_for(&format!("the keys are not {expected:?}"), START_LIMIT, |node| {
        ["k1", "k2", "k3", "new"].iter().all(|key| {
            let status = node.status_of(&format!("/?apikey={key}"));
            status == if expected.contains(key) { 200 } else { 401 }
        })
    });
}

pub fn await_problem(node: &mut Node, code: &str, is_expected: bool) {
    node.wait_for(&format!("{code} is not {is_expected}"), START_LIMIT, |node| {
        node.read("/cluster")["problems"].to_string().contains(code) == is_expected
    });
}

/// Runs a command that must have this status and print these texts. Returns all that it has printed.
#[track_caller]
pub fn prints(node: &Node, words: &str, status: i32, parts: &[&str]) -> String {
    let output = node.command(words).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(status), "{words}: {text}");
    for part in parts {
        assert!(text.contains(part), "{words}: no {part:?} in {text}");
    }
    text
}
