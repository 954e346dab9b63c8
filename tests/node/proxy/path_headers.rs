//! No header of a client moves the path at the service, unless a setting allows that header.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::harness::requests::get;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::http2;

#[test]
fn no_spelling_of_a_path_header_reaches_the_service_even_from_a_trusted_peer() {
    let gateway = Gateway::start(("trusted_ips", "127.0.0.1"), &json!([]));
    let names = "SCRIPT_NAME PATH_INFO X-Script-Name X-Original-URL X-Rewrite-URL X-Invoke-Path X-Matched-Path \
                 X-Middleware-Subrequest";
    for name in names.split(' ') {
        let spellings = ["-", "_", "."].map(|mark| name.replace(['-', '_'], mark));
        for spelling in spellings.iter().flat_map(|it| [it.to_uppercase(), it.to_lowercase()]) {
            assert_eq!(gateway.passed(&[&spelling, "x_own", &spelling]), ["x_own"]);
        }
    }
    assert_eq!(gateway.passed(&["x_forwarded_prefix", "x.forwarded.prefix", "script_names"]), ["script_names"]);
}

#[test]
fn a_plugin_sets_a_path_header_whatever_the_client_sends() {
    let plugins = json!([{"name": "request-transformer", "config": {"add": {"headers": ["SCRIPT_NAME:/app"]}}}]);
    for underscores in ["on", "off"] {
        let gateway = Gateway::start(("underscores_in_headers", underscores), &plugins);
        let head = get(gateway.node.proxy, "/", &[("SCRIPT_NAME", "/sent"), ("Connection", "SCRIPT_NAME")]).text();
        assert!(head.contains("SCRIPT_NAME: /app") && !head.contains("/sent"), "{head}");
    }
}

#[test]
fn only_the_allowed_path_headers_pass() {
    let gateway = Gateway::start(("allow_path_headers", "script_name, X-Original-URL"), &json!([]));
    let passed = gateway.passed(&["script_name", "path_info", "x-original-url", "x-rewrite-url"]);
    assert_eq!(passed, ["script_name", "x-original-url"]);
}

#[test]
fn without_underscores_only_letters_digits_and_hyphens_pass() {
    let gateway = Gateway::start(("nginx_http_underscores_in_headers", "off"), &json!([]));
    assert_eq!(gateway.passed(&["x_own", "_own", "x.own", "x-own-2", "x-original-url"]), ["x-own-2"]);
}

/// A node whose service returns the head of the request.
struct Gateway {
    node: Node,
    http2: SocketAddr,
    _backend: Backend,
}

impl Gateway {
    fn start(setting: (&str, &str), plugins: &Value) -> Self {
        let backend = Backend::answering(|request| response(200, "", &request.head));
        let service = json!({"url": backend.url(), "routes": [{"paths": ["/"]}], "plugins": plugins});
        let config = json!({"_format_version": "3.0", "services": [service]}).to_string();
        let http2 = free_address();
        let mut node = Node::new([("database", "off"), ("declarative_config_string", &config), setting]);
        node.change_setting("proxy_listen", &format!("{}, {http2} http2", node.proxy));
        Self { node: node.into_ready(), http2, _backend: backend }
    }

    /// Sends headers with these names by HTTP/1.1 and by HTTP/2, and returns the names that the service receives.
    fn passed(&self, names: &[&str]) -> Vec<String> {
        let headers = Vec::from_iter(names.iter().map(|name| (*name, "/sent")));
        let lower = Vec::from_iter(names.iter().map(|name| (name.to_lowercase(), "/sent".to_owned())));
        let client = http2::Connection::open(self.http2, WAIT_MAX).unwrap();
        let responses =
            [get(self.node.proxy, "/", &headers), client.request("GET", "/", &lower, b"", WAIT_MAX).unwrap()];
        let [by_http1, by_http2] = responses.map(|response| {
            Vec::from_iter(
                response.text().lines().filter_map(|line| line.strip_suffix(": /sent")).map(str::to_lowercase),
            )
        });
        assert_eq!(by_http1, by_http2);
        by_http1
    }
}
