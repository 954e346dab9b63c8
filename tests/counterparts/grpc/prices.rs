//! The price of a call follows its status and its trailers.

use serde_json::json;

use crate::counterparts::grpc::gateway::{Gateway, script};
use crate::counterparts::python;

#[test]
fn a_call_costs_what_its_trailers_say_unless_it_fails() {
    let gateway = Gateway::start();
    let server = gateway.server();
    gateway.route_to(json!({"url": format!("grpc://{}", server.address("grpc"))}));
    gateway.node.admin_ok("POST", "/consumers", &json!({"username": "guest"}));
    gateway.add_plugin("key-auth", json!({"anonymous": "guest"}));
    gateway.add_plugin("quota", json!({"limits": [{"limit": 1_000, "period": "year"}], "count_statuses": [200, 404]}));
    gateway.add_plugin("metering", json!({"cost_header": "x-cost"}));

    // `fail` has its status in the head, and states no cost.
    let cases = ["priced:OK", "priced:INTERNAL", "priced:NOT_FOUND", "fail:INTERNAL", "fail:NOT_FOUND", "echo:OK"];
    let results = python::json_output(script().args(["prices", &gateway.node.proxy.to_string()]).args(cases));
    assert_eq!(json!([results[0], results[1]]), json!([["OK", ["x-own"]], ["INTERNAL", ["x-own"]]]));

    let first_row = |path| gateway.node.read(path)["data"][0].take();
    let report = first_row("/usage/report");
    assert_eq!(["requests", "units", "failed", "failed_units"].map(|name| report[name].clone()), [4, 102, 4, 51]);
    assert_eq!(["/consumers/guest/usage", "/usage/statements"].map(|path| first_row(path)["used"].take()), [102; 2]);
}
