//! The permits of strict limits belong to the cluster: no stop, deployment or scaling locks a customer out.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::{Clock, HOUR};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, settings_of};
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::signal::Signal;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::strict_automatic::{add_limit, admitted, problem, until_settled};
use crate::rate_limits::strict_first_weights::spread;
use crate::rate_limits::strict_survival::start;

const MINUTE: Duration = Duration::from_secs(60);

/// Starts the first three of `count` nodes with a strict limit.
fn three_nodes(count: usize, database: &Database, backend: &Backend, period: &str, limit: u64) -> Fleet {
    let settings = |_| [settings_of(database), vec![("cluster_join_timeout".to_owned(), "3".to_owned())]].concat();
    let mut fleet = Fleet::new(count, settings);
    // All requests have to be in one month.
    fleet.clock.reserve(15 * MINUTE, 24 * HOUR);
    start(&mut fleet, 0..3);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
    add_limit(&fleet.nodes[0], backend, period, limit);
    until_listed(&fleet, database, &[0, 1, 2]);
    until_settled(&fleet, &[0, 1, 2]);
    fleet
}

fn until_listed(fleet: &Fleet, database: &Database, nodes: &[usize]) {
    let listed = "select jsonb_object_keys(doc->'nodes') from entities where kind = 'automatic_weights' order by 1";
    let names = Vec::from_iter(nodes.iter().copied().map(node_name));
    fleet.until(&format!("the weights do not list {names:?}"), |_| database.sql(listed).lines().eq(&names));
}

fn stop(fleet: &mut Fleet, nodes: &[usize]) {
    nodes.iter().for_each(|node| assert_eq!(fleet.nodes[*node].stop(WAIT_MAX), Some(0)));
}

fn remove(fleet: &Fleet, node: usize, at: usize) {
    fleet.until("the node is not dead", |fleet| fleet.member_state(at, node) == "dead");
    fleet.nodes[at].admin_ok("DELETE", &format!("/cluster/nodes/{}", node_name(node)), &Value::Null);
}

/// Returns whether `tidegate limits reclaim` succeeds, and its output.
fn reclaim(node: &Node) -> (bool, String) {
    let output = node.command("limits reclaim").output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Advances to a minute in which these nodes have this part of every limit. Returns what a new client gets in it.
fn next_minute(fleet: &Fleet, nodes: &[usize], part: f64) -> u64 {
    until_settled(fleet, nodes);
    fleet.clock.next_window(2 * MINUTE);
    fleet.clock.next_window(2 * MINUTE);
    fleet.until("the nodes lack shares", |fleet| {
        nodes.iter().map(|node| fleet.metric(*node, "tidegate_limits_strict_share")).sum::<f64>() > part - 0.01
    });
    until_settled(fleet, nodes);
    admitted(&fleet.nodes[nodes[0]], "new", 70)
}

/// Waits until the node `to` has received the counts of `from`. `/cluster/limits` may not show those of a strict limit,
/// so this sends one more request under an ordinary limit, and waits for its count.
fn until_reported(fleet: &Fleet, from: usize, to: usize) {
    let sender = &fleet.nodes[from];
    let plugin = json!({ "name": "rate-limiting", "config": { "month": 7, "policy": "cluster" } });
    sender.admin_ok("POST", "/services/s/routes", &json!({ "name": "marker", "paths": ["/marker"] }));
    sender.admin_ok("POST", "/routes/marker/plugins?wait=all&timeout_ms=20000", &plugin);
    assert_eq!(sender.status_of("/marker"), 200);
    fleet.until("the counts do not arrive", |fleet| {
        let counters = fleet.nodes[to].read("/cluster/limits");
        counters["data"].as_array().unwrap().iter().any(|row| row["limit"] == 7 && row["remote"] == 1)
    });
}

/// Kills two of three nodes, one of which has served 100 requests of a limit of 1,000.
fn scaled_down_by_force(database: &Database, backend: &Backend) -> Fleet {
    let mut fleet = three_nodes(3, database, backend, "month", 1_000);
    assert_eq!(admitted(&fleet.nodes[2], "ann", 100), 100);
    until_reported(&fleet, 2, 0);
    fleet.nodes[1..].iter_mut().for_each(Node::kill);
    fleet
}

#[test]
fn the_last_node_leaves_the_month_in_the_database() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = three_nodes(4, &database, &backend, "month", 1_000);
    assert_eq!(admitted(&fleet.nodes[1], "ann", 100), 100);

    stop(&mut fleet, &[0, 1, 2]);
    start(&mut fleet, 0..1);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 400), 400, "on the disk of the node that stopped first");

    stop(&mut fleet, &[0]);
    start(&mut fleet, 3..4);
    assert_eq!((admitted(&fleet.nodes[3], "ann", 510), admitted(&fleet.nodes[3], "bob", 1_010)), (500, 1_000));
}

#[test]
fn shares_follow_the_members_after_a_restore_to_before_a_departure() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = three_nodes(4, &database, &backend, "minute", 60);
    spread(&fleet);
    let dump = database.dump(&["--clean", "--if-exists"]);
    stop(&mut fleet, &[1]);
    start(&mut fleet, 3..4);
    let members = [0, 2, 3];
    until_listed(&fleet, &database, &members);
    until_settled(&fleet, &members);

    database.sql(&format!("BEGIN;\n{dump}\nCOMMIT;"));
    until_listed(&fleet, &database, &members);
    for node in members {
        stop(&mut fleet, &[node]);
        start(&mut fleet, node..node + 1);
    }
    until_listed(&fleet, &database, &members);
    assert_eq!(next_minute(&fleet, &members, 1.0), 60);
}

#[test]
fn a_restarted_node_spends_nothing_until_it_reaches_the_database_or_a_peer() {
    let (backend, server) = (Backend::responding_ok(), Server::start());
    let database = server.create_database();
    let mut fleet = three_nodes(3, &database, &backend, "month", 30);
    server.stop();
    fleet.nodes[2].kill();
    fleet.relay.partition(&[&[0, 1], &[2]]);
    start(&mut fleet, 2..3);
    assert_eq!(admitted(&fleet.nodes[2], "ann", 3), 0, "its permits may have been reclaimed");
    fleet.nodes[2].wait_for_log("until it reaches the database or a peer");

    fleet.relay.heal();
    until_settled(&fleet, &[0, 1, 2]);
    assert_eq!(admitted(&fleet.nodes[2], "ann", 3), 3);

    fleet.nodes[2].kill();
    start(&mut fleet, 2..3);
    assert_eq!(admitted(&fleet.nodes[2], "bob", 3), 3, "its peers have answered before the proxy opens");
}

#[test]
fn peers_retire_a_node_that_has_left_while_the_database_was_away() {
    let (backend, server) = (Backend::responding_ok(), Server::start());
    let database = server.create_database();
    let mut fleet = three_nodes(3, &database, &backend, "minute", 60);
    server.stop();
    stop(&mut fleet, &[2]);
    server.start_again();
    until_listed(&fleet, &database, &[0, 1]);
    assert_eq!(next_minute(&fleet, &[0, 1], 1.0), 60);
}

#[test]
fn a_node_that_stops_without_its_database_waits_for_slow_peers() {
    let (backend, server) = (Backend::responding_ok(), Server::start());
    let database = server.create_database();
    let mut fleet = three_nodes(3, &database, &backend, "month", 90);
    assert_eq!(admitted(&fleet.nodes[2], "ann", 10), 10);
    server.stop();

    (0..2).for_each(|peer| fleet.relay.set(2, peer, Link::delayed(2_500)));
    fleet.nodes[2].signal(Signal::TERM);
    fleet.nodes[2].wait_for_log("offering them again");
    fleet.relay.set_all(Link::delayed(0));
    assert_eq!(fleet.nodes[2].wait_for_exit(WAIT_MAX), Some(0));
    assert_eq!(admitted(&fleet.nodes[0], "ann", 90), 80, "{}", fleet.nodes[2].log());
}

#[test]
fn a_dead_node_freezes_only_its_own_share_while_the_others_are_replaced() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = three_nodes(5, &database, &backend, "minute", 60);
    fleet.nodes[1].kill();
    start(&mut fleet, 3..5);
    until_listed(&fleet, &database, &[0, 1, 2, 3, 4]);
    stop(&mut fleet, &[0, 2]);
    until_listed(&fleet, &database, &[1, 3, 4]);
    assert_eq!(next_minute(&fleet, &[3, 4], 2.0 / 3.0), 40);

    fleet.nodes[3].wait_for_log(&format!("run 'tidegate cluster remove {}'", node_name(1)));
    remove(&fleet, 1, 3);
    until_listed(&fleet, &database, &[3, 4]);
    assert_eq!(next_minute(&fleet, &[3, 4], 1.0), 60);
}

#[test]
fn each_node_has_its_share_of_the_month_after_a_deployment_and_rights_pass_a_broken_link() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = three_nodes(3, &database, &backend, "month", 60);
    for node in 0..3 {
        stop(&mut fleet, &[node]);
        start(&mut fleet, node..node + 1);
        fleet.nodes[node].wait_for_log("received a share of strict limits");
    }

    fleet.relay.cut_one_way(0, 2);
    let is_indirect = |fleet: &Fleet, node: usize| {
        fleet.cluster_view(node)["nodes"].as_array().unwrap().iter().any(|peer| peer["reachable"] == "indirect")
    };
    fleet.until("the link is not found broken", |fleet| is_indirect(fleet, 0) && is_indirect(fleet, 2));
    [0, 2].into_iter().for_each(|node| _ = fleet.nodes[node].wait_for_log("pass through a third node"));
    assert_eq!(admitted(&fleet.nodes[0], "ann", 70), 60);

    fleet.relay.partition(&[&[0], &[1], &[2]]);
    assert_eq!([0, 1, 2].map(|node| admitted(&fleet.nodes[node], "bob", 19)), [19; 3]);
}

#[test]
fn new_nodes_continue_the_rights_on_the_disks_of_removed_ones() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = scaled_down_by_force(&database, &backend);
    let (is_done, text) = reclaim(&fleet.nodes[0]);
    assert!(!is_done && text.contains("does not answer"), "a refused reclaim cancels nothing: {text}");

    for node in 1..3 {
        remove(&fleet, node, 0);
        fleet.nodes[node].change_setting("node_id", &node_name(node + 2));
    }
    start(&mut fleet, 1..3);
    (1..3).for_each(|node| _ = fleet.nodes[node].wait_for_log("that a removed node has left"));

    let rest = admitted(&fleet.nodes[0], "ann", 910);
    assert!((890..=900).contains(&rest), "{rest}");
    assert_eq!(admitted(&fleet.nodes[1], "bob", 1_010), 1_000);
}

#[test]
fn a_reclaim_returns_the_rights_of_removed_nodes_once() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = scaled_down_by_force(&database, &backend);
    remove(&fleet, 1, 0);
    let (is_done, text) = reclaim(&fleet.nodes[0]);
    assert!(!is_done && text.contains(&format!("tidegate cluster remove {}", node_name(2))), "{text}");

    remove(&fleet, 2, 0);
    let (is_done, text) = reclaim(&fleet.nodes[0]);
    assert!(is_done && text.contains("Reclaimed 67 % of the strict limits per month"), "{text}");
    assert!(text.contains(&format!("Requests to {} are unknown from 20", node_name(2))), "{text}");
    fleet.until("the problem stays", |fleet| problem(&fleet.nodes[0], "strict_rights_missing").is_none());

    // Neither a disk that turns up, nor another reclaim, brings the permits a second time.
    start(&mut fleet, 2..3);
    fleet.nodes[2].wait_for_log("received a share of strict limits");
    let (is_done, text) = reclaim(&fleet.nodes[2]);
    assert!(is_done && text.starts_with("No share of a strict limit was missing\n"), "{text}");
    assert!(text.contains("Clients can exceed their limits"), "{text}");
    assert_eq!(admitted(&fleet.nodes[2], "ann", 910), 900);

    fleet.nodes[2].kill();
    fleet.until("the node is not dead", |fleet| fleet.member_state(0, 2) == "dead");
    assert!(admitted(&fleet.nodes[0], "bob", 600).abs_diff(500) <= 2);
}

#[test]
fn a_reclaim_after_a_restart_still_says_whose_requests_are_unknown() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = scaled_down_by_force(&database, &backend);
    remove(&fleet, 1, 0);
    remove(&fleet, 2, 0);
    until_listed(&fleet, &database, &[0]);
    stop(&mut fleet, &[0]);
    start(&mut fleet, 0..1);
    until_settled(&fleet, &[0]);

    let (is_done, text) = reclaim(&fleet.nodes[0]);
    assert!(is_done && text.contains(&format!("Requests to {} are unknown from 20", node_name(2))), "{text}");
}

#[test]
fn the_only_node_passes_a_quota_to_an_empty_disk_and_a_refusal_for_lost_rights_has_true_headers() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let clock = Clock::default();
    clock.reserve(15 * MINUTE, 24 * HOUR);
    let on_an_empty_disk = || {
        let mut node = Node::new(settings_of(&database));
        node.clock = clock.clone();
        node.into_ready()
    };
    let mut first = on_an_empty_disk();
    let limits = json!([{ "name": "calls", "limit": 9_000, "period": "month", "mode": "strict" }]);
    let quota = json!({ "limits": limits, "usage_path": "/usage", "strict_wait_ms": 10_000 });
    for (path, body) in [
        ("/services", json!({ "name": "api", "url": backend.url() })),
        ("/services/api/routes", json!({ "paths": ["/"] })),
        ("/consumers", json!({ "username": "ann" })),
        ("/consumers/ann/key-auth", json!({ "key": "ann" })),
        ("/plugins", json!({ "name": "key-auth" })),
        ("/plugins", json!({ "name": "quota", "config": quota })),
    ] {
        first.admin_ok("POST", path, &body);
    }
    let call = |node: &Node| {
        // In the first 5 s of a node, a request without a permit waits for its share.
        let response = requests::get(node.proxy, "/?apikey=ann", &[]);
        let number = |name| response.header(name).map(|value| value.parse::<u64>().unwrap());
        let usage = node.get(node.proxy, "/usage?apikey=ann").unwrap().json().unwrap();
        assert_eq!(usage["limits"][0]["remaining"].as_u64(), number("ratelimit-remaining"));
        assert_eq!(number("retry-after"), (response.status == 429).then_some(1), "the counts have room");
        (response.status, number("ratelimit-remaining").unwrap())
    };
    assert_eq!(call(&first), (200, 8_999));
    assert_eq!(first.stop(WAIT_MAX), Some(0));

    let mut second = on_an_empty_disk();
    assert_eq!(call(&second), (200, 8_998));
    assert_eq!(second.stop(WAIT_MAX), Some(0));

    database.sql("delete from strict_deposits");
    let third = on_an_empty_disk();
    assert_eq!(call(&third), (429, 0));
    assert!(reclaim(&third).0);
    assert_eq!(call(&third), (200, 8_997));
}
