//! The node, the servers and the clients of the tests of gRPC.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::counterparts::clients::program::{built, module};
use crate::counterparts::python;
use crate::harness::process::{Node, Running, free_address};

const SCRIPT: &str = "grpc/peers.py";
/// Maximum time until a condition holds.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(120);

/// Builds the program with grpc-go.
pub(super) fn go_program() -> PathBuf {
    let program = built("grpc");
    let build = Command::new(module().join("build.sh")).arg(program.parent().unwrap()).arg("grpc").status();
    assert!(build.unwrap().success());
    program
}

pub(super) fn script() -> Command {
    python::script(SCRIPT)
}

/// A node, and a folder with its certificate.
pub(super) struct Gateway {
    pub(super) node: Node,
    /// The listener for streams with TLS, which selects HTTP/2.
    pub(super) stream: SocketAddr,
    folder: TempDir,
}

/// A process of grpcio's server.
pub(super) struct Server {
    pub(super) process: Running,
    ports: Value,
}

impl Gateway {
    pub(super) fn start() -> Self {
        let stream = free_address();
        let listen = format!("{stream} ssl");
        let node = Node::new([("database", "embedded"), ("stream_listen", &listen), ("nginx_sproxy_ssl_alpn", "h2")]);
        let mut gateway = Self { node, stream, folder: tempfile::tempdir().unwrap() };
        let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        for (setting, name, text) in [
            ("ssl_cert", "certificate.pem", generated.cert.pem()),
            ("ssl_cert_key", "key.pem", generated.signing_key.serialize_pem()),
        ] {
            std::fs::write(gateway.file(name), text).unwrap();
            gateway.node.change_setting(setting, &gateway.file(name));
        }
        gateway.node.start_ready();
        gateway
    }

    pub(super) fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    pub(super) fn server(&self) -> Server {
        let mut command = script();
        command.args(["serve", &self.file("certificate.pem"), &self.file("key.pem")]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Server { process: Running(process), ports: serde_json::from_str(&line).unwrap() }
    }

    /// Sends all calls to this service.
    pub(super) fn route_to(&self, service: Value) {
        self.node.admin_ok("PUT", "/services/calls", &service);
        let route = json!({"protocols": ["grpc", "grpcs"], "paths": ["/"]});
        self.node.admin_ok("PUT", "/services/calls/routes/calls", &route);
    }

    /// Sends all calls to an upstream with these targets.
    pub(super) fn balance(&self, targets: &[String], protocol: &str, healthchecks: Value) {
        let name = format!("{protocol}.test");
        self.node.admin_ok("POST", "/upstreams", &json!({"name": name, "healthchecks": healthchecks}));
        for target in targets {
            self.node.admin_ok("POST", &format!("/upstreams/{name}/targets"), &json!({"target": target}));
        }
        self.route_to(json!({"protocol": protocol, "host": name}));
    }

    pub(super) fn add_plugin(&self, name: &str, config: Value) {
        self.node.admin_ok("POST", "/services/calls/plugins", &json!({"name": name, "config": config}));
    }

    /// Returns the response of a unary call, or its status and details.
    pub(super) fn call(&self, arguments: &[&str]) -> Value {
        python::json_output(script().args(["call", &self.node.proxy.to_string()]).args(arguments))
    }

    pub(super) fn wait_for_further_calls(&mut self, calls: u64) {
        let count = |node: &Node| {
            let traffic = node.read("/cluster/traffic?window=900");
            traffic["data"][0]["requests"].as_u64().unwrap_or(0)
        };
        let before = count(&self.node);
        self.node.wait_for("too few calls", WAIT_MAX, |node| count(node) >= before + calls);
    }
}

impl Server {
    pub(super) fn address(&self, protocol: &str) -> String {
        format!("127.0.0.1:{}", self.ports[protocol])
    }
}
