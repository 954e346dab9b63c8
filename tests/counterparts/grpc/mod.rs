//! gRPC through the gateway, with grpcio and grpc-go as clients and servers.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::counterparts::clients::program::built;
use crate::counterparts::python;
use crate::harness::process::{Node, free_address};

const SCRIPT: &str = "grpc/peers.py";
/// Maximum time until a condition holds.
const WAIT_MAX: Duration = Duration::from_secs(120);

#[test]
fn grpcio_observes_the_same_as_without_a_gateway() {
    let Some(gateway) = Gateway::start() else { return };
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
fn plugins_apply_to_calls_and_failed_calls_count_as_errors() {
    let Some(mut gateway) = Gateway::start() else { return };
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
        row = node.admin_ok("GET", "/cluster/traffic?window=900&route=calls", &Value::Null)["data"][0].clone();
        row["requests"] == 6 && std::fs::read_to_string(&log).is_ok_and(|lines| lines.matches('\n').count() == 6)
    });
    assert_eq!((&row["client_errors"], &row["server_errors"]), (&json!(3), &json!(2)), "{row:#}");
}

#[test]
fn calls_move_to_the_other_target_when_a_server_stops_gracefully() {
    let Some(mut gateway) = Gateway::start() else { return };
    let mut servers = [gateway.server(), gateway.server()];
    gateway.balance(&[servers[0].address("grpc"), servers[1].address("grpc")], "grpc", json!({}));
    let mut load = script();
    load.args(["load", &gateway.node.proxy.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let load = load.spawn().unwrap();
    gateway.wait_for_further_calls(300);
    drop(servers[0].process.stdin.take());
    assert!(servers[0].process.wait().unwrap().success());
    // More than the budget for retries allows.
    gateway.wait_for_further_calls(900);

    let mut counts: Value = serde_json::from_slice(&load.wait_with_output().unwrap().stdout).unwrap();
    // grpcio itself gives this answer to the calls that reach it at the moment of its stop, also without a gateway. The
    // test with grpc-go allows no failure.
    counts.as_object_mut().unwrap().remove("['CANCELLED', 'CANCELLED']");
    let answered = |server: &Server| counts.get(server.process.id().to_string()).is_some();
    assert!(servers.iter().all(answered) && counts.as_object().unwrap().len() == 2, "{counts}");
}

#[test]
fn active_checks_call_the_health_service() {
    let Some(mut gateway) = Gateway::start() else { return };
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
                let targets = node.admin_ok("GET", &format!("/upstreams/{protocol}.test/health"), &Value::Null);
                targets["data"][0]["health"] == health
            });
        }
        assert_eq!(gateway.call(&["echo", "again"]), "again");
        gateway.node.admin_ok("DELETE", &format!("/upstreams/{protocol}.test"), &Value::Null);
    }
}

#[test]
#[ignore = "building grpc-go takes minutes"]
fn grpc_go_passes_its_interoperability_cases_and_loses_no_call_when_it_stops() {
    let Some((program, gateway)) = built("grpc").zip(Gateway::start()) else { return };
    let build = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/counterparts/go/build.sh");
    assert!(Command::new(build).arg(program.parent().unwrap()).arg("grpc").status().unwrap().success());
    let servers = [(); 2].map(|()| free_address().to_string());
    gateway.balance(&servers, "grpc", json!({}));
    let output = Command::new(program).arg(gateway.node.proxy.to_string()).args(servers).output().unwrap();
    let (passed, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && passed.lines().count() == 16, "passed:\n{passed}{errors}");
}

fn script() -> Command {
    python::script(SCRIPT).unwrap()
}

/// A node, and a folder with its certificate.
struct Gateway {
    node: Node,
    folder: TempDir,
}

/// A process of grpcio's server.
struct Server {
    process: Child,
    ports: Value,
}

impl Gateway {
    fn start() -> Option<Self> {
        python::script(SCRIPT)?;
        let mut gateway = Self { node: Node::new([("database", "embedded")]), folder: tempfile::tempdir().unwrap() };
        let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        for (setting, name, text) in [
            ("ssl_cert", "certificate.pem", generated.cert.pem()),
            ("ssl_cert_key", "key.pem", generated.signing_key.serialize_pem()),
        ] {
            std::fs::write(gateway.file(name), text).unwrap();
            gateway.node.change_setting(setting, &gateway.file(name));
        }
        gateway.node.start();
        gateway.node.wait_ready(WAIT_MAX);
        Some(gateway)
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn server(&self) -> Server {
        let mut command = script();
        command.args(["serve", &self.file("certificate.pem"), &self.file("key.pem")]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Server { process, ports: serde_json::from_str(&line).unwrap() }
    }

    /// Sends all calls to this service.
    fn route_to(&self, service: Value) {
        self.node.admin_ok("PUT", "/services/calls", &service);
        let route = json!({"protocols": ["grpc", "grpcs"], "paths": ["/"]});
        self.node.admin_ok("PUT", "/services/calls/routes/calls", &route);
    }

    /// Sends all calls to an upstream with these targets.
    fn balance(&self, targets: &[String], protocol: &str, healthchecks: Value) {
        let name = format!("{protocol}.test");
        self.node.admin_ok("POST", "/upstreams", &json!({"name": name, "healthchecks": healthchecks}));
        for target in targets {
            self.node.admin_ok("POST", &format!("/upstreams/{name}/targets"), &json!({"target": target}));
        }
        self.route_to(json!({"protocol": protocol, "host": name}));
    }

    fn add_plugin(&self, name: &str, config: Value) {
        self.node.admin_ok("POST", "/services/calls/plugins", &json!({"name": name, "config": config}));
    }

    /// Returns the response of a unary call, or its status and details.
    fn call(&self, arguments: &[&str]) -> Value {
        python::json_output(script().args(["call", &self.node.proxy.to_string()]).args(arguments))
    }

    fn wait_for_further_calls(&mut self, calls: u64) {
        let count = |node: &Node| {
            let traffic = node.admin_ok("GET", "/cluster/traffic?window=900", &Value::Null);
            traffic["data"][0]["requests"].as_u64().unwrap_or(0)
        };
        let before = count(&self.node);
        self.node.wait_for("too few calls", WAIT_MAX, |node| count(node) >= before + calls);
    }
}

impl Server {
    fn address(&self, protocol: &str) -> String {
        format!("127.0.0.1:{}", self.ports[protocol])
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
