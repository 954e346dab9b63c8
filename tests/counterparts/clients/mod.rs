//! Clients against running nodes: decK's engine, the tests of the library go-kong, and in `ai` those of language models.
//!
//! Kong's clients are Go programs, built from the module in `tests/counterparts/go`.

mod ai;
mod cases;
mod plugins;
pub mod program;
mod suite;

use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::customers;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, free_address, settings_of};
use crate::harness::signal::Signal;
use crate::lua::example;

use program::{Changes, Deck};

/// Result of a command that changed nothing.
const UNCHANGED: Changes = Changes { created: 0, updated: 0, deleted: 0 };

/// Returns the settings of a node with this database.
fn store_all(database: &str) -> Vec<(String, String)> {
    vec![("database".into(), database.into())]
}

#[test]
fn a_second_sync_of_all_kinds_of_entities_changes_nothing() {
    let deck = Deck::built();
    let mut on_postgres = store_all("postgres");
    on_postgres.extend(settings_of(&Server::shared().create_database()));
    for settings in [store_all("embedded"), on_postgres] {
        let node = Node::started([settings, example::settings()].concat());
        let everything = deck.state("everything.yaml");
        let plugins = deck.write("plugins.json", &plugins::all(&node));
        let consumers = deck.write("consumers.json", &consumers(100));
        let files = [everything.as_str(), &plugins, &consumers];
        let deck = deck.of(&node);

        let created = deck.changes("sync", &files);
        assert!(created.created >= 200 && created.updated == 0 && created.deleted == 0, "{created:?}");
        assert_eq!(deck.changes("diff", &files), UNCHANGED);
        assert_eq!(deck.changes("sync", &files), UNCHANGED);

        let dump = deck.dump(&["-with-id"]);
        assert_eq!(deck.changes("reset", &[]), Changes { deleted: created.created, ..UNCHANGED });
        assert_eq!(deck.dump(&[]), "_format_version: \"3.0\"\n");
        let file = deck.write("dump.yaml", &dump);
        assert_eq!(deck.changes("sync", &[&file]), created);
        assert_eq!(without_hashes(&deck.dump(&["-with-id"])), without_hashes(&dump));
    }
}

#[test]
fn a_second_sync_of_inert_values_and_old_names_changes_nothing() {
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    let export = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/commands/kong_files/enterprise_export.yml");
    let old_names = deck.write("old-names.json", &plugins::old_names(&node));
    let deck = deck.of(&node);
    let created = deck.changes("sync", &[export, &old_names]);
    assert!(created.created > 100, "{created:?}");
    let again = deck.run(&[], "diff", &[export, &old_names]);
    assert_eq!(again.changes(), UNCHANGED, "{}", again.text);
    let dump = deck.write("dump.yaml", &deck.dump(&[]));
    assert_eq!(deck.changes("diff", &[&dump]), UNCHANGED);
}

#[test]
fn a_sync_sets_changes_and_removes_a_condition_and_a_dump_keeps_it() {
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    let deck = deck.of(&node);
    for condition in [Some("http.path != '/a'"), Some("http.method != \"GET\"\n"), Some(""), Some("false"), None] {
        let mut plugin = json!({"name": "key-auth", "instance_name": "keys"});
        if let Some(condition) = condition {
            plugin["condition"] = condition.into();
        }
        let file = deck.write("state.json", &json!({"_format_version": "3.0", "plugins": [plugin]}).to_string());
        assert_ne!(deck.changes("sync", &[&file]), UNCHANGED);
        assert_eq!(deck.changes("diff", &[&file]), UNCHANGED);

        let dump = deck.write("dump.yaml", &deck.dump(&[]));
        deck.changes("reset", &[]);
        deck.changes("sync", &[&dump]);
        assert_eq!(node.read("/plugins/keys")["condition"].as_str(), condition);
    }
}

#[test]
fn a_dump_and_a_sync_keep_labels() {
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    let deck = deck.of(&node);
    let case = std::fs::read_to_string(program::module().join("cases/plugins-keep-their-labels.yaml")).unwrap();
    let file = deck.write("labels.yaml", &format!("_format_version: \"3.0\"\n{case}"));
    let created = deck.changes("sync", &[&file]);

    let dump = deck.write("dump.yaml", &deck.dump(&[]));
    assert_eq!(deck.changes("sync", &[&dump]), UNCHANGED);
    deck.changes("reset", &[]);
    assert_eq!(deck.changes("sync", &[&dump]), created);
    assert_eq!(deck.changes("diff", &[&file]), UNCHANGED);
}

#[test]
fn a_dump_and_a_sync_keep_hashed_keys() {
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "key-of-ann", "hash_key": true}));
    node.admin_ok("POST", "/routes", &json!({"name": "all", "paths": ["/"]}));
    node.admin_ok("POST", "/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/plugins", &json!({"name": "request-termination", "config": {"status_code": 200}}));
    let stored = node.read("/key-auths/key-of-ann")["key"].as_str().unwrap().to_owned();
    let statuses = || ["key-of-ann", &stored].map(|key| node.status_of(&format!("/?apikey={key}")));
    assert_eq!(statuses(), [200, 401]);

    let deck = deck.of(&node);
    let dump = deck.dump(&[]);
    assert!(dump.contains(&stored) && !dump.contains("key-of-ann"), "{dump}");
    let file = deck.write("dump.yaml", &dump);
    assert_eq!(deck.changes("sync", &[&file]), UNCHANGED);
    deck.changes("reset", &[]);
    deck.changes("sync", &[&file]);
    assert_eq!((deck.dump(&[]), statuses()), (dump, [200, 401]));
}

/// Removes the passwords of basic-auth credentials from a dump. The gateway hashes them again when they are restored.
fn without_hashes(dump: &str) -> String {
    dump.lines().filter(|line| !line.trim_start().starts_with("password: ")).collect::<Vec<_>>().join("\n")
}

/// Returns a state file with `count` consumers, each with a key.
fn consumers(count: usize) -> String {
    json!({ "_format_version": "3.0", "consumers": customers::generate(count, &[]) }).to_string()
}

#[test]
fn all_nodes_of_a_cluster_have_the_synced_configuration() {
    let deck = Deck::built();
    let fleet = Fleet::start(2, |_| store_all("embedded"));
    let file = deck.state("everything.yaml");
    deck.of(&fleet.nodes[0]).changes("sync", &[&file]);
    fleet.until("the second node lacks changes", |fleet| fleet.is_converged(2));
    assert_eq!(deck.of(&fleet.nodes[1]).changes("diff", &[&file]), UNCHANGED);
}

#[test]
fn a_sync_can_be_repeated_after_a_crash() {
    let deck = Deck::built();
    let mut node = Node::started(store_all("embedded"));
    let file = deck.write("consumers.json", &consumers(500));
    thread::scope(|scope| {
        let sync = scope.spawn(|| deck.of(&node).run(&[], "sync", &[&file]));
        let stored = || node.read("/consumers?size=1000")["data"].as_array().unwrap().len();
        while stored() < 50 {
            assert!(!sync.is_finished(), "the sync ended early");
        }
        node.signal(Signal::KILL);
        assert!(!sync.join().unwrap().succeeded);
    });
    node.kill();
    node.start_ready();
    let deck = deck.of(&node);
    let repeated = deck.changes("sync", &[&file]);
    assert!(repeated.created < 1_000 && repeated.updated == 0 && repeated.deleted == 0, "{repeated:?}");
    assert_eq!(deck.changes("diff", &[&file]), UNCHANGED);
}

#[test]
fn updates_keep_the_time_of_creation() {
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    let deck = deck.of(&node);
    let sync = |tag: &str| {
        let route = json!({ "name": "a", "paths": ["/a"], "tags": [tag] });
        let service = json!({ "name": "a", "host": "a.test", "tags": [tag], "routes": [route] });
        let consumer = json!({ "username": "a", "tags": [tag] });
        let state = json!({ "_format_version": "3.0", "services": [service], "consumers": [consumer] });
        deck.changes("sync", &[&deck.write("state.json", &state.to_string())]);
        ["/services/a", "/routes/a", "/consumers/a"].map(|path| {
            let entity = node.read(path);
            ["created_at", "updated_at"].map(|field| entity[field].as_u64().unwrap())
        })
    };
    let before = sync("old");
    let last = before.as_flattened().iter().max().unwrap();
    while SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() <= *last {
        thread::sleep(Duration::from_millis(5));
    }
    for ([created, updated], [created_before, updated_before]) in sync("new").into_iter().zip(before) {
        assert_eq!(created, created_before);
        assert!(updated > updated_before);
    }
}

/// decK reads the targets of an upstream in pages of 1,000.
#[test]
fn upstreams_with_more_targets_than_a_page_are_read_completely() {
    let deck = Deck::built();
    let targets: Vec<Value> = (0..1_001).map(|i| json!({ "target": format!("192.0.2.1:{}", 1_000 + i) })).collect();
    let upstreams = json!([{ "name": "many", "targets": targets }, { "name": "none" }]);
    let config = json!({ "_format_version": "3.0", "upstreams": upstreams }).to_string();
    let file = deck.write("targets.json", &config);
    let node = Node::started([("database", "off"), ("declarative_config", &file)]);
    assert_eq!(deck.of(&node).changes("diff", &[&file]), UNCHANGED);
}

#[test]
#[ignore = "suite compatibility: writes 2,000 entities one by one"]
fn a_thousand_consumers_are_synced_and_dumped() {
    const CONSUMERS: usize = 1_000;
    let deck = Deck::built();
    let node = Node::started(store_all("embedded"));
    let deck = deck.of(&node);
    let file = deck.write("many.json", &consumers(CONSUMERS));
    assert_eq!(deck.changes("sync", &[&file]), Changes { created: 2 * CONSUMERS as u32, ..UNCHANGED });
    assert_eq!(deck.changes("diff", &[&file]), UNCHANGED);
    assert_eq!(deck.dump(&[]).matches("- key: ").count(), CONSUMERS);
}

/// Without a database, everything but writes works. The Kubernetes ingress controller also reads the configuration in
/// this way when it starts.
#[test]
fn a_node_without_a_database_can_be_read() {
    let deck = Deck::built();
    let config = r#"{ "_format_version": "3.0", "services": [{ "name": "a-service", "host": "backend.test" }] }"#;
    let mut settings = store_all("off");
    settings.push(("declarative_config_string".into(), config.into()));
    let node = Node::started(settings);
    let deck = deck.of(&node);
    let same = deck.write("same.json", config);
    let other = deck.write("other.json", &config.replace("a-service", "other"));
    assert!(deck.run(&[], "ping", &[]).text.contains("Kong version:  3.9.3"));
    assert!(deck.dump(&[]).contains("name: a-service"));
    assert_eq!(deck.changes("diff", &[&same]), UNCHANGED);
    assert!(deck.run(&[], "validate", &[&other]).succeeded);
    let errors = deck.run(&[], "sync", &[&other]).errors;
    assert!(errors.contains("HTTP status 405") && errors.contains("when not using a database"), "{errors}");

    let root = node.read("/");
    assert_eq!(root["configuration"]["database"], "off");
    assert_eq!(root["configuration"]["stream_listeners"], json!([]));
    assert_eq!(root["configuration"]["proxy_listeners"][0]["port"], node.proxy.port());
}

/// The Helm chart of Kong protects the Admin API by client certificates in this way.
#[test]
fn the_admin_api_can_require_client_certificates_and_tokens() {
    let deck = Deck::built();
    let [server, client, stranger] = ["127.0.0.1", "controller", "stranger"].map(program::certificate);
    let address = free_address();
    let node = Node::started([
        ("database", "embedded"),
        ("admin_listen", &format!("{address} ssl http2")),
        ("admin_ssl_cert", &server.0),
        ("admin_ssl_cert_key", &server.1),
        ("admin_token", "everything"),
        ("admin_token_readonly", "reading"),
        ("nginx_admin_ssl_client_certificate", &client.0),
        ("nginx_admin_ssl_verify_client", "on"),
        ("nginx_admin_ssl_verify_depth", "3"),
    ]);
    let state = deck.write("consumers.json", &consumers(3));
    let deck = deck.at(&format!("https://{}", address), &node);
    let run = |certificate: &[&str], token: &str, command: &str| {
        let options = [&["-ca-certificate", &server.0, "-token", token], certificate].concat();
        let files: &[&str] = if command == "dump" { &[] } else { &[&state] };
        deck.run(&options, command, files)
    };
    let own = ["-client-certificate", &client.0, "-client-key", &client.1];
    let others = ["-client-certificate", &stranger.0, "-client-key", &stranger.1];
    assert_eq!(run(&own, "everything", "sync").changes().created, 6);
    assert!(run(&own, "reading", "dump").text.contains("customer-2"));
    assert!(run(&own, "wrong", "dump").errors.contains("HTTP status 401"));
    for certificate in [&[][..], &others] {
        let output = run(certificate, "everything", "dump");
        assert!(!output.succeeded, "{}", output.text);
    }
}
