//! An outage of PostgreSQL under load: proxied requests must not be affected, and Admin API writes must fail.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::time_limits::in_time;
use crate::scenario::client::Client;

#[test]
fn requests_succeed_while_postgres_is_down() {
    stop_postgres_under_load();
}

/// Returns the time of the slowest refused write, and the time from a start without PostgreSQL until the node serves.
fn stop_postgres_under_load() -> (Duration, Duration) {
    let server = Server::start();
    let settings = settings_of(&server.create_database());
    let backend = Backend::responding_ok();
    let mut node = Node::started(settings);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/"]}));
    node.admin_ok("POST", "/services/s/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann-key"}));
    wait_until_served(&node);

    let mut refusal = Duration::ZERO;
    let (failed, served) = with_load(&node, || {
        server.stop();
        refusal = assert_reads_work_and_writes_fail(&node);
    });
    println!("Postgres stopped under load: {served} requests served, {failed} failed");
    assert!(served >= 1_000, "only {served} requests were served");
    assert_eq!(failed, 0);

    wait_until_written_to_snapshot(&node);
    node.kill();
    let start = Instant::now();
    node.start();
    wait_until_served(&node);
    let restart = start.elapsed();
    println!("restarted without Postgres: serves requests {} ms after the start", restart.as_millis());
    refusal = refusal.max(assert_reads_work_and_writes_fail(&node));

    let (failed, _) = with_load(&node, || {
        server.start_again();
        let start = Instant::now();
        while create_consumer(&node, "after") != Some(201) {
            assert!(in_time(start.elapsed(), Duration::from_secs(10)), "writes do not work again\n{}", node.log());
            thread::sleep(Duration::from_millis(50));
        }
        println!(
            "Postgres restarted: a write succeeds after {} ms, without a restart of the node",
            start.elapsed().as_millis()
        );
    });
    assert_eq!(failed, 0);
    for refused in ["during-0", "during-1", "during-2"] {
        let response = node.admin("GET", &format!("/consumers/{refused}"), &Value::Null).expect("a response");
        assert_eq!(response.status, 404, "{refused} was rejected, but exists");
    }
    (refusal, restart)
}

/// Checks that Admin API reads succeed, since they are served from memory, and that writes fail with 503 and a message.
/// Returns the time of the slowest write.
fn assert_reads_work_and_writes_fail(node: &Node) -> Duration {
    let response = node.admin("GET", "/services/s", &Value::Null).expect("a response");
    assert_eq!(response.status, 200, "{}", response.text());
    let mut slowest = Duration::ZERO;
    for number in 0..3 {
        let start = Instant::now();
        let body = json!({"username": format!("during-{number}")});
        let response = node.admin("POST", "/consumers", &body).expect("a response");
        slowest = slowest.max(start.elapsed());
        assert_eq!(response.status, 503, "{}", response.text());
        let message = response.json().and_then(|body| body["message"].as_str().map(str::to_owned)).unwrap_or_default();
        assert!(message.contains("127.0.0.1:"), "the error does not name the server: {message:?}");
    }
    let view = node.get(node.status, "/cluster").expect("a response").text();
    assert!(view.contains("database_unreachable"), "{view}");
    slowest
}

fn create_consumer(node: &Node, username: &str) -> Option<u16> {
    node.admin("POST", "/consumers", &json!({"username": username})).ok().map(|response| response.status)
}

/// Runs `during` while four clients send requests, and then continues until 1,000 requests were served. Returns the
/// numbers of failed and of served requests.
fn with_load(node: &Node, during: impl FnOnce()) -> (usize, usize) {
    let (failed, served, stop) = (AtomicUsize::new(0), AtomicUsize::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let mut client = Client::new(node.proxy, false);
                while !stop.load(Ordering::SeqCst) {
                    let counter = if request_succeeds(&mut client) { &served } else { &failed };
                    counter.fetch_add(1, Ordering::SeqCst);
                    thread::sleep(Duration::from_millis(1));
                }
            });
        }
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(during));
        let start = Instant::now();
        while served.load(Ordering::SeqCst) < 1_000 && start.elapsed() < Duration::from_secs(120) {
            thread::sleep(Duration::from_millis(5));
        }
        stop.store(true, Ordering::SeqCst);
        if let Err(panic) = ended {
            std::panic::resume_unwind(panic);
        }
    });
    (failed.into_inner(), served.into_inner())
}

fn request_succeeds(client: &mut Client) -> bool {
    let key = [("apikey".to_owned(), "ann-key".to_owned())];
    client.request("GET", "/", &key, b"", Duration::from_secs(5)).is_ok_and(|response| response.status == 200)
}

/// Waits until the local snapshot contains the last write. A node that is killed before that restarts with the previous
/// configuration while the database is down.
fn wait_until_written_to_snapshot(node: &Node) {
    let start = Instant::now();
    let read = |name: &str| std::fs::read(node.prefix().join(name)).unwrap_or_default();
    let snapshot = || [read("postgres.snapshot"), read("postgres.changes")].concat();
    while !snapshot().windows(7).any(|part| part == b"ann-key") {
        assert!(
            in_time(start.elapsed(), Duration::from_secs(5)),
            "the last write is not in the local snapshot\n{}",
            node.log()
        );
        thread::sleep(Duration::from_millis(5));
    }
}

fn wait_until_served(node: &Node) {
    let start = Instant::now();
    while !request_succeeds(&mut Client::new(node.proxy, false)) {
        assert!(in_time(start.elapsed(), Duration::from_secs(10)), "the route is not active\n{}", node.log());
        thread::sleep(Duration::from_millis(5));
    }
}

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures times"]
    fn without_postgres_writes_fail_within_2_s_and_a_node_starts_within_a_second() {
        let (refusal, restart) = stop_postgres_under_load();
        assert!(refusal < Duration::from_secs(2), "{refusal:?}");
        assert!(restart < Duration::from_secs(1), "{restart:?}");
    }
}
