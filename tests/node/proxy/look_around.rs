//! Routes with look-around, which the router flavor `traditional` accepts and every node runs.

use serde_json::{Value, json};

use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::harness::requests;

/// Returns a route that responds with this status.
fn route(status: u16, mut fields: Value) -> Value {
    fields["plugins"] = json!([{"name": "request-termination", "config": {"status_code": status}}]);
    fields
}

fn statuses<const N: usize>(node: &Node, paths: [&str; N]) -> [u16; N] {
    paths.map(|path| node.status_of(path))
}

#[test]
fn a_configuration_with_look_around_loads_in_the_flavor_traditional() {
    let node = Node::started([
        ("database", "off"),
        ("router_flavor", "traditional"),
        ("declarative_config_string", "{_format_version: '3.0', consumers: [{username: first}]}"),
    ]);
    let routes = [
        route(401, json!({"paths": ["~/api/(?!public).*"]})),
        route(402, json!({"paths": ["/client"], "headers": {"x-client": ["~*^(?!old)"]}})),
        route(200, json!({"paths": ["/"]})),
    ];
    node.admin_ok("POST", "/config", &json!({"_format_version": "3.0", "routes": routes}));
    assert_eq!(statuses(&node, ["/api/orders", "/api/public/a", "/api/%FF", "/b/%FF"]), [401, 200, 404, 200]);
    for (value, expected) in [("New", 402), ("Old", 200)] {
        let response = requests::get(node.proxy, "/client", &[("X-Client", value)]);
        assert_eq!(response.status, expected, "{value}");
    }
}

#[test]
fn nodes_of_other_flavors_refuse_look_around_from_clients_but_run_it() {
    let flavors = ["traditional", "traditional_compatible"];
    let mut fleet = Fleet::start(2, |at| vec![("router_flavor".to_owned(), flavors[at].to_owned())]);
    let path = json!({"name": "api", "paths": ["~/api/(?!public).*"]});
    assert_eq!(fleet.admin(0, "POST", "/routes?wait=all", path.clone()).status, 201);
    let peer = &mut fleet.nodes[1];
    for is_restarted in [false, true] {
        if is_restarted {
            peer.restart_with("router_flavor", "expressions");
        }
        // A route without a service responds 503.
        assert_eq!(statuses(peer, ["/api/orders", "/api/public"]), [503, 404]);
        for fields in [&path, &json!({"headers": {"a": ["~*(?<!b)c"]}})] {
            let response = peer.admin("PUT", "/routes/api", fields).unwrap();
            let text = response.text();
            assert!(response.status == 400 && text.contains("or set router_flavor = traditional"), "{text}");
        }
    }
}
