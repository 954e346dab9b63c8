//! The letter case of header names over HTTP/1.1, and other details of the headers that the gateway writes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::process::{Node, START_LIMIT};

const SERVICE_HEADERS: &str = "Content-Type: text/plain\r\nX-oldID: 1\r\nx-KEPT: 1\r\nx-list: 1\r\nETag: \"a\"\r\n";

/// A node whose service responds with the head of the request as its body.
struct Gateway(Node);

/// The head that the client received, and the one that the service received.
struct Heads {
    response: String,
    request: String,
}

impl Gateway {
    fn start(settings: &[(&str, &str)]) -> Self {
        let service = Backend::answering(|request| {
            response(200, &format!("{SERVICE_HEADERS}Connection: close\r\n"), &request.head)
        });
        let node = Node::started(settings.iter().copied().chain([("database", "embedded")]));
        node.admin_ok("POST", "/services", &json!({"name": "s", "url": service.url()}));
        node.admin_ok("POST", "/consumers", &json!({"username": "ann", "custom_id": "7"}));
        node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "secret"}));
        node.admin_ok("POST", "/consumers/ann/acls", &json!({"group": "staff"}));
        Self(node)
    }

    /// Adds a route for the path `/NAME`. `plugins`: the config of each plugin by its name.
    fn route(&self, name: &str, plugins: &Value) {
        self.0.admin_ok("POST", "/services/s/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
        for (plugin, config) in plugins.as_object().unwrap() {
            self.0.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": plugin, "config": config}));
        }
    }

    fn connect(&self) -> BufReader<TcpStream> {
        let stream = TcpStream::connect(self.0.proxy).unwrap();
        stream.set_read_timeout(Some(START_LIMIT)).unwrap();
        BufReader::new(stream)
    }

    fn send(&self, method_and_path: &str, lines: &[&str], body: &str) -> Heads {
        exchange(&mut self.connect(), method_and_path, lines, body)
    }
}

fn exchange(connection: &mut BufReader<TcpStream>, method_and_path: &str, lines: &[&str], body: &str) -> Heads {
    let mut request = format!("{method_and_path} HTTP/1.1\r\nhost: a\r\n");
    request.extend(lines.iter().flat_map(|line| [*line, "\r\n"]));
    if !body.is_empty() {
        request += &format!("content-length: {}\r\n", body.len());
    }
    connection.get_mut().write_all(format!("{request}\r\n{body}").as_bytes()).unwrap();

    let head = read_head(connection).expect("a response");
    let mut echoed = String::new();
    if head.text.contains("Transfer-Encoding: chunked") {
        while !echoed.ends_with("0\r\n\r\n") {
            assert_ne!(connection.read_line(&mut echoed).unwrap(), 0, "{echoed}");
        }
    } else {
        connection.take(head.length).read_to_string(&mut echoed).unwrap();
    }
    Heads { response: head.text, request: echoed }
}

/// Asserts that a head has exactly these spellings of each of the names, in this order. Blanks separate the names.
#[track_caller]
fn assert_names(head: &str, expected: &str) {
    for name in expected.split_whitespace() {
        let is_same = |other: &&str| other.eq_ignore_ascii_case(name);
        let found: Vec<_> = head.lines().filter_map(|line| Some(line.split_once(':')?.0)).filter(is_same).collect();
        assert_eq!(found, expected.split_whitespace().filter(is_same).collect::<Vec<_>>(), "{head}");
    }
}

#[test]
fn names_of_the_gateway_and_of_plugins_are_spelled_as_in_kong() {
    let gateway = Gateway::start(&[]);
    let mut plugins = json!({
        "key-auth": {},
        "acl": {"allow": ["staff"]},
        "rate-limiting": {"minute": 100, "policy": "local"},
        "cors": {"origins": ["http://a.test", "http://b.test"]},
    });
    gateway.route("listed", &plugins);
    // With this plugin, the response's headers are in a map.
    plugins["response-transformer"] = json!({"add": {"headers": ["X-A:1"]}});
    gateway.route("mapped", &plugins);

    let limits = "X-RateLimit-Limit-Minute X-RateLimit-Remaining-Minute RateLimit-Limit RateLimit-Reset";
    for line in ["POST /listed", "POST /mapped"] {
        let sent = ["apikey: secret", "origin: http://a.test", "x-consumer-id: forged", "X-REAL-IP: forged"];
        let Heads { response, request } = gateway.send(line, &sent, "text");
        assert_names(&request, "Host X-Forwarded-For X-Forwarded-Proto X-Forwarded-Host X-Forwarded-Port");
        assert_names(&request, "X-Forwarded-Path X-Forwarded-Prefix X-Real-IP Via X-Kong-Request-Id Connection");
        assert_names(&request, "X-Consumer-ID X-Consumer-Custom-ID X-Consumer-Username X-Credential-Identifier");
        assert_names(&request, "X-Consumer-Groups Content-Length apikey origin");
        assert!(!request.contains("forged"), "{request}");
        assert_names(&response, limits);
        assert_names(&response, "Access-Control-Allow-Origin vary Via X-Kong-Proxy-Latency X-Kong-Request-Id");
        assert_names(&response, "X-oldID x-KEPT ETag");

        let refusal = gateway.send(line, &[], "").response;
        assert_names(&refusal, "WWW-Authenticate Content-Type Content-Length Server X-Kong-Response-Latency");
    }
}

#[test]
fn a_name_in_a_config_is_written_as_typed_unless_the_header_exists() {
    let gateway = Gateway::start(&[]);
    let plugins = json!({
        "correlation-id": {"header_name": "X-traceID", "echo_downstream": true},
        "request-transformer": {
            "rename": {"headers": ["x-token:X-TOKEN", "x-old:X-newID"]},
            "replace": {"headers": ["X-Kept:2"]},
            "add": {"headers": ["SOAPAction:a", "lower-case:a"]},
            "append": {"headers": ["X-LIST:2"]},
        },
        "response-transformer": {
            "rename": {"headers": ["x-oldid:X-newID"]},
            "replace": {"headers": ["X-Kept:2"]},
            "add": {"headers": ["X-myID:1", "lower-case:a", "X_under_SCORE:1"]},
            "append": {"headers": ["X-LIST:2"]},
        },
        "response-ratelimiting": {"limits": {"SMSes": {"minute": 5}}, "policy": "local"},
        "quota": {"limits": [{"name": "apiCalls", "limit": 9, "period": "year"}]},
        "key-auth": {},
    });
    gateway.route("typed", &plugins);

    let sent = ["apikey: secret", "x-token: 1", "X-Old: 1", "x-KEPT: 1", "x-list: 1"];
    let Heads { response, request } = gateway.send("GET /typed", &sent, "");
    assert_names(&request, "X-traceID X-TOKEN X-newID x-KEPT SOAPAction lower-case x-list X-LIST");
    assert_names(&request, "X-RateLimit-Remaining-SMSes");
    assert_names(&response, "X-traceID X-newID x-KEPT X-myID lower-case X-under-SCORE x-list X-LIST");
    assert_names(&response, "X-RateLimit-Limit-SMSes-minute X-RateLimit-Remaining-apiCalls");
    assert!(request.contains("x-KEPT: 2") && response.contains("x-KEPT: 2"), "{request}{response}");
}

#[test]
fn a_cached_response_keeps_the_spelling_of_the_service() {
    let gateway = Gateway::start(&[]);
    let cache = json!({"strategy": "memory", "content_type": ["text/plain"]});
    gateway.route("cached", &json!({"proxy-cache": cache}));

    let mut connection = gateway.connect();
    for status in ["X-Cache-Status: Miss", "X-Cache-Status: Hit"] {
        let response = exchange(&mut connection, "GET /cached", &[], "").response;
        assert!(response.contains(status), "{response}");
        assert_names(&response, "X-oldID x-KEPT x-list ETag Content-Type X-Cache-Key");
    }
}

#[test]
#[cfg(feature = "lua")]
fn a_name_in_lua_code_is_written_as_typed_unless_the_header_exists() {
    let gateway = Gateway::start(&[]);
    let access = "kong.service.request.set_header('X-luaID', 1) ngx.req.set_header('X-ngxID', 1)
        kong.service.request.set_header('X-Kept', 2) kong.service.request.add_header('X-LIST', 2)
        kong.service.request.clear_header('x-again') kong.service.request.set_header('X-AGAIN', 2)
        kong.response.set_header('X-earlyID', 1)";
    let filter = "kong.response.set_header('X-lateID', 1) ngx.header.X_ngx_ID = 1
        kong.response.set_header('X-Kept', 2) kong.response.add_header('X-LIST', 2)
        kong.response.clear_header('X-OldId') kong.response.set_header('X-OLDID', 2)";
    gateway.route("set", &json!({"pre-function": {"access": [access], "header_filter": [filter]}}));
    let Heads { response, request } = gateway.send("GET /set", &["x-KEPT: 1", "x-list: 1", "x-again: 1"], "");
    assert_names(&request, "X-luaID X-ngxID x-KEPT x-list X-LIST X-AGAIN");
    assert_names(&response, "X-earlyID X-lateID X-ngx-ID x-KEPT x-list X-LIST X-OLDID");

    let exit = "kong.response.exit(403, 'no', {['X-exitID'] = '1', ['content-type'] = 'a/b'})";
    for phase in ["access", "header_filter"] {
        let plugins = json!({"pre-function": {phase: [format!("kong.response.set_header('X-setID', 1) {exit}")]}});
        gateway.route(phase, &plugins);
        assert_names(&gateway.send(&format!("GET /{phase}"), &[], "").response, "X-exitID X-setID Content-Type");
    }
}

#[test]
fn calls_to_other_servers_have_the_typed_names() {
    let (heads, received) = std::sync::mpsc::channel();
    let server = Backend::answering(move |request| {
        let _ = heads.send(request.head);
        response(200, "x-userid: ann\r\nConnection: close\r\n", "")
    });
    let gateway = Gateway::start(&[]);
    let plugins = json!({
        "forward-auth": {"url": server.url(), "upstream_headers": ["X-userID"]},
        "http-log": {"http_endpoint": server.url(), "headers": {"DD-API-KEY": "1", "lower-case": "1"}},
    });
    gateway.route("calling", &plugins);

    assert_names(&gateway.send("GET /calling", &["X-USERID: forged"], "").request, "X-userID");
    assert_names(&received.recv_timeout(START_LIMIT).unwrap(), "Host X-Forwarded-Uri X-Real-IP");
    assert_names(
        &received.recv_timeout(START_LIMIT).unwrap(),
        "Host Content-Type Content-Length DD-API-KEY lower-case",
    );
}

#[test]
fn the_upstream_status_is_that_of_the_service_and_the_charset_can_be_off() {
    let gateway = Gateway::start(&[("headers", "X-Kong-Upstream-Status"), ("nginx_http_charset", "off")]);
    gateway.route("plain", &json!({}));
    assert!(gateway.send("GET /plain", &[], "").response.contains("Content-Type: text/plain\r\n"));

    if cfg!(feature = "lua") {
        let cache = json!({"strategy": "memory", "content_type": ["text/plain"]});
        let code = json!({"header_filter": ["kong.response.set_status(500)"]});
        gateway.route("changed", &json!({"post-function": code, "proxy-cache": cache}));
        // The second response is the cached one.
        for _ in 0..2 {
            let response = gateway.send("GET /changed", &[], "").response;
            assert!(response.starts_with("HTTP/1.1 500 "), "{response}");
            assert!(response.contains("X-Kong-Upstream-Status: 200\r\n"), "{response}");
        }
    }
}

#[test]
fn a_connection_stays_open_after_a_plugin_has_refused_an_upload() {
    let gateway = Gateway::start(&[]);
    gateway.route("key", &json!({"key-auth": {}}));
    gateway.route("size", &json!({"request-size-limiting": {"allowed_payload_size": 1, "size_unit": "kilobytes"}}));

    let mut connection = gateway.connect();
    for (line, start) in [("POST /key", "HTTP/1.1 401 "), ("POST /size", "HTTP/1.1 413 "), ("POST /", "HTTP/1.1 404 ")]
    {
        let response = exchange(&mut connection, line, &[], &"a".repeat(200_000)).response;
        assert!(response.starts_with(start) && !response.contains("Connection: close"), "{response}");
    }
}
