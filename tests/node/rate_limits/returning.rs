//! Threads in three regions that obey `Retry-After`, and so all return when a fixed window begins.
//!
//! The tests print their measurements.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;
use crate::scenario::client::Client;

const LIMIT: u64 = 30;
/// Number of windows in which the nodes get to know the client. They are not measured.
const FIRST_WINDOWS: usize = 2;

/// A plugin that admits `LIMIT` requests of a client in each window.
struct WindowLimit {
    plugin: &'static str,
    config: Value,
    window_s: u64,
}

impl WindowLimit {
    fn calendar(period: &str, window_s: u64) -> Self {
        Self { plugin: "rate-limiting", config: json!({period: LIMIT, "policy": "cluster"}), window_s }
    }

    fn name(&self) -> String {
        format!("{}-{}s", self.plugin, self.window_s)
    }
}

/// Runs one client for each limit, and checks the mean of its windows.
fn check(limits: &[WindowLimit], duration_s: u64) {
    let backend = Backend::responding_ok();
    let fleet = start_regions();
    for limit in limits {
        let name = limit.name();
        fleet.create("/services", json!({"name": name, "url": backend.url()}));
        fleet.create(&format!("/services/{name}/plugins"), json!({"name": limit.plugin, "config": limit.config}));
        fleet.create(&format!("/services/{name}/routes"), json!({"paths": [format!("/{name}")]}));
    }

    fleet.clock.next_window(Duration::from_secs(60));
    let start_s = fleet.clock.now().as_secs();
    let fleet = &fleet;
    let results = thread::scope(|scope| {
        let spawn = |limit, node| scope.spawn(move || obey(fleet, node, limit, start_s, duration_s));
        let clients = Vec::from_iter(limits.iter().map(|limit| [0, 1, 2].map(|node| spawn(limit, node))));
        Vec::from_iter(clients.into_iter().map(|threads| threads.map(|thread| thread.join().unwrap())))
    });

    let mut means = Vec::new();
    for (limit, [first, second, third]) in limits.iter().zip(results) {
        let windows = Vec::from_iter((0..first.len()).map(|at| first[at] + second[at] + third[at]));
        let measured = &windows[FIRST_WINDOWS..];
        let mean = measured.iter().sum::<u64>() as f64 / measured.len() as f64;
        println!("{}: {mean:.1} on average, of {windows:?}", limit.name());
        means.push(mean);
    }
    // `Retry-After: 1` reaches beyond the start of the next second, so the threads miss a part of such windows.
    assert!(means.iter().all(|mean| (22.5..=33.0).contains(mean)), "{means:?}");
}

/// Starts three nodes with round trips of 90, 160 and 250 ms.
fn start_regions() -> Fleet {
    let fleet = Fleet::new(3, |_| Vec::new());
    for (a, b, one_way_ms) in [(0, 1, 45), (1, 2, 80), (0, 2, 125)] {
        fleet.relay.set(a, b, Link::delayed(one_way_ms));
        fleet.relay.set(b, a, Link::delayed(one_way_ms));
    }
    fleet.started()
}

/// Sends one request after the other, and sleeps for `Retry-After` after a refusal. Returns the admitted requests of each
/// window.
fn obey(fleet: &Fleet, node: usize, limit: &WindowLimit, start_s: u64, duration_s: u64) -> Vec<u64> {
    let mut client = Client::new(fleet.nodes[node].proxy, false);
    let mut admitted = vec![0; (duration_s / limit.window_s) as usize];
    let window = || ((fleet.clock.now().as_secs() - start_s) / limit.window_s) as usize;

    while window() < admitted.len() {
        let response = client.call("GET", &format!("/{}", limit.name()), &[], "");
        match response.status {
            200 => {
                if let Some(count) = admitted.get_mut(window()) {
                    *count += 1;
                }
            }
            429 => thread::sleep(Duration::from_secs(response.header("retry-after").unwrap().parse().unwrap())),
            other => panic!("status {other}"),
        }
    }
    admitted
}

#[test]
#[ignore = "suite endurance: takes five minutes"]
fn obedient_threads_get_their_limit_per_minute_and_little_more() {
    let config = json!({"limits": [{"name": "calls", "limit": LIMIT, "period": "minute"}]});
    check(&[WindowLimit::calendar("minute", 60), WindowLimit { plugin: "quota", config, window_s: 60 }], 300);
}

mod accuracy {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: takes two minutes"]
    fn obedient_threads_get_their_limit_in_short_windows_and_little_more() {
        let config = json!({"limit": [LIMIT], "window_size": [10], "window_type": "fixed", "strategy": "cluster"});
        let ten_seconds = WindowLimit { plugin: "rate-limiting-advanced", config, window_s: 10 };
        check(&[ten_seconds, WindowLimit::calendar("second", 1)], 120);
    }
}
