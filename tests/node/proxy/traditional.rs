//! The router flavor `traditional` on a running node, and the warnings of `check` about it.

use serde_json::{Value, json};

use crate::harness::process::Node;

/// Returns a configuration in which the older route has a login, and the newer one has the greater id.
fn config() -> Value {
    let id = |number: u8| format!("00000000-0000-4000-8000-{number:012}");
    let echo =
        json!([{"name": "post-function", "config": {"access": ["kong.response.exit(200, ngx.var.upstream_uri)"]}}]);
    let stream = |number: u8, name: &str, network: &str| json!({"id": id(number), "name": name, "created_at": number, "protocols": ["tcp"], "sources": [{"ip": network}]});
    let routes = [
        json!({"id": id(1), "name": "admin", "created_at": 1, "paths": [r"~/v\d+/admin"], "plugins": [{"name": "key-auth"}]}),
        json!({"id": id(2), "name": "api", "created_at": 2, "paths": [r"~/v\d+/"], "path_handling": "v1", "plugins": echo}),
    ];
    json!({
        "_format_version": "3.0",
        "services": [{"name": "app", "url": "http://127.0.0.1:1/app", "routes": routes}],
        "routes": [stream(3, "office", "10.1.0.0/16"), stream(4, "company", "10.0.0.0/8")],
    })
}

/// Returns the warnings of a `check` that passes.
fn check(node: &Node) -> String {
    let output = node.command("check").output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn only_the_flavor_traditional_selects_the_older_route_and_obeys_v1() {
    let config = config().to_string();
    for (flavor, status, path) in [("traditional", 401, "/appitems"), ("traditional_compatible", 200, "/app/items")] {
        let node =
            Node::started([("database", "off"), ("router_flavor", flavor), ("declarative_config_string", &config)]);
        assert_eq!(node.status_of("/v1/admin"), status, "{flavor}");
        assert_eq!(node.get(node.proxy, "/v1/items").unwrap().text(), path, "{flavor}");
        let explained = node.read("/debug/match?url=http://a.test/v1/items");
        assert_eq!(explained["upstream"]["uri"], path, "{flavor}");

        let warnings = check(&node);
        for part in [
            "selects the route 'admin' instead of the route 'api' (example: GET example.com/v",
            "selects the route 'office' instead of the route 'company' (example: tcp from 10.1.0.0:",
            "obeys path_handling v1 of the route 'api'",
        ] {
            assert_eq!(warnings.contains(part), flavor == "traditional", "{part}: {warnings}");
        }
    }
}

#[test]
fn check_compares_the_stored_routes_of_a_running_and_of_a_stopped_node() {
    let mut node = Node::started([("database", "embedded"), ("router_flavor", "traditional")]);
    node.admin_ok("POST", "/routes", &json!({"name": "orders", "paths": ["/orders"]}));
    assert!(!check(&node).contains("router_flavor"));

    node.admin_ok("POST", "/routes", &json!({"name": "shop", "hosts": ["*.shop.test"]}));
    let expected = "selects the route 'shop' instead of the route 'orders' (example: GET www.shop.test/orders)";
    assert!(check(&node).contains(expected));
    node.stop(std::time::Duration::from_secs(60));
    assert!(check(&node).contains(expected));
}
