//! The queues of log plugins stay within the node's memory, whether their receivers hang or work.

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::free_address;
use crate::harness::requests::get;
use crate::harness::time_limits::until;
use crate::plugins::large_bodies::start_with_route;

const MEMORY_MIB: usize = 128;

#[test]
fn many_queues_with_long_nested_fields_fit_into_the_memory_and_leave_room_for_a_working_one() {
    let service = Backend::responding_ok();
    let hanging = Backend::silent();
    let working = Backend::responding_ok();
    let node = start_with_route(free_address(), &service, MEMORY_MIB);
    let code = "TEXT = TEXT or ('x'):rep(5e5)
        if not kong.request.get_header('Short') then kong.log.set_serialize_value('call', {body = TEXT}) end";
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"access": [code]}}));
    let add_logged_route = |name: &str, receiver: &Backend, concurrency_limit: i64| {
        node.admin_ok("POST", "/services/app/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
        let config = json!({"http_endpoint": receiver.url(), "queue": {"concurrency_limit": concurrency_limit}});
        node.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": "http-log", "config": config}));
    };

    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        add_logged_route(name, &hanging, if name == "e" { -1 } else { 1 });
    }
    for name in names.repeat(70) {
        assert_eq!(get(node.proxy, &format!("/{name}"), &[]).status, 200);
    }
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());

    add_logged_route("working", &working, 1);
    assert_eq!(get(node.proxy, "/working", &[]).status, 200);
    until("the entry does not arrive", || working.request_count() == 1);

    // The first entries of these queues do not fit into the memory together.
    for name in (100..220).map(|number| number.to_string()) {
        add_logged_route(&name, &hanging, 1);
        assert_eq!(get(node.proxy, &format!("/{name}"), &[]).status, 200);
    }
    assert_eq!(get(node.proxy, "/working", &[("Short", "1")]).status, 200);
    until("the short entry does not arrive", || working.request_count() == 2);
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

#[test]
fn idle_connections_to_receivers_keep_no_copy_of_an_entry() {
    let service = Backend::responding_ok();
    let receivers = Vec::from_iter((0..12).map(|_| Backend::responding_ok()));
    let node = start_with_route(free_address(), &service, MEMORY_MIB);
    let code = "kong.log.set_serialize_value('call', ('x'):rep(4e6))";
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"access": [code]}}));
    let before_mb = node.memory().data_mb;

    for (number, receiver) in (10..).zip(&receivers) {
        let route = node.admin_ok("POST", "/services/app/routes", &json!({"paths": [format!("/{number}")]}));
        let config = json!({"http_endpoint": receiver.url(), "keepalive": 3_600_000});
        node.admin_ok("POST", "/plugins", &json!({"name": "http-log", "route": {"id": route["id"]}, "config": config}));
        assert_eq!(get(node.proxy, &format!("/{number}"), &[]).status, 200);
        until("the entry does not arrive", || receiver.request_count() == 1);
    }
    until("the node keeps the entries", || node.memory().data_mb < before_mb + 40.0);
}
