//! A new client suddenly sends four times its limit to the nodes in turn, and gets the limit once.
//!
//! The tests print their measurements.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::clock::MINUTE;
use crate::harness::fleet::Fleet;
use crate::harness::requests;

/// The tokens of an answer that each call of the model reserves, and uses.
const TOKENS: u64 = 100;
const QUESTION: &str = r#"{"max_tokens": 100, "messages": [{"role": "user", "content": "Hi"}]}"#;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sending {
    AtOnce,
    OneAfterAnother,
    Every25Ms,
}

/// The plugins of a route that admits a number of requests.
struct Limit {
    name: &'static str,
    plugins: Vec<(&'static str, Value)>,
    /// Whether the service keeps its responses back until the burst is decided.
    is_concurrent: bool,
    /// Whether only a response tells what counts, so that not even one node can limit parallel requests.
    counts_responses: bool,
}

/// A cluster, and a service whose responses can be kept back.
struct Stage {
    fleet: Fleet,
    backend: Backend,
    gate: Arc<RwLock<()>>,
    forwarded: Arc<AtomicU64>,
    routes: AtomicU64,
}

/// Returns a limit of each kind. `route` is a number that no earlier call had, because quotas of one name count together.
fn limits(limit: u64, route: u64, url: &str) -> Vec<Limit> {
    let one = |name, plugin, config| Limit {
        name,
        plugins: vec![(plugin, config)],
        is_concurrent: false,
        counts_responses: false,
    };
    let window = |kind| json!({"limit": [limit], "window_size": [60], "window_type": kind, "strategy": "cluster"});
    let model = json!({"provider": "openai", "name": "m", "options": {"upstream_url": url}});
    let auth = json!({"header_name": "Authorization", "header_value": "Bearer k"});
    let provider = json!({"name": "openai", "limit": [limit * TOKENS], "window_size": [60]});
    let mut budget = one("budget", "ai-proxy", json!({"route_type": "llm/v1/chat", "auth": auth, "model": model}));
    budget.plugins.push((
        "ai-rate-limiting-advanced",
        json!({"llm_providers": [provider], "strategy": "cluster", "window_type": "fixed", "tokens_count_strategy": "completion_tokens"}),
    ));
    let units = json!({"limits": {"calls": {"minute": limit}}, "policy": "cluster"});

    vec![
        one("minute", "rate-limiting", json!({"minute": limit, "policy": "cluster"})),
        one("sliding", "rate-limiting-advanced", window("sliding")),
        one("protection", "service-protection", window("fixed")),
        one("quota", "quota", json!({"limits": [{"name": format!("q{route}"), "limit": limit, "period": "month"}]})),
        budget,
        Limit { counts_responses: true, ..one("responses", "response-ratelimiting", units) },
        Limit {
            is_concurrent: true,
            ..one("slots", "concurrency-limiting", json!({"limit": limit, "policy": "cluster"}))
        },
    ]
}

impl Stage {
    fn start(nodes: usize, one_way_ms: u64) -> Self {
        let gate = Arc::new(RwLock::new(()));
        let usage = json!({"prompt_tokens": 1, "completion_tokens": TOKENS, "total_tokens": TOKENS + 1});
        let answer =
            json!({"choices": [{"index": 0, "message": {"role": "assistant", "content": "Hi"}}], "usage": usage});
        let answer = response(200, "Content-Type: application/json\r\nX-Kong-Limit: calls=1\r\n", &answer.to_string());
        let forwarded = Arc::new(AtomicU64::new(0));
        let open = gate.clone();
        let received = forwarded.clone();
        let backend = Backend::answering(move |_| {
            received.fetch_add(1, Ordering::Relaxed);
            drop(open.read());
            answer.clone()
        });
        Self { fleet: Fleet::start_delayed(nodes, one_way_ms), backend, gate, forwarded, routes: AtomicU64::new(0) }
    }

    /// Adds a service and a route with the plugins of a limit, and returns the path.
    fn add_route(&self, limit: &Limit) -> String {
        let name = format!("r{}", self.routes.fetch_add(1, Ordering::Relaxed));
        self.fleet.create("/services", json!({"name": name, "url": self.backend.url()}));
        for (plugin, config) in &limit.plugins {
            self.fleet.create(&format!("/services/{name}/plugins"), json!({"name": plugin, "config": config}));
        }
        self.fleet.create(&format!("/services/{name}/routes"), json!({"paths": [format!("/{name}/")]}));
        format!("/{name}/")
    }

    /// Sends `count` requests to the nodes in turn, and returns how many of them are served.
    fn burst(&self, limit: &Limit, sending: Sending, count: u64) -> u64 {
        let path = self.add_route(limit);
        let head = format!("POST {path} HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n");
        let request = format!("{head}Content-Length: {}\r\n\r\n{QUESTION}", QUESTION.len());
        let begin =
            |number: u64| requests::begin(self.fleet.nodes[number as usize % self.fleet.nodes.len()].proxy, &request);
        self.fleet.clock.reserve(Duration::from_secs(25), MINUTE);

        self.forwarded.store(0, Ordering::Relaxed);
        let gate = limit.is_concurrent.then(|| self.gate.write().unwrap());
        let refused = AtomicU64::new(0);
        let read = |stream: TcpStream| match status_of(stream) {
            200 => {}
            429 => _ = refused.fetch_add(1, Ordering::Relaxed),
            other => panic!("status {other} under the limit {}", limit.name),
        };
        thread::scope(|scope| {
            let mut running = Vec::new();
            for stream in (0..count).map(begin) {
                match sending {
                    Sending::AtOnce => running.push(stream),
                    Sending::OneAfterAnother => read(stream),
                    Sending::Every25Ms => {
                        scope.spawn(|| read(stream));
                        thread::sleep(Duration::from_millis(25));
                    }
                }
            }
            for stream in running {
                scope.spawn(|| read(stream));
            }

            let decided = || self.forwarded.load(Ordering::Relaxed) + refused.load(Ordering::Relaxed);
            self.fleet.until("not all requests are decided", |_| gate.is_none() || decided() == count);
            drop(gate);
        });
        count - refused.into_inner()
    }
}

fn status_of(stream: TcpStream) -> u16 {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).unwrap();
    line[9..12].parse().unwrap()
}

/// Sends a burst under each kind of limit, of each size and in each way. `most` returns what a limit may admit.
fn check((nodes, one_way_ms): (usize, u64), sizes: &[u64], ways: &[Sending], most: fn(u64) -> u64) {
    let stage = Stage::start(nodes, one_way_ms);
    let mut wrong = Vec::new();
    for &size in sizes {
        for &sending in ways {
            for limit in limits(size, stage.routes.load(Ordering::Relaxed), &stage.backend.url()) {
                let is_parallel = sending != Sending::OneAfterAnother;
                if limit.is_concurrent && !is_parallel || limit.counts_responses && is_parallel {
                    continue;
                }
                let admitted = stage.burst(&limit, sending, 4 * size);
                let row = format!("{} of {size}, {sending:?}: {admitted} admitted", limit.name);
                println!("{nodes} nodes {} ms apart, {row}", 2 * one_way_ms);
                if !(size..=most(size)).contains(&admitted) {
                    wrong.push(row);
                }
            }
        }
    }
    assert_eq!(wrong, [""; 0]);
}

fn one_more(limit: u64) -> u64 {
    limit + 1
}

fn a_fifth_more(limit: u64) -> u64 {
    limit * 6 / 5 + 2
}

#[test]
fn near_nodes_admit_the_limit_or_one_more() {
    check((3, 1), &[7], &[Sending::AtOnce, Sending::OneAfterAnother], one_more);
}

#[test]
fn distant_nodes_admit_little_more_than_the_limit() {
    check((3, 100), &[10], &[Sending::AtOnce], a_fifth_more);
}

mod accuracy {
    use super::*;

    const SIZES: [u64; 3] = [6, 25, 90];
    const WAYS: [Sending; 3] = [Sending::AtOnce, Sending::OneAfterAnother, Sending::Every25Ms];

    #[test]
    #[ignore = "suite accuracy: takes two minutes"]
    fn three_near_nodes_admit_every_burst_exactly() {
        check((3, 1), &SIZES, &WAYS, one_more);
    }

    #[test]
    #[ignore = "suite accuracy: takes two minutes"]
    fn eight_near_nodes_admit_every_burst_exactly() {
        check((8, 1), &SIZES, &WAYS, one_more);
    }

    #[test]
    #[ignore = "suite accuracy: takes three minutes"]
    fn three_distant_nodes_admit_little_more_of_every_burst() {
        check((3, 100), &SIZES, &WAYS, a_fifth_more);
    }
}
