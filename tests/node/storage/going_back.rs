//! The history of the configuration: its entries, revert and restore, its bound, and the commands.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Stdio;

use serde_json::{Value, json};
use tidegate_core::testing::search::Seeds;

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

const MASKED: &str = "******";

/// Returns all entries that match a query, the newest first.
pub fn entries(node: &Node, query: &str) -> Vec<Value> {
    let (mut all, mut next) = (Vec::new(), json!(format!("/history?size=500&{query}")));
    while let Some(target) = next.as_str() {
        let mut page = node.read(target);
        all.append(page["data"].as_array_mut().unwrap());
        next = page["next"].take();
    }
    all
}

pub fn newest(node: &Node) -> Value {
    node.read("/history?size=1")["data"][0].take()
}

/// Makes a write that must succeed, and returns its entry.
pub fn write(node: &Node, method: &str, path: &str, body: Value) -> Value {
    let response = node.admin(method, path, &body).unwrap();
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    let entry = newest(node);
    assert_eq!(entry["revision"].as_str(), response.header("x-tidegate-revision"), "{method} {path}: {entry}");
    entry
}

pub fn go_back(node: &Node, entry: &Value, way: &str) -> (u16, Value) {
    let target = format!("/history/{}/{way}", entry["id"].as_str().unwrap());
    let response = requests::send(node.admin, "POST", &target, &[], "");
    (response.status, response.json().unwrap())
}

pub fn protect(node: &Node, backend: &Backend) {
    write(node, "PUT", "/services/guarded", json!({"url": backend.url()}));
    write(node, "POST", "/services/guarded/routes", json!({"paths": ["/guarded"]}));
    write(node, "POST", "/services/guarded/plugins", json!({"name": "key-auth"}));
}

/// Whether a key authenticates. Its consumer may be over a limit.
pub fn works(node: &Node, key: &str) -> bool {
    node.status_of(&format!("/guarded?apikey={key}")) != 401
}

/// Runs a command with this input. Returns whether it succeeded, and what it printed.
pub fn run(node: &Node, words: &str, input: &str) -> (bool, String) {
    let mut command = node.command(words);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn each_change_has_one_entry_that_says_who_changed_what() {
    let node = Node::started([("database", "embedded")]);
    write(&node, "PUT", "/services/orders", json!({"host": "a.test"}));
    let entry = write(&node, "PATCH", "/services/orders", json!({"name": "shop", "port": 81}));
    let change = &entry["changes"][0];
    assert_eq!((&change["name"], &change["before"]["port"]), (&json!("shop"), &json!(80)));
    assert_eq!(change["after"], node.read("/services/shop"));
    assert_eq!(change["differences"].as_array().unwrap().len(), 2, "{change}");
    assert!(entry["actor"].is_string() && entry["client"] == node.admin.ip().to_string(), "{entry}");

    let config = json!({"hour": 5, "redis": {"password": "hunter2"}, "redis_host": "a.test"});
    let batch = json!([
        {"method": "POST", "path": "/services/shop/plugins", "body": {"name": "rate-limiting", "config": config}},
        {"method": "POST", "path": "/consumers", "body": {"username": "ann"}},
        {"method": "POST", "path": "/consumers/ann/key-auth", "body": {"key": "hunter2"}},
    ]);
    let changes = write(&node, "POST", "/batch", batch)["changes"].take();
    assert_eq!([&changes[1]["after"]["config"]["redis"]["password"], &changes[2]["after"]["key"]], [MASKED; 2]);
    let rotated = write(&node, "PATCH", "/key-auths/hunter2", json!({"key": "hunter3"}))["changes"][0].take();
    assert_eq!(rotated["differences"], json!([{"field": "key", "before": MASKED, "after": MASKED}]));
    write(&node, "POST", "/api-keys/hash", Value::Null);
    write(&node, "POST", "/services/shop/routes", json!({"name": "shop-v1", "paths": ["/shop"]}));
    let credit = write(&node, "POST", "/consumers/ann/usage/credit", json!({"amount": 7}))["changes"][0].take();
    assert_eq!((&credit["name"], &credit["after"]["amount"]), (&json!("ann"), &json!(7)), "{credit}");
    write(&node, "DELETE", "/routes/shop-v1", Value::Null);
    write(&node, "DELETE", &format!("/services/{}", change["id"].as_str().unwrap()), Value::Null);

    for (method, path) in [("DELETE", "/services/never"), ("DELETE", "/consumers/ann?dry_run=1"), ("POST", "/routes")] {
        node.admin(method, path, &Value::Null).unwrap();
    }
    for (query, count) in [
        ("", 9),
        ("since=1h", 9),
        ("entity=shop", 5),
        ("entity=orders", 2),
        ("entity=ann&kind=key-auths", 3),
        (&format!("entity={}&kind=services", change["id"].as_str().unwrap()), 3),
        ("actor=nobody", 0),
    ] {
        assert_eq!(entries(&node, query).len(), count, "{query}");
    }
    let page = node.read("/history?size=2&entity=shop");
    assert_eq!(node.read(page["next"].as_str().unwrap())["data"][0], entries(&node, "entity=shop")[2]);
    assert!(!json!(entries(&node, "")).to_string().contains("hunter"));
    assert!(!node.read("/config?export=true").to_string().contains("history"));
    for (path, status) in [("?kind=thing", 400), ("?since=10", 400), ("?offset=x", 400), ("/none", 404)] {
        assert_eq!(node.admin("GET", &format!("/history{path}"), &Value::Null).unwrap().status, status, "{path}");
    }

    // The route of the tutorial.
    write(&node, "PUT", "/services/admin-api", json!({"url": format!("http://{}", node.admin)}));
    write(&node, "POST", "/services/admin-api/plugins", json!({"name": "key-auth"}));
    write(&node, "POST", "/services/admin-api/routes", json!({"paths": ["/admin-api"]}));
    let headers = [("apikey", "hunter3"), ("X-Consumer-Username", "eve")].map(|(name, it)| (name.into(), it.into()));
    let put =
        Client::new(node.proxy, false).request("PUT", "/admin-api/consumers/bob", &headers, b"", WAIT_MAX).unwrap();
    assert_eq!((put.status, &newest(&node)["consumer"]), (200, &json!("ann")));
}

#[test]
fn going_back_keeps_later_changes_and_revoked_keys() {
    let (node, backend) = (Node::started([("database", "embedded")]), Backend::responding_ok());
    protect(&node, &backend);
    let service = write(&node, "PUT", "/services/orders", json!({"host": "a.test"}));
    let consumer = write(&node, "PUT", "/consumers/ann", json!({}));
    let with_key = write(&node, "POST", "/consumers/ann/key-auth", json!({"key": "revoked"}));
    let port = write(&node, "PATCH", "/services/orders", json!({"port": 81}));
    for (entry, kind) in [(&service, "services"), (&consumer, "keyauth_credentials")] {
        let (status, refusal) = go_back(&node, entry, "revert");
        assert_eq!((status, &refusal["conflicts"][0]["kind"]), (409, &json!(kind)), "{refusal}");
    }
    let deletion = write(&node, "DELETE", "/consumers/ann", Value::Null);

    let (_, planned) = go_back(&node, &port, "revert?dry_run=1");
    assert_eq!(planned["changes"][0]["differences"], json!([{"field": "port", "before": 81, "after": 80}]));
    assert_eq!((go_back(&node, &port, "revert?expect=other").0, newest(&node)), (409, deletion.clone()));
    assert_eq!(go_back(&node, &port, "revert?credentials=maybe").0, 400);
    assert_eq!(go_back(&node, &port, &format!("revert?expect={}", planned["digest"].as_str().unwrap())).0, 200);
    assert_eq!(node.read("/services/orders")["port"], 80);
    assert_eq!(newest(&node)["action"], format!("revert {}", port["id"].as_str().unwrap()));

    write(&node, "POST", "/consumers", json!({"username": "ann"}));
    assert_eq!(go_back(&node, &deletion, "revert").1["conflicts"][0]["name"], "ann");
    let (status, restored) = go_back(&node, &with_key, "restore");
    assert_eq!((status, &restored["left_out"][0]["reason"]), (200, &json!("credential")), "{restored}");
    assert!(!works(&node, "revoked"));
    assert_eq!(go_back(&node, &with_key, "restore?credentials=true").1["left_out"], json!([]));
    assert!(works(&node, "revoked"));

    // The credentials can follow on a revert that has left them out.
    let deletion = write(&node, "DELETE", "/consumers/ann", Value::Null);
    for (way, is_back) in [("revert", false), ("revert?credentials=true", true)] {
        assert_eq!((go_back(&node, &deletion, way).1["count"].as_u64(), works(&node, "revoked")), (Some(1), is_back));
    }

    // A rotation stays, so that the consumer has a key.
    let before = write(&node, "POST", "/consumers", json!({"username": "bob"}));
    write(&node, "POST", "/consumers/ann/key-auth", json!({"key": "rotated"}));
    write(&node, "POST", "/consumers/bob/key-auth", json!({"key": "added"}));
    write(&node, "DELETE", "/key-auths/revoked", Value::Null);
    for (way, valid) in [("restore", [false, true, false]), ("restore?credentials=true", [true, false, false])] {
        assert_eq!(go_back(&node, &before, way).0, 200);
        assert_eq!(["revoked", "rotated", "added"].map(|key| works(&node, key)), valid, "{way}");
    }

    // A shorter life revokes a key, too.
    let expiry = write(&node, "PATCH", "/key-auths/revoked", json!({"ttl": 1_000}));
    assert_eq!(go_back(&node, &expiry, "revert").1["left_out_count"], 1);
}

#[test]
fn an_earlier_state_is_validated_with_the_settings_of_today() {
    let mut node = Node::started([("database", "embedded")]);
    let id = write(&node, "POST", "/plugins", json!({"name": "cors"}))["changes"][0]["id"].take();
    let deletion = write(&node, "DELETE", &format!("/plugins/{}", id.as_str().unwrap()), Value::Null);
    node.restart_with("plugins", "acl");
    let (status, refusal) = go_back(&node, &deletion, "revert");
    assert!(status == 400 && refusal["message"].as_str().unwrap().contains("cors"), "{refusal}");
}

#[test]
fn the_commands_print_the_difference_and_ask() {
    let mut node = Node::new([("database", "embedded")]);
    let file = "_format_version: '3.0'\nservices: [{name: orders, host: a.test}]\n";
    assert!(run(&node, "config db_import -", file).0 && run(&node, "config db_import -", file).0);
    node.start_ready();
    assert_eq!((entries(&node, "").len(), &newest(&node)["action"]), (1, &json!("db_import")));
    let id = write(&node, "PATCH", "/services/orders", json!({"port": 81}))["id"].as_str().unwrap().to_owned();
    for (words, input, succeeds, printed, port) in [
        ("history --entity orders", "", true, "changed services/orders (port: 80 -> 81)", 81),
        ("history show ID", "", true, "    port: 80 -> 81", 81),
        ("history revert ID --dry-run --json", "", true, "\"count\": 1", 81),
        ("history revert ID", "", false, "    port: 81 -> 80", 81),
        ("history revert ID", "y\n", true, "1 entity was changed", 80),
        ("history revert ID --yes", "", false, "later changes affect services 'orders'", 80),
        ("history restore ID --yes", "", true, "    port: 80 -> 81", 81),
        ("history restore --to 10", "", false, "is no time", 81),
        ("history restore --to 100d", "", false, "trimmed", 81),
        ("history restore --to 1h", "yes\n", true, "deleted services/orders", 0),
    ] {
        let (has_succeeded, output) = run(&node, &words.replace("ID", &id), input);
        assert!(has_succeeded == succeeds && output.contains(printed), "{words}: {output}");
        assert_eq!(node.read("/services")["data"][0]["port"].as_u64().unwrap_or(0), port, "{words}");
    }
}

#[test]
fn a_node_without_a_database_lists_its_changes_but_does_not_go_back() {
    let file = |port: u16| json!({"_format_version": "3.0", "services": [{"name": "a", "host": "a", "port": port}]});
    let node = Node::started([("database", "off"), ("declarative_config_string", &file(79).to_string())]);
    for port in [80, 80, 81] {
        node.admin_ok("POST", "/config", &file(port));
    }
    let listed = entries(&node, "");
    assert_eq!((listed.len(), &listed[0]["changes"][0]["before"]["port"]), (2, &json!(80)));
    assert_eq!((&listed[0]["revision"], go_back(&node, &listed[0], "revert").0), (&json!("1.4"), 405));
}

#[test]
fn all_nodes_of_the_embedded_store_have_the_same_history() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let [first, second] = &fleet.nodes[..] else { unreachable!() };
    let base = write(first, "PUT", "/services/orders?wait=all", json!({"host": "a.test"}));
    std::thread::scope(|scope| {
        for (node, ports) in [(first, 100..110), (second, 200..210)] {
            let patch = move |port| drop(node.admin_ok("PATCH", "/services/orders", &json!({"port": port})));
            scope.spawn(move || ports.for_each(patch));
        }
    });
    fleet.until("the nodes do not converge", |fleet| fleet.is_converged(2));
    assert_eq!((entries(first, "").len(), entries(first, "")), (21, entries(second, "")));
    assert_eq!(go_back(second, &base, "restore?wait=all").0, 200);
    assert_eq!(first.read("/services/orders"), base["changes"][0]["after"]);
}

#[test]
fn restores_after_random_writes_give_the_earlier_exports() {
    Seeds::search(1..2).for_each(restore_after_random_writes);
}

/// Even seeds have a long history.
fn restore_after_random_writes(seed: u64) {
    let (writes, restores) = if seed.is_multiple_of(2) { (1_000, 20) } else { (60, 4) };
    let (database, backend) = (Server::shared().create_database(), Backend::responding_ok());
    for node in [Node::started([("database", "embedded")]), Node::started(settings_of(&database))] {
        let (mut random, mut points, mut keys, mut revoked) = (Random(seed), Vec::new(), Vec::new(), BTreeSet::new());
        protect(&node, &backend);
        let mut last = newest(&node)["id"].take();
        while points.len() < writes {
            let (method, path, body) = random.write(&mut keys);
            node.admin(method, &path, &body).unwrap();
            let entry = newest(&node);
            if std::mem::replace(&mut last, entry["id"].clone()) != last {
                points.push((entry, export_without_keys(&node)));
            }
        }
        for _ in 0..restores {
            revoked = keys.iter().filter(|key| !works(&node, key)).cloned().collect();
            let (entry, expected) = &points[random.below(writes)];
            let (status, answer) = go_back(&node, entry, "restore");
            assert_eq!(status, 200, "seed {seed}: {answer}");
            assert_eq!(revoked.iter().find(|key| works(&node, key)), None, "seed {seed}");
            // The ACLs, groups and plugins of consumers may be bans.
            assert_eq!(go_back(&node, entry, "restore?credentials=true").0, 200, "seed {seed}");
            assert_eq!(export_without_keys(&node), *expected, "seed {seed}: {entry}");
        }
        println!("{writes} writes, {restores} restores, {} of {} keys revoked", revoked.len(), keys.len());
    }
}

/// Returns the export with the lines of each entity sorted, because PostgreSQL does not keep the order of members.
fn export_without_keys(node: &Node) -> String {
    let export = node.read("/config?export=true")["config"].take();
    let mut is_kept = true;
    let lines = export.as_str().unwrap().lines().filter(|line| {
        if !line.starts_with([' ', '-']) {
            is_kept = *line != "keyauth_credentials:";
        }
        is_kept
    });
    let mut lines: Vec<&str> = lines.collect();
    for entity in lines.chunk_by_mut(|_, next| next.starts_with(' ')) {
        entity.iter_mut().for_each(|line| *line = line.trim_start_matches(['-', ' ']));
        entity.sort_unstable();
    }
    lines.join("\n")
}

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    /// Returns a write, which may fail. Few names are in use, so that they move between entities.
    fn write(&mut self, keys: &mut Vec<String>) -> (&'static str, String, Value) {
        let [a, b, c] = [(); 3].map(|()| format!("n{}", self.below(4)));
        let number = 1 + self.below(3);
        let kind = ["services", "routes", "consumers", "upstreams", "consumer_groups"][self.below(5)];
        let (key, old_key) = (format!("key-{}", keys.len()), format!("key-{}", self.below(keys.len() + 1)));
        let rename = |from: &str, to: &str| json!({"method": "PATCH", "path": format!("/services/{from}"), "body": {"name": to}});
        match self.below(16) {
            0 => ("PUT", format!("/services/{a}"), json!({"host": b, "port": number})),
            1 => ("PUT", format!("/routes/{a}"), json!({"paths": [format!("/{c}")], "service": {"name": b}})),
            2 => ("PUT", format!("/consumers/{a}"), json!({"custom_id": b})),
            3 => ("PUT", format!("/{}/{a}", ["upstreams", "consumer_groups"][number % 2]), json!({})),
            4 => ("POST", format!("/upstreams/{a}/targets"), json!({"target": format!("{b}:80"), "weight": number})),
            5 => ("POST", format!("/consumer_groups/{a}/consumers"), json!({"consumer": b})),
            6 => ("POST", format!("/consumers/{a}/acls"), json!({"group": b})),
            7 => {
                let body = json!({"name": "rate-limiting", "config": {"hour": number, "redis_port": number}});
                ("PUT", format!("/{}/{a}/plugins/limit-{b}", ["services", "routes", "consumers"][number - 1]), body)
            }
            8 => ("PATCH", format!("/{kind}/{a}"), json!({"tags": [b]})),
            9 | 10 => ("DELETE", format!("/{kind}/{a}"), Value::Null),
            11 => ("POST", "/batch".to_owned(), json!([rename(&a, "x"), rename(&b, &a), rename("x", &b)])),
            12 | 13 => {
                keys.push(key.clone());
                ("POST", format!("/consumers/{a}/key-auth"), json!({"key": key, "hash_key": number == 1}))
            }
            14 => {
                keys.push(key.clone());
                ("PATCH", format!("/key-auths/{old_key}"), json!({"key": key}))
            }
            _ => ("DELETE", format!("/key-auths/{old_key}"), Value::Null),
        }
    }
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: imports 100,000 consumers, and makes 30,000 writes"]
    fn the_history_stays_within_its_bound() {
        let mut node = Node::new([("database", "embedded")]);
        let consumers: Vec<_> = (0..100_000).map(|number| json!({"username": format!("consumer-{number}")})).collect();
        let file = json!({"_format_version": "3.0", "consumers": consumers});
        assert!(run(&node, "config db_import -", &file.to_string()).0);
        node.start_ready();
        let bytes = |node: &Node| {
            let page = node.read("/history?size=1");
            assert!(page["bytes"].as_u64().unwrap() <= page["bytes_max"].as_u64().unwrap(), "{}", page["bytes"]);
            page["bytes"].as_u64().unwrap()
        };
        let import = entries(&node, "entity=consumer-77777").remove(0);
        assert_eq!((&import["count"], &import["complete"]), (&json!(100_000), &json!(true)));
        let (of_import, mut most) = (bytes(&node), 0);
        for round in 0..30 {
            std::thread::scope(|scope| {
                for writer in 0..10 {
                    let (node, body) = (&node, move |step| json!({"host": "a.test", "port": round * 100 + step}));
                    let put = move |step| drop(node.admin_ok("PUT", &format!("/services/s{writer}"), &body(step)));
                    scope.spawn(move || (1..=100).for_each(put));
                }
            });
            most = most.max(bytes(&node));
        }
        assert_eq!(go_back(&node, &import, "restore").0, 404, "the oldest entry was trimmed");
        println!("the import takes {of_import} bytes; with 30,000 writes, at most {most}");
    }
}
