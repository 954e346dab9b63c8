//! API keys that are stored as hashes work on all nodes and appear nowhere, and all nodes show the last use of each key.

use std::path::Path;

use regex::Regex;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, settings_of};
use crate::harness::requests::send;
use crate::harness::time_limits::WAIT_MAX;
use crate::rollouts;
use crate::secrets::gateway::Outputs;

const KEYS: &str = "/consumers/ann/key-auth";
const GIVEN: &str = "a-key-that-is-hashed-at-once";
const CONVERTED: [&str; 2] = ["a-key-that-is-hashed-alone", "a-key-that-is-hashed-with-all"];
/// A clear key, which stays usable although it resembles a stored form.
const RESEMBLING: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad:00000000";

#[test]
fn hashed_keys_appear_nowhere_in_embedded_stores() {
    check_cluster(None);
}

#[test]
fn hashed_keys_appear_nowhere_with_postgres() {
    check_cluster(Some(&Server::shared().create_database()));
}

#[test]
fn postgres_compiles_no_statement_of_a_write() {
    let database = Server::shared().create_database();
    database.sql(&format!(
        "ALTER DATABASE {} SET jit = on;
         CREATE TABLE seen (jit text);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN INSERT INTO seen VALUES (current_setting('jit')); RETURN NULL; END $$;
         CREATE TRIGGER note AFTER UPDATE ON changes EXECUTE FUNCTION note()",
        database.name
    ));
    let node = Node::started(settings_of(&database));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", KEYS, &json!({"hash_key": true}));
    assert_eq!(database.sql("SELECT DISTINCT jit FROM seen"), "off");
}

#[test]
fn the_samples_of_a_hashed_key_and_its_use_open() {
    open_sample(include_str!("../../releases/hashed-key-1.json"));
    let shown = open_sample(include_str!("../../releases/hashed-key-2.json"));
    assert_eq!([&shown["name"], &shown["key_hint"]], ["ci", "acme_…mple"]);
}

/// Returns the stored entity in `text` as the Admin API shows it.
fn open_sample(text: &str) -> Value {
    let (database, backend) = (Server::shared().create_database(), Backend::responding_ok());
    let key: Value = serde_json::from_str(text).unwrap();
    let owner = json!({"id": key["consumer"]["id"], "username": "ann"});
    for (kind, doc) in [("consumers", &owner), ("keyauth_credentials", &key)] {
        let id = doc["id"].as_str().unwrap();
        database.sql(&format!("INSERT INTO entities (kind, id, doc) VALUES ('{kind}', '{id}', '{doc}')"));
    }
    let node = Node::new(settings_of(&database));
    std::fs::write(node.prefix().join("key-uses"), include_bytes!("../../releases/key-uses-1.bin")).unwrap();
    let node = node.into_ready();
    let shown = node.read("/key-auths/key-of-the-sample");
    assert_eq!((&shown["last_used_at"], &shown["hash_key"]), (&json!(490_000 * 3_600), &json!(true)));
    assert!(shown["ttl"].as_u64().unwrap() > 0);
    add_route(&node, &backend);
    assert_eq!([status(&node, "key-of-the-sample"), status(&node, key["key"].as_str().unwrap())], [200, 401]);
    shown
}

#[test]
fn a_conversion_reaches_the_keys_of_rollouts_in_the_embedded_store() {
    check_rollouts(None);
}

#[test]
fn a_conversion_reaches_the_keys_of_rollouts_with_postgres() {
    check_rollouts(Some(&Server::shared().create_database()));
}

fn check_rollouts(database: Option<&Database>) {
    let store = database.map_or_else(|| vec![("database".to_owned(), "embedded".to_owned())], settings_of);
    let mut node = Node::started(store);
    add_route(&node, &Backend::responding_ok());
    node.write_everywhere("PUT", "/consumers/ann", json!({}));
    let key = |name: &str| json!({"key": format!("clear-key-{name}")});
    for name in ["edited", "revoked", "recreated"] {
        node.write_everywhere("POST", KEYS, key(name));
    }
    node.write_everywhere("DELETE", "/key-auths/clear-key-recreated", Value::Null);
    node.write_everywhere("POST", KEYS, key("recreated"));

    for name in ["committed", "aborted", "deleted", "draft", "running"] {
        rollouts::fill(&node, name, &[(&format!("POST {KEYS}"), key(name))]);
    }
    let edits = [
        ("PATCH /key-auths/clear-key-edited", json!({"tags": ["a"]})),
        ("DELETE /key-auths/clear-key-revoked", Value::Null),
    ];
    rollouts::fill(&node, "edits", &edits);
    node.write_everywhere("POST", "/rollouts/committed/commit", Value::Null);
    node.write_everywhere("POST", "/rollouts/aborted/abort", Value::Null);
    node.write_everywhere("DELETE", "/rollouts/deleted", Value::Null);
    rollouts::start(&node, "running", json!([{"percent": 100}]));

    node.write_everywhere("PATCH", "/key-auths/clear-key-edited", json!({"hash_key": true}));
    let stored = Outputs::default();
    database.inspect(|database| stored.add("pg_dump", database.dump(&[])));
    stored.assert_no_secret(&["clear-key-edited"]);

    let planned = node.admin_ok("POST", "/api-keys/hash?dry_run=1", &Value::Null);
    let done = node.write_everywhere("POST", "/api-keys/hash", Value::Null);
    assert_eq!(status(&node, "clear-key-running"), 200);
    node.restart_with("log_level", "info");
    node.stop(WAIT_MAX);
    let stored = files_of(node.prefix());
    database.inspect(|database| stored.add("pg_dump", database.dump(&[])));
    stored.assert_no_secret(&["clear-key-"]);
    assert_eq!([&planned, &done], [&json!({"hashed": 5, "failed": []}); 2]);

    let node = node.into_ready();
    for name in ["running", "draft", "edits"] {
        node.write_everywhere("POST", &format!("/rollouts/{name}/commit"), Value::Null);
    }
    for name in ["committed", "draft", "running", "edited", "recreated"] {
        let key = format!("clear-key-{name}");
        assert_eq!([status(&node, &key), status(&node, &stored_form(&node, &key))], [200, 401], "{name}");
    }
    assert_eq!(status(&node, "clear-key-revoked"), 401);
}

fn check_cluster(database: Option<&Database>) {
    let backend = Backend::responding_ok();
    let store = database.map_or_else(|| vec![("database".to_owned(), "embedded".to_owned())], settings_of);
    let logs = [("log_level", "debug"), ("admin_access_log", "admin.log"), ("proxy_access_log", "proxy.log")];
    let settings = [store.clone(), logs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()].concat();
    // The third node replaces the others.
    let mut fleet = Fleet::new(3, |_| settings.clone());
    fleet.clock.reserve(HOUR / 30, HOUR);
    let mut successor = fleet.nodes.pop().unwrap();
    let mut fleet = fleet.started();
    let [first, second] = &fleet.nodes[..] else { unreachable!() };
    add_route(first, &backend);
    first.write_everywhere("PUT", "/consumers/ann", json!({}));
    first.write_everywhere(
        "POST",
        "/plugins",
        json!({"name": "file-log", "config": {"path": second.prefix().join("file.log")}}),
    );

    let answers = Outputs::default();
    let mut secrets = create_and_change(first, &answers);
    secrets.push(create_in_console(first));
    convert(first, &answers);
    let secrets: Vec<&str> = secrets.iter().map(String::as_str).collect();
    let all = [&secrets[..], &CONVERTED].concat();
    let (revision, hour_s) = (fleet.cluster_view(0)["revision"].clone(), fleet.clock.now().as_secs() / 3_600 * 3_600);
    for key in &all {
        assert_eq!(last_use(first, key), Value::Null);
        assert_eq!([status(second, key), status(second, &stored_form(first, key))], [200, 401]);
        assert_eq!(send(second.proxy, "GET", &format!("/?a=1&own={key}"), &[], "").status, 200);
        assert_eq!(last_use(second, key), hour_s);
    }
    fleet.until("a use does not reach the peer", |_| all.iter().all(|key| last_use(first, key) == hour_s));
    assert_eq!(fleet.cluster_view(0)["revision"], revision);
    for path in ["/key-auths", KEYS, "/audit", "/config", "/cluster/conflicts", "/console/config/key-auths"] {
        answers.add(path, second.admin("GET", path, &Value::Null).unwrap().body);
    }

    // The use of a node that stops at once reaches its successor.
    assert_eq!((last_use(first, RESEMBLING), status(second, RESEMBLING)), (Value::Null, 200));
    fleet.nodes[1].stop(WAIT_MAX);
    if database.is_some() {
        fleet.nodes[0].stop(WAIT_MAX);
        successor = Node::new(store);
    }
    let mut successor = successor.into_ready();
    let has_all = |node: &mut Node| all.iter().chain([&RESEMBLING]).all(|key| last_use(node, key) == hour_s);
    successor.wait_for("the successor lacks a use", WAIT_MAX, has_all);
    if database.is_none() {
        fleet.nodes[0].stop(WAIT_MAX);
    }
    successor.stop(WAIT_MAX);
    fleet.nodes.push(successor);

    database.inspect(|database| answers.add("pg_dump", database.dump(&[])));
    answers.assert_no_secret(&all);
    for node in &mut fleet.nodes {
        files_of(node.prefix()).assert_no_secret(if database.is_some() { &all } else { &secrets });
    }
    // A start without peers: the uses come from the file, and the embedded store drops the converted keys.
    let node = &mut fleet.nodes[1];
    node.start_ready();
    assert!(has_all(node) && all.iter().all(|key| status(node, key) == 200));
    node.admin_ok("PUT", "/consumers/bob", &json!({}));
    node.stop(WAIT_MAX);
    files_of(node.prefix()).assert_no_secret(&all);
    for name in ["admin.log", "proxy.log", "file.log"] {
        assert!(std::fs::read_to_string(node.prefix().join(name)).unwrap().contains("REDACTED"), "{name}");
    }
    check_export(node, &all);
}

/// Creates hashed keys, and changes them in all ways that must keep the hash. Returns the valid keys.
fn create_and_change(node: &Node, answers: &Outputs) -> Vec<String> {
    let generated = node.write_everywhere("POST", KEYS, json!({"hash_key": true}))["key"].as_str().unwrap().to_owned();
    let created = node.write_everywhere("POST", KEYS, json!({"key": GIVEN, "hash_key": true, "ttl": 9_000}));
    assert_eq!((&created["key"], &created["hash_key"], generated.len()), (&json!(GIVEN), &json!(true), 32));
    let (by_key, by_id) = (format!("/key-auths/{GIVEN}"), format!("/key-auths/{}", created["id"].as_str().unwrap()));
    let (stored, shown) = (stored_form(node, GIVEN), node.read(&by_id));
    for (method, path, body) in [
        ("PATCH", &by_key, json!({"tags": ["a"]})),
        ("PATCH", &by_id, json!({"ttl": 8_000, "hash_key": true})),
        ("PUT", &by_id, shown),
        ("PUT", &by_key, json!({"consumer": created["consumer"], "ttl": 8_000})),
    ] {
        let changed = node.write_everywhere(method, path, body);
        assert!(changed["key"] == stored && changed["id"] == created["id"], "{changed}");
        assert!(changed["ttl"].as_u64().unwrap() > 7_000, "{changed}");
    }
    assert_eq!(node.read(&format!("{by_key}/consumer"))["username"], "ann");
    for (method, path, body, expected) in [
        ("POST", KEYS, json!({"key": GIVEN}), 409),
        ("POST", KEYS, json!({"key": stored}), 409),
        ("POST", KEYS, json!({"hash_key": "yes"}), 400),
        ("PATCH", &by_id, json!({"key": "clear", "hash_key": false}), 400),
    ] {
        assert_eq!(node.admin(method, path, &body).unwrap().status, expected, "{body}");
    }
    answers.add("conflict", node.admin("POST", KEYS, &json!({"key": GIVEN, "hash_key": true})).unwrap().body);

    let rotated = node.write_everywhere("PATCH", &format!("/key-auths/{generated}"), json!({"key": null}));
    assert_eq!((status(node, &generated), &rotated["hash_key"]), (401, &json!(true)));
    vec![GIVEN.to_owned(), rotated["key"].as_str().unwrap().to_owned()]
}

/// Returns the key that the console shows for a new hashed credential.
fn create_in_console(node: &Node) -> String {
    let find = |pattern: &str, page: &str| Regex::new(pattern).unwrap().captures(page).expect(page)[1].to_owned();
    let path = "/console/config/key-auths/new";
    let form = send(node.admin, "GET", path, &[], "");
    let cookie = form.header("set-cookie").and_then(|cookie| cookie.split(';').next()).unwrap_or("a=b");
    let csrf = find(r#"name="csrf" value="([^"]*)""#, &form.text());
    let body = format!("csrf={csrf}&consumer=ann&hash_key=true&_step=save");
    let headers = [("Cookie", cookie), ("Content-Type", "application/x-www-form-urlencoded")];
    find(r#"(?s)id="new-key">.*?([A-Za-z0-9]{32})<"#, &send(node.admin, "POST", path, &headers, &body).text())
}

fn convert(node: &Node, answers: &Outputs) {
    for key in CONVERTED.into_iter().chain([RESEMBLING]) {
        assert_eq!(node.write_everywhere("POST", KEYS, json!({"key": key}))["hash_key"], false);
    }
    let again = json!({"key": CONVERTED[0], "hash_key": true});
    assert_eq!(node.admin("POST", KEYS, &again).unwrap().status, 409);
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    answers
        .add("PATCH", send(node.admin, "PATCH", &format!("/key-auths/{}", CONVERTED[0]), &form, "hash_key=true").body);
    assert_eq!(node.admin_ok("POST", "/api-keys/hash?dry_run=1", &Value::Null)["hashed"], 2);
    for hashed in [2, 0] {
        assert_eq!(
            node.write_everywhere("POST", "/api-keys/hash", Value::Null),
            json!({"hashed": hashed, "failed": []})
        );
    }
}

/// Exports the configuration of a stopped node. It has no key, and the keys work on nodes that load or import it.
fn check_export(node: &Node, keys: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("export.yml");
    let run = |node: &Node, words: &str| {
        let output = node.command(words).arg(&file).output().unwrap();
        assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    };
    run(node, "config db_export");
    files_of(folder.path()).assert_no_secret(keys);
    let importing = Node::new([("database", "embedded")]);
    run(&importing, "config db_import");
    for node in [importing, Node::new([("database", "off"), ("declarative_config", file.to_str().unwrap())])] {
        let node = node.into_ready();
        for key in keys {
            assert_eq!([status(&node, key), status(&node, &stored_form(&node, key))], [200, 401]);
        }
    }
}

fn add_route(node: &Node, backend: &Backend) {
    node.write_everywhere("PUT", "/services/s", json!({"url": backend.url()}));
    node.write_everywhere("POST", "/services/s/routes", json!({"paths": ["/"]}));
    node.write_everywhere("POST", "/plugins", json!({"name": "key-auth", "config": {"key_names": ["own"]}}));
}

fn status(node: &Node, key: &str) -> u16 {
    send(node.proxy, "GET", "/", &[("own", key)], "").status
}

fn stored_form(node: &Node, key: &str) -> String {
    node.read(&format!("/key-auths/{key}"))["key"].as_str().unwrap().to_owned()
}

fn last_use(node: &Node, key: &str) -> Value {
    node.read(&format!("{KEYS}/{key}"))["last_used_at"].take()
}

/// Returns the contents of all files in a folder and below it.
fn files_of(folder: &Path) -> Outputs {
    let (files, mut waiting) = (Outputs::default(), vec![folder.to_owned()]);
    while let Some(path) = waiting.pop() {
        if path.is_dir() {
            waiting.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.is_file() {
            files.add(&path.to_string_lossy(), std::fs::read(&path).unwrap());
        }
    }
    files
}
