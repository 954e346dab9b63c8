//! A client cannot pass a header field by the checks: neither after many others, nor in another spelling, nor as a
//! trailer.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, START_LIMIT};
use crate::scenario::client::{Client, Response};

/// Starts a node with these routes to a service that responds with the request in lower case.
fn gateway(routes: Value) -> Node {
    let service = json!({"url": Backend::with_handler(echo).url(), "routes": routes});
    let config = json!({"_format_version": "3.0", "services": [service]}).to_string();
    Node::started([("database", "off"), ("router_flavor", "expressions"), ("declarative_config_string", &config)])
}

fn echo(mut stream: TcpStream) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let Some(head) = read_head(&mut reader) else { return };
    let mut text = head.text.to_lowercase();
    if text.contains("chunked") {
        text.extend(reader.lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
    }
    write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}", text.len()).unwrap();
}

fn send(node: &Node, request: &str) -> Response {
    Client::new(node.proxy, false).raw(request, START_LIMIT).unwrap()
}

#[test]
fn routes_and_lua_code_see_a_field_after_many_others() {
    let guard = |value: &str| {
        let code = format!("if {value} then return kong.response.exit(403) end");
        json!([{"name": "pre-function", "config": {"access": [code]}}])
    };
    let refusal = json!([{"name": "request-termination", "config": {"status_code": 403}}]);
    let mut routes =
        vec![json!({"paths": ["/"]}), json!({"paths": ["/0"], "headers": {"x-debug": ["1"]}, "plugins": refusal})];
    let values = ["kong.request.get_header('x-debug')", "ngx.var.http_x_debug", "ngx.req.get_headers(1000)['x-debug']"];
    for value in values.iter().filter(|_| cfg!(feature = "lua")) {
        routes.push(json!({"paths": [format!("/{}", routes.len() - 1)], "plugins": guard(value)}));
    }
    let (guarded_count, node) = (routes.len() - 1, gateway(routes.into()));
    let fillers: String = (0..300).map(|number| format!("F{number}: 1\r\n")).collect();
    for number in 0..guarded_count {
        let status =
            |last: &str| send(&node, &format!("GET /{number} HTTP/1.1\r\nHost: a\r\n{fillers}{last}\r\n")).status;
        assert_eq!((status(""), status("X-Debug: 1\r\n")), (200, 403), "route {number}");
    }
}

#[test]
fn expressions_see_a_query_argument_after_many_others() {
    let refusal = json!([{"name": "request-termination", "config": {"status_code": 403}}]);
    let guarded = json!({"expression": "http.queries.debug == \"1\"", "priority": 1, "plugins": refusal});
    let node = gateway(json!([{"paths": ["/"]}, guarded]));
    let status = |last: &str| node.status_of(&format!("/?{}{last}", "a=1&".repeat(300)));
    assert_eq!((status("b=1"), status("debug=1")), (200, 403));
}

#[test]
fn the_headers_about_the_client_cannot_be_forged_with_underscores() {
    let node = gateway(json!([{"paths": ["/"]}]));
    let fields = "X_Forwarded_For: forged\r\nX-Real_IP: forged\r\nx_forwarded_proto: forged\r\nX_Real_ID: own\r\n";
    let received = send(&node, &format!("GET / HTTP/1.1\r\nHost: a\r\n{fields}\r\n")).text();
    assert!(!received.contains("forged") && received.contains("x_real_id: own"), "{received}");
}

#[test]
fn trailers_reach_the_service_only_on_routes_without_plugins() {
    let removal = json!([{"name": "request-transformer", "config": {"remove": {"headers": ["x-role"]}}}]);
    let node = gateway(json!([
        {"paths": ["/plain"], "request_buffering": false},
        {"paths": ["/edited"], "request_buffering": false, "plugins": removal},
    ]));
    for (path, has_trailer) in [("/plain", true), ("/edited", false)] {
        let head = format!("POST {path} HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n");
        let received = send(&node, &format!("{head}4\r\ndata\r\n0\r\nX-Role: admin\r\n\r\n")).text();
        assert_eq!((received.contains("data"), received.contains("admin")), (true, has_trailer), "{received}");
    }
}
