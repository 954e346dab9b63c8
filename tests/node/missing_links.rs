//! Clusters in which some nodes have no link to each other: a chain, and a link that works in one direction only.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cluster::is_reached_indirectly;
use crate::harness::backend::{Backend, response};
use crate::harness::clock::HOUR;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::tcp_relay::TcpRelay;
use crate::lua::plugin_folder::add_route;
use crate::plugins::logins::{TOKEN, add_app, log_in, log_out, provider_of, status};
use crate::rate_limits::strict_automatic::until_settled;
use crate::rate_limits::usage::{admitted, two_limits, usage, without_store};
use crate::rollouts::{fill, start};

/// Delays in ms of the links of a chain, in one direction.
const CHAIN_DELAYS_MS: [u64; 4] = [45, 125, 70, 100];
const FIRST: usize = 0;
const LAST: usize = CHAIN_DELAYS_MS.len();

/// Starts five nodes, of which each reaches only its neighbours.
fn start_chain(settings: &[(String, String)]) -> Fleet {
    let mut fleet = Fleet::new(LAST + 1, |_| settings.to_vec());
    for (near, delay_ms) in CHAIN_DELAYS_MS.into_iter().enumerate() {
        let seed = fleet.relay.address(near).to_string();
        fleet.nodes[near + 1].change_setting("cluster_seeds", &seed);
        fleet.relay.set(near, near + 1, Link::delayed(delay_ms));
        fleet.relay.set(near + 1, near, Link::delayed(delay_ms));
        for far in near + 2..=LAST {
            fleet.relay.cut(near, far);
        }
    }
    fleet.started()
}

/// Waits for a condition. Checks meanwhile that the ends of the chain do not consider each other dead.
fn until(fleet: &Fleet, complaint: &str, mut condition: impl FnMut() -> bool) {
    fleet.until(complaint, |fleet| {
        assert!(fleet.member_state(FIRST, LAST) != "dead" && fleet.member_state(LAST, FIRST) != "dead");
        condition()
    });
}

fn get(node: &Node, path: &str, header: &str) -> Option<String> {
    node.get(node.proxy, path).unwrap().header(header).map(str::to_owned)
}

/// Starts a service that responds to all paths, except that it holds requests for one that ends with `/hold`.
fn service() -> Backend {
    Backend::answering(|request| {
        if request.target().ends_with("/hold") {
            String::new()
        } else {
            response(200, "Content-Type: text/plain\r\n", "ok")
        }
    })
}

fn wait_for_all(node: &Node) {
    node.admin_ok("PUT", "/upstreams/mark?wait=all&timeout_ms=50000", &json!({}));
}

#[test]
fn changes_counts_logouts_purges_and_a_death_pass_along_a_chain() {
    let (backend, provider) = (service(), provider_of("ann"));
    let mut fleet = start_chain(&[]);
    fleet.clock.reserve(Duration::from_secs(120), HOUR);
    let (first, last) = (&fleet.nodes[FIRST], &fleet.nodes[LAST]);
    add_app(first, &provider);
    let limit = json!({"hour": 100_000, "policy": "cluster", "limit_by": "service"});
    add_route(first, "limited", &backend.url(), &[("rate-limiting", limit), ("metering", json!({}))]);
    add_route(first, "cached", &backend.url(), &[("proxy-cache", json!({"strategy": "memory"}))]);
    wait_for_all(first);

    let cookie = log_in(first, TOKEN);
    until(&fleet, "the session does not arrive", || status(last, &cookie) == 200);
    log_out(first, &cookie);
    until(&fleet, "the logout does not arrive", || status(last, &cookie) == 401);

    let is_cached = || get(last, "/cached", "x-cache-status").as_deref() == Some("Hit");
    until(&fleet, "the response is not cached", is_cached);
    assert_eq!(fleet.admin(FIRST, "DELETE", "/proxy-cache", Value::Null).status, 204);
    until(&fleet, "the purge does not arrive", || !is_cached());

    let mut sent = 0;
    let mut lacks = |node: &Node| {
        sent += 1;
        let remaining: i64 = get(node, "/limited", "ratelimit-remaining").unwrap().parse().unwrap();
        remaining - (100_000 - sent)
    };
    for _ in 0..20 {
        lacks(first);
    }
    until(&fleet, "the counts do not arrive, or count twice", || lacks(last) == 0);
    until(&fleet, "the usage does not arrive", || {
        let report = last.read("/usage/report");
        report["data"].as_array().unwrap().iter().map(|row| row["requests"].as_i64().unwrap()).sum::<i64>() == sent
    });

    let killed = Instant::now();
    fleet.nodes[LAST].kill();
    fleet.until("the death is not known", |fleet| (FIRST..LAST).all(|node| fleet.member_state(node, LAST) == "dead"));
    println!("a death at one end of a chain was known everywhere after {:?}", killed.elapsed());
    assert_eq!(fleet.member_state(FIRST, LAST - 1), "alive");
}

#[test]
fn the_status_in_a_chain_names_all_broken_links_and_removes_no_running_node() {
    let fleet = start_chain(&[]);
    let unlinked = |node: usize| (FIRST..=LAST).filter(move |other| other.abs_diff(node) > 1).map(node_name);
    let lists_all = |node: usize| {
        let members = fleet.cluster_view(node)["nodes"].take();
        (FIRST..=LAST).all(|other| {
            let member = members.as_array().unwrap().iter().find(|it| it["node_id"] == node_name(other));
            member.is_some_and(|it| it["broken_links"] == json!(Vec::from_iter(unlinked(other))))
        })
    };
    until(&fleet, "a broken link is not listed", || (FIRST..=LAST).all(lists_all));

    let problems = || fleet.cluster_view(FIRST)["problems"].to_string();
    fleet.relay.heal();
    fleet.until("a repaired link is listed", |_| !problems().contains("link_broken"));

    let limit = json!({"year": 100, "policy": "cluster", "guarantee": "strict"});
    add_route(&fleet.nodes[FIRST], "strict", "http://app.test", &[("rate-limiting", limit)]);
    fleet.nodes[FIRST].admin_ok("POST", "/cluster/strict", &Value::Null);
    until_settled(&fleet, &Vec::from_iter(FIRST..=LAST));
    for near in FIRST..LAST {
        (near + 2..=LAST).for_each(|far| fleet.relay.cut(near, far));
    }
    let link = "let UDP pass on the links between node-0 and each of node-3, node-4";
    fleet.until("the links of strict limits are not named", |_| problems().contains(link));
    assert!(!problems().contains("cluster remove"), "{}", problems());
}

#[test]
fn a_credit_without_a_store_passes_along_a_chain() {
    let backend = Backend::responding_ok();
    let fleet = start_chain(&without_store(&two_limits(&backend)));
    let (first, last) = (&fleet.nodes[FIRST], &fleet.nodes[LAST]);
    assert_eq!(admitted(first, "/a", "ann", 1), 1);
    first.admin_ok("POST", "/consumers/ann/usage/credit", &json!({"service": "a", "amount": 3}));
    until(&fleet, "the credit does not arrive", || usage(last, "consumer=ann&service=a", &["credit"]) == ["3"]);
}

#[test]
fn calls_pass_a_link_that_is_cut_in_one_direction() {
    let (backend, database) = (service(), Server::shared().create_database());
    let forwarder = TcpRelay::to(database.port);
    let port = |node| ("pg_port".to_owned(), if node == 1 { database.port } else { forwarder.port }.to_string());
    let fleet = Fleet::start(3, |node| [settings_of(&database), vec![port(node)]].concat());
    let [_, near, far] = &fleet.nodes[..] else { unreachable!() };
    let limit = json!({"limit": 3, "limit_by": "service", "policy": "cluster"});
    add_route(near, "slow", &backend.url(), &[("concurrency-limiting", limit), ("metering", json!({}))]);
    wait_for_all(near);

    fleet.relay.cut_one_way(1, 2);
    let are_indirect = |fleet: &Fleet| is_reached_indirectly(fleet, 1, 2) && is_reached_indirectly(fleet, 2, 1);
    fleet.until("the cut is not detected", are_indirect);

    let hold = |_| requests::begin(near.proxy, b"GET /slow/hold HTTP/1.1\r\nHost: a\r\n\r\n");
    let held = [(); 3].map(hold);
    fleet.until("the requests are not held", |fleet| fleet.metric(1, "tidegate_limits_in_progress") == 3.0);
    fleet.until("the concurrency limit is exceeded", |_| far.status_of("/slow") == 429);
    drop(held);
    fleet.until("the slots do not return", |_| far.status_of("/slow") == 200);

    let today_s = fleet.clock.now().as_secs() / 86_400 * 86_400;
    let past = format!("/usage/report?from={}&to={}", today_s - 3 * 86_400, today_s - 2 * 86_400);
    fleet.until("a past day is not final", |_| far.read(&past)["final"] == true);

    fill(far, "next", &[("POST /services", json!({"host": "next.test"}))]);
    start(far, "next", json!([{"seconds": 600}]));

    // Now only the node behind the broken link reaches the database.
    forwarder.close();
    let write = |fleet: &Fleet| fleet.admin(2, "POST", "/consumers", json!({"custom_id": uuid::Uuid::new_v4()}));
    fleet.until("no write is forwarded", |fleet| write(fleet).status == 201);
}
