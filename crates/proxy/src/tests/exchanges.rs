//! Successful exchanges: forwarded heads and bodies, connection reuse, and access log lines.

use serde_json::json;
use tidegate_entity::Kind;

use crate::benchmark::HeadRewriter;
use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, entity, plain_route, plain_service};

const HELLO: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nX-Mixed-Case: 1\r\n\r\nhello";

#[test]
fn a_request_and_its_response_are_forwarded() {
    let backend = TestBackend::responding(HELLO);
    let gateway =
        Gateway::with(backend.address, json!({"path": "/up"}), json!({"paths": ["/api"], "strip_path": true}), |_| {});
    let response = gateway.fetch("GET /api/x%20y?q=%2F HTTP/1.1\r\nHost: Web.Test:99\r\nX-My-Header: a\r\n\r\n");
    assert_eq!((response.status, response.text()), (200, "hello"));
    assert!(response.head.contains("\r\nX-Mixed-Case: 1\r\n"), "{}", response.head);
    assert_eq!(response.header("via"), Some(concat!("1.1 tidegate/", env!("CARGO_PKG_VERSION"))));
    assert_eq!(response.header("server"), Some(concat!("tidegate/", env!("CARGO_PKG_VERSION"))));
    assert!(response.header("date").is_some());
    for latency in ["x-kong-proxy-latency", "x-kong-upstream-latency"] {
        assert!(response.header(latency).is_some_and(|value| value.parse::<u64>().is_ok()), "{}", response.head);
    }
    let received = backend.last_request();
    assert_eq!(received.line(), "GET /up/x%20y?q=%2F HTTP/1.1");
    assert!(received.head.contains("\r\nX-My-Header: a\r\n"), "{}", received.head);
    let port = gateway.address().port().to_string();
    let host = backend.address.to_string();
    for (name, value) in [
        ("host", host.as_str()),
        ("connection", "keep-alive"),
        ("x-real-ip", "127.0.0.1"),
        ("x-forwarded-for", "127.0.0.1"),
        ("x-forwarded-proto", "http"),
        ("x-forwarded-host", "web.test"),
        ("x-forwarded-port", port.as_str()),
        ("x-forwarded-path", "/api/x%20y"),
        ("x-forwarded-prefix", "/api"),
        ("x-kong-request-id", response.header("x-kong-request-id").unwrap()),
    ] {
        assert_eq!(received.header(name), Some(value), "{name}");
    }
}

/// The benchmark counts instructions of the same work that a node does.
#[test]
fn the_benchmark_writes_the_same_request_head_as_a_node() {
    let request = "GET /api/x?q=1 HTTP/1.1\r\nHost: Web.Test:99\r\nX-My-Header: a\r\n\r\n";
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({"paths": ["/api"], "strip_path": true}), |_| {});
    assert_eq!(gateway.fetch(request).status, 200);
    // Returns the header lines except those whose values differ between nodes and requests, and the total number of
    // lines.
    let lines = |head: &str| {
        let is_constant = |line: &&str| {
            let line = line.to_ascii_lowercase();
            !["host:", "x-forwarded-port:", "x-kong-request-id:"].iter().any(|name| line.starts_with(name))
        };
        let mut lines: Vec<String> = head.trim_end().lines().filter(is_constant).map(str::to_owned).collect();
        lines.sort_unstable();
        (lines, head.trim_end().lines().count())
    };
    let mut rewriter = HeadRewriter::default();
    let written = String::from_utf8(rewriter.rewrite(request.as_bytes(), "/api".len()).unwrap().to_vec()).unwrap();
    assert_eq!(lines(&written), lines(&backend.last_request().head));
    assert!(rewriter.rewrite(b"GET / HTTP/1.0\r\n\r\n", 0).is_none());
}

#[test]
fn a_connection_serves_sequential_and_pipelined_requests() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    for _ in 0..3 {
        client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        assert_eq!(client.read_response("GET").text(), "hello");
    }
    client.send(&b"GET / HTTP/1.1\r\nHost: a\r\n\r\n".repeat(5));
    for _ in 0..5 {
        assert_eq!(client.read_response("GET").text(), "hello");
    }
    client.close_write();
    assert!(client.is_closed() && gateway.becomes_idle());
    assert_eq!(gateway.log_lines().len(), 8);
}

#[test]
fn a_connection_is_closed_after_the_maximum_number_of_requests() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.keepalive_requests = 2);
    let mut client = gateway.connect();
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(client.read_response("GET").header("connection"), None);
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(client.read_response("GET").header("connection"), Some("close"));
    assert!(client.is_closed());
}

#[test]
fn a_response_to_head_has_a_length_and_no_body() {
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nContent-Length: 1234\r\n\r\n");
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    for _ in 0..2 {
        client.send(b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n");
        let response = client.read_response("HEAD");
        assert_eq!((response.status, response.header("content-length")), (200, Some("1234")));
    }
    assert_eq!(backend.last_request().line(), "HEAD / HTTP/1.1");
}

#[test]
fn responses_with_a_bodiless_status_have_no_body() {
    for status in ["204 No Content", "304 Not Modified"] {
        let backend = TestBackend::responding(format!("HTTP/1.1 {status}\r\nETag: \"x\"\r\n\r\n"));
        let gateway = Gateway::new(backend.address);
        let mut client = gateway.connect();
        for _ in 0..2 {
            client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
            let response = client.read_response("GET");
            assert_eq!(response.status.to_string(), status[..3]);
            assert_eq!((response.header("etag"), response.header("transfer-encoding")), (Some("\"x\""), None));
        }
    }
}

#[test]
fn chunked_bodies_are_forwarded_in_both_directions() {
    let backend = TestBackend::responding(
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n4\r\ndefg\r\n0\r\n\r\n",
    );
    let gateway = Gateway::new(backend.address);
    let response = gateway.fetch(
        "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n7\r\n, world\r\n0\r\n\r\n",
    );
    assert_eq!((response.text(), response.header("content-length")), ("abcdefg", None));
    let received = backend.last_request();
    assert_eq!(received.body, b"hello, world");
    assert_eq!((received.header("content-length"), received.header("transfer-encoding")), (Some("12"), None));
}

#[test]
fn without_buffering_a_body_is_streamed_with_the_clients_framing() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({"request_buffering": false}), |_| {});
    let body = "x".repeat(300_000);
    gateway.fetch(&format!("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
    assert_eq!(
        (backend.last_request().body.len(), backend.last_request().header("content-length")),
        (300_000, Some("300000"))
    );
    gateway.fetch(&format!(
        "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
        body.len()
    ));
    assert_eq!(
        (backend.last_request().body.len(), backend.last_request().header("transfer-encoding")),
        (300_000, Some("chunked"))
    );
}

#[test]
fn trailers_are_forwarded_to_clients_that_accept_them() {
    let backend = TestBackend::responding(
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n3\r\nabc\r\n0\r\nX-Sum: 6\r\n\r\n",
    );
    let gateway = Gateway::new(backend.address);
    let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\nTE: trailers\r\n\r\n");
    assert_eq!((response.header("trailer"), response.text().to_lowercase().as_str()), (Some("X-Sum"), "abc|x-sum: 6"));
    assert_eq!(backend.last_request().header("te"), Some("trailers"));
    let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!((response.header("trailer"), response.text()), (None, "abc"));
}

#[test]
fn the_gateway_sends_100_continue_and_does_not_forward_expect() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(b"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n");
    assert!(client.read_head().starts_with("HTTP/1.1 100 "));
    client.send(b"body");
    assert_eq!(client.read_response("POST").text(), "hello");
    assert_eq!((backend.last_request().header("expect"), &backend.last_request().body[..]), (None, &b"body"[..]));
}

#[test]
fn a_rejected_request_gets_no_100_continue() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::with(backend.address, json!({}), json!({"paths": ["/a"]}), |_| {});
    let mut client = gateway.connect();
    client.send(b"POST /b HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n");
    assert_eq!(client.read_response("POST").status, 404);
}

#[test]
fn a_content_length_of_zero_is_forwarded() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    gateway.fetch("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n");
    assert_eq!(backend.last_request().header("content-length"), Some("0"));
    gateway.fetch("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n");
    assert_eq!(backend.last_request().header("content-length"), Some("0"));
    gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(backend.last_request().header("content-length"), None);
}

#[test]
fn an_http10_client_gets_a_response_and_the_connection_is_closed() {
    let backend = TestBackend::responding("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n");
    let gateway = Gateway::new(backend.address);
    let response = gateway.fetch("GET / HTTP/1.0\r\n\r\n");
    assert_eq!(
        (response.text(), response.header("connection"), response.header("transfer-encoding")),
        ("abc", Some("close"), None)
    );
    assert!(backend.last_request().header("via").unwrap().starts_with("1 tidegate/"));
}

#[test]
fn connection_close_from_the_client_is_respected() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    let mut client = gateway.connect();
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    assert_eq!(client.read_response("GET").header("connection"), Some("close"));
    assert!(client.is_closed());
    assert_eq!(backend.last_request().header("connection"), Some("keep-alive"));
}

#[test]
fn the_host_of_an_absolute_target_replaces_the_host_header() {
    let backend = TestBackend::responding(HELLO);
    let gateway =
        Gateway::with(backend.address, json!({}), json!({"hosts": ["b.test"], "preserve_host": true}), |_| {});
    assert_eq!(gateway.fetch("GET http://b.test/x?y HTTP/1.1\r\nHost: a.test\r\n\r\n").status, 200);
    assert_eq!(
        (backend.last_request().line(), backend.last_request().header("host")),
        ("GET /x?y HTTP/1.1", Some("b.test"))
    );
}

#[test]
fn a_replay_is_an_error_unless_allowed() {
    let backend = TestBackend::responding(
        "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.fly.replay+json\r\nfly-replay: app=x\r\nContent-Length: 12\r\n\r\n{\"app\":\"xx\"}",
    );
    let gateway = Gateway::new(backend.address);
    let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!((response.status, response.header("fly-replay"), backend.requests().len()), (502, None, 1));
    let gateway = Gateway::with(backend.address, json!({}), json!({}), |options| options.allow_fly_replay = true);
    let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!((response.text(), response.header("fly-replay")), ("{\"app\":\"xx\"}", Some("app=x")));
}

#[test]
fn debug_headers_are_sent_if_enabled() {
    let backend = TestBackend::responding(HELLO);
    let ask = |allowed| {
        let gateway =
            Gateway::with(backend.address, json!({}), json!({}), |options| options.allow_debug_header = allowed);
        let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\nKong-Debug: 1\r\n\r\n");
        (response.header("kong-route-name").map(str::to_owned), response.header("kong-service-name").map(str::to_owned))
    };
    assert_eq!(ask(true), (Some("r".to_owned()), Some("s".to_owned())));
    assert_eq!(ask(false), (None, None));
}

#[test]
fn each_exchange_has_an_access_log_line() {
    let backend = TestBackend::responding(HELLO);
    let gateway = Gateway::new(backend.address);
    gateway.fetch("GET /x?y=1 HTTP/1.1\r\nHost: a\r\nUser-Agent: probe/1\r\nReferer: r\r\n\r\n");
    assert!(gateway.becomes_idle());
    let lines = gateway.log_lines();
    assert_eq!(lines.len(), 1);
    assert!(lines[0].starts_with("127.0.0.1 - - ["), "{lines:?}");
    assert!(lines[0].contains("] \"GET /x?y=1 HTTP/1.1\" 200 5 \"r\" \"probe/1\" kong_request_id: \""), "{lines:?}");
}

#[test]
fn routes_without_a_service_or_with_another_protocol_return_errors() {
    let backend = TestBackend::responding(HELLO);
    let route = |id, changes| entity(Kind::ROUTES, id, plain_route(), changes);
    let entities = vec![
        entity(Kind::SERVICES, 1, plain_service(backend.address), json!({})),
        route(2, json!({"paths": ["/none"], "service": null})),
        route(3, json!({"paths": ["/secure"], "protocols": ["https"]})),
        route(4, json!({"paths": ["/moved"], "protocols": ["https"], "https_redirect_status_code": 308})),
        route(5, json!({"paths": ["/grpc"], "protocols": ["grpc"]})),
    ];
    let gateway = Gateway::with_entities(entities, |_| {});
    let ask = |path: &str| gateway.fetch(&format!("GET {path} HTTP/1.1\r\nHost: Web.Test:8000\r\n\r\n"));
    assert!(ask("/none").text().contains("no Service found with those values"));
    let response = ask("/secure");
    assert_eq!((response.status, response.header("upgrade")), (426, Some("TLS/1.2, HTTP/1.1")));
    let response = ask("/moved/a%20b?x=%2F");
    assert_eq!((response.status, response.header("location")), (308, Some("https://web.test/moved/a%20b?x=%2F")));
    assert_eq!(ask("/grpc").status, 415);
    let response = ask("/nothing");
    assert_eq!((response.status, response.header("content-type")), (404, Some("application/json; charset=utf-8")));
    assert!(
        response.text().starts_with("{\n  \"message\":\"no Route matched with those values\",\n  \"request_id\":\"")
    );
    assert!(response.header("x-kong-response-latency").is_some() && response.header("via").is_none());
    assert_eq!(backend.requests().len(), 0);
}
