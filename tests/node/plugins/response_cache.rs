//! The plugin `proxy-cache` on a real node: requests at once for a missing response, and the memory of stored ones.
//!
//! To send the full number of requests to a release build:
//!
//!     NODE_PROGRAM=$PWD/target/release/tidegate cargo test --test node -- response_cache --nocapture

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use serde_json::json;

use crate::harness::backend::{Backend, response};
use crate::harness::curl;
use crate::harness::http2_frames::{END_HEADERS, END_STREAM, FrameClient, HEADERS, frame, request, status};
use crate::harness::process::{Node, free_address, other_program};
use crate::scenario::client::Response;

/// Number of connections to the build that belongs to the tests, and to the build that `NODE_PROGRAM` names.
const CONNECTIONS: [usize; 2] = [20, 100];
/// Number of requests at once on each connection.
const STREAMS: u32 = 100;
/// Memory in MB that the responses in the cache may occupy.
const CACHE_MB: f64 = 64.0;

/// Starts a node that stores the responses of `backend`. Returns its address for HTTP/2 too.
fn caching_node(backend: &Backend) -> (Node, SocketAddr) {
    let (plain, http2) = (free_address(), free_address());
    let mut node = Node::new([
        ("database", "embedded".to_owned()),
        ("nginx_worker_processes", "2".to_owned()),
        ("proxy_listen", format!("{plain}, {http2} http2")),
    ]);
    node.proxy = plain;
    node.start_ready();
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    let config = json!({"strategy": "memory", "content_type": ["text/plain"]});
    node.admin_ok("POST", "/services/s/plugins", &json!({"name": "proxy-cache", "config": config}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
    (node, http2)
}

#[test]
fn a_stored_response_equals_that_of_the_service_behind_other_plugins() {
    let backend = Backend::answering(|request| {
        let seen: Vec<_> =
            request.head.lines().filter(|it| it.starts_with("GET") || it.starts_with("x-moved")).collect();
        let body = json!({"seen": seen, "list": [], "secret": 1}).to_string();
        response(200, "Connection: close\r\nContent-Type: application/json\r\nX-List: a\r\n", &body)
    });
    let node = Node::started([("database", "embedded")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    let moves = json!({"remove": {"querystring": ["a"]}, "add": {"headers": ["x-moved:$(query_params.a)"]}});
    let edits = json!({"remove": {"json": ["secret"]}, "append": {"json": ["list:b"], "headers": ["x-list:b"]}});
    let selects = "if kong.response.get_source() == 'service' and kong.service.response.get_status() == 200 \
        and kong.request.get_header('x-form') then ngx.arg[1] = ngx.arg[1]:gsub('seen', 'seen!') end";
    let checks = "if kong.request.get_header('x-deny') then return kong.response.exit(403, 'no') end \
        kong.service.request.set_path('/' .. (kong.request.get_header('x-path') or ''))";
    for (name, config) in [
        ("request-transformer", moves),
        ("response-transformer", edits),
        ("pre-function", json!({"body_filter": [selects]})),
        ("post-function", json!({"access": [checks]})),
    ] {
        node.admin_ok("POST", "/services/s/plugins", &json!({"name": name, "config": config}));
    }
    for name in ["cached", "direct"] {
        node.admin_ok("POST", "/services/s/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
    }
    node.admin_ok("POST", "/routes/cached/plugins", &json!({"name": "proxy-cache", "config": {"strategy": "memory"}}));
    for (query, header, expected) in [
        ("a=1", "x-form: 1", Some("Miss")),
        ("a=1", "x-form: 1", Some("Hit")),
        ("a=1", "x-other: 1", Some("Hit")),
        ("a=2", "x-other: 1", Some("Miss")),
        ("a=1", "x-path: b", Some("Miss")),
        ("a=1", "x-deny: 1", None),
    ] {
        let [cached, direct] = ["cached", "direct"]
            .map(|route| curl::fetch(&format!("http://{}/{route}?{query}", node.proxy), &["--header", header]));
        let shown =
            |response: &Response| (response.status, response.header("x-list").map(str::to_owned), response.text());
        assert_eq!(shown(&cached), shown(&direct), "{query} {header}");
        assert_eq!(cached.header("x-cache-status"), expected, "{query} {header}");
    }
}

#[test]
fn requests_at_once_for_a_missing_response_cause_one_upstream_request() {
    let connections = CONNECTIONS[usize::from(other_program().is_some())];
    // The backend responds when all requests were sent.
    let (upstream_requests, all_sent) = (Arc::new(AtomicUsize::new(0)), Arc::new((Mutex::new(true), Condvar::new())));
    let (received, released) = (upstream_requests.clone(), all_sent.clone());
    let backend = Backend::answering(move |_| {
        received.fetch_add(1, Ordering::SeqCst);
        drop(released.1.wait_while(released.0.lock().unwrap(), |released| !*released).unwrap());
        response(200, "Content-Type: text/plain\r\n", "ok")
    });
    let (node, address) = caching_node(&backend);
    // Requests wait long for each other only after a similar response was stored.
    for expected in ["Miss", "Hit"] {
        assert_eq!(node.get(node.proxy, "/0").unwrap().header("x-cache-status"), Some(expected));
    }
    upstream_requests.store(0, Ordering::SeqCst);
    *all_sent.0.lock().unwrap() = false;

    let send = |_| {
        let mut client = FrameClient::connect(address, &[]).unwrap();
        let request = |stream| frame(HEADERS, END_HEADERS | END_STREAM, 2 * stream + 1, &request("GET", "/1"));
        client.send(&(0..STREAMS).flat_map(request).collect::<Vec<_>>()).unwrap();
        client
    };
    let clients: Vec<FrameClient> = (0..connections).map(send).collect();
    *all_sent.0.lock().unwrap() = true;
    all_sent.1.notify_all();
    for mut client in clients {
        let responses = std::iter::from_fn(|| client.read().ok()).filter(|frame| frame.kind == HEADERS);
        let ok = responses.take(STREAMS as usize).filter(|frame| status(&frame.payload) == Some(200)).count();
        assert_eq!(ok, STREAMS as usize);
    }
    let upstream_requests = upstream_requests.load(Ordering::SeqCst);
    let requests = connections * STREAMS as usize;
    println!("{requests} requests at once for a missing response: {upstream_requests} upstream request");
    assert_eq!(upstream_requests, 1);
}

#[test]
fn stored_responses_stay_within_the_memory_of_the_cache() {
    /// Near a size class of the allocator. The cache counts whole classes, but only written pages are resident.
    const BODY_LEN: usize = 110_000;
    /// Twice as many as the cache can store.
    const RESPONSES: usize = 1_400;
    let backend = Backend::always(response(200, "Content-Type: text/plain\r\n", &"x".repeat(BODY_LEN)));
    let (mut node, _) = caching_node(&backend);
    let request = |number: usize| {
        let response = node.get(node.proxy, &format!("/{number}")).unwrap();
        assert_eq!((response.status, response.body.len()), (200, BODY_LEN));
        response.header("x-cache-status").map(str::to_owned)
    };
    assert_eq!([request(0), request(0)], ["Miss", "Hit"].map(|status| Some(status.to_owned())));
    let before = node.memory().data_mb;
    (1..RESPONSES).for_each(|number| drop(request(number)));
    // A worker cannot reuse the pages of bodies that another one has received, and the allocator returns them with a delay.
    let fits = |node: &mut Node| node.memory().data_mb - before <= 1.1 * CACHE_MB;
    node.wait_for("the memory stays above that of the cache", Duration::from_secs(30), fits);
    let occupied = node.memory().data_mb - before;
    println!("{RESPONSES} responses of {BODY_LEN} bytes: {occupied:.1} MB occupied, {CACHE_MB} MB allowed");
    assert!((0.9 * CACHE_MB..=1.1 * CACHE_MB).contains(&occupied), "{occupied} MB");
}

#[test]
fn a_response_that_a_transformer_cannot_edit_is_aborted_also_from_the_cache() {
    let backend = Backend::always(response(
        200,
        "Content-Type: application/json\r\nConnection: close\r\n",
        r#"{"admin":true,"cut":"#,
    ));
    let node = Node::started([("database", "embedded")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
    node.admin_ok(
        "POST",
        "/plugins",
        &json!({"name": "response-transformer", "config": {"remove": {"json": ["admin"]}}}),
    );
    node.admin_ok("POST", "/plugins", &json!({"name": "proxy-cache", "config": {"strategy": "memory"}}));
    for _ in 0..2 {
        assert!(node.get(node.proxy, "/").is_err(), "the client got a complete response");
    }
}
