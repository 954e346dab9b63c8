//! An erased name is in no file, table or answer, also after a node that was away returns. The sums stay.

mod search;

use std::{fs, slice};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, free_address, settings_of, start_all};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::plugins::logins;
use crate::rate_limits::credits::{embedded, keyed};
use crate::rate_limits::erasures::search::{await_places, places};
use crate::rate_limits::usage::{admitted, configuration, lines, without_store};

/// Part of every name that the tests erase, and of nothing else.
const MARK: &str = "zelda";

/// Returns a shop with `ann`, `bob` and these customers, whose keys are `key-0` and so on.
fn shop(backend: &Backend, names: &[&str]) -> Value {
    let compound =
        json!({"limit": [1], "shadow": true, "window_size": [3600], "compound_identifier": ["ip", "consumer"]});
    // Nothing listens there, so the messages stay in their file.
    let notify =
        json!({"url": format!("http://{}", free_address()), "secret": "whsec_b25seSBhbiBleGFtcGxlIG9mIGEgc2VjcmV0"});
    let plugins = json!([
        {"name": "metering"},
        {"name": "prometheus", "config": {"per_consumer": true, "status_code_metrics": true}},
        {"name": "quota", "config": {"limits": [{"period": "month", "limit": 20}], "notify": notify}},
        {"name": "rate-limiting", "config": {"year": 1000}},
        {"name": "rate-limiting-advanced", "config": compound},
    ]);
    let mut shop = configuration(backend, plugins);
    let consumers = shop["consumers"].as_array_mut().unwrap();
    // So many that the history and the usage compress them.
    consumers.extend((0..40).map(|number| json!({"username": format!("idle-{number}")})));
    consumers.extend(names.iter().enumerate().map(|(number, name)| {
        json!({"username": name, "custom_id": format!("id-{name}"), "tags": [name],
            "keyauth_credentials": [{"key": format!("key-{number}")}]})
    }));
    shop
}

fn erase(node: &Node, body: Value) -> (u16, Value) {
    let response = node.admin("POST", "/erasures?timeout_ms=1", &body).unwrap();
    (response.status, response.json().unwrap())
}

fn credit(node: &Node, consumer: &str, key: &str) {
    assert_eq!(keyed(node, "/usage/credit", key, &format!("consumer={consumer}&plugin=quota&amount=5")).0, 200);
}

fn sums(node: &Node) -> Vec<String> {
    lines(&node.read("/usage/report"), &["consumer_id", "requests", "refused", "units"])
}

/// Node 2 is killed before the erasures, and node 1 is cut off while it takes writes that have a name.
fn names_vanish_from_a_cluster(database: Option<&Database>, stored: &[&str]) {
    let backend = Backend::responding_ok();
    let mut fleet = Fleet::new(3, |_| database.map_or_else(embedded, settings_of));
    fleet.clock.reserve(HOUR / 10, HOUR);
    fleet.nodes[0].import(&shop(&backend, &["zelda-first", "zelda-deleted", "zelda-by-id"]).to_string());
    fleet = fleet.started();
    let first = &fleet.nodes[0];
    let imported = first.read("/history")["data"][0]["id"].as_str().unwrap().to_owned();
    let ids = ["first", "deleted", "by-id"].map(|name| first.read(&format!("/consumers/zelda-{name}"))["id"].clone());

    for (node, key) in fleet.nodes.iter().zip(["key-0", "key-1", "key-2"]) {
        assert_eq!((admitted(node, "/a", key, 21), admitted(node, "/a", "bob", 2)), (20, 2));
    }
    credit(first, "zelda-first", "order-1");
    credit(first, "bob", "order-2");
    first.write_everywhere("POST", "/consumers/zelda-deleted/usage/reset", json!({}));
    first.write_everywhere("PATCH", "/consumers/zelda-first", json!({"username": "zelda\"second"}));
    first.write_everywhere("PUT", "/consumers/zelda%22second/hmac-auth/zelda-login", json!({}));
    first.write_everywhere("PATCH", "/hmac-auths/zelda-login", json!({"tags": ["a"]}));
    first.write_everywhere("PATCH", "/consumers/bob", json!({"custom_id": "later"}));
    assert_eq!(admitted(first, "/a", "key-0", 1), 1);
    first.write_everywhere("POST", "/rollouts", json!({"name": "next"}));
    let staged =
        requests::send(first.admin, "DELETE", "/consumers/zelda%22second", &[("Tidegate-Rollout", "next")], "");
    assert_eq!(staged.status, 204);
    for name in ["zelda-deleted", "zelda-deleted", "zelda-by-id"] {
        fleet.nodes[1].write_everywhere("DELETE", &format!("/consumers/{name}"), Value::Null);
    }
    let shown = ["/audit", "/failures", "/limits\n", "/shadow", "/history", "/metrics", "/next", "/credits", "/report"];
    await_places(&fleet.nodes, database, MARK, &[&shown, stored].concat());
    let before = sums(first);

    fleet.nodes[2].kill();
    // Simulates a kill during a write, which leaves a temporary file with the name.
    fs::write(fleet.nodes[2].prefix().join("postgres.changes.new"), MARK).unwrap();
    fleet.relay.cut(0, 1);
    let path = format!("/consumers/{}", ids[0].as_str().unwrap());
    fleet.nodes[1].admin_ok("PATCH", &path, &json!({"custom_id": "zelda-meanwhile"}));
    fleet.nodes[1].admin_ok("POST", &format!("{path}/hmac-auth"), &json!({"username": "zelda-meanwhile"}));
    let (_, answer) = erase(&fleet.nodes[0], json!({"consumer": "zelda-first"}));
    assert_eq!((&answer["erased"], &answer["deleted"]), (&json!([ids[0]]), &json!([ids[0]])), "{answer}");
    // Both sides rewrite the entry of the import.
    assert_eq!(erase(&fleet.nodes[1], json!({"consumer": "id-zelda-deleted"})).1["erased"], json!([ids[1]]));
    fleet.relay.heal();
    assert_eq!(erase(&fleet.nodes[0], json!({"consumer": ids[2]})).1["erased"], json!([ids[2]]));
    await_places(&fleet.nodes[..2], database, MARK, &[]);

    start_all(&mut fleet.nodes[2..]);
    fleet.until("the node does not return", |fleet| fleet.is_converged(3));
    await_places(&fleet.nodes, database, MARK, &[]);
    let mut credits = [format!("{} 5", ids[0].as_str().unwrap()), "bob 5".to_owned()];
    credits.sort();
    for node in &fleet.nodes {
        assert_eq!(sums(node), before);
        assert_eq!(lines(&node.read("/usage/credits"), &["identifier", "amount"]), credits);
        assert_eq!(node.status_of("/a?apikey=key-0"), 401);
    }
    let first = &fleet.nodes[0];
    await_places(&fleet.nodes[..1], None, "bob", &["/audit", "/shadow", "/history", "/metrics", "/report"]);
    let audited = lines(&first.read("/audit"), &["path", "id"]);
    assert!(ids.iter().all(|id| audited.contains(&format!("/erasures {}", id.as_str().unwrap()))), "{audited:?}");

    first.admin_ok("POST", &format!("/history/{imported}/restore?credentials=true"), &json!({}));
    assert_eq!(first.read("/consumers/bob")["custom_id"], Value::Null);
    assert_eq!(places(&fleet.nodes, database, MARK), [""; 0]);
}

#[test]
fn names_vanish_with_the_embedded_store() {
    names_vanish_from_a_cluster(None, &["tidegate.redb", "quota-messages.json"]);
}

#[test]
fn names_vanish_with_postgres() {
    let stored = ["postgres.snapshot", "postgres.changes", "public.changes", "public.entities", "public.usage_pieces"];
    names_vanish_from_a_cluster(Some(&Server::shared().create_database()), &stored);
}

#[test]
#[ignore = "suite endurance: waits until two nodes have rewritten their files"]
fn names_vanish_without_a_store_once_the_configuration_lacks_them() {
    let backend = Backend::responding_ok();
    let with_name = shop(&backend, &[MARK]);
    let mut fleet = Fleet::new(2, |_| without_store(&with_name));
    fleet.clock.reserve(HOUR / 10, HOUR);
    fleet = fleet.started();
    assert_eq!(admitted(&fleet.nodes[0], "/a", "key-0", 21), 20);
    credit(&fleet.nodes[1], MARK, "order-1");
    assert_eq!(erase(&fleet.nodes[0], json!({"consumer": MARK})).0, 409);
    await_places(&fleet.nodes, None, MARK, &["credits.json", "declarative.snapshot", "/metrics"]);
    let before = sums(&fleet.nodes[0]);

    let without = shop(&backend, &[]);
    fleet.nodes[1].stop(WAIT_MAX);
    fleet.nodes[0].admin_ok("POST", "/config", &without);
    assert_eq!(erase(&fleet.nodes[0], json!({"consumer": MARK})).0, 200);
    fleet.nodes[1].change_setting("declarative_config_string", &without.to_string());
    start_all(&mut fleet.nodes[1..]);
    await_places(&fleet.nodes, None, MARK, &[]);
    assert_eq!(sums(&fleet.nodes[1]), before);
    assert_eq!(lines(&fleet.nodes[1].read("/usage/credits"), &["amount", "state"]), ["5 active"]);
}

#[test]
#[ignore = "suite endurance: restores a database, and waits for an erasure"]
fn a_replaced_configuration_loses_the_customer_and_can_still_be_imported() {
    let database = Server::shared().create_database();
    let node = Node::new(settings_of(&database));
    node.import(&shop(&Backend::responding_ok(), &[MARK]).to_string());
    let node = node.into_ready();
    let dump = database.dump(&["--clean", "--if-exists"]);
    node.write_everywhere("POST", "/consumers/zelda/hmac-auth", json!({"username": "zelda-login"}));
    node.write_everywhere("POST", "/consumers", json!({"username": "undone"}));
    database.sql(&format!("BEGIN;\n{dump}\nCOMMIT;"));
    node.write_everywhere("POST", "/consumers", json!({"username": "next"}));
    let nodes = slice::from_ref(&node);
    await_places(nodes, None, MARK, &["replaced-"]);

    node.run("erase zelda --yes");
    await_places(nodes, Some(&database), MARK, &[]);
    let file = places(nodes, None, "undone").into_iter().find(|place| place.contains("replaced-")).unwrap();
    node.run(&format!("config db_import {}", file.trim_start_matches("0: ")));
    assert_eq!(database.sql("SELECT count(*) FROM consumers WHERE username = 'undone'").trim(), "1");
}

#[test]
fn nothing_is_erased_by_mistake() {
    let node = Node::started(embedded());
    let create =
        || node.write_everywhere("POST", "/consumers", json!({"username": MARK}))["id"].as_str().unwrap().to_owned();
    let former = create();
    let expected = format!("Would delete the consumer {former}\nWould erase the names of {former}\n");
    assert_eq!(node.command("erase zelda").output().unwrap().status.code(), Some(1), "nobody has confirmed it");
    assert_eq!(node.run("erase zelda --dry-run"), expected);
    node.write_everywhere("PATCH", "/consumers/zelda", json!({"username": "renamed"}));
    let present = create();

    for (body, status) in [
        (json!({"consumer": MARK}), 409),
        (json!({"consumer": "zeld"}), 404),
        (json!({"consumer": "00000000-0000-0000-0000-000000000000"}), 404),
        (json!({"consumer": ""}), 400),
        (json!({"consumer": [present]}), 400),
        (json!({"consumer": present, "dry_run": true}), 400),
        (json!({"consumer": MARK, "all": "no"}), 400),
    ] {
        assert_eq!(erase(&node, body.clone()).0, status, "{body}");
    }
    assert!(erase(&node, json!({"consumer": uuid::Uuid::new_v4()})).1["warning"].is_string());
    for deleted in [json!([former]), json!([])] {
        let expected = json!({"erased": [former], "deleted": deleted, "warning": null});
        assert_eq!(erase(&node, json!({"consumer": former})), (200, expected));
    }
    assert_eq!(lines(&node.read("/consumers"), &["username"]), [MARK]);

    node.write_everywhere("DELETE", "/consumers/zelda", Value::Null);
    create();
    assert_eq!(node.run("erase zelda --all --yes").matches("Erased").count(), 2);
    await_places(slice::from_ref(&node), None, MARK, &[]);
}

#[test]
fn a_user_of_openid_connect_without_a_consumer_is_erased_by_its_sub() {
    let provider = logins::provider_of(MARK);
    let node = Node::started(embedded());
    node.clock.reserve(HOUR / 10, HOUR);
    logins::add_app(&node, &provider);
    node.write_everywhere("POST", "/plugins", json!({"name": "metering"}));
    node.write_everywhere(
        "POST",
        "/plugins",
        json!({"name": "quota", "config": {"limits": [{"period": "month", "limit": 9}]}}),
    );
    logins::log_in(&node, logins::TOKEN);
    credit(&node, MARK, "order-1");
    await_places(slice::from_ref(&node), None, MARK, &["/report", "/statements"]);

    assert_eq!(erase(&node, json!({"consumer": MARK})).0, 200);
    logins::log_in(&node, logins::TOKEN);
    await_places(slice::from_ref(&node), None, MARK, &[]);
    assert_eq!(lines(&node.read("/usage/statements"), &["username", "used"]), ["null 2"]);
}
