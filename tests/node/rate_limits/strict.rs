//! Strict rate limits in a cluster of real nodes: the limit is never exceeded, also not during a partition, a shutdown
//! or a kill, and it can be used up on any node.
//!
//! All steps of the main test run within one minute of the clock, because a limit applies to each window separately.
//! Each step has its own counter. The test prints the usage.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::MINUTE;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::signal::Signal;
use crate::rate_limits::limits_cluster::{RequestCounts, limit_by_header, send_request, start_limited_fleet, sum};
use crate::scenario::client::Client;

const NODES: usize = 3;
/// Maximum number of requests per counter and minute.
const LIMIT: u64 = 300;
/// Minimum number of admitted requests when the offered load is at least twice the limit and all nodes are connected.
const ADMITTED_MIN: u64 = LIMIT * 95 / 100;
/// Admitted requests of a node that has one third of the limit from the start of the window and cannot get more. Shares
/// are rounded to a few requests.
const THIRD: std::ops::RangeInclusive<u64> = 95..=105;

/// A load on one node: node number, counter name, and requests per second.
struct Load(usize, &'static str, f64);

/// Results of all requests since the start of the window, by counter name.
#[derive(Default)]
struct CountsByName(BTreeMap<&'static str, RequestCounts>);

impl CountsByName {
    /// Sends all loads in parallel for `length`. Panics if a counter exceeds its limit.
    fn send_load(&mut self, fleet: &Fleet, length: Duration, loads: &[Load]) {
        let until = Instant::now() + length;
        let one = |Load(node, header_value, per_s): &Load| {
            let (mut client, mut counts) = (Client::new(fleet.nodes[*node].proxy, false), RequestCounts::default());
            let pause = Duration::from_secs_f64(1.0 / per_s);
            let mut due = Instant::now() + pause.mul_f64(*node as f64 / NODES as f64);
            while Instant::now().max(due) < until {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                send_request(&mut client, header_value, &mut counts);
                due += pause;
            }
            (*header_value, counts)
        };
        let results: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = loads.iter().map(|load| scope.spawn(move || one(load))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        for (header_value, counts) in results {
            let total = self.0.entry(header_value).or_default();
            *total = sum(&[*total, counts]);
            assert!(total.admitted <= LIMIT, "{header_value}: {total:?}");
            assert_eq!(total.lost, 0, "{header_value}");
        }
    }

    fn admitted(&self, header_value: &str) -> u64 {
        self.0[header_value].admitted
    }

    /// Checks that nearly all requests that the limit allows were admitted.
    fn assert_used(&self, header_value: &str) {
        let total = self.0[header_value];
        println!("{header_value}: {} of {LIMIT} admitted, {} refused", total.admitted, total.refused);
        assert!(total.admitted >= ADMITTED_MIN, "{header_value}: {total:?}");
    }
}

/// Returns the same load for each node.
fn on_each_node(header_value: &'static str, per_s: f64) -> Vec<Load> {
    (0..NODES).map(|node| Load(node, header_value, per_s)).collect()
}

fn strict_limit(period: &str, limit: u64) -> Value {
    let mut config = limit_by_header(period, limit);
    config["guarantee"] = "strict".into();
    config
}

/// Assigns one third of the limits to each node, and waits until all nodes apply the assignment.
fn assign_equal_weights(fleet: &Fleet) {
    let weights: BTreeMap<String, f64> = (0..NODES).map(|node| (node_name(node), 0.3333)).collect();
    let mut epoch = 1;
    let body = json!({ "name": "all", "epoch": epoch, "weights": weights });
    let response = fleet.admin(0, "POST", "/strict_weights?wait=all&timeout_ms=20000", body);
    assert_eq!(response.status, 201, "{}", response.text());
    let has_status = |fleet: &Fleet, node: usize, status: &str| {
        fleet.metric(node, &format!("tidegate_limits_strict_standing{{standing=\"{status}\"}}")) == 1.0
    };
    let took = fleet.until("the nodes do not apply the weights", |fleet| {
        // A node with a new disk does not apply an assignment that may be older than the disk. It applies the
        // assignment once it is written again with a greater epoch.
        if (0..NODES).any(|node| has_status(fleet, node, "new_disk")) {
            epoch += 1;
            let response = fleet.admin(0, "PATCH", "/strict_weights/all?wait=all", json!({ "epoch": epoch }));
            assert_eq!(response.status, 200, "{}", response.text());
        }
        let share = |node: usize| fleet.metric(node, "tidegate_limits_strict_share");
        (0..NODES).all(|node| has_status(fleet, node, "settled") && share(node) > 0.3)
    });
    println!("weights applied by all nodes {took:?} after the write");
}

#[test]
fn a_strict_limit_is_never_exceeded_and_can_be_used_up() {
    let backend = Backend::responding_ok();
    let mut fleet = start_limited_fleet(NODES, &backend, strict_limit("minute", LIMIT));
    // Without weights no node may admit a request.
    let mut before = RequestCounts::default();
    for node in &fleet.nodes {
        (0..5).for_each(|_| send_request(&mut Client::new(node.proxy, false), "before", &mut before));
    }
    assert_eq!((before.admitted, before.refused), (0, 15));
    assign_equal_weights(&fleet);
    let start = fleet.clock.next_window(MINUTE);
    let mut counts = CountsByName::default();

    // Each node starts with its own share of the limit. Shares move to the nodes that receive the requests.
    let mut loads = on_each_node("even", 30.0);
    loads.extend([Load(1, "one", 80.0), Load(2, "stopped", 1.0)]);
    counts.send_load(&fleet, Duration::from_secs(8), &loads);
    counts.assert_used("even");
    counts.assert_used("one");

    // A node that is cut off can use its own share only.
    fleet.relay.partition(&[&[0], &[1, 2]]);
    let mut loads = on_each_node("cut", 30.0);
    loads.extend(on_each_node("even", 5.0));
    loads.push(Load(0, "lone", 40.0));
    counts.send_load(&fleet, Duration::from_secs(8), &loads);
    counts.assert_used("cut");
    assert!(THIRD.contains(&counts.admitted("lone")), "{}", counts.admitted("lone"));

    // After the partition, the node that was cut off can use the rest of the limit.
    fleet.relay.heal();
    fleet.until("the nodes do not reconnect", |fleet| fleet.is_converged(NODES));
    let mut loads = on_each_node("cut", 5.0);
    loads.push(Load(0, "lone", 60.0));
    counts.send_load(&fleet, Duration::from_secs(6), &loads);
    counts.assert_used("lone");

    // A node that shuts down transfers its share to the others.
    assert_eq!(fleet.nodes[2].stop(Duration::from_secs(10)), Some(0));
    counts.send_load(&fleet, Duration::from_secs(6), &[Load(0, "stopped", 40.0), Load(1, "stopped", 40.0)]);
    counts.assert_used("stopped");

    // Nodes that restart after a kill or a shutdown must not use their share a second time.
    fleet.nodes[1].signal(Signal::KILL);
    fleet.nodes[1].kill();
    for node in &mut fleet.nodes[1..] {
        node.start();
    }
    for node in &mut fleet.nodes[1..] {
        node.wait_ready(Duration::from_secs(60));
    }
    let loads: Vec<Load> = ["even", "one", "cut", "stopped"]
        .into_iter()
        .flat_map(|header_value| on_each_node(header_value, 5.0))
        .collect();
    println!("the last 4 s of load begin {:?} after the start of the minute", start.elapsed());
    counts.send_load(&fleet, Duration::from_secs(4), &loads);
}

#[test]
fn strict_limits_that_cannot_be_shared_are_rejected_with_a_reason() {
    let node = crate::harness::process::Node::started([("database", "embedded")]);
    let assert_rejected = |config: Value, text: &str| {
        let response = node.admin("POST", "/plugins", &json!({ "name": "rate-limiting", "config": config })).unwrap();
        let body = response.json().unwrap();
        assert_eq!((response.status, &body["fields"]["config"]["guarantee"]), (400, &json!(text)), "{body}");
    };
    assert_rejected(
        strict_limit("second", 99),
        "strict needs a limit of at least 100 where the window is a second: it is 99",
    );
    let mut local = strict_limit("minute", 600);
    local["policy"] = "local".into();
    assert_rejected(local, "strict needs the policy cluster: with local each node counts for itself");
    let mut broken = strict_limit("minute", 600);
    broken["hour"] = 1000.5.into();
    assert_rejected(broken, "strict needs limits that are whole numbers: hour is 1000.5");
    let unknown = {
        let mut config = limit_by_header("minute", 600);
        config["guarantee"] = "exact".into();
        config
    };
    assert_rejected(unknown, "expected one of: forecast, strict");
}
