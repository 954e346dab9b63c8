//! Plugins that open more sockets than the node has files.

use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, BackendGroup};
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;

const FILES: usize = 1_024;
const REQUESTS: usize = 400;

/// Adds the route `/NAME` with a plugin.
fn add_plugin(node: &Node, name: &str, config: Value) {
    let route = node.admin_ok("POST", "/routes", &json!({"paths": [format!("/{name}")]}));
    node.admin_ok("POST", "/plugins", &json!({"name": name, "route": {"id": route["id"]}, "config": config}));
}

fn begin(node: &Node, path: &str) -> TcpStream {
    requests::begin(node.proxy, format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n"))
}

#[test]
fn sockets_of_plugins_leave_files_for_routes_and_the_admin_api() {
    let (silent, backend) = (BackendGroup::start(1, b""), Backend::responding_ok());
    let mut node = Node::new([("nginx_worker_processes", "1")]);
    node.limits = Some(format!("ulimit -n {FILES}"));
    node.start_ready();
    node.admin_ok("PUT", "/services/ok", &json!({"url": backend.url()}));
    node.admin_ok("POST", "/services/ok/routes", &json!({"paths": ["/ok"]}));
    let port = silent.addresses[0].port();
    let code = format!(
        "local tcp, udp = ngx.socket.connect('127.0.0.1', {port}), ngx.socket.udp()
         local is_open, reason = udp:setpeername('127.0.0.1', {port})
         kong.log.notice('opened: ', reason or 'both')
         if tcp and is_open then tcp:receive() else ngx.sleep(60) end"
    );
    add_plugin(&node, "pre-function", json!({"access": [code]}));
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let cloud = Backend::with_handler(move |mut stream| {
        counted.fetch_add(1, SeqCst);
        let _ = io::copy(&mut stream, &mut io::sink());
    });
    let function = json!({"host": "127.0.0.1", "port": cloud.address.port(), "disable_https": true, "function_name": "a",
        "aws_region": "a", "aws_key": "a", "aws_secret": "a"});
    add_plugin(&node, "aws-lambda", function);

    let check_serving = |node: &Node| {
        for (address, path) in [(node.status, "/status/ready"), (node.admin, "/services"), (node.proxy, "/ok")] {
            assert_eq!(node.get(address, path).unwrap().status, 200, "{path}");
        }
        assert!(!node.log().contains("Too many open files"));
    };
    let waiting: Vec<_> = (0..REQUESTS).map(|_| begin(&node, "/pre-function")).collect();
    node.wait_for("requests are missing", WAIT_MAX, |node| node.log().matches("opened: ").count() == REQUESTS);
    node.wait_for_log("opened: too many open sockets");
    check_serving(&node);
    drop(waiting);

    // A plugin's calls may use three eighths of the 448 files for outgoing sockets. The other calls wait.
    let waiting: Vec<_> = (0..REQUESTS).map(|_| begin(&node, "/aws-lambda")).collect();
    node.wait_for("calls are missing", WAIT_MAX, |_| calls.load(SeqCst) >= 168);
    check_serving(&node);
    assert_eq!(calls.load(SeqCst), 168);
    drop(waiting);
}
