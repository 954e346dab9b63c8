//! The old and the new process of a zero-downtime restart share the memory of the node, and serve all their clients.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::serving;
use crate::harness::backend::{Backend, response};
use crate::harness::gauges;
use crate::harness::process::free_address;
use crate::harness::time_limits::{WAIT_MAX, until};
use crate::plugins::large_bodies::start_with_route;
use crate::plugins::large_responses::{BUFFERING, FIELDS, begin_post, outcome, post_by_http1, translating};
use crate::scenario::client::read_last_response;

const MEMORY_MIB: usize = 160;
const SAMPLING_PAUSE: Duration = Duration::from_millis(2);

#[test]
fn each_process_translates_answers_that_need_most_of_the_free_memory() {
    let input = format!(r#"{{"rows":[{}]}}"#, vec![r#"{"a":1}"#; 55_000].join(","));
    let answer = format!(r#"{{"content":[{{"type":"tool_use","id":"1","name":"f","input":{input}}}]}}"#);
    assert_both_serve(3, &answer, |provider| json!({"name": "ai-proxy", "config": translating(provider)}));
}

#[test]
fn each_process_buffers_more_responses_than_fit_into_the_memory() {
    let buffering = json!({"name": "pre-function", "config": {"access": [BUFFERING]}});
    assert_both_serve(12, &"x".repeat(12_000_000), |_| buffering);
}

/// Sends this many requests before a restart and as many after it. The service answers all of them at once.
fn assert_both_serve(clients: usize, body: &str, plugin: impl FnOnce(&Backend) -> Value) {
    let gate = Arc::new(RwLock::new(()));
    let arrived = Arc::new(AtomicUsize::new(0));
    let answer: Arc<[u8]> = response("200 OK", FIELDS, body).into_bytes().into();
    let service = Backend::answering({
        let (gate, arrived) = (gate.clone(), arrived.clone());
        move |_| {
            arrived.fetch_add(1, Relaxed);
            drop(gate.read());
            answer.clone()
        }
    });
    let mut node = start_with_route(free_address(), &service, MEMORY_MIB);
    node.admin_ok("POST", "/plugins", &plugin(&service));
    let alone = outcome(post_by_http1(node.proxy, "/"));
    assert!(matches!(alone, Ok((200, length)) if length > body.len() / 2), "{alone:?}");

    let closed = gate.write().unwrap();
    let proxy = node.proxy;
    let begin_all = || {
        let expected = arrived.load(Relaxed) + clients;
        let sockets = Vec::from_iter((0..clients).map(|_| begin_post(proxy, "/")));
        until("the service lacks requests", || arrived.load(Relaxed) == expected);
        sockets
    };
    let (old, mut sockets) = (serving(&node), begin_all());
    node.change_setting("real_ip_header", "X-Client");
    check(&node, "reload", 0, "serves now", "");
    let processes = [old, serving(&node)];
    sockets.extend(begin_all());

    let read = |socket| thread::spawn(move || outcome(read_last_response(socket, "POST", WAIT_MAX)));
    let readers = Vec::from_iter(sockets.into_iter().map(read));
    drop(closed);
    let mut peak_mb = 0.0_f64;
    while !readers.iter().all(thread::JoinHandle::is_finished) {
        peak_mb = peak_mb.max(processes.into_iter().filter_map(gauges::memory).map(|it| it.data_mb).sum());
        thread::sleep(SAMPLING_PAUSE);
    }

    let outcomes = Vec::from_iter(readers.into_iter().map(|reader| reader.join().unwrap()));
    assert_eq!(outcomes, vec![alone; 2 * clients], "{}", node.log());
    println!("both processes have used up to {peak_mb:.0} MB");
    assert!(peak_mb <= MEMORY_MIB as f64);
}
