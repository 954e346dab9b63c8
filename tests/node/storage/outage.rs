//! An outage of PostgreSQL under load: proxied requests must not be affected, and Admin API writes must fail.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::load::Load;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::time_limits::until;
use crate::scenario::client::Client;

#[test]
fn requests_succeed_while_postgres_is_down() {
    let server = Server::start();
    let settings = settings_of(&server.create_database());
    let backend = Backend::responding_ok();
    let mut node = Node::started(settings);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/"]}));
    node.admin_ok("POST", "/services/s/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann-key"}));

    without_failed_requests(&node, || {
        server.stop();
        assert_reads_work_and_writes_fail(&node);
    });

    wait_until_written_to_snapshot(&node);
    node.kill();
    node = node.into_ready();
    without_failed_requests(&node, || {
        assert_reads_work_and_writes_fail(&node);
        server.start_again();
        until("writes do not work again", || node.admin("PUT", "/consumers/after", &json!({})).unwrap().status == 200);
    });
    for refused in ["during-0", "during-1", "during-2"] {
        let response = node.admin("GET", &format!("/consumers/{refused}"), &Value::Null).expect("a response");
        assert_eq!(response.status, 404, "{refused} was rejected, but exists");
    }
}

/// Checks that Admin API reads succeed, since they are served from memory, and that writes fail with 503 and a message.
fn assert_reads_work_and_writes_fail(node: &Node) {
    let response = node.admin("GET", "/services/s", &Value::Null).expect("a response");
    assert_eq!(response.status, 200, "{}", response.text());
    for number in 0..3 {
        let body = json!({"username": format!("during-{number}")});
        let response = node.admin("POST", "/consumers", &body).expect("a response");
        assert_eq!(response.status, 503, "{}", response.text());
        let message = response.json().and_then(|body| body["message"].as_str().map(str::to_owned)).unwrap_or_default();
        assert!(message.contains("127.0.0.1:"), "the error does not name the server: {message:?}");
    }
    let view = node.get(node.status, "/cluster").expect("a response").text();
    assert!(view.contains("database_unreachable"), "{view}");
}

/// Runs `steps` while four clients send requests, and then continues until 1,000 requests were served.
fn without_failed_requests(node: &Node, steps: impl FnOnce()) {
    let served = AtomicUsize::new(0);
    let request = |client: &mut Client, _| {
        assert_eq!(client.call("GET", "/", &[("apikey", "ann-key")], "").status, 200);
        served.fetch_add(1, Ordering::SeqCst);
    };
    Load::new([node.proxy; 4], 400).during(request, || {
        steps();
        until("too few requests are served", || served.load(Ordering::SeqCst) >= 1_000);
    });
}

/// Waits until the local snapshot contains the last write. A node that is killed before that restarts with the previous
/// configuration while the database is down.
fn wait_until_written_to_snapshot(node: &Node) {
    let read = |name: &str| std::fs::read(node.prefix().join(name)).unwrap_or_default();
    let snapshot = || [read("postgres.snapshot"), read("postgres.changes")].concat();
    until("the last write is not in the local snapshot", || snapshot().windows(7).any(|part| part == b"ann-key"));
}
