//! Credits are given once, can be listed and revoked, and follow restores and imports.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of, start_all};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::lasting::{replace, stop_all};
use crate::rate_limits::usage::{admitted, configuration, lines, two_limits, usage, without_store};

/// Sends a form with an `Idempotency-Key`, and returns the status and the body.
pub fn keyed(node: &Node, path: &str, key: &str, form: &str) -> (u16, Value) {
    let headers = [("Idempotency-Key", key), ("Content-Type", "application/x-www-form-urlencoded")];
    let response = requests::send(node.admin, "POST", path, &headers, form);
    (response.status, response.json().unwrap())
}

fn credit(node: &Node, consumer: &str, amount: u64) -> String {
    let body = json!({"consumer": consumer, "service": "a", "amount": amount});
    node.admin_ok("POST", "/usage/credit", &body)["id"].as_str().unwrap().to_owned()
}

fn listed(node: &Node, path: &str) -> Vec<String> {
    lines(&node.read(path), &["identifier", "amount", "state"])
}

/// Starts two nodes with a store that has `configuration`.
pub fn fleet_with(configuration: &Value, settings: &[(String, String)]) -> Fleet {
    let mut fleet = Fleet::new(2, |_| settings.to_vec());
    fleet.nodes[0].import(&configuration.to_string());
    fleet = fleet.started();
    fleet
}

pub fn embedded() -> Vec<(String, String)> {
    vec![("database".to_owned(), "embedded".to_owned())]
}

fn until_ann_has(fleet: &Fleet, credit: u64) {
    fleet.until(&format!("not all nodes have a credit of {credit}"), |fleet| {
        fleet.nodes.iter().all(|node| usage(node, "consumer=ann&service=a", &["credit"]) == [credit.to_string()])
    });
}

fn a_key_credits_once_and_a_revocation_lasts(mut fleet: Fleet) -> Fleet {
    let give = |fleet: &Fleet, node: usize, form: &str| keyed(&fleet.nodes[node], "/usage/credit", "order-1", form);
    let first = give(&fleet, 0, "consumer=ann&service=a&amount=500");
    assert_eq!((first.0, lines(&first.1, &["credit", "remaining"])), (200, vec!["500 504".to_owned()]));
    assert_eq!(give(&fleet, 1, "consumer=ann&service=a&amount=501").0, 422);
    assert_eq!(admitted(&fleet.nodes[0], "/a", "ann", 1), 1);
    for node in [1, 0] {
        assert_eq!(give(&fleet, node, "amount=500&service=a&consumer=ann"), first);
    }
    assert_eq!(keyed(&fleet.nodes[1], "/usage/reset", "order-1", "consumer=ann&service=a").0, 422);
    credit(&fleet.nodes[1], "ann", 20);
    let of_bob = credit(&fleet.nodes[0], "bob", 3);
    fleet.nodes[1].admin_ok("DELETE", &format!("/usage/credits/{of_bob}"), &Value::Null);
    until_ann_has(&fleet, 520);

    for node in [1, 0] {
        fleet.nodes[node].admin_ok(
            "DELETE",
            &format!("/usage/credits/{}", first.1["id"].as_str().unwrap()),
            &Value::Null,
        );
    }
    fleet.nodes[1].stop(WAIT_MAX);
    fleet.nodes[1].start_ready();
    assert_eq!(give(&fleet, 1, "consumer=ann&service=a&amount=500"), first);
    until_ann_has(&fleet, 20);
    let all = ["ann 20 active", "ann 500 revoked", "bob 3 revoked"];
    fleet.until("the lists differ", |fleet| fleet.nodes.iter().all(|node| listed(node, "/usage/credits") == all));
    assert_eq!(listed(&fleet.nodes[0], "/consumers/ann/usage/credits"), all[..2]);
    fleet
}

#[test]
#[ignore = "suite endurance: restarts a cluster several times with each store"]
fn ended_credits_are_listed_with_both_stores() {
    let backend = Backend::responding_ok();
    for settings in [embedded(), settings_of(&Server::shared().create_database())] {
        let fleet = a_key_credits_once_and_a_revocation_lasts(fleet_with(&two_limits(&backend), &settings));
        ended_credits_are_listed_as_long_as_the_usage(fleet);
    }
}

fn ended_credits_are_listed_as_long_as_the_usage(mut fleet: Fleet) {
    stop_all(&mut fleet.nodes);
    replace(&mut fleet.nodes[1]);
    fleet.clock.set_offset(HOUR * 24 * 399);
    start_all(&mut fleet.nodes);
    let all = ["ann 20 ended", "ann 500 revoked", "bob 3 revoked"];
    fleet.until("the lists differ", |fleet| fleet.nodes.iter().all(|node| listed(node, "/usage/credits") == all));
    assert_eq!(listed(&fleet.nodes[1], "/consumers/ann/usage/credits"), all[..2]);
    until_ann_has(&fleet, 0);

    stop_all(&mut fleet.nodes);
    fleet.nodes[0].change_setting("usage_retention_days", "30");
    start_all(&mut fleet.nodes[..1]);
    assert_eq!(listed(&fleet.nodes[0], "/usage/credits"), [""; 0]);
}

#[test]
fn credits_without_a_store_are_given_once_and_revoked() {
    let backend = Backend::responding_ok();
    let fleet = a_key_credits_once_and_a_revocation_lasts(Fleet::start(2, |_| without_store(&two_limits(&backend))));
    ended_credits_are_listed_as_long_as_the_usage(fleet);
}

#[test]
fn credits_in_the_embedded_store_are_given_once_and_revoked() {
    a_key_credits_once_and_a_revocation_lasts(fleet_with(&two_limits(&Backend::responding_ok()), &embedded()));
}

#[test]
fn credits_in_postgres_are_given_once_and_revoked() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    a_key_credits_once_and_a_revocation_lasts(fleet_with(&two_limits(&backend), &settings_of(&database)));
}

#[test]
fn all_nodes_have_the_credits_of_a_database_that_was_restored_in_place() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let fleet = fleet_with(&two_limits(&backend), &settings_of(&database));
    let early = credit(&fleet.nodes[0], "ann", 7);
    let dump = database.dump(&["--clean", "--if-exists"]);
    credit(&fleet.nodes[0], "ann", 500);
    fleet.nodes[1].admin_ok("DELETE", &format!("/usage/credits/{early}"), &Value::Null);
    until_ann_has(&fleet, 500);
    database.sql(&format!("BEGIN;\n{dump}\nCOMMIT;"));
    until_ann_has(&fleet, 7);
}

#[test]
fn an_export_carries_credits_and_revocations_to_another_store() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut node = Node::started(without_store(&two_limits(&backend)));
    assert_eq!(admitted(&node, "/a", "ann", 5), 4);
    let first = keyed(&node, "/usage/credit", "order-1", "consumer=ann&service=a&amount=3");
    let revoked = credit(&node, "ann", 500);
    let older = node.run("config db_export --running -");
    node.run(&format!("limits revoke {revoked}"));
    let mut export = node.run("config db_export --running -");
    let expected = ["ann 3 active", "ann 500 revoked"];
    for settings in [embedded(), settings_of(&database)] {
        assert_eq!(node.stop(WAIT_MAX), Some(0));
        node.change_setting("declarative_config_string", "");
        settings.iter().for_each(|(name, value)| node.change_setting(name, value));
        [&export, &older].iter().for_each(|text| node.import(text));
        node.start_ready();
        assert_eq!(usage(&node, "consumer=ann&service=a", &["counted", "remaining"]), ["4 3"]);
        assert_eq!(listed(&node, "/usage/credits"), expected);
        assert_eq!(keyed(&node, "/usage/credit", "order-1", "consumer=ann&service=a&amount=3"), first);
        export = node.run("config db_export -");
    }
    assert_eq!(admitted(&node, "/a", "ann", 5), 3);

    let other = Node::started([("database", "off"), ("declarative_config_string", &export)]);
    assert_eq!(listed(&other, "/usage/credits"), ["ann 3 detached", "ann 500 revoked"]);
}

#[test]
fn a_key_outlasts_its_window_and_credits_have_pages() {
    let backend = Backend::responding_ok();
    let ten_years = json!({"limit": [4], "window_size": [315_360_000], "window_type": "sliding"});
    let plugins = json!([
        {"name": "rate-limiting", "service": "a", "config": {"hour": 4}},
        {"name": "rate-limiting-advanced", "service": "b", "config": ten_years},
    ]);
    let mut node = Node::new(embedded());
    node.import(&configuration(&backend, plugins).to_string());
    node.start_ready();
    let hour = std::time::Duration::from_secs(3_600);
    node.clock.next_window(hour);
    let reset = || keyed(&node, "/consumers/bob/usage/reset", "reset-1", "service=a");
    let first = reset();
    assert_eq!(admitted(&node, "/a", "bob", 5), 4);
    assert_eq!((reset(), admitted(&node, "/a", "bob", 1)), (first, 0));

    let command = "limits credit 5 --consumer ann --service a --idempotency-key order-1";
    let printed = node.run(command);
    (0..2).for_each(|_| _ = node.clock.next_window(hour));
    assert_eq!(node.run(command), printed);
    assert_eq!(admitted(&node, "/a", "ann", 5), 4);
    node.run("limits credit 6 --consumer ann --service b");

    let page = node.read("/usage/credits?consumer=ann&size=1");
    assert_eq!(lines(&page, &["amount", "state"]), ["6 active"]);
    let page = node.read(page["next"].as_str().unwrap());
    assert_eq!((lines(&page, &["amount", "state"]), &page["next"]), (vec!["5 ended".to_owned()], &Value::Null));
    let id = page["data"][0]["id"].as_str().unwrap();
    assert!(printed.contains(id) && node.run("limits credits").contains(id), "{printed}");
    assert_eq!(node.run("limits credits --consumer bob").lines().count(), 1);

    assert_eq!(keyed(&node, "/usage/credit", &"k".repeat(256), "consumer=ann&service=a&amount=1").0, 400);
    for (method, path, status) in [
        ("DELETE", "/usage/credits/none", 404),
        ("DELETE", "/usage/credits/0b9f6c1e-52d4-4c8a-9e37-6a1d2f8b4c70", 404),
        ("GET", "/usage/credits?consumers=ann", 400),
        ("GET", "/usage/credits?offset=x", 400),
    ] {
        assert_eq!(node.admin(method, path, &Value::Null).unwrap().status, status, "{path}");
    }
}

#[test]
fn the_audit_log_has_the_client_of_a_correction_and_a_credit_outlasts_its_limit() {
    let backend = Backend::responding_ok();
    let by_ip = json!({"name": "rate-limiting", "service": "b", "config": {"year": 4, "limit_by": "ip"}});
    let plan = json!({"name": "rate-limiting", "instance_name": "plan", "service": "a", "config": {"year": 4}});
    let node = Node::new(embedded());
    node.import(&configuration(&backend, json!([plan, by_ip])).to_string());
    let node = node.into_ready();

    node.admin_ok("POST", "/usage/reset", &json!({"consumer": "ann"}));
    node.admin_ok("POST", "/usage/reset", &json!({"ip": "192.0.2.1"}));
    node.run(&format!("limits revoke {}", credit(&node, "bob", 5)));
    let id = |name| node.read(&format!("/consumers/{name}"))["id"].as_str().unwrap().to_owned();
    let [ann, bob] = ["ann", "bob"].map(id);
    let mut expected = [
        format!("consumers {bob}"),
        format!("consumers {ann}"),
        "null ip 192.0.2.1".to_owned(),
        format!("consumers {bob}"),
    ];
    expected.sort();
    assert_eq!(lines(&node.read("/audit"), &["kind", "id"]), expected);

    node.admin_ok("DELETE", "/plugins/plan", &Value::Null);
    assert_eq!(listed(&node, "/consumers/bob/usage/credits?period=year"), ["bob 5 revoked"]);
    assert_eq!(listed(&node, "/consumers/bob/usage/credits?period=day"), [""; 0]);
}

#[test]
#[ignore = "suite endurance: waits for the strict weights of five nodes"]
fn a_credit_on_a_hard_plan_is_whole_after_a_move_to_a_strict_one_on_five_nodes() {
    let backend = Backend::responding_ok();
    let database = Server::shared().create_database();
    let mut fleet = Fleet::new(5, |_| settings_of(&database));
    fleet.clock.reserve(HOUR / 10, HOUR);
    let plan = |mode| json!({"limits": [{"period": "month", "limit": 100, "mode": mode}], "strict_wait_ms": 10_000});
    fleet.nodes[0].import(&configuration(&backend, json!([{"name": "quota", "config": plan("hard")}])).to_string());
    fleet = fleet.started();
    let write = |path: &str, body| fleet.nodes[0].write_everywhere("POST", path, body);
    write("/consumer_groups", json!({"name": "strict"}));
    write("/consumer_groups/strict/plugins", json!({"name": "quota", "config": plan("strict")}));

    for (consumer, further) in [("ann", 0), ("bob", 7)] {
        write("/usage/credit", json!({"consumer": consumer, "amount": 50}));
        write("/consumer_groups/strict/consumers", json!({"consumer": consumer}));
        let remains = |total: usize| {
            let has_all = |node| usage(node, &format!("consumer={consumer}"), &["remaining"]) == [total.to_string()];
            fleet.until("rights are missing", |_| fleet.nodes.iter().all(has_all));
        };
        remains(150);
        if further > 0 {
            write("/usage/credit", json!({"consumer": consumer, "amount": further}));
            remains(150 + further);
        }
        assert_eq!(admitted(&fleet.nodes[4], "/a", consumer, 160), 150 + further);
        remains(0);
    }
}
