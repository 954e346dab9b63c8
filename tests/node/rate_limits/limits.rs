//! Rate limiting on one node with many parallel clients.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::clock::MINUTE;
use crate::harness::process::Node;
use crate::scenario::client::Client;

#[test]
fn a_limit_of_1000_admits_exactly_1000_requests_of_64_clients() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("database", "embedded"), ("nginx_worker_processes", "2")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/"]}));
    let config = json!({"minute": 1000, "policy": "local", "limit_by": "service"});
    node.admin_ok("POST", "/services/s/plugins", &json!({"name": "rate-limiting", "config": config}));
    // The requests that show that the limit is active must not count in the window under test.
    node.wait_for("the limit is not active", Duration::from_secs(10), |node| {
        node.get(node.proxy, "/").is_ok_and(|response| response.header("ratelimit-limit").is_some())
    });
    node.clock.next_window(MINUTE);
    let before = backend.request_count();
    let (admitted, refused) = (AtomicUsize::new(0), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..64 {
            scope.spawn(|| {
                let mut client = Client::new(node.proxy, false);
                for _ in 0..40 {
                    let response = client.call("GET", "/", &[], "");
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
