//! Harmless changes: who gets them in each stage, ordinary writes meanwhile, restarts, and the commit.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, released_program};
use crate::harness::requests;
use crate::rollouts::{TIMEOUT, assert_error, fill, marking, publish, show, start, within};
use crate::scenario::client::Client;

/// Sends a request of each of these clients on one connection. Returns the clients that got the changes.
fn chosen(node: &Node, clients: std::ops::Range<u8>) -> BTreeSet<u8> {
    let mut connection = Client::new(node.proxy, false);
    let is_new = |client: &u8| {
        let response = connection.call("GET", "/shop", &[("X-Real-IP", &format!("192.0.2.{client}"))], "");
        assert_eq!(response.status, 200);
        response.header("x-new").is_some()
    };
    clients.filter(is_new).collect()
}

#[test]
fn a_stage_waits_for_the_changed_routes_and_ends_with_its_token() {
    let (fleet, backend) = (Fleet::start(1, |_| Vec::new()), Backend::responding_ok());
    let node = &fleet.nodes[0];
    publish(node, &backend);
    fill(node, "next", &[("PATCH /services/orders", json!({"path": "/v2"}))]);
    let token = node.admin_ok("POST", "/admin_tokens", &json!({"name": "ci", "role": "admin"}))["token"].take();
    let headers = [("Kong-Admin-Token", token.as_str().unwrap()), ("Content-Type", "application/json")];
    let stages = br#"{"stages": [{"seconds": 0}]}"#;
    let started = requests::send(node.admin, "POST", "/rollouts/next/start", &headers, stages);
    assert!(started.status < 300);
    for path in [["/shop"; 60].as_slice(), &["/orders"; 3]].concat() {
        assert_eq!(node.status_of(path), 200);
    }
    fleet.until("the stage counts other requests", |_| show(node, "next")["reason"].to_string().contains(" 3 of 50"));
    node.admin_ok("DELETE", "/admin_tokens/ci", &Value::Null);
    assert!(show(node, "next")["reason"].to_string().contains("the token 'ci', which has started it, was deleted"));
}

#[test]
fn a_rollout_passes_its_stages_and_commits() {
    let backend = Backend::responding_ok();
    let mut fleet = Fleet::start(2, |_| vec![("trusted_ips".to_owned(), "127.0.0.0/8".to_owned())]);
    let node = &fleet.nodes[0];
    publish(node, &backend);
    node.admin_ok("POST", "/routes/orders/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann-key"}));
    // A new upstream with a host name needs a resolution of its own.
    let target = json!({"target": format!("localhost:{}", backend.address.port())});
    let upstream = [("POST /upstreams", json!({"name": "pool"})), ("POST /upstreams/pool/targets", target)];
    fill(
        node,
        "next",
        &[marking(), upstream[0].clone(), upstream[1].clone(), ("PATCH /services/shop", json!({"host": "pool"}))],
    );
    let unknown = fleet.admin(0, "POST", "/rollouts/next/start", json!({"stages": [{"regions": ["moon"]}]}));
    assert_error(&unknown, 400, "'moon': the regions are region-0, region-1");
    let stages =
        json!([{"regions": ["region-1"], "percent": 50, "seconds": 0}, {"regions": ["region-0"], "seconds": 0}]);
    start(node, "next", stages);
    assert_error(&within(node, "next", "DELETE /routes/shop", Value::Null), 409, "is running");
    assert!(show(node, "next")["reason"].to_string().contains("not enough requests: 0 of 50"));
    let half = chosen(&fleet.nodes[1], 0..40);
    assert!((5..=35).contains(&half.len()) && chosen(node, 0..5).is_empty(), "{half:?}");

    let staged = &mut fleet.nodes[1];
    assert_eq!(staged.stop(TIMEOUT), Some(0));
    staged.start_ready();
    assert_eq!(chosen(staged, 0..40), half);
    fleet.until("the second stage does not begin", |fleet| {
        chosen(&fleet.nodes[1], 0..20);
        fleet.metric(0, "tidegate_rollout_percent") == 100.0 && fleet.metric(1, "tidegate_rollout_percent") == 0.0
    });
    let node = &fleet.nodes[0];
    assert_eq!([chosen(node, 0..5).len(), chosen(&fleet.nodes[1], 0..40).len()], [5, 0]);
    let with_key = || node.status_of("/orders?apikey=ann-key");
    assert_eq!(with_key(), 200);
    node.admin_ok("DELETE", "/key-auths/ann-key", &Value::Null);
    assert_eq!(with_key(), 401);

    fleet.until("the rollout does not commit", |fleet| {
        chosen(node, 0..20).len() == 20 && chosen(&fleet.nodes[1], 0..1).len() == 1
    });
    let (ended, history) = (show(node, "next"), node.read("/history"));
    assert_eq!([&ended["state"], &history["data"][0]["action"]], ["committed", "rollout next"]);
    assert_eq!(history["data"][0]["count"], 4);

    fill(node, "crash", &[("PATCH /services/orders", json!({"retries": 1}))]);
    start(node, "crash", json!([{"regions": ["region-1"]}]));
    fleet.nodes[1].kill();
    fleet.nodes[1].start();
    fleet.until("a crash aborts nothing", |fleet| {
        show(&fleet.nodes[0], "crash")["reason"].to_string().contains("region-1 died")
    });
}

#[test]
fn the_watching_command_tells_the_end_by_its_status() {
    let (backend, node) = (Backend::responding_ok(), Node::started([("region", "fra")]));
    publish(&node, &backend);
    let watch = |name: &str, meanwhile: &dyn Fn()| {
        assert!(node.command(&format!("rollout create {name}")).output().unwrap().status.success());
        within(&node, name, "PATCH /services/shop", json!({"tags": [name]}));
        let mut command = node.command(&format!("rollout start {name} --stage fra:100%:0s --watch"));
        let watching = command.stdout(Stdio::piped()).spawn().unwrap();
        let begun = std::time::Instant::now();
        while let Some(state @ ("draft" | "running")) = show(&node, name)["state"].as_str() {
            assert!(begun.elapsed() < 3 * TIMEOUT, "{}", show(&node, name));
            if state == "running" {
                meanwhile();
            }
        }
        let output = watching.wait_with_output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let (status, text) = watch("good", &|| drop(chosen(&node, 0..10)));
    assert!(
        status == Some(0) && text.contains("100% of the clients in fra") && text.contains("is committed"),
        "{text}"
    );
    assert!(text.starts_with("Waits for good requests with the change of services 'shop'"), "{text}");
    assert!(text.contains("'tidegate rollout commit good'"), "{text}");
    let (status, text) = watch("crossed", &|| drop(node.admin_ok("PATCH", "/services/shop", &json!({"retries": 2}))));
    assert!(status == Some(2) && text.contains("services 'shop' was written outside of the rollout"), "{text}");
}

#[test]
fn a_new_strict_limit_is_committed_without_stages() {
    let node = Node::new([("region", "fra")]).into_ready();
    let config = json!({"year": 15, "policy": "cluster", "guarantee": "strict"});
    fill(&node, "strict", &[("POST /plugins", json!({"name": "rate-limiting", "config": config}))]);
    let refused = within(&node, "strict", "POST /rollouts/strict/start", json!({"stages": [{}]}));
    assert_error(&refused, 400, "commit the rollout without stages");
    let answer =
        requests::send(node.admin, "POST", "/rollouts/strict/commit", &[("Content-Type", "application/json")], "");
    assert_eq!(answer.status, 200, "a commit needs no body");
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: measures memory, which is larger in a debug build"]
    fn a_rollout_among_10_000_routes_takes_little_memory() {
        let backend = Backend::responding_ok();
        let (_, plugin) = marking();
        let one_service = [("PATCH /services/s1", json!({"retries": 1})), ("POST /services/s1/plugins", plugin)];
        // Both rollouts copy the index of the routes. With a global plugin, each route also needs a second plan
        // of 140 bytes.
        for (name, writes, baseline_mb) in [("one-service", &one_service[..], 26.8), ("all-routes", &[marking()], 28.3)]
        {
            // A new node for each rollout, because a rollout could reuse the memory that an earlier write has left.
            let node = node_with_10_000_routes(&backend);
            let before_mb = data_after_requests_mb(&node);

            fill(&node, name, writes);
            start(&node, name, json!([{"seconds": 600}]));
            let after_mb = data_after_requests_mb(&node);

            println!("{name}: {before_mb:.1} MB without the rollout, {after_mb:.1} MB with it");
            assert!(node.get(node.proxy, "/s1/r1").unwrap().header("x-new").is_some(), "{name} is not served");
            assert!(after_mb <= baseline_mb * 1.1, "{name} is over a tenth above its baseline");
        }
    }

    fn node_with_10_000_routes(backend: &Backend) -> Node {
        let mut node = Node::new([("region", "fra")]);
        let service = |number| {
            let routes =
                (0..10).map(|at| json!({"name": format!("r{number}-{at}"), "paths": [format!("/s{number}/r{at}")]}));
            json!({"name": format!("s{number}"), "url": backend.url(), "routes": Vec::from_iter(routes)})
        };
        let services: Vec<_> = (0..1_000).map(service).collect();
        node.import(&json!({"_format_version": "3.0", "services": services}).to_string());
        node.return_freed_memory();
        node.into_ready()
    }

    fn data_after_requests_mb(node: &Node) -> f64 {
        for number in 0..200 {
            assert_eq!(node.status_of(&format!("/s{number}/r1")), 200);
        }
        node.memory().data_mb
    }
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn each_release_serves_a_stage_that_the_other_has_started() {
        let backend = Backend::responding_ok();
        for older in 0..2 {
            let mut fleet = Fleet::new(2, |_| Vec::new());
            fleet.nodes[older].program = Some(released_program());
            let fleet = fleet.started();
            let [starting, staged] = &fleet.nodes[..] else { unreachable!() };
            publish(starting, &backend);
            fill(starting, "next", &[marking()]);

            start(starting, "next", json!([{"regions": ["region-1"], "seconds": 0}]));
            assert_eq!([starting, staged].map(|node| chosen(node, 0..5).len()), [0, 5], "node {older} is older");

            fleet.until("the commit does not reach both nodes", |_| {
                let is_committed = |node| chosen(node, 0..20).len() == 20 && show(node, "next")["state"] == "committed";
                [staged, starting].map(is_committed) == [true; 2]
            });
        }
    }
}
