//! What a node reports about its cluster, and the commands that repair it.

use std::net::{SocketAddr, UdpSocket};

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::fleet::SECRET;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;

const OTHER_SECRET: (&str, &str) =
    ("cluster_secret", "b7a1c04e95d3f2684c1e7a90d5b3f8e2260c9d47a1e5b8f3097c2d6e4a8b1f53");
const SECRET_DIFFERS: &str = "their cluster_secret or cluster_ca_cert differs";

/// Starts a node. `changes` replace its settings.
fn start(node_id: &str, listen: SocketAddr, seeds: &[SocketAddr], changes: &[(&str, &str)]) -> Node {
    let (listen, seeds) = (listen.to_string(), seeds.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
    let settings = [
        ("node_id", node_id),
        ("nginx_worker_processes", "1"),
        ("cluster_listen", listen.as_str()),
        ("cluster_seeds", seeds.as_str()),
        ("cluster_secret", SECRET),
    ];
    let mut node = Node::new(settings.iter().chain(changes).copied());
    node.start();
    node
}

fn start_ready(node_id: &str, listen: SocketAddr, seeds: &[SocketAddr], changes: &[(&str, &str)]) -> Node {
    let mut node = start(node_id, listen, seeds, changes);
    node.wait_ready(WAIT_MAX);
    node
}

/// Returns one member of each element of a list in `GET /cluster`, separated by spaces.
fn listed(node: &Node, list: &str, member: &str) -> Option<String> {
    let view = node.get(node.status, "/cluster").ok()?.json()?;
    let values = view[list].as_array()?.iter().map(|element| element[member].to_string().replace('"', ""));
    Some(values.collect::<Vec<_>>().join(" "))
}

fn wait_for_list(node: &mut Node, list: &str, member: &str, expected: &str) {
    let complaint = format!("{list} are not {expected:?}");
    node.wait_for(&complaint, WAIT_MAX, |node| listed(node, list, member).as_deref() == Some(expected));
}

fn readiness(node: &Node) -> (u16, String) {
    let response = node.get(node.status, "/status/ready").unwrap();
    (response.status, response.text())
}

/// Waits until `count` handshakes of a node have failed, at two per second.
fn wait_for_refusals(node: &mut Node, count: u64) {
    node.wait_for("the handshakes are not repeated", WAIT_MAX, |node| {
        let page = node.metrics();
        let lines = page.lines().filter(|line| line.starts_with("tidegate_cluster_refused_handshakes_total{"));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum::<u64>() >= count
    });
}

#[test]
fn a_node_with_a_wrong_secret_is_not_ready_and_both_nodes_log_the_cause_once() {
    let (seed_address, address) = (free_address(), free_address());
    let seed = start_ready("a", seed_address, &[seed_address], &[]);
    let mut node = start("b", address, &[seed_address], &[OTHER_SECRET, ("cluster_join_timeout", "5")]);
    wait_for_list(&mut node, "problems", "code", "refused");
    // By then the join timeout has passed.
    wait_for_refusals(&mut node, 14);
    let (status, reason) = readiness(&node);
    assert!(status == 503 && reason.contains(SECRET_DIFFERS), "{status} {reason}");
    assert!(std::net::TcpStream::connect(node.proxy).is_err());
    let sentence = format!("problem: the node at {seed_address} and this node refuse each other: {SECRET_DIFFERS}");
    check(&node, "cluster status --check", 2, &sentence, "");
    check(&node, "health", 1, "", SECRET_DIFFERS);
    assert!(node.metrics().contains("tidegate_cluster_problem{code=\"refused\"} 1"));
    for logging in [&node, &seed] {
        assert_eq!(logging.wait_for_log(SECRET_DIFFERS).matches(SECRET_DIFFERS).count(), 1, "{}", logging.log());
    }
    assert!(seed.log().contains(&address.to_string()));
    check(&seed, "cluster status --check", 0, "1 node, converged", "");
    assert_eq!(readiness(&seed).0, 200);

    node.restart_with("cluster_secret", SECRET);
    wait_for_list(&mut node, "nodes", "state", "alive alive");
    wait_for_list(&mut node, "problems", "code", "");
}

#[test]
fn a_wrong_node_keeps_neither_the_first_seed_nor_a_member_from_starting() {
    let [first_address, wrong_address, member_address] = [(); 3].map(|()| free_address());
    let short_timeout = [("cluster_join_timeout", "1")];
    let mut wrong = start_ready("wrong", wrong_address, &[], &[OTHER_SECRET]);
    let mut first = start_ready("first", first_address, &[first_address, wrong_address], &short_timeout);
    wait_for_list(&mut first, "problems", "code", "refused");
    let mut member = start_ready("member", member_address, &[wrong_address, first_address], &short_timeout);
    wait_for_list(&mut member, "nodes", "state", "alive alive");
    first.kill();
    member.restart_with("cluster_seeds", &wrong_address.to_string());
    wait_for_list(&mut member, "problems", "code", "refused");
    assert_eq!((readiness(&member).0, readiness(&wrong).0), (200, 200));

    wrong.restart_with("cluster_secret", SECRET);
    wait_for_list(&mut member, "nodes", "node_id", "member wrong");
    wait_for_list(&mut member, "problems", "code", "");
}

#[test]
fn another_store_and_a_repeated_id_are_named() {
    let seed_address = free_address();
    let seed = start_ready("a", seed_address, &[], &[]);
    let other_store = start("b", free_address(), &[seed_address], &[("database", "off")]);
    let twin = start("a", free_address(), &[seed_address], &[]);
    for (mut node, cause) in [(other_store, "their setting database differs"), (twin, "have the same id")] {
        wait_for_list(&mut node, "problems", "code", "refused");
        check(&node, "cluster status", 0, cause, "");
    }
    seed.wait_for_log("their setting database differs");
}

#[test]
fn silent_seeds_and_seeds_without_a_secret_are_problems_of_a_ready_node() {
    let seed_address = free_address();
    let silent = UdpSocket::bind(seed_address).unwrap();
    let mut alone = start("a", free_address(), &[seed_address], &[]);
    let mut without_seeds = start("c", free_address(), &[], &[]);
    let without_secret = Node::started([("cluster_seeds", seed_address.to_string())]);
    let sentence = "cluster_seeds is set but cluster_secret is not";
    check(&without_secret, "cluster status --check", 2, sentence, "");
    check(&without_secret, "check", 0, "is valid", sentence);
    without_secret.wait_for_log(sentence);
    check(&without_seeds, "check", 0, "is valid", "cluster_seeds is not set");
    wait_for_list(&mut without_seeds, "problems", "code", "no_seeds");

    wait_for_list(&mut alone, "problems", "code", "seeds_unreachable");
    let sentence = format!("no seed responded in 10 s, so this node runs alone: no answer from {seed_address}");
    check(&alone, "cluster status --check", 2, &sentence, "");
    alone.wait_for_log(&sentence);
    alone.wait_ready(WAIT_MAX);
    drop(silent);
    let _seed = start("b", seed_address, &[], &[]);
    wait_for_list(&mut alone, "problems", "code", "");
}

#[test]
fn a_secret_beside_cluster_listen_off_is_a_problem() {
    let mut node = start_ready("a", free_address(), &[free_address()], &[("cluster_listen", "off")]);
    let sentence = "cluster_listen is off, so this node runs and counts alone";
    wait_for_list(&mut node, "problems", "code", "cluster_listen_off");
    check(&node, "check", 0, "is valid", sentence);
    node.wait_for_log(sentence);
}

#[test]
fn shared_limits_are_a_problem_while_a_node_has_no_cluster() {
    let sentence = "rate-limiting has the policy redis, but this node counts alone";
    let plugin =
        json!({"name": "rate-limiting", "config": {"hour": 10, "policy": "redis", "redis": {"host": "a.test"}}});
    let file = json!({"_format_version": "3.0", "plugins": [plugin]}).to_string();
    let declarative = [("database", "off"), ("declarative_config_string", file.as_str())];
    check(&Node::new(declarative), "check", 0, "is valid", sentence);
    let own = free_address();
    let member = start_ready("a", own, &[own], &declarative);

    let mut node = Node::started([("database", "embedded")]);
    let id = node.admin_ok("POST", "/plugins", &plugin)["id"].clone();
    wait_for_list(&mut node, "problems", "code", "counts_alone");
    node.wait_for_log(sentence);
    node.admin_ok("PATCH", &format!("/plugins/{}", id.as_str().unwrap()), &json!({"config": {"policy": "cluster"}}));
    wait_for_list(&mut node, "problems", "code", "");
    assert_eq!(listed(&member, "problems", "code").as_deref(), Some(""));
}

#[test]
fn a_dead_node_is_removed_everywhere_and_may_return() {
    let seeds = [free_address()];
    let mut a = start_ready("a", seeds[0], &seeds, &[]);
    let [mut b, mut c] = ["b", "c"].map(|node_id| start(node_id, free_address(), &seeds, &[]));
    for node in [&mut a, &mut b] {
        wait_for_list(node, "nodes", "state", "alive alive alive");
    }
    check(&a, "cluster remove c", 1, "", "cannot remove the node 'c': it is alive");
    check(&a, "cluster remove a", 1, "", "run 'tidegate cluster leave'");
    check(&a, "cluster remove x/y", 1, "", "cannot remove the node 'x/y': it is not a member");
    c.kill();
    for node in [&mut a, &mut b] {
        wait_for_list(node, "nodes", "state", "alive alive dead");
    }
    check(&a, "cluster status --check", 2, "run 'tidegate cluster remove c'", "");
    check(&a, "cluster remove c", 0, "The node c was removed", "");
    check(&a, "cluster status --check", 0, "2 nodes, converged", "");
    wait_for_list(&mut b, "nodes", "node_id", "b a");
    check(&b, "cluster remove c", 0, "The node c was removed", "");
    c.start();
    for node in [&mut a, &mut b] {
        wait_for_list(node, "nodes", "state", "alive alive alive");
    }
}

#[test]
fn peers_see_a_drain_begin_and_end() {
    let seeds = [free_address()];
    let mut a = start_ready("a", seeds[0], &seeds, &[]);
    let b = start_ready("b", free_address(), &seeds, &[]);
    for (status, ready, draining) in [("draining", 503, "false true"), ("ready", 200, "false false")] {
        let body = format!("status={status}");
        let response = requests::send(
            b.status,
            "POST",
            "/status/ready",
            &[("Content-Type", "application/x-www-form-urlencoded")],
            body,
        );
        assert_eq!((response.status, readiness(&b).0), (204, ready));
        wait_for_list(&mut a, "nodes", "draining", draining);
    }
}

#[test]
fn the_write_of_a_plugin_names_the_nodes_that_lack_it() {
    let seeds = [free_address()];
    let mut a = start_ready("a", seeds[0], &seeds, &[]);
    let _b = start_ready("b", free_address(), &seeds, &[("plugins", "key-auth")]);
    let warning = |node: &Node, plugin: Value| {
        let response = node.admin("POST", "/plugins?dry_run=1", &plugin).unwrap();
        assert_eq!(response.status, 201, "{}", response.text());
        response.header("warning").unwrap_or_default().to_owned()
    };
    a.wait_for("the write has no warning", WAIT_MAX, |node| {
        warning(node, json!({ "name": "cors" })).contains("the plugin 'cors' cannot run on b,")
    });
    assert_eq!(warning(&a, json!({ "name": "key-auth" })), "");
    assert_eq!(warning(&a, json!({ "name": "cors", "enabled": false })), "");
}
