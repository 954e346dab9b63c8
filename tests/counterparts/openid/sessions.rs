//! Sessions in a cluster, with a provider that accepts each refresh token once.

use std::time::Duration;

use serde_json::json;

use crate::counterparts::openid::provider::{RealProvider, config, secret_of};
use crate::counterparts::openid::visitor::{Visitor, location};
use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, free_address};
use crate::harness::time_limits::WAIT_MAX;
use crate::lua::plugin_folder::add_route;

fn log_in(provider: &RealProvider, node: &Node, path: &str) -> Visitor {
    let (mut visitor, mut at_provider) = (Visitor::default(), Visitor::default());
    let form = at_provider.get(provider.address, location(&visitor.get(node.proxy, path)));
    let resumed = at_provider.send(provider.address, "POST", location(&form), "");
    let returned = at_provider.get(provider.address, location(&resumed));
    assert_eq!(visitor.get(node.proxy, location(&returned)).status, 200, "{}", node.log());
    visitor
}

#[test]
fn a_user_with_200_groups_stays_logged_in_through_a_refresh_and_a_deployment() {
    let (address, backend) = (free_address(), Backend::responding_ok());
    let returns = ["large", "small"].map(|name| format!("http://app.test/{name}/back"));
    let provider = RealProvider::start(address, &returns);
    let mut fleet = Fleet::start(3, |_| Vec::new());
    let large = json!({
        "client_id": ["staff"], "client_secret": [secret_of("staff")], "redirect_uri": [returns[0]],
        "scopes": ["openid", "email"], "logout_uri_suffix": "/logout", "authenticated_groups_claim": ["groups"],
    });
    let small = json!({"redirect_uri": [returns[1]], "scopes": ["openid", "email"]});
    for (name, further) in [("large", large), ("small", small)] {
        add_route(&fleet.nodes[0], name, &backend.url(), &[("openid-connect", config(address, &further))]);
    }
    fleet.until("the nodes have different configurations", |fleet| fleet.is_converged(3));

    let mut visitors = ["/small", "/large"].map(|path| (log_in(&provider, &fleet.nodes[0], path), path));
    assert!(backend.last_head().matches(", ").count() >= 199, "{}", backend.last_head());
    assert_eq!(visitors.each_ref().map(|(visitor, _)| visitor.cookies_len() < 450), [false, true]);
    fleet.clock.set_offset(Duration::from_secs(601));
    for (refreshes, (visitor, path)) in (1..).zip(&mut visitors) {
        visitor.get_in_parallel(&fleet.nodes, path);
        assert_eq!(provider.count("granted refresh_token"), refreshes, "{}", provider.log());
    }

    // Each node returns without its file, so the session passes from node to node.
    let [_, (mut visitor, path)] = visitors;
    for number in 0..3 {
        let node = &mut fleet.nodes[number];
        node.stop(WAIT_MAX);
        std::fs::remove_file(node.prefix().join("sessions")).unwrap();
        node.start_ready();
        fleet.until("the node has not joined", |fleet| fleet.is_converged(3));
    }
    visitor.get_in_parallel(&fleet.nodes, path);
    assert_eq!(provider.count("granted refresh_token"), 2);

    let logout = visitor.clone().send(fleet.nodes[1].proxy, "POST", "/large/logout", "");
    assert!(location(&logout).contains("id_token_hint="));
    assert!(fleet.nodes.iter().all(|node| visitor.clone().get(node.proxy, path).status == 302));
}

#[test]
fn a_single_node_keeps_sessions_and_logouts_across_a_restart() {
    let (address, backend, back) = (free_address(), Backend::responding_ok(), "http://app.test/app/back".to_owned());
    let provider = RealProvider::start(address, std::slice::from_ref(&back));
    let mut node = Node::started([("database", "embedded")]);
    let further = json!({
        "redirect_uri": [back], "scopes": ["openid", "email"], "session_storage": "redis", "logout_uri_suffix": "/logout",
    });
    add_route(&node, "app", &backend.url(), &[("openid-connect", config(address, &further))]);
    let visitors = [(); 2].map(|()| log_in(&provider, &node, "/app"));
    assert!(visitors[0].cookies_len() < 450);
    visitors[1].clone().send(node.proxy, "POST", "/app/logout", "");
    let marks = |node: &Node| node.read("/sessions")["data"].as_array().unwrap().len();
    node.wait_for("the logout is not stored", WAIT_MAX, |node| marks(node) == 1);
    node.restart_with("database", "embedded");
    assert_eq!(visitors.map(|mut visitor| visitor.get(node.proxy, "/app").status), [200, 302]);
}
