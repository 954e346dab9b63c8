//! Any node answers for the cluster: it shows the problems of its peers, and whether their configurations differ.

use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::clock::MINUTE;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};

const LOOK_PAUSE: Duration = Duration::from_millis(100);
const WITH_SECRET: &str = "export SESSION_SECRET=kept-out-of-the-status";

/// Returns the problems with this code that a node shows.
fn problems(fleet: &Fleet, node: usize, code: &str) -> Vec<Value> {
    let all = fleet.cluster_view(node)["problems"].as_array().cloned().unwrap_or_default();
    all.into_iter().filter(|problem| problem["code"] == code).collect()
}

fn until_all(fleet: &Fleet, complaint: &str, condition: impl Fn(usize) -> bool) {
    fleet.until(complaint, |fleet| {
        sleep(LOOK_PAUSE);
        (0..fleet.nodes.len()).all(&condition)
    });
}

/// Waits until the check fails on every node, with one problem that names only the `faulty` node. Only that node has
/// the problem in its metrics.
pub(crate) fn expect_everywhere(fleet: &Fleet, faulty: usize, code: &str) {
    let name = node_name(faulty);
    until_all(
        fleet,
        &format!("not all nodes show {code}"),
        |node| matches!(&problems(fleet, node, code)[..], [problem] if problem["nodes"] == json!([name])),
    );

    for (number, node) in fleet.nodes.iter().enumerate() {
        check(node, "cluster status --check", 2, &format!("problem: reported by {name}: "), "");
        let metric = fleet.metric(number, &format!("tidegate_cluster_problem{{code=\"{code}\"}}"));
        assert_eq!(metric, f64::from(number == faulty));
    }
}

/// Waits until the check passes on every node.
pub(crate) fn expect_health(fleet: &Fleet) {
    until_all(fleet, "the check still fails", |node| {
        fleet.cluster_view(node)["problems"] == json!([])
            && fleet.nodes[node].command("cluster status --check").output().unwrap().status.success()
    });
}

#[test]
fn all_nodes_of_a_chain_name_the_one_that_lacks_a_secret() {
    let mut fleet = Fleet::new(3, |_| Vec::new());
    for node in &mut fleet.nodes[..2] {
        node.limits = Some(WITH_SECRET.to_owned());
    }
    let mut fleet = fleet.started();
    fleet.relay.cut(1, 2);

    let plugin = json!({"name": "session", "config": {"secret": "{vault://env/session-secret}"}});
    let id = fleet.nodes[0].admin_ok("POST", "/plugins", &plugin)["id"].as_str().unwrap().to_owned();
    expect_everywhere(&fleet, 2, "build_failed");
    let console = fleet.admin(1, "GET", "/console", Value::Null).text();
    assert!(console.contains(&format!("Reported by node-2: the node cannot build plugins/{id}")), "{console}");
    for node in &fleet.nodes {
        assert_eq!(node.get(node.status, "/status/ready").unwrap().status, 200);
    }

    fleet.relay.heal();
    fleet.nodes[2].stop(START_LIMIT);
    until_all(&fleet, "the problem outlives its node", |node| problems(&fleet, node, "build_failed").is_empty());
    fleet.nodes[2].limits = Some(WITH_SECRET.to_owned());
    fleet.nodes[2].start();
    expect_health(&fleet);
}

#[test]
fn all_nodes_name_the_one_with_a_wrong_database_user() {
    let database = Server::shared().create_database();
    let mut fleet = Fleet::start(2, |_| settings_of(&database));
    let snapshot = fleet.nodes[1].prefix().join("postgres.snapshot");
    fleet.nodes[1].admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    fleet.until("the node has no local snapshot", |_| snapshot.exists());

    fleet.nodes[1].restart_with("pg_user", "stranger");
    expect_everywhere(&fleet, 1, "database_unreachable");

    fleet.nodes[1].restart_with("pg_user", &database.options().user);
    expect_health(&fleet);
}

#[test]
fn all_nodes_name_differing_router_flavors_and_only_a_death_is_a_warning() {
    let flavors = ["traditional_compatible", "traditional", "traditional_compatible"];
    let mut fleet = Fleet::start(3, |node| vec![("router_flavor".to_owned(), flavors[node].to_owned())]);
    until_all(&fleet, "the difference is no problem", |node| !problems(&fleet, node, "settings_differ").is_empty());
    let sentence = "router_flavor is 'traditional' on node-1 and 'traditional_compatible' on node-0, node-2";
    fleet.until("the problem lacks a node", |fleet| fleet.cluster_view(0).to_string().contains(sentence));
    check(&fleet.nodes[0], "cluster status --check", 2, sentence, "");

    fleet.nodes[1].restart_with("router_flavor", flavors[0]);
    expect_health(&fleet);

    fleet.nodes[2].kill();
    fleet.nodes[0].wait_for_log("peer is dead");
    let log = fleet.nodes[0].log();
    let deaths = Vec::from_iter(log.lines().filter(|line| line.contains("peer is dead")));
    assert!(matches!(deaths[..], [line] if line.contains("[warn]") && line.contains("node-2")), "{log}");
}

/// Returns a document for which each load generates the secret of the JWT credential.
fn document(key: &str) -> Value {
    let consumer =
        json!({"username": "ann", "keyauth_credentials": [{"key": key}], "jwt_secrets": [{"key": "issuer"}]});
    json!({"_format_version": "3.0", "consumers": [consumer], "services": [{"name": "shop", "host": "shop.test"}]})
}

/// Returns the `configuration_hash` of the Admin API and that of the status listener.
fn hashes(node: &Node) -> [Value; 2] {
    [node.admin, node.status].map(|at| node.get(at, "/status").unwrap().json().unwrap()["configuration_hash"].clone())
}

#[test]
fn nodes_without_a_database_compare_their_documents() {
    let settings = [("database", "off".to_owned()), ("declarative_config_string", document("old").to_string())];
    let mut fleet = Fleet::start(3, |_| settings.clone().map(|(name, value)| (name.to_owned(), value)).into());
    let before = hashes(&fleet.nodes[0]);

    fleet.nodes[2].admin_ok("POST", "/config", &document("new"));
    until_all(&fleet, "a node is converged", |node| fleet.cluster_view(node)["converged"] == false);
    assert!((0..3).all(|node| problems(&fleet, node, "configurations_differ").is_empty()));
    let [of_admin, of_status] = hashes(&fleet.nodes[2]);
    assert!(of_admin == of_status && !before.contains(&of_admin));
    assert_eq!(fleet.cluster_view(0)["nodes"][0]["configuration_hash"], before[0]);
    let group = format!("configuration {}: node-2", of_admin.as_str().unwrap());
    check(&fleet.nodes[0], "cluster status", 0, &group, "");

    // A node begins to count the time within a second, so the clock moves until each has the problem itself.
    let mut offset = Duration::ZERO;
    fleet.until("the difference is no problem", |fleet| {
        offset += 6 * MINUTE;
        fleet.clock.set_offset(offset);
        sleep(5 * LOOK_PAUSE);
        (0..3).all(|node| fleet.metric(node, "tidegate_cluster_problem{code=\"configurations_differ\"}") == 1.0)
    });
    for (number, node) in fleet.nodes.iter().enumerate() {
        check(node, "cluster status --check", 2, "(one on node-0, node-1; another on node-2)", "");
        assert_eq!(problems(&fleet, number, "configurations_differ").len(), 1);
    }

    // The nodes get the same document as text, from their settings, and from the disk.
    fleet.nodes[0].admin_ok("POST", "/config", &json!({"config": format!("{:#}", document("new"))}));
    fleet.nodes[1].restart_with("declarative_config_string", &document("new").to_string());
    fleet.nodes[2].restart_with("declarative_config_string", "");
    fleet.until("the nodes differ", |fleet| fleet.is_converged(3));
    until_all(&fleet, "the problem stays", |node| problems(&fleet, node, "configurations_differ").is_empty());
    assert!(fleet.nodes.iter().all(|node| hashes(node) == hashes(&fleet.nodes[0])));
}
