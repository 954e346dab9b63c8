//! Times, names and options as people type them, and the errors that name the way out.

use jiff::{Timestamp, ToSpan};
use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::process::{Node, START_LIMIT};

/// Runs a command whose `last` argument may have blanks, and returns its JSON.
#[track_caller]
fn document(node: &Node, words: &str, last: &str) -> Value {
    let output = node.command(words).args([last, "--json"]).output().unwrap();
    assert!(output.status.success(), "{words} {last}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn all_commands_read_the_same_times_and_names_of_consumers() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("database", "embedded")]);
    let writes = [
        ("/services", json!({"name": "s", "url": backend.url()})),
        ("/services/s/routes", json!({"paths": ["/"]})),
        ("/consumers", json!({"username": "ann", "custom_id": "c-7"})),
        ("/consumers/ann/key-auth", json!({"key": "k"})),
        ("/plugins", json!({"name": "key-auth"})),
        ("/plugins", json!({"name": "metering"})),
        ("/plugins?wait=all&timeout_ms=1m", json!({"name": "rate-limiting", "config": {"year": 9}})),
    ];
    for (path, body) in &writes {
        node.admin_ok("POST", path, body);
    }
    assert_eq!(node.status_of("/?apikey=k"), 200);
    node.wait_for("no usage", START_LIMIT, |node| document(node, "usage --from", "1d")["data"][0]["requests"] == 1);

    let [day, next_day] = [72, 48].map({
        let now = Timestamp::now();
        move |hours| (now - hours.hours()).strftime("%F").to_string()
    });
    for time in ["7d", "7d ago", "1h30m", &day, &format!("{day} 08:00")] {
        assert_eq!(document(&node, "history --since", time)["data"].as_array().unwrap().len(), writes.len(), "{time}");
        let row = &document(&node, "usage --by consumer --by day --from", time)["data"][0];
        assert!(row["username"] == "ann" && row["day"].is_string(), "{time}: {row}");
    }
    let report = document(&node, &format!("usage --from {day} --to"), &format!("{day}T23:59:59Z"));
    assert_eq!(report["to"], format!("{next_day}T00:00:00Z"));
    assert_eq!(document(&node, "top --window", "5m")["window_s"], 300);
    check(&node, "top --window 1h", 1, "", "from 1 to 900 seconds, such as 30 or 5m, not '1h'");
    check(&node, &format!("history restore --yes --to {day}T08:00"), 1, "", "lacks its time zone");
    let token = node.admin_ok("POST", "/admin_tokens", &json!({"name": "t", "role": "read", "ttl": "2d"}));
    assert_eq!(token["ttl"].as_u64().unwrap().div_ceil(86_400), 2);

    assert_eq!(document(&node, "limits --consumer", "c-7")["data"][0]["limit"], 9);
    assert_eq!(document(&node, "explain / --consumer", "c-7")["consumer"]["name"], "ann");
    node.admin_ok("POST", "/plugins?wait=all&timeout_ms=1m", &json!({"name": "request-termination"}));
    assert_eq!(node.status_of("/?apikey=k"), 503);
    node.wait_for("no failure", START_LIMIT, |node| {
        node.get(node.admin, "/cluster/failures?consumer=c-7&min_latency_ms=0s").unwrap().text().contains("\"ann\"")
    });
}

#[test]
fn the_history_finds_an_entity_as_it_prints_it_or_by_its_custom_id() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    for (path, body) in [
        ("/services", json!({"name": "orders", "url": "http://127.0.0.1:9"})),
        ("/services/orders/plugins", json!({"name": "cors"})),
        ("/plugins", json!({"name": "cors"})),
        ("/consumers", json!({"username": "orders", "custom_id": "c-7"})),
        ("/consumers/orders/key-auth", json!({})),
        ("/consumers", json!({"username": "routes/odd"})),
    ] {
        root.expect(201, &format!("POST {path}"), &body);
    }

    let count = |entity| document(&node, "history --entity", entity)["data"].as_array().unwrap().len();
    assert_eq!(["orders", "services/orders", "routes/orders", "routes/odd"].map(count), [4, 2, 0, 1]);
    assert_eq!(["plugins/cors", "plugins/cors of services/orders"].map(count), [2, 1]);
    assert_eq!(["c-7", "consumers/c-7", "services/c-7"].map(count), [2, 2, 0]);

    let team = root.issue("team", "read", json!({"tags": ["team"]}));
    assert_eq!(team.read("/history?entity=c-7")["data"], json!([]));
    root.expect(204, "DELETE /consumers/orders", &Value::Null);
    assert_eq!(count("c-7"), 3);
}

#[test]
fn errors_beside_a_running_node_name_the_way_out() {
    let node = Node::started([("database", "embedded")]);
    let elsewhere = node.prefix().canonicalize().unwrap().join("other");
    let absence = format!("not running at {}: name the prefix of the node with -p", elsewhere.display());
    check(&node, "health -p other", 1, "", &absence);

    check(&node, "config init new.yml", 0, "", "");
    check(&node, "config db_import new.yml", 1, "", "in use by the running node: stop it first");
}
