//! gRPC through the gateway, with grpcio and grpc-go as clients and servers.

mod gateway;
mod prices;
mod refusals;

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::counterparts::grpc::gateway::{Gateway, Server, WAIT_MAX, go_program, script};
use crate::counterparts::python;
use crate::harness::process::free_address;
use crate::harness::streams::add_route;

#[test]
fn grpcio_observes_the_same_as_without_a_gateway() {
    let gateway = Gateway::start();
    let server = gateway.server();
    let expected = json!({
        "unary": ["hello", ""],
        "client_streaming": [0, 6000],
        "server_streaming": true,
        "bidirectional": ["one", "two", "three", true, "OK"],
        "large_messages": [true, true, true],
        "parallel_streams": 1000,
        "binary_metadata": [true, true],
        "large_metadata": [[true, true], [true, true], [true, true]],
        "trailers_only": [["NOT_FOUND", "no ä 100%", "why"], "UNIMPLEMENTED"],
        "server_cancels": ["first", ["CANCELLED", "late"]],
        "client_cancels": "ended",
        "deadlines": [true, "DEADLINE_EXCEEDED"],
    });
    let calls = |arguments: &[&str]| python::json_output(script().arg("calls").args(arguments));
    assert_eq!(calls(&[&server.address("grpc")]), expected, "without a gateway");

    gateway.route_to(json!({"url": format!("grpc://{}", server.address("grpc"))}));
    assert_eq!(calls(&[&gateway.node.proxy.to_string()]), expected, "{}", gateway.node.log());

    // With TLS on both sides, and with plugins that read request bodies or filter response bodies.
    gateway.route_to(json!({"url": format!("grpcs://{}", server.address("grpcs"))}));
    gateway.node.admin_ok("POST", "/consumers", &json!({"username": "guest"}));
    gateway.add_plugin("oauth2", json!({"enable_client_credentials": true, "anonymous": "guest"}));
    gateway.add_plugin("key-auth", json!({"key_in_body": true, "anonymous": "guest"}));
    gateway.add_plugin("post-function", json!({"body_filter": ["ngx.arg[1] = ngx.arg[1]"]}));
    let arguments = [gateway.node.proxytls.to_string(), gateway.file("certificate.pem")];
    assert_eq!(calls(&[&arguments[0], &arguments[1]]), expected, "{}", gateway.node.log());
}

#[test]
fn a_stream_with_tls_selects_the_protocol_that_grpcio_demands_on_both_sides() {
    let gateway = Gateway::start();
    let server = gateway.server();
    for url in [format!("tcp://{}", server.address("grpc")), format!("tls://{}", server.address("grpcs"))] {
        add_route(&gateway.node, "calls", "tls", gateway.stream, json!({"url": url}));
        let arguments = ["secure", &gateway.stream.to_string(), &gateway.file("certificate.pem")];
        assert_eq!(python::json_output(script().args(arguments)), "secure", "{url}");
    }
}

#[test]
fn plugins_apply_to_calls_and_failed_calls_count_as_errors() {
    let mut gateway = Gateway::start();
    let server = gateway.server();
    let service = json!({"url": format!("grpc://{}", server.address("grpc"))});
    gateway.node.admin_ok("PUT", "/services/calls", &service);
    assert_eq!(gateway.call(&["echo", ""])[0], "NOT_FOUND", "no route");
    gateway.route_to(service);
    let consumer = gateway.node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    gateway.node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "key"}));
    let log = gateway.file("calls.log");
    gateway.add_plugin("key-auth", json!({}));
    gateway.add_plugin("file-log", json!({"path": log}));
    gateway.add_plugin("rate-limiting", json!({"year": 4}));

    assert_eq!(gateway.call(&["echo", ""])[0], "UNAUTHENTICATED");
    let call = |method, text| gateway.call(&[method, text, "apikey", "key"]);
    let metadata: Value = serde_json::from_str(call("metadata", "").as_str().unwrap()).unwrap();
    assert_eq!((&metadata["x-consumer-id"], &metadata["x-forwarded-for"]), (&consumer["id"], &json!("127.0.0.1")));
    assert_eq!(call("fail", "INVALID_ARGUMENT")[0], "INVALID_ARGUMENT");
    assert_eq!(call("fail_late", "DATA_LOSS"), json!(["DATA_LOSS", "late"]));
    gateway.node.admin_ok("PATCH", "/services/calls", &json!({"read_timeout": 100}));
    assert_eq!(call("silent", "")[0], "DEADLINE_EXCEEDED");
    assert_eq!(call("echo", "")[0], "RESOURCE_EXHAUSTED");

    let mut row = Value::Null;
    gateway.node.wait_for("the calls are not counted and logged", WAIT_MAX, |node| {
        row = node.read("/cluster/traffic?window=900&route=calls")["data"][0].clone();
        row["requests"] == 6 && std::fs::read_to_string(&log).is_ok_and(|lines| lines.matches('\n').count() == 6)
    });
    assert_eq!((&row["client_errors"], &row["server_errors"]), (&json!(3), &json!(2)), "{row:#}");
}

#[test]
fn calls_move_to_the_other_target_when_a_server_stops_gracefully() {
    let mut gateway = Gateway::start();
    let mut servers = [gateway.server(), gateway.server()];
    gateway.balance(&[servers[0].address("grpc"), servers[1].address("grpc")], "grpc", json!({}));
    let mut load = script();
    load.args(["load", &gateway.node.proxy.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let load = load.spawn().unwrap();
    gateway.wait_for_further_calls(300);
    drop(servers[0].process.0.stdin.take());
    assert!(servers[0].process.0.wait().unwrap().success());
    // More than the budget for retries allows.
    gateway.wait_for_further_calls(900);

    let mut counts: Value = serde_json::from_slice(&load.wait_with_output().unwrap().stdout).unwrap();
    // grpcio itself gives this answer to the calls that reach it at the moment of its stop, also without a gateway. The
    // test with grpc-go allows no failure.
    counts.as_object_mut().unwrap().remove("['CANCELLED', 'CANCELLED']");
    let answered = |server: &Server| counts.get(server.process.0.id().to_string()).is_some();
    assert!(servers.iter().all(answered) && counts.as_object().unwrap().len() == 2, "{counts}");
}

#[test]
fn active_checks_call_the_health_service() {
    let mut gateway = Gateway::start();
    let server = gateway.server();
    for protocol in ["grpc", "grpcs"] {
        let active = json!({
            "type": protocol,
            "http_path": "/test.Peer",
            "timeout": 30,
            "https_verify_certificate": false,
            "healthy": {"interval": 0.1, "successes": 1},
            "unhealthy": {"interval": 0.1, "http_failures": 1},
        });
        gateway.balance(&[server.address(protocol)], protocol, json!({"active": active}));
        for (status, health) in [("NOT_SERVING", "UNHEALTHY"), ("SERVING", "HEALTHY")] {
            python::json_output(script().args(["call", &server.address("grpc"), "set_health", status]));
            gateway.node.wait_for(&format!("the target is not {health} by {protocol}"), WAIT_MAX, |node| {
                let targets = node.read(&format!("/upstreams/{protocol}.test/health"));
                targets["data"][0]["health"] == health
            });
        }
        assert_eq!(gateway.call(&["echo", "again"]), "again");
        gateway.node.admin_ok("DELETE", &format!("/upstreams/{protocol}.test"), &Value::Null);
    }
}

#[test]
#[ignore = "suite compatibility: building grpc-go takes minutes"]
fn grpc_go_passes_its_interoperability_cases_and_loses_no_call_when_it_stops() {
    let program = go_program();
    let gateway = Gateway::start();
    let servers = [(); 2].map(|()| free_address().to_string());
    gateway.balance(&servers, "grpc", json!({}));
    let output = Command::new(program).arg(gateway.node.proxy.to_string()).args(servers).output().unwrap();
    let (passed, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && passed.lines().count() == 16, "passed:\n{passed}{errors}");
}
