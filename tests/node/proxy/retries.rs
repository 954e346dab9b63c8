//! Retries: stopped targets fail no request, failing services get little more than their load, and
//! `proxy_next_upstream` means what it means in nginx.

use std::io::{BufReader, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{Name, RData};
use serde_json::{Value, json};

use crate::harness::backend::{Backend, BackendGroup, read_head};
use crate::harness::load::Load;
use crate::harness::name_server::NameServer;
use crate::harness::nginx::{Directives, Nginx};
use crate::harness::process::{Node, free_address, free_addresses};
use crate::harness::requests;
use crate::harness::streams::{LineClient, add_route, add_route_with, line_service};
use crate::harness::time_limits::WAIT_MAX;

const ALGORITHMS: [&str; 5] = ["round-robin", "consistent-hashing", "least-connections", "latency", "sticky-sessions"];

/// Requests that several clients send at a steady rate, or slower if their responses are late.
#[derive(Clone, Copy)]
struct Traffic {
    requests: usize,
    clients: usize,
    per_second: u32,
}

/// More requests than any budget would retry.
const BURST: Traffic = Traffic { requests: 160, clients: 8, per_second: 2_000 };

impl Traffic {
    /// Sends the requests, and returns the number of those without status 200.
    fn failures(self, proxy: SocketAddr, method: &str, path: &str) -> usize {
        let body = if method == "POST" { "order" } else { "" };
        let load = Load::new(vec![proxy; self.clients], self.per_second);
        let statuses = load.send(self.requests, |client, _| client.call(method, path, &[], body).status);
        statuses.iter().filter(|status| **status != 200).count()
    }
}

#[test]
fn stopped_targets_fail_no_request() {
    let node = Node::started([("nginx_worker_processes", "1")]);
    let live = Backend::responding_ok();
    let check = |name: &str, upstream: Value, targets: Vec<Value>| {
        add_upstream(&node, name, &upstream, &targets);
        add_service(&node, name, json!({"host": name}));
        let before = live.request_count();
        assert_eq!(BURST.failures(node.proxy, "POST", &format!("/{name}")), 0, "{name}");
        assert_eq!(live.request_count() - before, BURST.requests, "{name}");
    };
    let heavy = || json!({"target": free_address(), "weight": 1_000});
    for algorithm in ALGORITHMS {
        let mut upstream = json!({"algorithm": algorithm});
        match algorithm {
            "consistent-hashing" => upstream["hash_on"] = "ip".into(),
            "sticky-sessions" => upstream["sticky_sessions_cookie"] = "target".into(),
            _ => {}
        }
        check(algorithm, upstream, vec![heavy(), heavy(), json!({"target": live.address, "weight": 10})]);
    }
    check("standby", json!({}), vec![heavy(), json!({"target": live.address, "failover": true})]);
}

#[test]
fn retries_skip_the_targets_at_which_earlier_requests_have_failed() {
    let node = Node::started([("nginx_worker_processes", "1")]);
    let live = Backend::responding_ok();
    add_pool(&node, "app", &[free_addresses(9), vec![live.address]].concat());

    // Six tries cannot find all nine stopped targets; those of the second request do.
    assert!(Traffic { requests: 40, clients: 1, ..BURST }.failures(node.proxy, "GET", "/app") <= 1);
}

#[test]
fn a_stopped_address_of_a_host_fails_no_request() {
    let names = NameServer::start();
    let live = Backend::responding_ok();
    let record = |weight, port| RData::SRV(SRV::new(1, weight, port, Name::from_ascii("one.test.").unwrap()));
    names.set("web.test", vec![record(100, free_address().port()), record(1, live.address.port())]);
    names.add("one.test");
    let node = names.node();
    add_service(&node, "app", json!({"host": "web.test"}));

    assert_eq!(BURST.failures(node.proxy, "POST", "/app"), 0);
}

#[test]
fn stopped_targets_fail_no_stream() {
    let listener = free_address();
    let node = Node::started([("stream_listen", listener.to_string()), ("nginx_worker_processes", "1".to_owned())]);
    add_pool(&node, "app", &[free_address(), free_address(), line_service("live")]);
    add_route(&node, "lines", "tcp", listener, json!({"url": "tcp://app:1"}));

    for _ in 0..BURST.requests {
        assert_eq!(LineClient::connect(listener).ask("hello"), "live hello");
    }
}

#[test]
fn all_requests_of_a_target_that_dies_move_to_another() {
    let mut node = Node::started([("nginx_worker_processes", "1")]);
    let live = Backend::responding_ok();
    let listener = std::net::TcpListener::bind(free_address()).unwrap();
    let targets =
        [json!({"target": listener.local_addr().unwrap()}), json!({"target": live.address, "failover": true})];
    add_upstream(&node, "app", &json!({}), &targets);
    add_service(&node, "app", json!({"host": "app"}));

    let load = Traffic { requests: 100, clients: 100, ..BURST };
    thread::spawn(move || {
        let mut held = Vec::new();
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(stream);
            read_head(&mut reader);
            held.push(reader);
            if held.len() == load.requests {
                break;
            }
        }
        drop(listener);
    });
    assert_eq!(load.failures(node.proxy, "GET", "/app"), 0);
    node.stop(WAIT_MAX);
}

#[test]
fn retries_that_succeed_leave_the_budget_whole() {
    let node = Node::started([("nginx_worker_processes", "1")]);
    let live = Backend::responding_ok();
    add_pool(&node, "app", &[scripted(&Arc::default()), live.address]);

    assert_eq!(BURST.failures(node.proxy, "GET", "/app/close"), 0);
}

#[test]
fn all_workers_share_one_budget_which_outlasts_a_change_and_is_named_as_the_cause() {
    let mut node = Node::started([("nginx_worker_processes", "4")]);
    let received = Arc::default();
    let url = format!("http://{}", scripted(&received));
    let began = Instant::now();
    for retries in [5, 6] {
        add_service(&node, "app", json!({"url": url, "retries": retries}));
        assert_eq!(Traffic { requests: 50, clients: 25, ..BURST }.failures(node.proxy, "GET", "/app/close"), 50);
    }
    // The requests, a fifth of them, and the reserve with its refill.
    let allowed = 100 + 20 + 21 + began.elapsed().as_secs() as usize / 3;
    assert!((120..=allowed).contains(&received.swap(0, SeqCst)));
    node.wait_for("no cause names the budget", WAIT_MAX, |node| {
        node.read("/cluster/failures").to_string().contains("retry budget of the service")
    });

    add_service(&node, "other", json!({"url": url}));
    assert_eq!(status_of(node.proxy, "GET", "/other/close"), 502);
    assert_eq!(received.load(SeqCst), 6, "another service has its own budget");
}

#[test]
fn a_request_replaces_a_closed_connection_only_once() {
    let node = Node::started([("nginx_worker_processes", "1")]);
    let received = Arc::default();
    let targets: Vec<_> = (0..6).map(|_| scripted(&received)).collect();
    add_pool(&node, "app", &targets);
    for _ in &targets {
        assert_eq!(status_of(node.proxy, "GET", "/app/200"), 200);
    }

    received.store(0, SeqCst);
    assert_eq!(status_of(node.proxy, "GET", "/app/close"), 502);
    assert_eq!(received.load(SeqCst), 7);
}

#[test]
#[ignore = "suite endurance: takes most of a minute"]
fn stopped_targets_fail_no_request_of_steady_traffic() {
    let node = Node::started([("nginx_worker_processes", "2")]);
    let live = Backend::responding_ok();
    for stopped in [1, 2] {
        let name = format!("stopped-{stopped}");
        add_pool(&node, &name, &[free_addresses(stopped), vec![live.address]].concat());
        for (per_second, method) in [(20, "GET"), (2_000, "POST")] {
            let load = Traffic { requests: 12 * per_second as usize, clients: 40, per_second };
            assert_eq!(load.failures(node.proxy, method, &format!("/{name}")), 0, "{name}, {method}");
        }
    }
}

#[test]
#[ignore = "suite endurance: takes two minutes"]
fn a_service_that_is_too_slow_receives_at_most_half_of_its_load_again() {
    let node = Node::started([("nginx_worker_processes", "2")]);
    for per_second in [4, 200] {
        let silent = BackendGroup::start(1, b"");
        let name = format!("rate-{per_second}");
        add_service(&node, &name, json!({"url": format!("http://{}", silent.addresses[0]), "read_timeout": 200}));
        let load = Traffic { requests: 60 * per_second as usize, clients: 240, per_second };
        assert_eq!(load.failures(node.proxy, "GET", &format!("/{name}")), load.requests);

        let received = silent.request_counts()[0];
        println!("{name}: {} requests arrived {received} times", load.requests);
        assert!(2 * received <= 3 * load.requests);
    }
}

/// Starts a server that counts its requests, and does what the last segment of the path says: `close`, `invalid`, or
/// a status. 504 comes after 50 ms.
fn scripted(received: &Arc<AtomicUsize>) -> SocketAddr {
    let received = Arc::clone(received);
    let backend = Backend::with_handler(move |stream| {
        let mut reader = BufReader::new(stream);
        while let Some(head) = read_head(&mut reader) {
            reader.read_exact(&mut vec![0; head.length as usize]).unwrap();
            received.fetch_add(1, SeqCst);
            let script = head.text.split(' ').nth(1).and_then(|path| path.rsplit('/').next()).unwrap();
            if script == "504" {
                thread::sleep(Duration::from_millis(50));
            }
            let response = match script {
                "close" => return,
                "invalid" => "HTTP/1.1 200 OK\r\nbad name: x\r\n\r\n".to_owned(),
                status => format!("HTTP/1.1 {status} Scripted\r\nContent-Length: 2\r\n\r\nno"),
            };
            let _ = reader.get_mut().write_all(response.as_bytes());
        }
    });
    backend.address
}

fn status_of(proxy: SocketAddr, method: &str, path: &str) -> u16 {
    requests::send(proxy, method, path, &[], "order").status
}

/// Adds an upstream and a service with default settings, and the route `/NAME`.
fn add_pool(node: &Node, name: &str, addresses: &[SocketAddr]) {
    let targets: Vec<_> = addresses.iter().map(|address| json!({"target": address})).collect();
    add_upstream(node, name, &json!({}), &targets);
    add_service(node, name, json!({"host": name}));
}

fn add_upstream(node: &Node, name: &str, upstream: &Value, targets: &[Value]) {
    node.admin_ok("PUT", &format!("/upstreams/{name}"), upstream);
    for target in targets {
        node.admin_ok("POST", &format!("/upstreams/{name}/targets"), target);
    }
}

/// Adds or replaces a service with the route `/NAME`.
fn add_service(node: &Node, name: &str, service: Value) {
    add_route_with(node, name, json!({"paths": [format!("/{name}")]}), service);
}

mod interop {
    use super::*;

    #[test]
    fn proxy_next_upstream_has_the_effect_that_it_has_in_nginx() {
        let table: [Directives<'_>; 6] = [
            &[],
            &[("proxy_next_upstream", "off")],
            &[("proxy_next_upstream", "timeout http_502 http_404")],
            &[("proxy_next_upstream", "error invalid_header http_503 non_idempotent")],
            &[("proxy_next_upstream", "error http_429"), ("proxy_next_upstream_tries", "2")],
            &[("proxy_next_upstream", "http_504"), ("proxy_next_upstream_timeout", "10ms")],
        ];
        let received = Arc::default();
        let targets: Vec<_> = (0..3).map(|_| scripted(&received)).collect();
        for directives in table {
            let nginx = Nginx::in_front_of(&targets, directives);
            let settings = directives.iter().map(|(name, value)| (format!("nginx_proxy_{name}"), *value));
            let node = Node::started(settings.chain([("upstream_keepalive_pool_size".to_owned(), "0")]));
            add_pool(&node, "app", &targets);
            add_service(&node, "app", json!({"host": "app", "retries": 2}));

            for method in ["DELETE", "POST"] {
                for script in ["200", "404", "429", "502", "503", "504", "close", "invalid"] {
                    let outcome =
                        |proxy| (status_of(proxy, method, &format!("/app/{script}")), received.swap(0, SeqCst));
                    assert_eq!(outcome(node.proxy), outcome(nginx.address), "{method} {script} with {directives:?}");
                }
            }
        }
    }
}
