//! Each way in which a request fails has its own cause, which operators can read afterwards.

use std::io::{BufReader, Read, Write};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::http2_frames::{END_HEADERS, END_STREAM, FrameClient, HEADERS, frame, request};
use crate::harness::name_server::NameServer;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

/// Starts a service that reads the head of a request, sends these bytes, and closes the connection.
fn sending(response: &'static str) -> Backend {
    Backend::with_handler(move |mut stream| {
        read_head(&mut BufReader::new(stream.try_clone().unwrap()));
        let _ = stream.write_all(response.as_bytes());
    })
}

/// Adds a service with the route `/NAME`.
fn add(node: &Node, name: &str, service: Value) {
    node.admin_ok("PUT", &format!("/services/{name}"), &service);
    let route = json!({ "name": name, "paths": [format!("/{name}")] });
    node.admin_ok("POST", &format!("/services/{name}/routes"), &route);
}

/// Returns the kept failure that a query selects. It is kept just after the client has its response.
fn kept(node: &mut Node, query: &str) -> Value {
    let mut failure = Value::Null;
    node.wait_for(&format!("no failure has {query}"), WAIT_MAX, |node| {
        failure = node.read(&format!("/cluster/failures?{query}"))["data"][0].clone();
        !failure.is_null()
    });
    failure
}

#[track_caller]
fn check(failure: &Value, (status, by, reason): (u16, &str, &str), outcomes: &[&str]) {
    let responder = failure["plugin"].as_str().or(failure["answered_by"].as_str());
    assert_eq!((failure["status"].as_u64(), responder), (Some(status.into()), Some(by)), "{failure:#}");
    assert!(failure["reason"].as_str().is_some_and(|text| text.contains(reason)), "{reason}: {failure:#}");
    let tries = failure["tries"].as_array().unwrap();
    assert_eq!(tries.len(), outcomes.len(), "{failure:#}");
    for (tried, outcome) in tries.iter().zip(outcomes) {
        assert!(tried["outcome"].as_str().unwrap().contains(outcome), "{outcome}: {failure:#}");
        assert!(tried["duration_ms"].is_number() && tried["address"] == failure["upstream"], "{failure:#}");
    }
}

#[test]
fn failures_of_services_look_different_for_each_kind_of_client() {
    let names = NameServer::start();
    let (mut node, closed) = (Node::new([("dns_resolver", names.address.to_string())]), free_address());
    let http2_address = free_address();
    node.change_setting("proxy_listen", &format!("{}, {http2_address} http2", node.proxy));
    let mut node = node.into_ready();
    let (dropping, failing) =
        (sending(""), sending("HTTP/1.1 502 Bad Gateway\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"));
    let silent = Backend::silent();
    let without_tls = Backend::with_handler(|mut stream| {
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        let _ = stream.read_to_end(&mut Vec::new());
    });
    node.admin_ok("PUT", "/upstreams/pool", &json!({}));
    let refused = "cannot connect: Connection refused";
    let table: [(&str, String, _, &[&str]); 8] = [
        ("closed", format!("http://{closed}"), (502, "gateway", refused), &[refused, refused]),
        ("call", format!("grpc://{closed}"), (502, "gateway", refused), &[refused, refused]),
        ("dropped", dropping.url(), (502, "gateway", "connection closed"), &["connection closed"]),
        ("tls", format!("https://{}", without_tls.address), (502, "gateway", "TLS handshake failed"), &["TLS"]),
        ("slow", silent.url(), (504, "gateway", "timeout"), &["read or write timeout"]),
        ("nameless", "http://nameless.test".to_owned(), (503, "gateway", "does not exist"), &[]),
        ("empty", "http://pool".to_owned(), (503, "gateway", "no available target"), &[]),
        ("own", failing.url(), (502, "service", "responded with status 502"), &["status 502"]),
    ];
    for (name, url, cause, tries) in table {
        let timeout_ms = if name == "slow" { 20 } else { 60_000 };
        add(&node, name, json!({ "url": url, "retries": tries.len().saturating_sub(1), "read_timeout": timeout_ms }));
        let call = [("content-type".to_owned(), "application/grpc".to_owned())];
        let proxy = node.proxy;
        let http2 = || Client::http2(http2_address, proxy);
        for (mut client, headers) in [(Client::new(node.proxy, false), &[][..]), (http2(), &[]), (http2(), &call)] {
            let response = client.request("GET", &format!("/{name}"), headers, b"", WAIT_MAX).unwrap();
            let id = response.header("x-kong-request-id").unwrap();
            check(&kept(&mut node, &format!("request_id={id}")), cause, tries);
        }
    }

    let cut = sending("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf");
    add(&node, "cut", json!({ "url": cut.url() }));
    let _ = node.get(node.proxy, "/cut");
    check(&kept(&mut node, "route=cut"), (200, "service", "response body is incomplete"), &["status 200"]);

    let (sender, received) = std::sync::mpsc::channel();
    let holding = Backend::with_handler(move |mut stream| {
        sender.send(()).unwrap();
        let _ = stream.read_to_end(&mut Vec::new());
    });
    add(&node, "left", json!({ "url": holding.url() }));
    let http1 = requests::begin(node.proxy, b"GET /left HTTP/1.1\r\nHost: a.test:81\r\n\r\n");
    received.recv_timeout(WAIT_MAX).unwrap();
    drop(http1);
    let left = kept(&mut node, "route=left");
    check(&left, (499, "nobody", "before the response"), &["before the client left"]);
    assert_eq!((&left["scheme"], &left["host"], &left["port"]), (&json!("http"), &json!("a.test"), &json!(81)));

    add(&node, "cancelled", json!({ "url": holding.url() }));
    let mut http2 = FrameClient::connect(http2_address, &[]).unwrap();
    http2.send(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &request("GET", "/cancelled"))).unwrap();
    received.recv_timeout(WAIT_MAX).unwrap();
    drop(http2);
    check(&kept(&mut node, "route=cancelled"), (499, "nobody", "before the response"), &["before the client left"]);

    let id = kept(&mut node, "route=closed")["request_id"].take();
    let output = node.command(&format!("tail --request-id {}", id.as_str().unwrap())).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.lines().count() == 1 && text.contains(&format!("2 tries {closed}: {refused}")), "{text}");
    assert_eq!(node.command("tail --request-id 0").output().unwrap().status.code(), Some(1));
}

#[test]
fn a_plugin_that_answers_is_named_with_its_message_but_without_credentials() {
    let (backend, mut node) = (Backend::responding_ok(), Node::started([("database", "embedded")]));
    let plugin = |node: &Node, route: &str, name: &str, config: Value| {
        node.admin_ok("POST", &format!("/routes/{route}/plugins"), &json!({ "name": name, "config": config }))["id"]
            .take()
    };
    for name in ["keyed", "quoting", "late", "failing"] {
        add(&node, name, json!({ "url": backend.url() }));
    }
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({ "key": "key-of-ann" }));
    plugin(&node, "keyed", "cors", json!({}));
    let key_auth = plugin(&node, "keyed", "key-auth", json!({}));
    let closing = json!({ "name": "request-termination", "config": { "message": "closed for ann" } });
    node.admin_ok("POST", "/consumers/ann/plugins", &closing);
    let quote = "kong.response.exit(403, {message = 'bad ' .. kong.request.get_header('authorization'):sub(8) .. ' and ' \
                 .. kong.request.get_query_arg('token')})";
    plugin(&node, "quoting", "pre-function", json!({ "access": [quote] }));
    plugin(&node, "late", "post-function", json!({ "header_filter": ["kong.response.exit(500)"] }));
    plugin(&node, "failing", "pre-function", json!({ "access": ["error('out of luck')"] }));
    let table: [(&str, _, &[&str]); 6] = [
        ("/keyed", (401, "key-auth", "No API key found in request"), &[]),
        ("/keyed?apikey=key-of-ann", (503, "request-termination", "closed for ann"), &[]),
        ("/quoting?token=second-secret", (403, "pre-function", "bad *** and ***"), &[]),
        ("/late", (500, "post-function", "replaced the status"), &["status 200"]),
        ("/failing", (500, "pre-function", "out of luck"), &[]),
        ("/other", (404, "gateway", "no Route matched"), &[]),
    ];
    for (target, cause, tries) in table {
        let response = requests::get(node.proxy, target, &[("Authorization", "Bearer first-secret")]);
        let failure = kept(&mut node, &format!("request_id={}", response.header("x-kong-request-id").unwrap()));
        check(&failure, cause, tries);
        assert!(!["-secret", "key-of-ann"].iter().any(|secret| failure.to_string().contains(secret)), "{failure:#}");
    }
    assert_eq!(kept(&mut node, "route=keyed&status=4xx")["plugin_id"], key_auth);

    let explain = |query: &str| node.read(&format!("/debug/match?url=/keyed{query}"));
    for query in ["&header=ApiKey:key-of-ann", "%3Fapikey=key-of-ann"] {
        let explained = explain(query);
        assert_eq!(explained["consumer"]["name"], "ann", "{explained:#}");
        assert_eq!(explained["plugins"][2]["name"], "request-termination", "{explained:#}");
    }
    for (query, note) in [("&header=apikey:other", "is unknown"), ("", "name the consumer")] {
        let explained = explain(query);
        assert!(explained["consumer"].is_null() && explained["note"].to_string().contains(note), "{explained:#}");
    }
    for name in ["keyed", "late"] {
        node.admin_ok("PATCH", &format!("/services/{name}"), &json!({ "enabled": false }));
    }
    let candidates = explain("")["candidates"].take();
    let disabled = candidates.as_array().unwrap().iter().filter(|other| other["lost"] == "service is disabled");
    assert_eq!(disabled.map(|other| &other["route"]["name"]).collect::<Vec<_>>(), ["keyed"], "{candidates:#}");
}
