//! WebSocket and server-sent events (SSE) through the gateway. Python's `websockets` is the server; the clients are
//! Chromium, `websockets` and Python's `http.client`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::counterparts::chromium::Chromium;
use crate::counterparts::python;
use crate::harness::process::{Node, Running};
use crate::harness::time_limits::scaled;

const SCRIPT: &str = "websocket_peers.py";
/// Maximum time until the servers listen, and until a page has finished all its cases.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// A URL, and what a client must report about it.
type Case = (String, Value);

#[test]
fn python_talks_over_websockets() {
    let gateway = Gateway::start();
    let mut cases = gateway.websocket_cases();
    let refused = json!({ "error": "server rejected WebSocket connection: HTTP 401" });
    cases.push((format!("ws://{}/ws-plugins/raw?apikey=wrong", gateway.node.proxy), refused));
    gateway.check_in_python("talk", &cases);
}

#[test]
fn python_gets_events_one_by_one() {
    let gateway = Gateway::start();
    gateway.check_in_python("listen", &gateway.event_cases());
}

/// A node in front of the servers of the script. Each server has two routes: `/SCHEME-bare` and `/SCHEME-plugins`.
struct Gateway {
    node: Node,
    servers: Servers,
    /// Port of the server of pages and events.
    site_port: Value,
}

/// The process of the servers.
struct Servers {
    _process: Running,
    printed: mpsc::Receiver<String>,
}

impl Gateway {
    fn start() -> Self {
        let servers = Servers::start();
        let ports = servers.next_line();
        let node = Node::started([("database", "embedded")]);
        node.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
        node.admin_ok("POST", "/consumers/ann/key-auth", &json!({ "key": "key" }));
        let log = node.prefix().join("requests.log");
        for (server, protocol) in [("ws", "http"), ("wss", "https"), ("http", "http")] {
            let url = format!("{protocol}://127.0.0.1:{}", ports[server]);
            node.admin_ok("POST", "/services", &json!({ "name": server, "url": url }));
            for route in [format!("{server}-bare"), format!("{server}-plugins")] {
                let route = json!({ "name": route, "paths": [format!("/{route}")] });
                node.admin_ok("POST", &format!("/services/{server}/routes"), &route);
            }
            for (name, config) in [
                ("key-auth", json!({})),
                ("cors", json!({})),
                ("correlation-id", json!({ "echo_downstream": true })),
                ("rate-limiting", json!({ "minute": 1000 })),
                ("request-size-limiting", json!({ "allowed_payload_size": 1 })),
                ("request-transformer", json!({ "add": { "headers": ["x-added:1"] } })),
                ("response-transformer", json!({ "add": { "headers": ["x-added:1"], "json": ["added:1"] } })),
                ("proxy-cache", json!({ "strategy": "memory" })),
                ("prometheus", json!({ "bandwidth_metrics": true, "latency_metrics": true })),
                ("file-log", json!({ "path": log })),
            ] {
                let plugin = json!({ "name": name, "config": config });
                node.admin_ok("POST", &format!("/routes/{server}-plugins/plugins"), &plugin);
            }
        }
        Self { node, servers, site_port: ports["http"].clone() }
    }

    /// Returns all combinations of TLS on either side, plugins and compression.
    fn websocket_cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for gateway in [format!("ws://{}", self.node.proxy), format!("wss://{}", self.node.proxytls)] {
            for route in ["ws-bare", "ws-plugins", "wss-bare", "wss-plugins"] {
                for compression in ["raw", "deflate"] {
                    let expected = json!({
                        "consumer": route.ends_with("plugins").then_some("ann"),
                        "protocol": "chat",
                        "deflate": compression == "deflate",
                        "echoed": [true, true, true, true],
                        "code": 4000,
                    });
                    cases.push((format!("{gateway}/{route}/{compression}?apikey=key"), expected));
                }
            }
        }
        cases
    }

    /// Returns all combinations of TLS, plugins and the way in which the service ends its body. Chromium uses HTTP/2
    /// with TLS.
    fn event_cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for gateway in [format!("http://{}", self.node.proxy), format!("https://{}", self.node.proxytls)] {
            for route in ["http-bare", "http-plugins"] {
                for framing in ["chunked", "closed"] {
                    let url = format!("{gateway}/{route}/events/{}/{framing}?apikey=key", cases.len());
                    cases.push((url, json!(["zoë 0", "zoë 1", "zoë 2"])));
                }
            }
        }
        cases
    }

    fn check_in_browser(&self, chromium: &Chromium, action: &str, cases: &[Case]) {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(cases.iter().map(|(url, _)| (action, url)));
        let _page = chromium.open(&format!("http://127.0.0.1:{}/page?{}", self.site_port, query.finish()));
        self.check(cases, &self.servers.next_line());
    }

    fn check_in_python(&self, action: &str, cases: &[Case]) {
        let mut client = python::script(SCRIPT);
        self.check(cases, &python::json_output(client.arg(action).args(cases.iter().map(|(url, _)| url))));
    }

    fn check(&self, cases: &[Case], results: &Value) {
        for (at, (url, expected)) in cases.iter().enumerate() {
            assert_eq!(results[at], *expected, "{url}\n{}", self.node.log());
        }
    }
}

impl Servers {
    fn start() -> Self {
        let pki = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios/pki");
        let mut command = python::script(SCRIPT);
        command.arg("serve").arg(pki.join("server.pem")).arg(pki.join("server.key"));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let (sender, printed) = mpsc::channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { _process: Running(process), printed }
    }

    fn next_line(&self) -> Value {
        let line = self.printed.recv_timeout(scaled(WAIT_MAX)).expect("the servers print their ports or a report");
        serde_json::from_str(&line).unwrap()
    }
}

mod browser {
    use super::*;

    #[test]
    #[ignore = "suite compatibility: keeps a processor busy for long; Python runs the same cases"]
    fn chromium_talks_over_websockets() {
        let chromium = Chromium::installed();
        let gateway = Gateway::start();
        gateway.check_in_browser(&chromium, "talk", &gateway.websocket_cases());
    }

    #[test]
    fn chromium_gets_events_one_by_one() {
        let chromium = Chromium::installed();
        let gateway = Gateway::start();
        gateway.check_in_browser(&chromium, "listen", &gateway.event_cases());
    }
}
