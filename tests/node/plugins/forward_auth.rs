//! `forward-auth` in a running node: many users behind one limit, other protocols, and a server that fails.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;

use serde_json::json;

use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::lua::plugin_folder::add_route;
use crate::scenario::client::Client;
use crate::scenario::upstream::Upstream;

/// Starts a server that responds to the text of each request with the status, the headers and the body from `respond`.
fn server(respond: impl Fn(&str) -> (u16, String, String) + Send + Sync + 'static) -> Backend {
    Backend::answering(move |request| {
        let (status, headers, body) = respond(&format!("{}{}", request.head, request.text()));
        response(status, &headers, &body)
    })
}

/// Starts a service that responds with the request, and lets caches store that.
fn echo_service() -> Backend {
    server(|request| (200, "Content-Type: text/plain\r\nCache-Control: max-age=600\r\n".to_owned(), request.to_owned()))
}

/// Starts a server that takes `X-Login` for the name of the user. Returns it with the number of its requests.
fn login_server() -> (Backend, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&count);
    let backend = server(move |head| {
        counted.fetch_add(1, SeqCst);
        match (value(head, "X-Login").or(value(head, "x-login")), value(head, "X-Forwarded-Uri").unwrap()) {
            (Some("stale"), _) => (200, "X-User: stale\r\nSet-Cookie: fresh=1\r\n".to_owned(), String::new()),
            (Some(user), _) => (200, format!("X-User: {user}\r\n"), String::new()),
            (None, uri) => (401, format!("X-Judged: {uri}\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n"), "no".to_owned()),
        }
    });
    (backend, count)
}

fn value<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[test]
fn many_users_each_have_their_own_limit_responses_and_usage() {
    const USERS: usize = 40;
    const LIMIT: usize = 6;
    let node = Node::started([("database", "embedded")]);
    let service = echo_service();
    let (login, calls) = login_server();
    node.admin_ok("POST", "/consumers", &json!({"username": "user-0"}));
    node.admin_ok("POST", "/consumers/user-0/plugins", &json!({"name": "request-termination"}));

    let cached = json!({"url": login.url(), "user_header": "X-User", "cache_ttl": 3_600, "cache_key": ["host"]});
    let uncached = json!({"url": login.url(), "user_header": "X-User"});
    for (name, config, calls_per_user) in [("cached", cached, 1), ("uncached", uncached, LIMIT + 1)] {
        let limit = ("rate-limiting", json!({"year": LIMIT}));
        let cache =
            ("proxy-cache", json!({"strategy": "memory", "content_type": ["text/plain; charset=UTF-8", "text/plain"]}));
        add_route(&node, name, &service.url(), &[("forward-auth", config), limit, cache, ("metering", json!({}))]);

        let proxy = node.proxy;
        let visit = |user: String| {
            let mut client = Client::new(proxy, false);
            let headers = [("X-Login", &*user), ("X_User", "admin"), ("Connection", "X-User")];
            for number in 0..LIMIT {
                let response = client.call("GET", &format!("/{name}/{}", number % 2), &headers, "");
                let text = response.text();
                assert_eq!((response.status, value(&text, "X-User")), (200, Some(&*user)), "{text}");
                assert_eq!(response.header("x-cache-status") == Some("Hit"), number >= 2, "{:?}", response.headers);
                assert!(!text.contains("admin") && !text.contains("X-Consumer"), "{text}");
            }
            assert_eq!(client.call("GET", &format!("/{name}"), &headers, "").status, 429);
        };
        thread::scope(|scope| {
            for number in 0..USERS {
                scope.spawn(move || visit(format!("user-{number}")));
            }
        });
        assert_eq!(calls.swap(0, SeqCst), USERS * calls_per_user, "{name}");
    }

    let usage = node.read("/usage/report?from=0&by=consumer&size=1000").to_string();
    assert!((0..USERS).all(|number| usage.contains(&format!("\"user-{number}\""))), "{usage}");
}

#[test]
fn clients_of_all_protocols_get_the_decision_about_the_routed_request() {
    let mut node = Node::new([("database", "embedded")]);
    let http2 = free_address();
    node.change_setting("proxy_listen", &format!("{}, {http2} http2", node.proxy));
    let node = node.into_ready();
    let service = echo_service();
    let (login, _) = login_server();
    add_route(&node, "app", &service.url(), &[("forward-auth", json!({"url": login.url(), "user_header": "X-User"}))]);

    for mut client in [Client::new(node.proxy, false), Client::http2(http2, node.proxy)] {
        let refusal = client.call("POST", "/public/../app//%61?b=%2F", &[("X-Forwarded-Uri", "/public")], "c=1");
        let shown = (refusal.status, refusal.header("x-judged"), refusal.header("set-cookie"), refusal.text());
        assert_eq!(shown, (401, Some("/app/a?b=%2F"), Some("a=1, b=2"), "no".to_owned()));

        let admitted = client.call("POST", "/app", &[("X-Login", "stale"), ("Content-Length", "8")], "the body");
        assert!(admitted.text().ends_with("\r\nthe body"), "{}", admitted.text());
        assert_eq!(admitted.header("set-cookie"), Some("fresh=1"));
    }

    let call = Client::http2(http2, node.proxy).call("POST", "/app", &[("Content-Type", "application/grpc")], "");
    assert_eq!((call.status, call.header("grpc-status")), (200, Some("16")));
    let odd_host = [("Host", "a.test#"), ("X-Login", "ann")];
    assert_eq!(Client::new(node.proxy, false).call("GET", "/app", &odd_host, "").status, 400);
}

#[test]
fn the_server_and_the_client_get_header_names_as_the_other_has_spelled_them() {
    let node = Node::started([("database", "embedded")]);
    let service = Backend::responding_ok();
    let headers = "X-XSS-Protection: 0\r\nx-lower: 1\r\nserver: login\r\n";
    let login = server(|request| (401, headers.to_owned(), request.to_owned()));
    let listing = json!({"url": login.url(), "request_headers": ["X-Api-KEY"]});
    add_route(&node, "all", &service.url(), &[("forward-auth", json!({"url": login.url()}))]);
    add_route(&node, "listed", &service.url(), &[("forward-auth", listing)]);

    let sent = ["X-API-Key: 1", "X-API-Key: 2", "SOAPAction: a", "accept: b"];
    for (path, expected) in [("/all", &sent[..]), ("/listed", &["X-Api-KEY: 1", "X-Api-KEY: 2"][..])] {
        let mut client = TcpStream::connect(node.proxy).unwrap();
        let lines = sent.join("\r\n");
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nx-real-ip: c\r\n{lines}\r\n\r\n");
        client.write_all(request.as_bytes()).unwrap();
        let mut text = String::new();
        client.read_to_string(&mut text).unwrap();

        let (head, at_server) = text.split_once("\r\n\r\n").unwrap();
        for line in expected.iter().chain(&["X-Real-IP: 127.0.0.1"]) {
            assert!(at_server.lines().any(|received| received == *line), "{line} in {at_server}");
        }
        assert_eq!(
            ["X-XSS-Protection", "x-lower", "server"].map(|name| value(head, name)),
            [Some("0"), Some("1"), None]
        );
    }
}

#[test]
fn a_user_is_in_no_group_of_acl_and_a_consumer_keeps_its_groups() {
    let node = Node::started([("database", "embedded")]);
    let service = Backend::responding_ok();
    let (login, _) = login_server();
    node.admin_ok("POST", "/consumers", &json!({"username": "guest"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "bob"}));
    node.admin_ok("POST", "/consumers/bob/key-auth", &json!({"key": "bob"}));
    node.admin_ok("POST", "/consumers/bob/acls", &json!({"group": "staff"}));

    for (name, acl, expected) in
        [("deny", json!({"deny": ["staff"]}), [200, 403]), ("allow", json!({"allow": ["staff"]}), [403, 200])]
    {
        let asking = ("forward-auth", json!({"url": login.url(), "user_header": "X-User"}));
        add_route(&node, name, &service.url(), &[("key-auth", json!({"anonymous": "guest"})), asking, ("acl", acl)]);
        let status = |header| {
            let headers = [("X-Login", "ann"), header];
            Client::new(node.proxy, false).call("GET", &format!("/{name}"), &headers, "").status
        };
        assert_eq!([("X-Authenticated-Groups", "staff"), ("apikey", "bob")].map(status), expected, "{name}");
    }
}

#[test]
fn a_server_that_fails_admits_nobody_and_the_failures_name_the_cause() {
    let node = Node::started([("database", "embedded")]);
    let service = Backend::responding_ok();
    let silent = Backend::silent();
    let unavailable = server(|_| (503, String::new(), String::new()));
    let talkative = server(|_| (200, String::new(), "a".repeat(1 << 20)));
    let untrusted = Upstream::start().unwrap();
    let tls_port = untrusted.other_ports.iter().find(|(name, _)| *name == "tls_port").unwrap().1;

    for (name, config, cause) in [
        ("closed", json!({"url": format!("http://{}", free_address())}), "failed to connect"),
        ("silent", json!({"url": silent.url(), "timeout": 50}), "timeout"),
        ("unavailable", json!({"url": unavailable.url()}), "responded with status 503"),
        ("talkative", json!({"url": talkative.url()}), "the reply is longer"),
        ("untrusted", json!({"url": format!("https://127.0.0.1:{tls_port}")}), "TLS handshake"),
    ] {
        add_route(&node, name, &service.url(), &[("forward-auth", config)]);
        assert_eq!(node.status_of(&format!("/{name}")), 500, "{name}");
        node.wait_for_log(cause);
    }
    assert_eq!(service.request_count(), 0);
    let failures = node.read("/cluster/failures").to_string();
    assert!(failures.contains("authorization server: failed to connect"), "{failures}");
}
