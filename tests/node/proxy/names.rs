//! Host names of services and targets, resolved by a name server whose records the tests change.

use std::thread;
use std::time::{Duration, Instant};

use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{Name, RData};
use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::name_server::{NameServer, TTL_S};
use crate::harness::process::{Node, free_address};
use crate::harness::streams::{LineClient, add_route, line_service};
use crate::harness::time_limits::WAIT_MAX;

/// Time for which names do not exist.
const MISSING: Duration = Duration::from_secs(3);

/// Adds a service with a route at `/{name}`.
fn add_service(node: &Node, name: &str, host: &str, port: u16) {
    node.admin_ok("POST", "/services", &json!({"name": name, "host": host, "port": port}));
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [format!("/{name}")]}));
}

#[test]
fn requests_succeed_after_a_missing_name_appears() {
    let (server, backend) = (NameServer::start(), Backend::responding_ok());
    // With a TTL of an hour, only the early repetitions of the query can find the name.
    let mut node = Node::started([("dns_resolver", &*server.address.to_string()), ("dns_not_found_ttl", "3600")]);
    let port = backend.address.port();
    add_service(&node, "new", "new.test", port);
    node.admin_ok("POST", "/upstreams", &json!({"name": "app"}));
    node.admin_ok("POST", "/upstreams/app/targets", &json!({"target": format!("new.test:{port}")}));
    add_service(&node, "group", "app", port);
    let start = Instant::now();
    while start.elapsed() < MISSING {
        assert_eq!(["/new", "/group"].map(|path| node.status_of(path)), [503, 503]);
        thread::sleep(Duration::from_millis(20));
    }
    server.add("new.test");
    node.wait_for("the name stays missing", WAIT_MAX, |node| {
        ["/new", "/group"].map(|path| node.status_of(path)) == [200, 200]
    });
}

#[test]
fn a_name_keeps_its_address_while_the_name_server_fails_and_loses_it_when_it_is_gone() {
    let (server, backend, listener) = (NameServer::start(), Backend::responding_ok(), free_address());
    let mut node =
        Node::started([("dns_resolver", server.address.to_string()), ("stream_listen", listener.to_string())]);
    let port = backend.address.port();
    server.add("app.test");
    add_service(&node, "service", "app.test", port);
    let checks = json!({"active": {"healthy": {"interval": 1}, "unhealthy": {"interval": 1}}});
    node.admin_ok("POST", "/upstreams", &json!({"name": "group", "healthchecks": checks}));
    node.admin_ok("POST", "/upstreams/group/targets", &json!({"target": format!("app.test:{port}")}));
    add_service(&node, "target", "group", 80);
    add_route(&node, "lines", "tcp", listener, json!({"url": format!("tcp://app.test:{}", line_service("a").port())}));
    let code = format!(
        "local socket = ngx.socket.connect('app.test', {port})
         kong.response.exit(socket and socket:setkeepalive() and 200 or 503)"
    );
    let function = json!({"host": "app.test", "port": port, "disable_https": true, "function_name": "a", "aws_region": "a", "aws_key": "a", "aws_secret": "a"});
    let code = json!({"access": [code]});
    for (name, plugin, config) in [("lua", "pre-function", code), ("call", "aws-lambda", function)] {
        let route = node.admin_ok("POST", "/routes", &json!({"paths": [format!("/{name}")]}));
        node.admin_ok("POST", "/plugins", &json!({"name": plugin, "route": {"id": route["id"]}, "config": config}));
    }
    let reached = |node: &Node| {
        let requests = ["/service", "/target", "/lua", "/call"].map(|path| node.status_of(path) == 200);
        (requests, LineClient::connect(listener).ask("x") == "a x")
    };
    let (all, none) = (([true; 4], true), ([false; 4], false));
    assert_eq!(reached(&node), all, "{}", node.log());

    server.fail("app.test");
    let failing_since = Instant::now();
    while failing_since.elapsed() < 2 * Duration::from_secs(TTL_S.into()) {
        assert_eq!(reached(&node), all);
        thread::sleep(Duration::from_millis(100));
    }
    server.remove("app.test");
    node.wait_for("the name keeps its address", WAIT_MAX, |node| reached(node) == none);
    node.wait_for_log("host name no longer exists");
    let health = node.read("/upstreams/group/health");
    assert_eq!(health["data"][0]["data"]["addresses"], json!([]));
    server.add("app.test");
    node.wait_for("the name does not return", WAIT_MAX, |node| reached(node) == all);
    node.wait_for_log("host name exists again");
}

#[test]
fn requests_have_the_host_name_of_an_srv_record_if_the_upstream_asks_for_it() {
    let (server, backend) = (NameServer::start(), Backend::responding_ok());
    let (node, port) = (server.node(), backend.address.port());
    let host = Name::from_ascii("one.web.test.").unwrap();
    server.set("web.test", vec![RData::SRV(SRV::new(1, 1, port, host))]);
    server.add("one.web.test");
    for (name, expected) in [("target", "web.test"), ("srv", "one.web.test")] {
        node.admin_ok("POST", "/upstreams", &json!({"name": name, "use_srv_name": name == "srv"}));
        node.admin_ok("POST", &format!("/upstreams/{name}/targets"), &json!({"target": "web.test"}));
        add_service(&node, name, name, 80);
        assert_eq!(node.status_of(&format!("/{name}")), 200);
        let head = backend.last_head().to_ascii_lowercase();
        assert!(head.contains(&format!("\r\nhost: {expected}:{port}\r\n")), "{name}: {head}");
        let health = node.read(&format!("/upstreams/{name}/health"));
        assert_eq!(health["data"][0]["data"]["dns"], "SRV");
    }
}

#[test]
fn a_function_is_called_at_the_port_of_its_srv_record() {
    let (server, backend) = (NameServer::start(), Backend::responding_ok());
    let node = server.node();
    let host = Name::from_ascii("one.functions.test.").unwrap();
    server.set("app.functions.test", vec![RData::SRV(SRV::new(1, 1, backend.address.port(), host))]);
    server.add("one.functions.test");

    node.admin_ok("POST", "/routes", &json!({"name": "call", "paths": ["/call"]}));
    let config = json!({"appname": "app", "hostdomain": "functions.test", "functionname": "f", "https": false});
    node.admin_ok("POST", "/routes/call/plugins", &json!({"name": "azure-functions", "config": config}));
    assert_eq!(node.status_of("/call"), 200);
    assert!(backend.last_head().starts_with("GET /api/f "));
}
