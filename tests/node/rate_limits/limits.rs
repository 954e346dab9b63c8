//! Rate limiting on one node with many parallel clients.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::time_limits::in_time;
use crate::scenario::client::Client;

#[test]
fn a_limit_of_1000_admits_exactly_1000_requests_of_64_clients() {
    let backend = Backend::responding_ok();
    let node = Node::started([("database", "embedded"), ("nginx_worker_processes", "2")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/"]}));
    let config = json!({"minute": 1000, "policy": "local", "limit_by": "service"});
    node.admin_ok("POST", "/services/s/plugins", &json!({"name": "rate-limiting", "config": config}));
    wait_for_limit_and_next_minute(&node);
    assert_seconds_left_in_minute(20);
    let before = backend.request_count();
    let (admitted, refused) = (AtomicUsize::new(0), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..64 {
            scope.spawn(|| {
                let mut client = Client::new(node.proxy, false);
                for _ in 0..40 {
                    let response = client.request("GET", "/", &[], b"", Duration::from_secs(60)).expect("a response");
                    match response.status {
                        200 => admitted.fetch_add(1, Ordering::SeqCst),
                        429 => refused.fetch_add(1, Ordering::SeqCst),
                        other => panic!("status {other}: {}", response.text()),
                    };
                }
            });
        }
    });
    let (admitted, refused) = (admitted.into_inner(), refused.into_inner());
    println!("64 clients, minute=1000, 2560 requests: {admitted} admitted, {refused} refused");
    assert_eq!((admitted, refused), (1000, 1560));
    assert_eq!(backend.request_count() - before, 1000);
}

/// Waits until responses have rate-limit headers, and then for the next minute, so that these requests do not count in
/// the window under test.
fn wait_for_limit_and_next_minute(node: &Node) {
    let start = std::time::Instant::now();
    loop {
        let response = node.get(node.proxy, "/");
        if response.is_ok_and(|response| response.header("ratelimit-limit").is_some()) {
            break;
        }
        assert!(in_time(start.elapsed(), Duration::from_secs(10)), "the limit is not active");
        thread::sleep(Duration::from_millis(20));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs_f64();
    thread::sleep(Duration::from_secs_f64(60.0 - now % 60.0 + 0.05));
}

fn assert_seconds_left_in_minute(seconds: u64) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    assert!(60 - now % 60 >= seconds, "less than {seconds} s of the current minute are left");
}
