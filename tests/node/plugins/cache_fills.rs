//! How `proxy-cache` fetches, validates and serves responses. Each test answers the requests at the service itself.
//!
//! A header `Age` makes a response stale at once, so no test waits for an expiry.

use std::io::{BufReader, Read, Write};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::read_head;
use crate::harness::http2_frames::{DATA, END_STREAM, FrameClient, frame};
use crate::harness::process::Node;
use crate::plugins::cached_service::{CachedService, FRESH, LIMIT, summary};

const WINDOW_UPDATE: u8 = 8;

fn read_http2(mut client: FrameClient) -> String {
    client.send(&[0, 1].map(|stream| frame(WINDOW_UPDATE, 0, stream, &(1_u32 << 30).to_be_bytes())).concat()).unwrap();
    let mut body = Vec::new();
    loop {
        let frame = client.read().unwrap();
        if frame.kind == DATA {
            body.extend(&frame.payload);
            if frame.flags & END_STREAM != 0 {
                return String::from_utf8(body).unwrap();
            }
        }
    }
}

/// Returns a text in which each position differs.
fn long_text(bytes: usize) -> String {
    (0..bytes / 8).map(|number| format!("{number:8}")).collect()
}

#[test]
fn validators_work_in_both_directions() {
    let service = CachedService::start(&[("headers", "X-Kong-Upstream-Status")]);
    let has_copy = [("If-None-Match", r#""x,y", W/"v1""#)];
    let polling = service.begin("GET /a", &has_copy);
    let first = service.next();
    assert!(!first.head.contains("if-none-match"), "{}", first.head);
    first.answer(200, &format!("{FRESH}ETag: \"v1\"\r\nAge: 9\r\nX-Kept: 1\r\nX-New: 1\r\n"), "hello");
    assert_eq!(summary(polling), "304 Miss ");

    assert_eq!(service.send("GET /a", &has_copy), "304 Hit ");
    assert_eq!(service.send("GET /a", &[("If-None-Match", "\"v0\"")]), "200 Hit hello");
    assert_eq!(service.send("GET /a", &[("Range", "bytes=1-2")]), "206 Hit el");
    assert_eq!(service.send("GET /a", &[("Range", "bytes=1-2"), ("If-Range", "\"v0\"")]), "200 Hit hello");
    let head = service.begin("HEAD /a", &[]).join().unwrap();
    let shown = ["x-cache-status", "content-length", "x-kong-upstream-status"].map(|name| head.header(name));
    assert_eq!(shown, ["Hit", "5", "200"].map(Some));

    let reloading = service.begin("GET /a", &[("Cache-Control", "max-age=0"), ("If-None-Match", "\"v0\"")]);
    let validation = service.next();
    assert!(validation.head.contains("if-none-match: \"v1\"\r\n") && !validation.head.contains("\"v0\""));
    validation.answer(304, "X-New: 2\r\n", "");
    assert_eq!(summary(reloading), "200 Refresh hello");
    let updated = service.begin("GET /a", &[]).join().unwrap();
    assert_eq!(["x-kept", "x-new"].map(|name| updated.header(name)), ["1", "2"].map(Some));

    assert_eq!(service.fetch("GET /a", &[("Cache-Control", "no-cache")], (200, FRESH, "new")), "200 Bypass new");
    assert_eq!(service.send("GET /a", &[]), "200 Hit new");

    // A response that is not stored answers the conditions too, and the service gets those of later requests.
    assert_eq!(service.fetch("GET /b", &has_copy, (200, "ETag: \"v1\"\r\n", "own")), "304 Bypass ");
    assert_eq!(service.fetch("GET /b", &has_copy, (304, "", "")), "304 Bypass ");
    service.assert_no_request();
}

#[test]
fn the_service_gets_the_conditions_that_a_signature_covers() {
    let service = CachedService::start(&[]);
    let signature = ("Authorization", "AWS4-HMAC-SHA256 Credential=a, SignedHeaders=host;if-none-match, Signature=0");
    let stale = "Cache-Control: max-age=5, stale-if-error=600\r\nAge: 9\r\nETag: \"v1\"\r\n";
    // The second request finds a stored response, whose tag must not replace the signed one.
    for (status, lines, body, expected) in [(200, stale, "one", "200 Miss one"), (304, "", "", "304 Bypass ")] {
        let client = service.begin("GET /a", &[signature, ("If-None-Match", "\"v0\"")]);
        let request = service.next();
        assert!(
            request.head.contains("if-none-match: \"v0\"\r\n") && !request.head.contains("\"v1\""),
            "{}",
            request.head
        );
        request.answer(status, lines, body);
        assert_eq!(summary(client), expected);
    }
}

#[test]
fn a_stale_response_bridges_a_refresh_and_a_failure() {
    let mut service = CachedService::start(&[]);
    let stale = |directive: &str| format!("Cache-Control: max-age=5, {directive}=600\r\nAge: 9\r\nETag: \"v\"\r\n");
    let no_stale = [("Cache-Control", "min-fresh=1")];
    for (line, status, body, expected) in [("GET /a", 200, "new", "200 Hit new"), ("GET /b", 304, "", "200 Hit old")] {
        service.fetch(line, &[], (200, &stale("stale-while-revalidate"), "old"));
        assert_eq!([(); 3].map(|()| service.send(line, &[])), ["200 Hit old"; 3]);
        service.next().answer(status, FRESH, body);
        assert_eq!(service.send(line, &no_stale), expected);
        service.assert_no_request();
    }
    service.wait_for_metric("tidegate_cache_requests_total{result=\"stale\"} 6");

    for line in ["GET /c", "GET /d", "GET /e", "GET /f"] {
        service.fetch(line, &[], (200, &stale("stale-if-error"), "old"));
    }
    assert_eq!(service.fetch("GET /c", &[], (503, "", "down")), "200 Hit old");
    let client = service.begin("GET /d", &[]);
    drop(service.next());
    assert_eq!(summary(client), "200 Hit old");
    service.assert_no_request();

    // Neither a response that has become forbidden nor a purged one returns.
    assert_eq!(service.fetch("GET /e", &[], (403, "", "no")), "403 Bypass no");
    assert_eq!(service.fetch("GET /e", &[], (503, "", "down")), "503 Bypass down");
    let client = service.begin("GET /f", &[]);
    let refresh = service.next();
    service.node.admin("DELETE", "/proxy-cache?url=/f", &Value::Null).unwrap();
    refresh.answer(503, "", "down");
    assert_eq!(summary(client), "503 Bypass down");

    assert_eq!(service.send("GET /d", &[]), "200 Hit old", "no request waits for a failing service");
}

#[test]
fn a_fill_outlasts_its_client_and_obeys_the_other_plugins() {
    let mut service = CachedService::start(&[]);
    let config = json!({"add": {"headers": ["Cache-Control:max-age=600"]}});
    service.node.admin_ok("POST", "/plugins", &json!({"name": "response-transformer", "config": config}));
    service.fetch("GET /0", &[], (200, "", "similar"));
    service.wait_for_metric("tidegate_cache_entries 1");

    let client = service.open("/1");
    let fill = service.next();
    drop(client);
    service.node.wait_for_log("GET /1 HTTP/1.1\" 499");
    fill.answer(200, "", "first");
    service.wait_for_metric("tidegate_cache_entries 2");
    assert_eq!(service.send("GET /1", &[]), "200 Hit first");

    let client = service.open_http2("/2");
    let fill = service.next();
    drop(client);
    service.node.wait_for_log("GET /2 HTTP/2.0\" 499");
    fill.answer(200, "", "second");
    service.wait_for_metric("tidegate_cache_entries 3");
    assert_eq!(read_http2(service.open_http2("/2")), "second");

    let mut client = service.open("/3");
    let mut fill = service.next().stream;
    fill.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 5\r\n\r\nth").unwrap();
    client.read_exact(&mut [0; 12]).unwrap();
    drop(client);
    service.node.wait_for_log("GET /3 HTTP/1.1\" 200");
    fill.write_all(b"ird").unwrap();
    assert_eq!(service.send("GET /3", &[]), "200 Hit third");
    service.assert_no_request();
}

#[test]
fn an_abandoned_fill_holds_nobody_up() {
    let mut service = CachedService::start(&[]);
    let abandon = |service: &CachedService, path: &str| {
        let client = service.open(path);
        let fill = service.next();
        drop(client);
        service.node.wait_for_log(&format!("GET {path} HTTP/1.1\" 499"));
        fill
    };
    service.fetch("GET /0", &[], (200, FRESH, "similar"));
    service.wait_for_metric("tidegate_cache_entries 1");
    let _lost = abandon(&service, "/1");
    assert_eq!(service.fetch("GET /1", &[], (200, FRESH, "again")), "200 Miss again");

    let late = abandon(&service, "/2");
    let client = service.begin("GET /2", &[]);
    let _slower = service.next();
    late.answer(200, FRESH, "first");
    assert_eq!(summary(client), "200 Hit first");

    service.fetch("GET /b", &[], (200, "Cache-Control: max-age=5, stale-if-error=600\r\nAge: 9\r\n", "old"));
    let _hung = abandon(&service, "/b");
    assert_eq!(service.send("GET /b", &[]), "200 Hit old");

    // Its time limit still applies.
    service.node.admin_ok("PATCH", "/services/s", &json!({"read_timeout": 1_000, "retries": 0}));
    let client = service.open("/3");
    let _silent = service.next();
    drop(client);
    service.wait_for_metric("tidegate_cache_bypasses_total{reason=\"failure\"} 1");
}

#[test]
fn an_abandoned_fill_frees_its_place_at_the_target() {
    let service = CachedService::start(&[]);
    let target = service.backend.url().replace("http://", "");
    service.node.admin_ok("POST", "/upstreams", &json!({"name": "u", "tags": ["max-connections:1"]}));
    service.node.admin_ok("POST", "/upstreams/u/targets", &json!({"target": target}));
    service.node.admin_ok("PATCH", "/services/s", &json!({"host": "u"}));
    let client = service.open("/a");
    let _hung = service.next();
    drop(client);
    service.node.wait_for_log("GET /a HTTP/1.1\" 499");
    assert_eq!(service.fetch("GET /b", &[], (200, FRESH, "ok")), "200 Miss ok");
}

#[test]
fn a_range_of_a_stored_response_counts_like_the_whole() {
    let service = CachedService::start(&[]);
    let config = json!({"limits": [{"limit": 2, "period": "year"}], "count_statuses": [200]});
    service.node.admin_ok("POST", "/plugins", &json!({"name": "quota", "config": config}));
    service.fetch("GET /a", &[], (200, FRESH, "all"));
    let range = [("Range", "bytes=0-")];
    assert_eq!(service.send("GET /a", &range), "206 Hit all");
    assert!(service.send("GET /a", &range).starts_with("429"));
}

#[test]
fn the_client_of_a_fill_gets_its_interim_responses() {
    let service = CachedService::start(&[]);
    service.node.admin_ok("PATCH", "/services/s", &json!({"tags": ["interim-responses:on"]}));
    let mut client = BufReader::new(service.open("/a"));
    let mut fill = service.next();
    fill.stream.write_all(b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n").unwrap();
    let hint = read_head(&mut client).unwrap().text;
    assert!(hint.contains(" 103 ") && hint.contains("</a.css>"), "{hint}");
    fill.answer(200, FRESH, "page");
    assert_eq!(service.send("GET /a", &[]), "200 Hit page");
}

#[test]
fn a_fill_yields_only_to_purges_that_select_it() {
    let service = CachedService::start(&[]);
    let purge = |target: &str| service.node.admin("DELETE", target, &Value::Null).unwrap().status;
    let client = service.begin("GET /a", &[]);
    let fill = service.next();
    assert_eq!(purge(&format!("/proxy-cache/{:064}", 1)), 404);
    assert_eq!(
        ["?url=/b", "?prefix=/a/", "?url=http://b.test/a"].map(|it| purge(&format!("/proxy-cache{it}"))),
        [204; 3]
    );
    fill.answer(200, FRESH, "kept");
    let key = client.join().unwrap().header("x-cache-key").unwrap().to_owned();
    assert_eq!(service.send("GET /a", &[]), "200 Hit kept");

    for selection in [&format!("/{key}"), "?url=https://A.test:8443/a%3Fq", "?prefix=/", ""] {
        purge("/proxy-cache");
        let client = service.begin("GET /a", &[]);
        let fill = service.next();
        assert_eq!(purge(&format!("/proxy-cache{selection}")), 204, "{selection}");
        let later = service.begin("GET /a", &[]);
        fill.answer(200, FRESH, "old");
        service.next().answer(200, FRESH, "new");
        assert_eq!([client, later].map(summary), ["200 Miss old", "200 Miss new"], "{selection}");
    }

    for invalid in [
        "?path=/a",
        "?url=",
        "?url=a.test/a",
        "?url=//a.test/a",
        "?prefix=/a*",
        "?url=/a&url=/b",
        &format!("/{key}?url=/a"),
    ] {
        assert_eq!(purge(&format!("/proxy-cache{invalid}")), 400, "{invalid}");
    }
    assert_eq!(service.node.admin("DELETE", "/proxy-cache", &json!({"url": "/b"})).unwrap().status, 400);
    let login = json!({"name": "key-auth", "enabled": false, "config": {"key_names": ["pass"]}});
    service.node.admin_ok("POST", "/plugins", &login);
    for credential in ["apikey", "jwt", "access_token", "pass"] {
        assert_eq!(purge(&format!("/proxy-cache?url=/b&{credential}=x")), 204, "{credential}");
    }
    assert_eq!(service.send("GET /a", &[]), "200 Hit new");
}

#[test]
fn slow_clients_are_neither_cut_nor_waited_for() {
    let mut service = CachedService::start(&[("client_memory_max", "8m"), ("proxy_cache_memory_max", "4m")]);
    let body = long_text(1_500_000);
    let stalled = service.open_http2("/first");
    service.next().answer(200, FRESH, &body);
    assert!(read_http2(service.open_http2("/first")) == body);

    // The cache has room for a few of these bodies only. Every other one has no length, so its copy ends in the middle.
    let mut misses = vec![stalled];
    for number in 0..8 {
        misses.push(service.open_http2(&format!("/{number}")));
        let length = if number % 2 == 0 { format!("Content-Length: {}\r\n", body.len()) } else { String::new() };
        service.next().answer_unframed(200, &format!("{FRESH}{length}"), &body);
    }
    let lacks_room = |node: &mut Node| node.metrics().contains("\"no_room\"");
    service.node.wait_for("all bodies are copied", LIMIT, lacks_room);
    assert!(misses.into_iter().all(|client| read_http2(client) == body));

    service.node.admin("DELETE", "/proxy-cache", &Value::Null).unwrap();
    service.fetch("GET /hit", &[], (200, FRESH, &body));
    let hits: Vec<_> = (0..20).map(|_| service.open("/hit")).collect();
    service.wait_for_metric("tidegate_cache_requests_total{result=\"hit\"} 21");
    for mut client in hits {
        let mut response = String::new();
        client.read_to_string(&mut response).unwrap();
        assert!(response.ends_with(&body), "{} bytes", response.len());
    }
}

#[test]
fn operators_see_why_a_response_is_not_stored() {
    let mut service = CachedService::start(&[("proxy_cache_body_max", "100k")]);
    service.fetch("GET /type", &[], (200, &format!("{FRESH}Content-Type: application/json; charset=utf-8\r\n"), "{}"));
    assert!(service.explain("url=/type").contains("'application/json; charset=utf-8' is not in config.content_type"));
    assert!(service.explain("url=/type&method=POST").contains("config.request_method"));
    service.wait_for_metric("tidegate_cache_bypasses_total{reason=\"content_type\"} 1");
    service.fetch("GET /type", &[], (200, FRESH, "plain"));
    assert!(service.explain("url=/type").contains("no recent bypass"));

    let body = long_text(800_000);
    let client = service.begin("GET /long", &[]);
    service.next().answer_unframed(200, FRESH, &body);
    assert!(client.join().unwrap().text() == body);
    assert!(service.explain("url=/long").contains("proxy_cache_body_max"));

    let mut client = service.open("/cut");
    service.next().answer_unframed(200, &format!("{FRESH}Content-Length: 9\r\n"), "part");
    let _ = client.read_to_end(&mut Vec::new());
    assert_eq!(service.fetch("GET /cut", &[], (200, FRESH, "whole")), "200 Miss whole");
}

#[test]
fn changed_options_apply_to_sharing_and_to_stored_responses() {
    let service = CachedService::start(&[]);
    service.node.admin_ok("POST", "/plugins", &json!({"name": "key-auth"}));
    let [ann, bob] = ["ann", "bob"].map(|name| {
        service.node.admin_ok("POST", "/consumers", &json!({"username": name}));
        service.node.admin_ok("POST", &format!("/consumers/{name}/key-auth"), &json!({"key": name}));
        [("apikey", name)]
    });
    let change = |change: Value| service.node.admin_ok("PATCH", "/plugins/cache", &change);
    let is_separate = |line: &str, lines: &str| {
        assert_eq!(service.fetch(line, &ann, (200, lines, "ann")), "200 Miss ann");
        assert_eq!(service.fetch(line, &bob, (200, lines, "bob")), "200 Miss bob");
        assert_eq!(service.send(line, &ann), "200 Hit ann");
    };
    let public = "Cache-Control: public, max-age=600\r\n";
    is_separate("GET /a", public);

    change(json!({"tags": ["public-responses:shared"]}));
    service.fetch("GET /a", &ann, (200, public, "all"));
    assert_eq!(service.send("GET /a", &bob), "200 Hit all");
    assert!(service.send("GET /a", &[]).starts_with("401"));
    is_separate("GET /b", FRESH);
    is_separate("GET /c", &format!("{public}Vary: X-Consumer-ID\r\n"));

    change(json!({"config": {"cache_control": false}}));
    service.fetch("GET /d", &ann, (200, "", "old"));
    while service.begin("GET /d", &ann).join().unwrap().header("age") == Some("0") {
        thread::sleep(Duration::from_millis(200));
    }
    change(json!({"config": {"cache_ttl": 1}}));
    assert_eq!(service.fetch("GET /d", &ann, (200, "", "new")), "200 Miss new");
}
