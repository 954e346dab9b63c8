//! A limit that two routes share, while requests of one of them wait in the queue of a later plugin.

use std::io::BufReader;
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, RwLock, mpsc};
use std::thread;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::clock::HOUR;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

const QUEUE_SIZE: usize = 6;

/// Returns the config of a plugin for a limit per day.
type LimitConfig = fn(u64) -> Value;

#[test]
fn queued_requests_use_the_limit_on_all_its_routes() {
    let limits: [(&str, LimitConfig); 7] = [
        ("rate-limiting", |day| json!({"day": day})),
        ("rate-limiting", |day| json!({"day": day, "month": 50, "policy": "cluster"})),
        (
            "rate-limiting",
            |day| json!({"day": day, "policy": "cluster", "guarantee": "strict", "strict_wait_ms": 10_000}),
        ),
        ("rate-limiting-advanced", |day| json!({"limit": [day], "window_size": [86_400], "strategy": "cluster"})),
        ("rate-limiting-advanced", |day| json!({"limit": [day], "window_size": [86_400], "window_type": "fixed"})),
        ("service-protection", |day| json!({"limit": [day], "window_size": [86_400]})),
        ("quota", |day| json!({"limits": [{"limit": day, "period": "day"}]})),
    ];
    let node = &Node::started([("database", "embedded"), ("nginx_worker_processes", "2")]);
    node.clock.reserve(HOUR / 12, HOUR * 24);

    thread::scope(|scope| {
        for (number, (plugin, config)) in limits.into_iter().enumerate() {
            scope.spawn(move || check(node, &format!("{plugin}-{number}"), plugin, config));
        }
    });
}

fn check(node: &Node, name: &str, plugin: &str, config: LimitConfig) {
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write().unwrap();
    let backend = gated_backend(Arc::clone(&gate));
    let write = |method, path: &str, body| node.write_everywhere(method, path, body);
    write("POST", "/services", json!({"name": name, "url": backend.url()}));
    let limit = write("POST", &format!("/services/{name}/plugins"), json!({"name": plugin, "config": config(10)}));
    for route in ["queued", "direct"] {
        let body =
            json!({"name": format!("{name}-{route}"), "paths": [format!("/{name}/{route}")], "strip_path": false});
        write("POST", &format!("/services/{name}/routes"), body);
    }
    let queue = json!({"limit": 1, "queue_size": QUEUE_SIZE, "queue_timeout": 60_000, "error_code": 503});
    write("POST", &format!("/routes/{name}-queued/plugins"), json!({"name": "concurrency-limiting", "config": queue}));

    let mut client = Client::new(node.proxy, false);
    let mut direct = || {
        let response = client.call("GET", &format!("/{name}/direct"), &[], "");
        format!("{} with {} left", response.status, response.header("ratelimit-remaining").unwrap())
    };
    assert_eq!(direct(), "200 with 9 left", "{name}");

    // One request is at the service, and the refusal of another shows that the queue is full.
    let (sender, statuses) = mpsc::channel();
    let mut connections: Vec<_> = (0..QUEUE_SIZE + 2).map(|at| send_queued(node, name, at, sender.clone())).collect();
    let (refused, status) = statuses.recv_timeout(WAIT_MAX).unwrap();
    assert_eq!(status, "503", "{name}");
    connections.remove(refused);
    assert_eq!([direct(), direct(), direct()], ["200 with 1 left", "200 with 0 left", "429 with 0 left"], "{name}");

    write("PATCH", &format!("/plugins/{}", limit["id"].as_str().unwrap()), json!({"config": config(13)}));
    assert_eq!(direct(), "200 with 2 left", "{name}");

    // A client that leaves counts like one that is served. A quota charges it only if it was sent, which is a race here.
    let leaving = if plugin == "quota" { 0 } else { 2 };
    for connection in connections.drain(..leaving) {
        connection.shutdown(Shutdown::Both).unwrap();
    }
    drop(closed);
    for _ in &connections {
        assert_eq!(statuses.recv_timeout(WAIT_MAX).unwrap().1, "200", "{name}");
    }
    assert_eq!([direct(), direct(), direct()], ["200 with 1 left", "200 with 0 left", "429 with 0 left"], "{name}");
}

/// Returns a service that does not answer the route with the queue while `gate` is locked.
fn gated_backend(gate: Arc<RwLock<()>>) -> Backend {
    Backend::answering(move |request| {
        if request.head.contains("/queued") {
            drop(gate.read());
        }
        response(200, "", "")
    })
}

/// Sends a request to the route with the queue. `statuses` receives `number` and the status of the response.
fn send_queued(node: &Node, name: &str, number: usize, statuses: mpsc::Sender<(usize, String)>) -> TcpStream {
    let connection = requests::begin(node.proxy, format!("GET /{name}/queued HTTP/1.1\r\nHost: shop\r\n\r\n"));

    let mut reader = BufReader::new(connection.try_clone().unwrap());
    thread::spawn(move || {
        if let Some(head) = read_head(&mut reader) {
            let _ = statuses.send((number, head.text.split(' ').nth(1).unwrap().to_owned()));
        }
    });
    connection
}
