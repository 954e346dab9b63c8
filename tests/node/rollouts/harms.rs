//! What the guard counts as harm, and what it does not.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::{Node, free_address};
use crate::rollouts::{answering, fill, moving_orders, publish, send, show, start, try_out, until, with_status};

fn shop() -> (Node, Backend) {
    let backend = Backend::responding_ok();
    let node = Node::started([("region", "fra")]);
    publish(&node, &backend);
    (node, backend)
}

#[track_caller]
fn assert_reason(shown: &Value, text: &str) {
    assert!(shown["reason"].as_str().unwrap().contains(text), "{}", shown["reason"]);
}

#[test]
fn any_exchange_that_is_not_good_is_a_failure() {
    let (node, _backend) = shop();
    let refusing = answering(Duration::ZERO, |_| with_status(400));
    let filter = json!({"name": "post-function", "config": {"body_filter": ["error('no')"]}});
    for (name, write, symptom) in [
        ("https", ("PATCH /routes/orders", json!({"protocols": ["https"]})), "another 4xx"),
        ("refusing", moving_orders(refusing.address), "another 4xx"),
        ("filter", ("POST /routes/orders/plugins", filter), "an incomplete body"),
    ] {
        try_out(&node, name, &[write], &[]);
        let shown = until(&node, name, "aborted", || drop(send(&node, &["/orders"], 10)));
        assert_reason(&shown, &format!("of the route 'orders' got {symptom}"));
        assert_eq!([&shown["evidence"][0]["verdict"], &shown["evidence"][0]["tried"]], [&json!("doubtful"), &json!(0)]);
    }
}

#[test]
fn a_service_that_hangs_or_is_slow_aborts_while_its_clients_still_wait() {
    let check = |delay_s| {
        let (node, _backend) = shop();
        let slow = answering(Duration::from_secs(delay_s), |_| with_status(200));
        try_out(&node, "slow", &[moving_orders(slow.address)], &[]);

        let begun = Instant::now();
        let mut clients = Vec::new();
        let shown = until(&node, "slow", "aborted", || {
            clients.push(TcpStream::connect(node.proxy).unwrap());
            clients.last().unwrap().write_all(b"GET /orders HTTP/1.1\r\nHost: shop\r\n\r\n").unwrap();
        });
        println!("a delay of {delay_s} s is aborted after {:?} and {} requests", begun.elapsed(), clients.len());
        assert_reason(&shown, "took over");
        assert!(shown["evidence"][0]["new"]["slow"].as_u64().unwrap() >= 30, "{shown}");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check(2));
        check(600);
    });
}

#[test]
fn a_limit_that_refuses_one_small_consumer_aborts() {
    let (node, _backend) = shop();
    node.admin_ok("POST", "/plugins", &json!({"name": "key-auth"}));
    for name in ["ann", "bob"] {
        node.admin_ok("POST", "/consumers", &json!({"username": name}));
        node.admin_ok("POST", &format!("/consumers/{name}/key-auth"), &json!({"key": name}));
    }
    let limit = json!({"name": "rate-limiting", "config": {"year": 1}});
    try_out(&node, "limit", &[("POST /consumers/bob/plugins", limit)], &[]);

    let paths = [["/shop?apikey=ann"; 24].as_slice(), &["/shop?apikey=bob"]].concat();
    let shown = until(&node, "limit", "aborted", || drop(send(&node, &paths, 4)));
    assert_reason(&shown, "requests for plugins 'rate-limiting' of consumers");
    assert_reason(&shown, "got 429");
}

#[test]
fn a_mended_port_commits_although_the_service_has_its_usual_errors() {
    let (node, _backend) = shop();
    let mended = answering(Duration::ZERO, |head| with_status(if head.contains("/gone") { 404 } else { 200 }));
    node.admin_ok("PATCH", "/services/orders", &moving_orders(free_address()).1);
    let paths = ["/orders/1", "/orders/2", "/orders/3", "/orders/gone"];
    assert_eq!(send(&node, &paths, 25), [502; 100]);

    try_out(&node, "mend", &[moving_orders(mended.address)], &[]);
    let shown = until(&node, "mend", "committed", || drop(send(&node, &paths, 5)));
    assert_eq!(shown["evidence"][0]["verdict"], "passed");
}

#[test]
fn the_outage_of_an_unchanged_service_aborts_nothing() {
    let (node, _backend) = shop();
    let status = Arc::new(AtomicU16::new(200));
    let read = Arc::clone(&status);
    let other = answering(Duration::ZERO, move |_| with_status(read.load(Ordering::Relaxed)));
    node.admin_ok("PATCH", "/services/orders", &moving_orders(other.address).1);
    send(&node, &["/orders"], 100);
    // The history has only whole seconds.
    std::thread::sleep(Duration::from_secs(1));

    try_out(&node, "next", &[("PATCH /services/shop", json!({"retries": 2}))], &[]);
    assert_eq!(show(&node, "next")["guard"]["old"]["requests"], 100);
    status.store(503, Ordering::Relaxed);
    until(&node, "next", "committed", || drop(send(&node, &["/orders", "/orders", "/shop"], 5)));
}

#[test]
fn an_abort_reports_the_units_that_the_changes_have_charged() {
    let (node, _backend) = shop();
    let limits = json!([{"name": "calls", "limit": 1_000, "period": "year"}]);
    node.admin_ok("POST", "/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/plugins", &json!({"name": "quota", "config": {"limits": limits}}));
    let ann = node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann"}));
    send(&node, &["/orders?apikey=ann"], 99);
    std::thread::sleep(Duration::from_secs(1));

    fill(&node, "cost", &[("PATCH /routes/orders", json!({"tags": ["cost:100"]}))]);
    start(&node, "cost", json!([{}]));
    send(&node, &["/shop?apikey=ann"], 1);
    let shown = until(&node, "cost", "aborted", || drop(send(&node, &["/orders?apikey=ann"], 10)));
    assert_eq!(shown["charged"], json!([{"consumer": ann["id"], "username": "ann", "requests": 9, "units": 900}]));

    let printed = String::from_utf8(node.command("rollout show cost").output().unwrap().stdout).unwrap();
    let words = Vec::from_iter(printed.split_whitespace()).join(" ");
    assert!(words.contains("ann 9 900") && words.contains("routes 'orders' doubtful 9"), "{printed}");
}
