//! A node with every log, trace and metric turned on, and the search for secrets in all that it shows.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use regex::Regex;
use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::harness::requests::send;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Response;
use crate::secrets::declared::{MARKER, secret};

/// Path of the last request to the proxy. An output that has it has all earlier requests.
const LAST: &str = "/last-request";
const ACCESS_LOGS: [&str; 4] = ["proxy_access_log", "admin_access_log", "admin_gui_access_log", "status_access_log"];

/// Texts that must have no secret, each with the place that shows it.
#[derive(Clone, Default)]
pub struct Outputs(Arc<Mutex<Vec<(String, String)>>>);

pub struct Gateway {
    pub node: Node,
    pub console: SocketAddr,
    pub outputs: Outputs,
    tail: JoinHandle<String>,
}

impl Outputs {
    pub fn add(&self, place: &str, text: impl AsRef<[u8]>) {
        self.0.lock().unwrap().push((place.to_owned(), String::from_utf8_lossy(text.as_ref()).into_owned()));
    }

    fn has(&self, place: &str, part: &str) -> bool {
        self.0.lock().unwrap().iter().any(|(other, text)| other.contains(place) && text.contains(part))
    }

    /// Fails if a text has the marker, also in base64, or one of `others`.
    pub fn assert_no_secret(&self, others: &[&str]) {
        let encoded = |skipped: usize| STANDARD.encode(&MARKER[skipped..skipped + 9]);
        let mut secrets = vec![MARKER[1..].to_owned(), encoded(0), encoded(1), encoded(2)];
        secrets.extend(others.iter().map(|other| (*other).to_owned()));
        let mut found = BTreeSet::new();
        for (place, text) in self.0.lock().unwrap().iter() {
            for (at, _) in secrets.iter().flat_map(|secret| text.match_indices(secret.as_str())) {
                let around = text.floor_char_boundary(at.saturating_sub(120))..text.floor_char_boundary(at + 50);
                found.insert(format!("{place}: {:?}", &text[around]));
            }
        }
        assert!(found.is_empty(), "secrets are shown:\n{}", Vec::from_iter(found).join("\n"));
    }
}

impl Gateway {
    pub fn start(store: Vec<(String, String)>) -> Self {
        let console = free_address();
        let mut node = Node::new(store);
        for (name, value) in [("log_level", "debug"), ("tracing_instrumentations", "all"), ("trusted_ips", "127.0.0.1")]
        {
            node.change_setting(name, value);
        }
        node.change_setting("tracing_sampling_rate", "1");
        node.change_setting("admin_gui_listen", &console.to_string());
        for name in ["admin_token", "admin_token_readonly"] {
            node.change_setting(name, &secret(name));
        }
        for name in ACCESS_LOGS {
            node.change_setting(name, name);
        }
        node.start_ready();
        let gateway = Self { tail: tail(node.admin), node, console, outputs: Outputs::default() };
        gateway.add_reporting_plugins();
        gateway
    }

    /// Sends a request to the Admin API. Its responses may have secrets.
    pub fn admin(&self, method: &str, target: &str, body: &Value) -> Response {
        let headers = [("Kong-Admin-Token", &*secret("admin_token")), ("Content-Type", "application/json")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        send(self.node.admin, method, target, &headers, &body)
    }

    #[track_caller]
    pub fn create(&self, collection: &str, body: &Value) -> Value {
        let response = self.admin("POST", collection, body);
        assert_eq!(response.status, 201, "{collection} {body}: {}", response.text());
        response.json().unwrap()
    }

    /// Adds a route with the path `/NAME` and a service at `url`.
    pub fn add_route(&self, name: &str, url: &str) {
        let service = self.create("/services", &json!({"name": name, "url": url, "retries": 0}));
        self.create("/routes", &json!({"name": name, "paths": [format!("/{name}")], "service": {"id": service["id"]}}));
    }

    /// Reads a path of the Admin API or the console that must have no secret.
    #[track_caller]
    pub fn inspect(&self, target: &str) -> String {
        let response = self.admin("GET", target, &Value::Null);
        assert_eq!(response.status, 200, "{target}: {}", response.text());
        self.outputs.add(target.split('?').next().unwrap(), &response.body);
        response.text()
    }

    /// Reads all pages of the console that links without a query lead to, and the reports of the Admin API.
    pub fn inspect_all(&self) {
        let link = Regex::new(r#"href="(/console[\w/-]*)""#).unwrap();
        let (mut waiting, mut known) = (vec!["/console".to_owned()], BTreeSet::new());
        while let Some(page) = waiting.pop() {
            let text = self.inspect(&page);
            let links = link.captures_iter(&text).map(|found| found[1].to_owned());
            waiting.extend(links.filter(|link| known.insert(link.clone())));
        }
        assert!(known.iter().any(|page| page.ends_with("/edit")) && known.contains("/console/audit"), "{known:?}");
        let reports =
            ["/", "/audit?size=1000", "/metrics", "/status", "/cluster", "/cluster/limits", "/cluster/models"];
        for path in reports.into_iter().chain([
            "/cluster/limits/fullest",
            "/cluster/traffic",
            "/history?size=1000",
            "/cluster/upstreams",
            "/cluster/failures?size=1000",
            "/debug/routes?size=1000",
        ]) {
            self.inspect(path);
        }
        for path in ["/metrics", "/status", "/status/ready", "/cluster"] {
            self.outputs.add("status listener", self.node.get(self.node.status, path).unwrap().body);
        }
    }

    /// Stops the node, and returns all outputs.
    pub fn finish(mut self) -> Outputs {
        self.add_route(&LAST[1..], &Backend::responding_ok().url());
        send(self.node.proxy, "GET", LAST, &[], "");
        self.outputs.add("tail", self.tail.join().unwrap());
        for place in ["/http-log", "/traces", "/zipkin"] {
            self.node.wait_for(&format!("{place} lacks a request"), WAIT_MAX, |_| self.outputs.has(place, LAST));
        }
        self.node.stop(WAIT_MAX);
        self.outputs.add("error log", self.node.log());
        for name in ACCESS_LOGS.into_iter().chain(["file-log"]) {
            self.outputs.add(name, std::fs::read(self.node.prefix().join(name)).unwrap());
        }
        for (place, part) in [
            ("error log", "configuration changed"),
            ("/error-log", "configuration changed"),
            ("proxy_access_log", LAST),
            ("admin_access_log", "/plugins"),
            ("file-log", LAST),
        ] {
            assert!(self.outputs.has(place, part), "{place} lacks {part:?}");
        }
        self.outputs
    }

    fn add_reporting_plugins(&self) {
        let outputs = self.outputs.clone();
        let collector = server(move |head, body| {
            outputs.add(head.lines().next().unwrap(), body);
            (if head.contains("/zipkin") { 202 } else { 200 }, String::new())
        });
        let (url, queue) = (collector.url(), json!({"max_coalescing_delay": 0.1, "max_batch_size": 100}));
        let endpoints = [format!("{url}/traces"), format!("{url}/error-log")];
        for (name, config) in [
            ("file-log", json!({"path": self.node.prefix().join("file-log")})),
            ("http-log", json!({"http_endpoint": format!("{url}/http-log"), "queue": queue})),
            ("opentelemetry", json!({"traces_endpoint": endpoints[0], "logs_endpoint": endpoints[1], "queue": queue})),
            ("zipkin", json!({"http_endpoint": format!("{url}/zipkin"), "sample_ratio": 1, "queue": queue})),
            ("prometheus", json!({"per_consumer": true, "status_code_metrics": true, "ai_metrics": true})),
        ] {
            self.create("/plugins", &json!({"name": name, "config": config}));
        }
    }
}

/// Starts a server. `respond` returns the status and the JSON body for the head and the body of a request.
pub fn server(respond: impl Fn(&str, &[u8]) -> (u16, String) + Send + Sync + 'static) -> Backend {
    Backend::answering(move |request| {
        let (status, body) = respond(&request.head, &request.body);
        response(status, "Content-Type: application/json\r\n", &body)
    })
}

/// Watches the requests of a node. The thread returns them after the request for `LAST`.
fn tail(admin: SocketAddr) -> JoinHandle<String> {
    let mut stream = TcpStream::connect(admin).unwrap();
    let token = secret("admin_token_readonly");
    write!(stream, "GET /cluster/tail HTTP/1.1\r\nHost: {admin}\r\nKong-Admin-Token: {token}\r\n\r\n").unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    // The node sends a comment when it has begun.
    assert!(lines.any(|line| line.starts_with(':')));
    thread::spawn(move || lines.take_while(|line| !line.contains(LAST)).collect())
}
