//! The last requests of a process: those that it drains across the end of a month, and those before its crash.

use std::io::BufReader;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of, start_all};
use crate::harness::requests;
use crate::harness::time_limits::{PAUSE_MAX, in_time};
use crate::rate_limits::lasting::{fleet, replace};
use crate::rate_limits::metering::approach_month_end;

/// A crash loses no request that is older.
const LOSS_MAX: Duration = Duration::from_secs(5);

/// A service whose path `/slow` costs 7, and waits while a test has locked `gate`. Other paths cost 1.
struct Shop {
    gate: Arc<RwLock<()>>,
    /// The units of the requests that have arrived.
    received: Arc<AtomicU64>,
}

impl Shop {
    /// Starts the nodes, with one customer under a hard monthly quota.
    fn behind(fleet: &mut Fleet, limit: u64) -> Self {
        let gate = Arc::<RwLock<()>>::default();
        let received = Arc::<AtomicU64>::default();
        let backend = Backend::answering({
            let gate = gate.clone();
            let received = received.clone();
            move |request| {
                let is_slow = request.target().starts_with("/slow");
                let cost = if is_slow { 7 } else { 1 };
                received.fetch_add(cost, Ordering::SeqCst);
                if is_slow {
                    drop(gate.read());
                }
                response(200, &format!("X-Cost: {cost}\r\n"), "")
            }
        });

        start_all(&mut fleet.nodes);
        fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(fleet.nodes.len()));
        let limits = json!([{"name": "calls", "limit": limit, "period": "month", "mode": "hard"}]);
        fleet.create("/services", json!({"name": "shop", "url": backend.url()}));
        fleet.create("/services/shop/routes", json!({"paths": ["/"]}));
        fleet.create("/consumers", json!({"username": "ann"}));
        fleet.create("/consumers/ann/key-auth", json!({"key": "ann"}));
        fleet.create("/plugins", json!({"name": "key-auth"}));
        fleet.create("/plugins", json!({"name": "quota", "config": {"limits": limits, "cost_header": "X-Cost"}}));
        Self { gate, received }
    }

    fn received(&self) -> u64 {
        self.received.load(Ordering::SeqCst)
    }
}

fn admitted(node: &Node, count: usize) -> usize {
    (0..count).filter(|_| node.status_of("/?apikey=ann") == 200).count()
}

fn counted(node: &Node) -> Value {
    node.read("/consumers/ann/usage")["data"][0]["used"].clone()
}

/// Returns `used`, `excess` and `final` of the statement whose period contains a Unix time.
fn statement(node: &Node, at: Duration) -> Value {
    let row = &node.read(&format!("/usage/statements?at={}", at.as_secs()))["data"][0];
    json!([row["used"], row["excess"], row["final"]])
}

fn reload_twice_after_midnight(settings: &[(String, String)]) {
    let mut fleet = fleet(2, settings);
    let (midnight, months) = approach_month_end(&fleet.clock, 800);
    let last_second = midnight - Duration::from_secs(1);
    let shop = Shop::behind(&mut fleet, 10);

    let gate = shop.gate.write().unwrap();
    let slow = requests::begin(fleet.nodes[0].proxy, "GET /slow?apikey=ann HTTP/1.1\r\nHost: shop\r\n\r\n");
    fleet.until("the request does not arrive", |_| shop.received() == 7);
    fleet.clock.next_window(HOUR);
    fleet.until("the month does not end", |fleet| statement(&fleet.nodes[0], midnight)[0] == 0);

    for header in ["X-First", "X-Second"] {
        fleet.nodes[0].change_setting("real_ip_header", header);
        assert!(fleet.nodes[0].run("reload").contains("serves now"));
        assert_eq!(statement(&fleet.nodes[0], last_second), json!([0, 0, false]));
    }
    fleet.until("the nodes do not meet again", |fleet| fleet.is_converged(2));
    assert_eq!(statement(&fleet.nodes[1], last_second), json!([0, 0, false]));

    drop(gate);
    assert!(read_head(&mut BufReader::new(slow)).unwrap().text.starts_with("HTTP/1.1 200"));
    assert_eq!(admitted(&fleet.nodes[0], 12), 10);
    assert_eq!(shop.received(), 17);

    for node in &fleet.nodes {
        fleet.until("the month is not final", |_| statement(node, last_second)[2] == true);
        assert_eq!(statement(node, last_second), json!([7, 0, true]));
        assert_eq!(statement(node, midnight), json!([10, 0, false]));
        let units = months.each_ref().map(|it| node.read(&format!("/usage/report?{it}"))["data"][0]["units"].clone());
        assert_eq!(units, [7, 10]);
        fleet.until("the counter differs", |_| counted(node) == 10);
    }
}

#[test]
fn a_request_that_runs_through_reloads_after_midnight_is_billed_to_its_month_with_the_embedded_store() {
    reload_twice_after_midnight(&[]);
}

#[test]
fn a_request_that_runs_through_reloads_after_midnight_is_billed_to_its_month_with_postgres() {
    let database = Server::shared().create_database();
    reload_twice_after_midnight(&settings_of(&database));
}

/// Lets the last node serve 21 requests, and returns `LOSS_MAX` later, or later still on a busy machine. All but one come
/// just after a save, so they wait longest for the next.
fn serve_before_crash(fleet: &mut Fleet) {
    approach_month_end(&fleet.clock, 86_400);
    let shop = Shop::behind(fleet, 1_000);
    let node = fleet.nodes.last_mut().unwrap();
    let saved = |node: &Node| std::fs::read(node.prefix().join("counts")).ok();

    let before = saved(node);
    assert_eq!(admitted(node, 1), 1);
    node.watch("the counts are not saved", START_LIMIT, |node| saved(node) != before);
    assert_eq!(admitted(node, 20), 20);
    assert_eq!(shop.received(), 21);

    let served_at = Instant::now();
    while in_time(served_at.elapsed(), LOSS_MAX) {
        sleep(PAUSE_MAX / 4);
    }
}

fn expect_all_requests(fleet: &Fleet) {
    let node = &fleet.nodes[0];
    fleet.until("counts are lost", |_| counted(node) == 21);
    fleet.until("usage is lost", |_| node.read("/usage/report")["data"][0]["units"] == 21);
}

#[test]
fn the_disk_of_a_killed_node_has_all_but_the_last_5_s() {
    let mut fleet = fleet(1, &[]);
    serve_before_crash(&mut fleet);
    fleet.nodes[0].kill();
    fleet.nodes[0].start_ready();
    expect_all_requests(&fleet);
}

#[test]
fn the_peer_of_a_killed_node_has_all_but_the_last_5_s() {
    let mut fleet = fleet(2, &[]);
    serve_before_crash(&mut fleet);
    fleet.nodes[1].kill();
    expect_all_requests(&fleet);
}

/// The last of four nodes keeps no connection to the database.
#[test]
fn the_database_of_killed_nodes_has_all_but_the_last_5_s() {
    let database = Server::shared().create_database();
    let mut fleet = fleet(4, &settings_of(&database));
    serve_before_crash(&mut fleet);
    fleet.nodes.iter_mut().for_each(Node::kill);

    replace(&mut fleet.nodes[0]);
    fleet.nodes[0].change_setting("cluster_seeds", &fleet.relay.address(0).to_string());
    fleet.nodes[0].change_setting("cluster_join_timeout", "1");
    fleet.nodes[0].start_ready();
    expect_all_requests(&fleet);
}
