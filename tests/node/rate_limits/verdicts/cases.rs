//! What people read about single limits: overage, prices, running requests, credits, absent permits and guests.

use std::thread;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::process::{Node, released_program};
use crate::harness::requests;
use crate::harness::time_limits::until;
use crate::rate_limits::strict_automatic::until_settled;
use crate::rate_limits::usage::{admitted, configuration, lines, without_store};
use crate::rate_limits::verdicts::service::{CHAT, Service, TOKENS};

fn quota(limit: u64, mode: &str) -> Value {
    let limits = json!([{"name": "calls", "limit": limit, "period": "month", "mode": mode}]);
    json!({"name": "quota", "config": {"limits": limits, "usage_path": "/a/usage", "strict_wait_ms": 10_000}})
}

fn started(declared: &Value) -> Node {
    let node = Node::new(without_store(declared));
    node.clock.reserve(5 * MINUTE, HOUR);
    node.into_ready()
}

/// Returns the output of `tidegate limits`, with single spaces.
fn lookup(node: &Node, arguments: &str) -> String {
    let output = node.command(format!("limits {arguments}").trim_end()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Vec::from_iter(String::from_utf8(output.stdout).unwrap().split_whitespace()).join(" ")
}

#[track_caller]
fn assert_has(text: &str, present: &[&str], absent: &[&str]) {
    let is_right = present.iter().all(|it| text.contains(it)) && !absent.iter().any(|it| text.contains(it));
    assert!(is_right, "expected {present:?} without {absent:?} in: {text}");
}

/// Returns some members of the first limit at the customer's `usage_path`.
fn own_usage(node: &Node, members: &[&str]) -> Vec<String> {
    let usage = requests::get(node.proxy, "/a/usage?apikey=ann", &[]).json().unwrap();
    lines(&json!({"data": usage["limits"]}), members)
}

fn send_chat(node: &Node, path: &str, further: &[(&str, &str)]) -> u16 {
    let headers = [&[("Content-Type", "application/json"), ("apikey", "ann")], further].concat();
    requests::send(node.proxy, "POST", path, &headers, CHAT).status
}

#[test]
fn overage_and_a_shadow_limit_are_notes_and_no_reasons() {
    let backend = Backend::responding_ok();
    let shadow =
        json!({"name": "rate-limiting-advanced", "config": {"limit": [2], "window_size": [3_600], "shadow": true}});
    let node = started(&configuration(&backend, json!([quota(3, "soft"), shadow])));
    assert_eq!(admitted(&node, "/a", "ann", 5), 5);

    let notes = ["cluster, soft", " 3 0 5 0", "(calls) refuses nothing: 2 used beyond 3 per month", "in shadow mode"];
    assert_has(&lookup(&node, "--consumer ann"), &notes, &["Refused now"]);
    let page = node.get(node.admin, "/console/limits?consumer=ann").unwrap().text();
    assert_has(&page, &[">Overage<", "2 used beyond 3 per month"], &["notice bad"]);
}

#[test]
fn a_rest_refuses_only_on_the_routes_that_cost_more() {
    let backend = Backend::responding_ok();
    let mut declared = configuration(&backend, json!([quota(12, "hard")]));
    declared["services"][0]["routes"][0]["tags"] = json!(["cost:5"]);
    let node = started(&declared);
    assert_eq!(admitted(&node, "/a", "ann", 3), 2);

    for arguments in ["--consumer ann", "--consumer ann --route a"] {
        assert_has(&lookup(&node, arguments), &["Refused now", "2 units are left, and the route a costs 5"], &[]);
    }
    assert_has(&lookup(&node, "--consumer ann --route b"), &[" 12 0 10 2"], &["Refused now"]);
    assert_eq!(admitted(&node, "/b", "ann", 3), 2);
    assert_has(&lookup(&node, "--consumer ann"), &["quota (calls) is used up: 12 per month"], &["costs 5"]);
}

#[test]
fn running_requests_hold_units_that_are_not_used() {
    for mode in ["hard", "strict"] {
        let service = Service::start();
        let mut plan = quota(2, mode);
        plan["config"]["cost_header"] = "X-Cost".into();
        let mut declared = configuration(&Backend::responding_ok(), json!([plan]));
        declared["services"][0]["url"] = service.url().into();
        let node = started(&declared);

        let (text, usage) = thread::scope(|scope| {
            for name in ["first", "second"] {
                let node = &node;
                scope.spawn(move || send_chat(node, "/a", &[("X-Slow", name)]));
                until("the request does not arrive", || service.is_running(name));
            }
            let seen = (lookup(&node, "--consumer ann"), own_usage(&node, &["counted", "held", "absent", "remaining"]));
            service.finish("first");
            service.finish("second");
            seen
        });
        assert_has(&text, &["USED HELD REMAINING", " 2 0 0 2 0 ", "2 units are left, running requests hold 2"], &[]);
        assert_eq!(usage, ["0 2 0 0"], "{mode}");
    }
}

#[test]
fn after_a_credit_people_see_what_was_counted_and_programs_what_they_saw() {
    let backend = Backend::responding_ok();
    let node = started(&configuration(&backend, json!([quota(100, "hard")])));
    assert_has(&lookup(&node, "credit 50 --consumer ann"), &[" 100 50 0 150"], &[]);
    assert_eq!(admitted(&node, "/a", "ann", 46), 46);

    assert_has(&lookup(&node, "--consumer ann"), &["LIMIT CREDIT USED REMAINING", " 100 50 46 104"], &[]);
    assert_has(&lookup(&node, ""), &["LIMIT CREDIT USED", " 100 50 46"], &[]);
    let page = node.get(node.admin, "/console/limits?consumer=ann").unwrap().text();
    assert_has(&page, &["<strong>46</strong> of 150", "104 left"], &["<strong>0</strong> of"]);
    let members = ["limit", "credit", "counted", "used", "remaining"];
    assert_eq!(lines(&node.read("/usage?consumer=ann"), &members), ["100 50 46 0 104"]);
    assert_eq!(own_usage(&node, &members), ["100 50 46 0 104"]);
}

#[test]
fn a_client_without_a_key_is_shown_the_limits_of_the_anonymous_consumer() {
    let backend = Backend::responding_ok();
    let mut declared = configuration(&backend, json!([]));
    declared["consumers"].as_array_mut().unwrap().push(json!({"username": "guest"}));
    declared["plugins"] = json!([
        {"name": "key-auth", "config": {"anonymous": "guest"}},
        {"name": "rate-limiting", "service": "a", "config": {"day": 900}},
        {"name": "rate-limiting", "consumer": "guest", "config": {"day": 2, "limit_by": "ip"}},
        quota(50, "hard"),
    ]);
    let node = started(&declared);
    assert_eq!(admitted(&node, "/a", "none", 3), 2);

    assert_eq!(lines(&node.read("/usage?ip=127.0.0.1"), &["limit", "remaining"]), ["2 0"]);
    let expected = [" 2 0 2 0 ", "guest (calls)", "Refused now: The limit rate-limiting is used up: 2 per day"];
    assert_has(&lookup(&node, "--ip 127.0.0.1"), &expected, &[" 900 "]);
    assert_has(&lookup(&node, "--consumer ann"), &[" 900 0 0 900"], &["Refused now"]);
}

#[test]
fn on_a_route_without_a_login_a_consumer_counts_by_its_address() {
    let backend = Backend::responding_ok();
    let mut declared = configuration(&backend, json!([]));
    declared["plugins"] =
        json!([{"name": "key-auth", "service": "a"}, {"name": "rate-limiting", "config": {"day": 1}}]);
    let node = started(&declared);
    let on_b = || lookup(&node, "--consumer ann --ip 127.0.0.1 --route b");

    assert_eq!(admitted(&node, "/a", "ann", 2), 1);
    assert_has(&on_b(), &[], &["Refused now"]);
    assert_eq!(admitted(&node, "/b", "ann", 2), 1);
    assert_has(&on_b(), &["Refused now", "All clients with the same ip share it."], &[]);
}

#[test]
fn a_budget_is_named_for_its_refusals_whichever_plugin_calls_the_model() {
    let service = Service::start();
    let rewriting = json!({"prompt": "Change nothing.", "llm": service.as_model()});
    let callers = [
        ("ai-proxy", service.as_model()),
        ("ai-proxy-advanced", json!({"targets": [service.as_model()]})),
        ("ai-request-transformer", rewriting.clone()),
        ("ai-response-transformer", rewriting),
    ];
    for (caller, config) in callers {
        let budget = json!({"policies": [{"limits": [{"limit": 5 * TOKENS + 3, "window_size": 3_600}]}], "window_type": "fixed"});
        let plugins = json!([{"name": caller, "route": "a", "config": config}, {"name": "ai-rate-limiting-advanced", "config": budget}]);
        let backend = Backend::responding_ok();
        let node = started(&configuration(&backend, plugins));
        assert!((0..6).any(|_| send_chat(&node, "/a", &[]) == 429), "{caller}");

        let mut found = Value::Null;
        until("no refusal is kept", || {
            found = node.read("/usage/diagnosis?consumer=ann");
            found["refusals"] != json!([])
        });
        assert_eq!(found["refusals"][0]["plugin"], "ai-rate-limiting-advanced", "{caller}: {found}");
        assert_eq!(found["refusals"][0]["plugin_id"], found["data"][0]["plugin"]["id"], "{caller}: {found}");
        assert_has(&found["reasons"].to_string(), &["units are left, and a call like the latest needs"], &[]);
        assert_eq!(node.read("/usage/diagnosis?consumer=ann&route=b")["reasons"], json!([]), "{caller}");
    }
}

#[test]
fn the_permits_of_a_lost_node_are_absent_and_not_used() {
    let backend = Backend::responding_ok();
    let fleet = Fleet::new(3, |_| vec![("database".to_owned(), "embedded".to_owned())]);
    fleet.clock.reserve(10 * MINUTE, HOUR);
    let mut fleet = fleet.started();
    fleet.create("/services", json!({"name": "a", "url": backend.url()}));
    fleet.create("/services/a/routes", json!({"paths": ["/a"]}));
    fleet.create("/consumers", json!({"username": "ann"}));
    fleet.create("/consumers/ann/key-auth", json!({"key": "ann"}));
    fleet.create("/plugins", json!({"name": "key-auth"}));
    fleet.create("/plugins", quota(30, "strict"));
    fleet.nodes[0].admin_ok("POST", "/cluster/strict", &json!({}));
    until_settled(&fleet, &[0, 1, 2]);
    let row = |fleet: &Fleet| fleet.nodes[0].read("/usage?consumer=ann")["data"][0].clone();
    fleet.until("the permits are not assigned", |fleet| row(fleet)["free"] == 30);

    fleet.nodes[2].kill();
    fleet.until("the node is not dead", |fleet| fleet.member_state(0, 2) == "dead");
    let absent = row(&fleet)["absent"].as_u64().unwrap();
    let note = format!("0 used; {absent} permits are with node-2, which does not answer");
    assert_has(&lookup(&fleet.nodes[0], "--consumer ann"), &["USED ABSENT REMAINING", &note], &["Refused now"]);

    fleet.nodes[0].admin_ok("DELETE", &format!("/cluster/nodes/{}", node_name(2)), &Value::Null);
    let served = admitted(&fleet.nodes[0], "/a", "ann", 26) as u64;
    assert_eq!(served + absent, 30);
    fleet.until("the remedy is missing", |fleet| lookup(&fleet.nodes[0], "--consumer ann").contains("limits reclaim"));
    let reason =
        format!("Refused now: The limit quota (calls) lacks permits: {served} used; {absent} permits are with node-2");
    assert_has(&lookup(&fleet.nodes[0], "--consumer ann"), &[&reason], &["used up"]);
    assert_eq!(lines(&json!({"data": [row(&fleet)]}), &["counted", "used", "remaining"]), [format!("{served} 30 0")]);
}

#[test]
#[ignore = "suite upgrade: needs the program of the last release"]
fn a_peer_of_the_last_release_answers_and_is_understood() {
    let backend = Backend::responding_ok();
    let limit = json!({"name": "rate-limiting", "service": "a", "config": {"year": 2}});
    let declared = configuration(&backend, json!([limit, quota(5, "hard")]));
    let mut fleet = Fleet::new(2, |_| without_store(&declared));
    fleet.nodes[1].program = Some(released_program());
    fleet.clock.reserve(5 * MINUTE, HOUR);
    let fleet = fleet.started();
    assert_eq!((admitted(&fleet.nodes[1], "/a", "ann", 3), admitted(&fleet.nodes[0], "/b", "ann", 1)), (2, 1));

    for node in &fleet.nodes {
        let usage = node.read("/usage?consumer=ann");
        assert_eq!(
            (lines(&usage, &["limit", "counted"]), &usage["missing"]),
            (vec!["2 2".into(), "5 3".into()], &json!([]))
        );
    }
    assert_has(&lookup(&fleet.nodes[0], "--consumer ann"), &["rate-limiting is used up on node-1: 2 per year"], &[]);
}
