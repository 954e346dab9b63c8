//! Requests whose price is still open, because their service has not responded yet.

use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::prices::shop::{Shop, monthly};

/// Sends a request that the service does not answer by itself. `statuses` receives the status of its response.
fn begin_held(proxy: SocketAddr, statuses: &mpsc::Sender<u16>) {
    let client = requests::begin(proxy, b"GET /held HTTP/1.1\r\nHost: a\r\napikey: ann\r\n\r\n");

    let statuses = statuses.clone();
    thread::spawn(move || {
        if let Some(head) = read_head(&mut BufReader::new(client)) {
            let _ = statuses.send(head.text.split(' ').nth(1).unwrap().parse().unwrap());
        }
    });
}

fn respond(mut service: TcpStream, status: u16) {
    write!(service, "HTTP/1.1 {status} Any\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").unwrap();
}

#[track_caller]
fn expect(statuses: &mpsc::Receiver<u16>, count: usize, status: u16) {
    assert_eq!(Vec::from_iter((0..count).map(|_| statuses.recv_timeout(WAIT_MAX).unwrap())), vec![status; count]);
}

#[test]
fn open_requests_use_a_quota_on_all_nodes_until_they_turn_out_free() {
    let (arrived, at_service) = mpsc::channel();
    let slow = Backend::with_handler(move |stream| {
        if read_head(&mut BufReader::new(stream.try_clone().unwrap())).is_some() {
            arrived.send(stream).unwrap();
        }
    });
    let fast = Backend::responding_ok();
    let fleet = Fleet::start_delayed(3, 45);
    let first = &fleet.nodes[0];
    first.clock.reserve(HOUR / 12, 24 * HOUR);

    let config = monthly("calls", 6, json!({"count_statuses": [200]}));
    first.admin_ok("POST", "/plugins", &json!({"name": "quota", "config": config}));
    for (name, backend, cost) in [("held", &slow, "cost:1"), ("free", &fast, "cost:0")] {
        first.admin_ok("POST", "/services", &json!({"name": name, "url": backend.url()}));
        let route = json!({"paths": [format!("/{name}")], "tags": [cost]});
        first.admin_ok("POST", &format!("/services/{name}/routes?wait=all&timeout_ms=60000"), &route);
    }
    let await_remaining = |expected: &str| {
        fleet.until(&format!("not all nodes show {expected} remaining"), |fleet| {
            let mut responses = fleet.nodes.iter().map(|node| node.get(node.proxy, "/free").unwrap());
            responses.all(|response| response.header("ratelimit-remaining") == Some(expected))
        });
    };
    let (sender, statuses) = mpsc::channel();
    let send_to_each = || fleet.nodes.iter().for_each(|node| begin_held(node.proxy, &sender));

    await_remaining("6");
    let mut open = Vec::new();
    for remaining in ["3", "0"] {
        send_to_each();
        open.extend((0..3).map(|_| at_service.recv_timeout(WAIT_MAX).unwrap()));
        await_remaining(remaining);
    }
    send_to_each();
    expect(&statuses, 3, 429);

    open.drain(..4).for_each(|service| respond(service, 200));
    expect(&statuses, 4, 200);
    open.drain(..).for_each(|service| respond(service, 500));
    expect(&statuses, 2, 500);
    await_remaining("2");
}

#[test]
fn a_request_across_the_end_of_an_hour_belongs_to_the_hour_that_admitted_it() {
    let shop = Shop::open();
    let limits = json!([{"name": "calls", "limit": 1, "period": "hour"}]);
    shop.plugin("/consumer_groups/pro", "quota", json!({"limits": limits, "count_statuses": [200]}));
    shop.plugin("", "metering", json!({}));

    // To 09:40 tomorrow, and then to 09:45. The usage report keeps only the requests of the last quarter in their hour.
    let clock = &shop.node.clock;
    let tomorrow = Duration::from_secs((clock.now().as_secs() / 86_400 + 1) * 86_400);
    clock.set_offset(tomorrow + HOUR * 29 / 3 - UNIX_EPOCH.elapsed().unwrap());
    clock.next_window(HOUR / 4);

    let (sender, statuses) = mpsc::channel();
    begin_held(shop.node.proxy, &sender);
    let service = shop.held();
    clock.next_window(HOUR);
    assert_eq!(shop.call("/free").header("ratelimit-remaining"), Some("1"));

    respond(service, 200);
    expect(&statuses, 1, 200);
    shop.await_report(&json!({"units": 1}));
    assert_eq!(shop.rows("/consumers/ann/usage?unit=calls")[0]["used"], 0);
    assert_eq!([shop.call("/").status, shop.call("/").status], [200, 429]);
}

#[test]
fn parallel_logins_do_not_exceed_a_limit_that_holds_them_until_the_response() {
    let shop = Shop::open();
    let config = json!({"limit": [5], "window_size": [900], "count_statuses": [401], "hold_until_response": true});
    shop.plugin("", "rate-limiting-advanced", config);
    shop.calls(10, "/", 200);

    let (sender, statuses) = mpsc::channel();
    (0..100).for_each(|_| begin_held(shop.node.proxy, &sender));
    let open = [(); 5].map(|()| shop.held());
    expect(&statuses, 95, 429);

    open.into_iter().for_each(|service| respond(service, 401));
    expect(&statuses, 5, 401);
    shop.calls(1, "/", 429);
}
