//! The router flavor `expressions` on a running node, and the configurations of Kong's ingress controller for it.

use std::path::PathBuf;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;

/// Lists of the entities that the configurations of the ingress controller contain.
const ENTITIES: [&str; 7] = ["/services", "/routes", "/upstreams", "/plugins", "/consumers", "/certificates", "/snis"];

/// Returns the status of a GET request to the proxy. Routes without a service respond 503, and requests without a route
/// 404.
fn status(node: &Node, path: &str) -> u16 {
    node.get(node.proxy, path).expect("the proxy responds").status
}

#[test]
fn requests_are_routed_by_expressions() {
    let node = Node::started([("database", "embedded"), ("router_flavor", "expressions")]);
    assert_eq!(node.admin_ok("GET", "/", &Value::Null)["configuration"]["router_flavor"], "expressions");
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
        assert_eq!(status(&node, path), expected, "{path}");
    }
}

#[test]
fn an_equal_path_is_stripped() {
    let (node, backend) =
        (Node::started([("database", "embedded"), ("router_flavor", "expressions")]), Backend::responding_ok());
    node.admin_ok("POST", "/services", &json!({ "name": "s", "url": backend.url() }));
    node.admin_ok("POST", "/services/s/routes", &json!({ "expression": r#"http.path == "/api/""# }));
    assert_eq!(status(&node, "/api/?a=1"), 200);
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

mod manual {
    use super::*;

    /// The configurations are not in the repository. The variable `INGRESS_CONFIGURATIONS` names their folder.
    #[test]
    #[ignore = "needs a folder with configurations in INGRESS_CONFIGURATIONS"]
    fn configurations_of_the_ingress_controller_load() {
        let folder = std::env::var_os("INGRESS_CONFIGURATIONS").map(PathBuf::from);
        let folder = folder.expect("this test needs a folder with configurations in INGRESS_CONFIGURATIONS");
        let entries = std::fs::read_dir(&folder).expect("INGRESS_CONFIGURATIONS names a folder");
        let files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        let is_for_expressions = |path: &PathBuf| path.to_string_lossy().ends_with("expression-routes-on.yaml");
        let is_configuration = |path: &&PathBuf| path.extension().is_some_and(|extension| extension == "yaml");
        let (expressions, others): (Vec<_>, Vec<_>) =
            files.iter().filter(is_configuration).partition(|path| is_for_expressions(path));
        for (flavor, files) in [("expressions", expressions), ("traditional_compatible", others)] {
            assert!(!files.is_empty(), "{} has no configurations for {flavor}", folder.display());
            let node = Node::started([
                ("database", "off"),
                ("declarative_config_string", "{_format_version: '3.0', consumers: [{username: first}]}"),
                ("router_flavor", flavor),
            ]);
            for path in files {
                let body = json!({ "config": std::fs::read_to_string(path).expect("a readable file") });
                let post = || {
                    let response =
                        node.admin("POST", "/config?flatten_errors=1", &body).expect("the Admin API responds");
                    assert_eq!(response.status, 201, "{}: {}", path.display(), response.text());
                    ENTITIES.map(|path| ids(&node, path))
                };
                assert_eq!(post(), post(), "{}: the ids differ", path.display());
            }
        }
    }

    fn ids(node: &Node, path: &str) -> Vec<Value> {
        let list = node.admin_ok("GET", path, &Value::Null);
        list["data"].as_array().into_iter().flatten().map(|entity| entity["id"].clone()).collect()
    }
}
