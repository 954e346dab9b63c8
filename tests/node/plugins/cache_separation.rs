//! `proxy-cache` returns a response only for requests to which the service would have given the same one.

use serde_json::json;

use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::harness::time_limits::WAIT_MAX;
use crate::rollouts;
use crate::scenario::client::Client;

/// The statuses of two requests that are sent in turn, twice.
const SEPARATE: [&str; 4] = ["Miss", "Miss", "Hit", "Hit"];
const SHARED: [&str; 4] = ["Miss", "Hit", "Hit", "Hit"];
const NOT_STORED: [&str; 4] = ["Bypass"; 4];
const NOT_REUSED: [&str; 4] = ["Miss"; 4];

#[test]
fn personal_responses_are_not_shared() {
    let node = caching_node(Node::new([("database", "embedded"), ("trusted_ips", "127.0.0.0/8")]), &service());
    let users = ["Private-Token: ann", "Private-Token: bob"];
    let signs = [
        "Cache-Control: Private",
        "Cache-Control: public; no-store",
        "Cache-Control: no-cache=\"x-token\"",
        "CDN-Cache-Control: private",
        "Cloudflare-CDN-Cache-Control: no-store",
        "Surrogate-Control: no-store",
    ];
    for (cache_control, with_cookie, expected) in [(true, NOT_STORED, NOT_STORED), (false, NOT_REUSED, SEPARATE)] {
        node.admin_ok("PATCH", "/plugins/cache", &json!({"config": {"cache_control": cache_control}}));
        check(&node, "Set-Cookie: sid=1", ["A: 1"; 2], with_cookie);
        check(&node, "Cache-Control: public, max-age=60", users, SHARED);
        for sign in signs {
            check(&node, sign, users, expected);
        }
        for stale in ["Cache-Control: public, max-age=0", "Cache-Control: s-maxage=0"] {
            check(&node, stale, users, expected);
            check(&node, stale, ["Cookie: sid=ann", "Accept: */*"], expected);
        }
    }

    let addresses = ["X-Real-IP: 192.0.2.1", "X-Real-IP: 192.0.2.2"];
    check(&node, signs[0], addresses, SEPARATE);
    check(&node, "Vary: X-Forwarded-For", addresses, SEPARATE);
    check(&node, "A: 1", addresses, SHARED);
    check(&node, signs[0], ["X-Request-Id: 1", "User-Agent: other"], SHARED);

    let hides = json!({"remove": {"headers": ["Set-Cookie", "Cache-Control"]}});
    node.admin_ok("POST", "/plugins", &json!({"name": "response-transformer", "config": hides}));
    check(&node, signs[0], users, SEPARATE);
    check(&node, "Set-Cookie: sid=1", users, NOT_REUSED);
}

#[test]
fn what_the_service_is_told_separates_responses() {
    let mut node = Node::new([("database", "embedded"), ("trusted_ips", "127.0.0.0/8")]);
    let other_port = free_address();
    node.change_setting("allow_path_headers", "X-Original-URL");
    node.change_setting("proxy_listen", &format!("{}, {} ssl, {other_port}", node.proxy, node.proxytls));
    let node = caching_node(node, &service());
    for expected in ["Miss", "Hit"] {
        for (address, is_tls) in [(node.proxy, false), (node.proxytls, true), (other_port, false)] {
            assert_eq!(status(Client::new(address, is_tls), &["Host: a.test"]), expected, "{address}");
        }
    }

    let code = "ngx.var.upstream_x_forwarded_host = kong.request.get_header('site') or 'a.test'";
    for (name, config) in [
        ("correlation-id", json!({"header_name": "Own-Id"})),
        ("zipkin", json!({"sample_ratio": 1})),
        ("response-ratelimiting", json!({"limits": {"a": {"hour": 100}}})),
        ("request-transformer", json!({"rename": {"headers": ["tenant:x-tenant"]}})),
        ("pre-function", json!({"access": [code]})),
    ] {
        node.admin_ok("POST", "/plugins", &json!({"name": name, "config": config}));
    }
    node.admin_ok("PATCH", "/routes/r", &json!({"preserve_host": true}));
    for headers in [
        ["X-Forwarded-Proto: http", "X-Forwarded-Proto: https"],
        ["X-Forwarded-Host: a.test", "X-Forwarded-Host: b.test"],
        ["X-Forwarded-Port: 1", "X-Forwarded-Port: 2"],
        ["X-Forwarded-Path: /a", "X-Forwarded-Path: /b"],
        ["X-Forwarded-Prefix: /a", "X-Forwarded-Prefix: /b"],
        ["Forwarded: proto=http", "Forwarded: proto=https"],
        ["X-Original-URL: /a", "X-Original-URL: /b"],
        ["Host: a.test:1", "Host: a.test:2"],
        ["X_Api_Key: a", "X_Api_Key: b"],
        ["Tenant: a", "Tenant: b"],
        ["Site: a.test", "Site: b.test"],
    ] {
        check(&node, "A: 1", headers, SEPARATE);
    }
    check(&node, "A: 1", ["Forwarded: for=192.0.2.1", "Forwarded: for=192.0.2.2"], SHARED);
}

#[test]
fn a_request_that_is_sent_elsewhere_gets_no_earlier_response() {
    let [first, second] = [service(), service()];
    let node = caching_node(Node::new([("database", "embedded")]), &first);
    node.admin_ok("PUT", "/services/other", &json!({"url": first.url()}));
    node.admin_ok("PUT", "/upstreams/pool", &json!({}));
    node.admin_ok("POST", "/upstreams/pool/targets", &json!({"target": first.address}));
    let twice = || [(); 2].map(|()| status(Client::new(node.proxy, false), &[]));
    assert_eq!(twice(), ["Miss", "Hit"]);

    for (path, change, expected) in [
        ("/services/s", json!({"retries": 1, "tags": ["a"]}), "Hit"),
        ("/services/s", json!({"port": second.address.port()}), "Miss"),
        ("/services/s", json!({"path": "/v2"}), "Miss"),
        ("/services/s", json!({"host": "pool"}), "Miss"),
        ("/upstreams/pool", json!({"host_header": "b.test"}), "Miss"),
        ("/routes/r", json!({"paths": ["/a/b"]}), "Miss"),
        ("/routes/r", json!({"strip_path": false}), "Miss"),
        ("/routes/r", json!({"preserve_host": true}), "Miss"),
        ("/routes/r", json!({"service": {"name": "other"}}), "Miss"),
        ("/services/other", json!({"host": "pool"}), "Miss"),
    ] {
        node.admin_ok("PATCH", path, &change);
        assert_eq!(twice(), [expected, "Hit"], "{path} {change}");
    }

    rollouts::fill(&node, "next", &[("POST /upstreams/pool/targets", json!({"target": second.address}))]);
    rollouts::start(&node, "next", json!([{"percent": 100}]));
    assert_eq!(twice(), ["Miss", "Hit"]);
}

/// Starts a service whose responses have the header that the request has in `x-answer`.
fn service() -> Backend {
    Backend::answering(|request| {
        let header = request.head.lines().find_map(|line| line.strip_prefix("x-answer: ")).unwrap_or("A: 1");
        response(200, &format!("Content-Type: text/plain\r\nCache-Control: max-age=600\r\n{header}\r\n"), "ok")
    })
}

fn caching_node(node: Node, service: &Backend) -> Node {
    let node = node.into_ready();
    node.admin_ok("PUT", "/services/s", &json!({"url": service.url()}));
    node.admin_ok("PUT", "/services/s/routes/r", &json!({"paths": ["/a"]}));
    node.admin_ok("PUT", "/plugins/cache", &json!({"name": "proxy-cache", "config": {"strategy": "memory"}}));
    node
}

/// Sends two requests that differ in one header, twice, to a new URL. `answer`: a header of the responses.
#[track_caller]
fn check(node: &Node, answer: &str, [one, other]: [&str; 2], expected: [&str; 4]) {
    let target = format!("/a/{}", uuid::Uuid::new_v4());
    let answer = format!("x-answer: {answer}");
    let send = |header| status_of(Client::new(node.proxy, false), &target, &[&answer, header]);
    assert_eq!([one, other, one, other].map(send), expected, "{answer}, {one}");
}

fn status(client: Client, headers: &[&str]) -> String {
    status_of(client, "/a/b/c", headers)
}

/// Returns `X-Cache-Status` of the response.
fn status_of(mut client: Client, target: &str, headers: &[&str]) -> String {
    let headers = headers.iter().map(|line| line.split_once(": ").unwrap());
    let headers: Vec<_> = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let response = client.request("GET", target, &headers, b"", WAIT_MAX).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    response.header("x-cache-status").unwrap().to_owned()
}
