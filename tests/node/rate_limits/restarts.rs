//! A quota counts exactly what the service received, however nodes restart in a cut, wake in turns, or change releases.

use serde_json::{Value, json};

use crate::commands::hand_over::shop::restart;
use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::load::Load;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, Running, START_LIMIT, released_program, settings_of, start_all};
use crate::rate_limits::lasting::{fleet, stop_all};
use crate::rate_limits::strict_automatic::{add_limit, admitted, problem, until_settled};
use crate::scenario::client::Client;

const QUOTA: u64 = 100;
const CALL: &str = "/?apikey=ann";

/// Three nodes with one customer, who has a hard monthly quota.
struct Shop {
    /// The processes that have taken a node over. First, so that they end before the files of their nodes are removed.
    successors: Vec<Running>,
    fleet: Fleet,
    backend: Backend,
    quota: u64,
}

impl Shop {
    fn open(mut fleet: Fleet, quota: u64) -> Self {
        fleet.clock.reserve(HOUR / 4, 24 * HOUR);
        start_all(&mut fleet.nodes);
        fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(fleet.nodes.len()));

        let backend = Backend::responding_ok();
        fleet.create("/services", json!({"name": "api", "url": backend.url()}));
        fleet.create("/services/api/routes", json!({"paths": ["/"]}));
        fleet.create("/consumers", json!({"username": "ann"}));
        fleet.create("/consumers/ann/key-auth", json!({"key": "ann"}));
        let limits = json!({"limits": [{"limit": quota, "period": "month"}]});
        for plugin in
            [json!({"name": "key-auth"}), json!({"name": "metering"}), json!({"name": "quota", "config": limits})]
        {
            fleet.create("/plugins", plugin);
        }
        Self { successors: Vec::new(), fleet, backend, quota }
    }

    fn call(&self, node: usize, count: u64) {
        for _ in 0..count {
            assert_eq!(self.fleet.nodes[node].status_of(CALL), 200);
        }
    }

    fn reload(&mut self, node: usize) {
        self.successors.push(restart(&mut self.fleet.nodes[node]));
    }

    fn stop_and_start(&mut self, node: usize) {
        self.fleet.nodes[node].restart_with("cluster_join_timeout", "1");
    }

    /// Cuts the last node off, and restarts it and the first node four times, with requests in between.
    fn restart_in_a_cut(&mut self, restart: fn(&mut Self, usize)) {
        (0..3).for_each(|node| self.call(node, 1));
        self.fleet.relay.partition(&[&[0, 1], &[2]]);
        for _ in 0..4 {
            for node in [0, 2] {
                self.call(node, 10);
                restart(self, node);
            }
        }
        self.fleet.relay.heal();
    }

    /// Waits until the counter and the statement of each node have what the service received.
    fn assert_exact(&self) {
        let received = json!(self.backend.request_count());
        self.fleet.until("the nodes do not form one cluster again", |fleet| fleet.is_converged(fleet.nodes.len()));
        for node in &self.fleet.nodes {
            let mut shown = Value::Null;
            self.fleet.until(&format!("the counts are not {received}"), |_| {
                let used =
                    ["/usage?consumer=ann", "/usage/statements"].map(|it| node.read(it)["data"][0]["used"].clone());
                if std::mem::replace(&mut shown, json!(used)) != shown {
                    println!("{shown}");
                }
                used.iter().all(|used| *used == received)
            });
        }
    }

    /// Checks that a node which has not restarted admits exactly the rest of the quota.
    fn assert_rest_is_served(&self) {
        self.call(1, self.quota - self.backend.request_count() as u64);
        assert_eq!(self.fleet.nodes[1].status_of(CALL), 429);
        self.assert_exact();
    }
}

#[test]
fn restarts_and_reloads_on_both_sides_of_a_cut_lose_no_count() {
    for restart in [Shop::reload, Shop::stop_and_start] {
        let mut shop = Shop::open(fleet(3, &[]), QUOTA);
        shop.restart_in_a_cut(restart);
        shop.assert_exact();
        shop.assert_rest_is_served();
    }
}

#[test]
fn reloads_in_a_cut_count_once_with_a_database_that_all_nodes_reach() {
    let database = Server::shared().create_database();
    let mut shop = Shop::open(fleet(3, &settings_of(&database)), QUOTA);
    shop.restart_in_a_cut(Shop::reload);
    shop.assert_exact();
    shop.assert_rest_is_served();
}

#[test]
fn reloads_in_a_cut_lose_no_count_while_the_database_is_down() {
    let server = Server::start();
    let database = server.create_database();
    let mut shop = Shop::open(fleet(3, &settings_of(&database)), QUOTA);
    server.stop();
    shop.restart_in_a_cut(Shop::reload);
    server.start_again();
    shop.assert_exact();
    shop.assert_rest_is_served();
}

#[test]
fn nodes_that_wake_in_turns_lose_no_count_when_they_meet() {
    let mut shop = Shop::open(fleet(2, &[]), QUOTA);
    stop_all(&mut shop.fleet.nodes);
    for node in [0, 1].repeat(4) {
        shop.fleet.nodes[node].change_setting("cluster_join_timeout", "1");
        shop.fleet.nodes[node].start_ready();
        shop.call(node, 10);
        stop_all(&mut shop.fleet.nodes[node..=node]);
    }
    start_all(&mut shop.fleet.nodes);
    shop.assert_exact();
}

#[test]
fn a_node_that_wakes_alone_waits_for_no_peer_that_has_left_or_was_removed() {
    let database = Server::shared().create_database();
    // The only seed is the first node, as with a name that lists the running nodes.
    let mut shop = Shop::open(Fleet::new(3, |_| settings_of(&database)), QUOTA);
    (0..3).for_each(|node| shop.call(node, 10));
    // A crash loses the counts that no peer has received yet.
    shop.fleet.until("the second node lacks counts", |fleet| {
        let counters = fleet.nodes[1].read("/cluster/limits");
        counters["data"].as_array().unwrap().iter().any(|counter| counter["own"] == 10 && counter["remote"] == 20)
    });
    assert_eq!(shop.fleet.nodes[0].stop(START_LIMIT), Some(0));
    shop.fleet.nodes[2].kill();
    shop.fleet.until("the killed node is not dead", |fleet| fleet.member_state(1, 2) == "dead");
    shop.fleet.nodes[1].run("cluster remove node-2");
    assert_eq!(shop.fleet.nodes[1].stop(START_LIMIT), Some(0));

    // A node that waits for a peer now does not start within the time limit.
    let first = &mut shop.fleet.nodes[0];
    first.change_setting("cluster_join_timeout", "600");
    first.start_ready();
    assert_eq!(first.read("/usage?consumer=ann")["data"][0]["used"], 30);
    assert!(!first.log().contains("without the counts"), "{}", first.log());
    first.run("cluster status --check");
}

#[test]
fn permits_in_the_database_are_not_missing_while_a_node_waits_for_its_seeds() {
    let database = Server::shared().create_database();
    let backend = Backend::responding_ok();
    let mut fleet = fleet(2, &settings_of(&database)).started();
    add_limit(&fleet.nodes[0], &backend, "year", 10);
    until_settled(&fleet, &[0, 1]);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 4), 4);
    for node in &mut fleet.nodes {
        assert_eq!(node.stop(START_LIMIT), Some(0));
    }

    // Longer than a shortage has to last to be a problem.
    let first = &mut fleet.nodes[0];
    first.change_setting("cluster_join_timeout", "5");
    first.start();
    let is_ready = |node: &Node| node.get(node.status, "/status/ready").is_ok_and(|response| response.status == 200);
    first.wait_for("the node does not start", START_LIMIT, |node| {
        if node.get(node.admin, "/cluster").is_ok_and(|response| response.status == 200) {
            assert_eq!(problem(node, "strict_rights_missing"), None);
        }
        is_ready(node)
    });
    first.wait_ready(START_LIMIT);
    assert_eq!(admitted(first, "ann", 10), 6);
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn counts_stay_exact_through_an_upgrade_and_a_rollback_under_load() {
        let database = Server::shared().create_database();
        for settings in [Vec::new(), settings_of(&database)] {
            let mut fleet = fleet(3, &settings);
            fleet.nodes.iter_mut().for_each(|node| node.program = Some(released_program()));
            let mut shop = Shop::open(fleet, 1_000_000);
            let load = Load::new(shop.fleet.nodes.iter().map(|node| node.proxy), 60);

            for program in [None, Some(released_program()), None] {
                let request = |client: &mut Client, _| client.request("GET", CALL, &[], b"", START_LIMIT).is_ok();
                // Each node restarts often enough to fold, also while its peers run the other release.
                load.during(request, || {
                    for node in 0..3 {
                        shop.fleet.nodes[node].program.clone_from(&program);
                        for _ in 0..5 {
                            shop.reload(node);
                            shop.call(node, 1);
                            shop.fleet.until("a successor does not join", |fleet| fleet.is_converged(3));
                        }
                    }
                });
                shop.assert_exact();
            }
        }
    }
}
