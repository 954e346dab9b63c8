//! Each kind of response that the gateway makes itself, as clients of gRPC and gRPC-Web report it.

use std::process::Command;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use crate::counterparts::grpc::gateway::{Gateway, Server, WAIT_MAX, go_program, script};
use crate::counterparts::python;
use crate::harness::backend::Backend;
use crate::harness::process::free_address;
use crate::harness::requests;
use crate::scenario::client::Client;

/// The name of a route, the gRPC status and message that a call gets there, and the HTTP status in the log.
type Case = (&'static str, u16, &'static str, u16);

const CASES: &[Case] = &[
    ("no-route", 5, "NotFound", 404),
    ("rate", 8, "ResourceExhausted", 429),
    ("size", 8, "ResourceExhausted", 413),
    ("key", 16, "Unauthenticated", 401),
    ("acl", 7, "PermissionDenied", 403),
    ("terminated", 14, "Back at noon, 100% zuverlässig", 503),
    ("terminated-body", 9, "Closed\nfor today", 400),
    ("exit-text", 7, "Not yours", 403),
    ("exit-table", 6, "Taken", 409),
    ("exit-empty", 12, "Unimplemented", 501),
    ("exit-status", 10, "Try again", 200),
    ("exit-false-success", 7, "PermissionDenied", 403),
    ("error", 3, "InvalidArgument", 400),
    ("crash", 13, "Internal", 500),
    ("late-exit", 7, "Withheld", 403),
    ("replaced-refusal", 5, "Nothing here", 404),
    ("no-target", 14, "Unavailable", 503),
    ("unreachable", 14, "An invalid response was received from the upstream server", 502),
    ("silent", 4, "The upstream server is timing out", 504),
];

#[test]
fn grpcio_and_web_clients_get_the_status_and_logs_the_http_status() {
    let (mut gateway, _server) = refusing_gateway();
    let log = gateway.file("calls.log");
    gateway.node.admin_ok("POST", "/plugins", &json!({"name": "file-log", "config": {"path": log}}));
    check(script(), &gateway);
    let mut lines = String::new();
    gateway.node.wait_for("the calls are not logged", WAIT_MAX, |_| {
        lines = std::fs::read_to_string(&log).unwrap_or_default();
        lines.matches('\n').count() > CASES.len()
    });
    let entries: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (name, _, _, status) in CASES {
        let entry = entries.iter().find(|entry| entry["request"]["headers"]["x-case"] == *name).unwrap();
        assert_eq!(entry["response"]["status"], *status, "{name}");
    }

    gateway.node.admin_ok("POST", "/plugins", &json!({"name": "grpc-web"}));
    let proxy = gateway.node.proxy;
    for mut client in [Client::new(proxy, false), Client::http2(proxy, proxy)] {
        for (name, code, message, _) in CASES {
            let content_type = "Application/grpc-web+proto";
            let headers = [("Content-Type", content_type), ("Origin", "http://a.test"), ("X-Case", name)];
            let response = client.call("POST", "/test.Peer/echo", &headers, "\0\0\0\0\x02hi");
            let header = |name| response.header(name).unwrap_or_default();
            let seen = (response.status, header("content-type"), header("grpc-status"), response.body.len());
            assert_eq!(seen, (200, content_type, &*code.to_string(), 0), "{name}: {response:?}");
            assert_eq!(header("access-control-allow-origin"), "*", "{name}");
            assert!(header("access-control-expose-headers").contains("grpc-status"), "{name}");
            // Only gRPC itself has the name of the status in place of the text of an error.
            let text = percent_decode_str(header("grpc-message")).decode_utf8().unwrap();
            match *name {
                "rate" => assert_eq!(text, "API rate limit exceeded"),
                "no-route" | "size" | "key" | "acl" | "error" | "crash" | "no-target" => assert!(text.contains(' ')),
                _ => assert_eq!(text, *message),
            }
        }
    }
}

#[test]
#[ignore = "suite compatibility: building grpc-go takes minutes"]
fn grpc_go_gets_the_status() {
    let program = go_program();
    let (gateway, _server) = refusing_gateway();
    check(Command::new(program), &gateway);
}

/// Lets a client call each route.
fn check(mut client: Command, gateway: &Gateway) {
    let outcomes = CASES.iter().map(|(name, code, message, _)| (name.to_string(), json!([code, message])));
    let expected: Map<_, _> = outcomes.chain([("own-message".to_owned(), json!([0, ""]))]).collect();
    client.args(["outcomes", &gateway.node.proxy.to_string()]).args(expected.keys());
    assert_eq!(python::json_output(&mut client), Value::Object(expected));
}

/// Starts a gateway with a route for each case, which the header `x-case` selects.
fn refusing_gateway() -> (Gateway, Server) {
    let gateway = Gateway::start();
    let (server, node) = (gateway.server(), &gateway.node);
    let add = |name: &str, service: &str, plugins: &[(&str, Value)]| {
        let route = json!({"name": name, "headers": {"x-case": [name]}});
        node.admin_ok("POST", &format!("/services/{service}/routes"), &route);
        for (plugin, config) in plugins {
            node.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": plugin, "config": config}));
        }
    };
    let silent = Backend::silent();
    node.admin_ok("POST", "/upstreams", &json!({"name": "empty.test"}));
    for (name, service) in [
        ("echo", json!({"url": format!("grpc://{}", server.address("grpc"))})),
        ("no-target", json!({"url": "grpc://empty.test"})),
        ("unreachable", json!({"url": format!("grpc://{}", free_address()), "retries": 0})),
        ("silent", json!({"url": format!("grpc://{}", silent.address), "retries": 0, "connect_timeout": 20})),
    ] {
        node.admin_ok("PUT", &format!("/services/{name}"), &service);
        add(name, name, &[]);
    }
    node.admin_ok("POST", "/consumers", &json!({"username": "guest"}));
    node.admin_ok("POST", "/consumers/guest/acls", &json!({"group": "guests"}));
    let key = || ("key-auth", json!({}));
    let lua = |phase: &str, code: &str| ("post-function", json!({phase: [code]}));
    let exit = |arguments: &str| vec![lua("access", &format!("kong.response.exit({arguments})"))];
    let closed = json!({"status_code": 400, "body": "Closed\nfor today\n", "content_type": "text/plain"});
    let new_status = json!({"replace": {"headers": ["grpc-status:9"]}});
    for (name, plugins) in [
        ("rate", vec![("rate-limiting", json!({"year": 1}))]),
        ("size", vec![("request-size-limiting", json!({"allowed_payload_size": 1, "size_unit": "bytes"}))]),
        ("key", vec![key()]),
        ("acl", vec![("key-auth", json!({"anonymous": "guest"})), ("acl", json!({"allow": ["staff"]}))]),
        ("terminated", vec![("request-termination", json!({"message": "Back at noon, 100% zuverlässig"}))]),
        ("terminated-body", vec![("request-termination", closed), ("response-transformer", new_status)]),
        ("exit-text", exit("403, 'Not yours'")),
        ("exit-table", exit("409, {message = 'Taken'}")),
        ("exit-empty", exit("501")),
        ("exit-status", exit("200, 'Try again', {['grpc-status'] = 10}")),
        ("exit-false-success", exit("403, {}, {['grpc-status'] = 0}")),
        ("own-message", exit("200, string.rep('\\0', 5), {['content-type'] = 'application/grpc'}")),
        ("error", vec![lua("access", "kong.response.error(400, 'Not so')")]),
        ("crash", vec![lua("access", "error('a secret')")]),
        ("late-exit", vec![lua("header_filter", "kong.response.exit(403, {message = 'Withheld'})")]),
        ("replaced-refusal", vec![key(), lua("header_filter", "kong.response.exit(404, 'Nothing here')")]),
    ] {
        add(name, "echo", &plugins);
    }
    // Uses up the limit.
    requests::send(node.proxy, "POST", "/", &[("X-Case", "rate")], "");
    (gateway, server)
}
