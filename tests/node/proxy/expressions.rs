//! The router flavor `expressions` on a running node.

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::Node;

#[test]
fn requests_are_routed_by_expressions() {
    let node = Node::started([("database", "embedded"), ("router_flavor", "expressions")]);
    assert_eq!(node.read("/")["configuration"]["router_flavor"], "expressions");
    let ip = node.proxy.ip();
    for expression in [
        r#"http.path == "/query" && http.queries.a == "1""#.to_owned(),
        format!(r#"http.path == "/ip" && net.src.ip == {ip} && net.dst.ip == {ip} && net.src.port > 0"#),
        format!(r#"http.path == "/port" && net.dst.port == {}"#, node.proxy.port()),
        r#"http.path == "/https" && net.protocol == "https""#.to_owned(),
    ] {
        node.admin_ok("POST", "/routes", &json!({ "expression": expression }));
    }
    node.admin_ok("POST", "/routes", &json!({ "paths": ["/ordinary"], "protocols": ["http"] }));
    node.admin_ok("POST", "/routes", &json!({ "paths": ["/other"], "sources": [{ "ip": "192.0.2.1" }] }));
    for (path, expected) in [
        ("/query?a=1", 503),
        ("/query?a=2", 404),
        ("/query", 404),
        ("/ip", 503),
        ("/port", 503),
        ("/https", 404),
        ("/ordinary", 503),
        ("/other", 404),
    ] {
        assert_eq!(node.status_of(path), expected, "{path}");
    }
}

#[test]
fn an_equal_path_is_stripped() {
    let (node, backend) =
        (Node::started([("database", "embedded"), ("router_flavor", "expressions")]), Backend::responding_ok());
    node.admin_ok("POST", "/services", &json!({ "name": "s", "url": backend.url() }));
    node.admin_ok("POST", "/services/s/routes", &json!({ "expression": r#"http.path == "/api/""# }));
    assert_eq!(node.status_of("/api/?a=1"), 200);
    let head = backend.last_head().to_ascii_lowercase();
    assert!(head.starts_with("get /?a=1 ") && head.contains("x-forwarded-prefix: /api/\r\n"), "{head}");
}

#[test]
#[cfg(feature = "lua")]
fn lua_code_gets_the_whole_match_as_capture_0() {
    let node = Node::started([("database", "embedded"), ("router_flavor", "expressions")]);
    node.admin_ok("POST", "/routes", &json!({ "name": "r", "expression": r#"http.path ~ "^/a/([0-9]+)""# }));
    let code =
        "local all = kong.request.get_uri_captures().unnamed kong.response.exit(200, {whole = all[0], all = all})";
    node.admin_ok("POST", "/routes/r/plugins", &json!({ "name": "pre-function", "config": { "access": [code] } }));
    assert_eq!(node.get(node.proxy, "/a/7/x").unwrap().json(), Some(json!({ "whole": "/a/7", "all": ["7"] })));
}
