//! A node in front of two apps, and what these apps receive with and without a credential.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, START_LIMIT};
use crate::holes::configuration::{Apps, Configuration};
use crate::holes::probes::Request;
use crate::scenario::client::{Client, Response};

/// The credentials of the consumer `ann` for both plugins.
const CREDENTIALS: [(&str, &str); 2] = [("apikey", "ann"), ("Authorization", "Basic YW5uOmFubg==")];

pub struct Gateway {
    pub apps: Apps,
    admin: Client,
    proxy: Client,
    _node: Node,
}

/// The app, the method and the path with which a request has arrived.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arrival {
    app: usize,
    method: String,
    pub path: String,
}

#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// The request arrives without a credential.
    Open(Arrival),
    /// The request is refused without a credential, and arrives with one.
    Protected(Arrival),
    Unrouted,
}

/// A request without a credential that arrives like a protected one.
pub struct Hole {
    open: Request,
    protected: Request,
    arrival: Arrival,
}

/// What the probes of one configuration have shown.
pub struct Survey {
    pub hole: Option<Hole>,
    /// The names of the routes on which a probe needed a credential.
    pub refusing_routes: BTreeSet<String>,
}

impl Gateway {
    pub fn start(database: &str) -> Self {
        let settings = [("database", database), ("nginx_worker_processes", "1"), ("allow_debug_header", "on")];
        let mut node = Node::new(settings);
        if database == "off" {
            // Without a configuration, the node is not ready.
            node.declare(&json!({"_format_version": "3.0", "consumers": [{"username": "guest"}]}));
        }
        let node = node.into_ready();
        Self {
            apps: [0, 1].map(|app| start_app(app).address),
            admin: Client::new(node.admin, false),
            proxy: Client::new(node.proxy, false),
            _node: node,
        }
    }

    /// Sends a write, waits until it applies, and returns its warnings.
    pub fn write(&mut self, method: &str, path: &str, body: &Value) -> Vec<String> {
        let response = self.call(method, &format!("{path}?wait=all&timeout_ms=50000"), body);
        let members = response.header("warning").unwrap_or_default().split("299 tidegate ").skip(1);
        members.map(|member| member.trim_matches([',', ' ', '"']).to_owned()).collect()
    }

    pub fn read(&mut self, path: &str) -> Value {
        self.call("GET", path, &Value::Null).json().unwrap()
    }

    pub fn survey(&mut self, configuration: &Configuration, probes: &BTreeSet<Request>) -> Survey {
        let mut open = BTreeMap::new();
        let mut protected = BTreeMap::new();
        let mut refusing_routes = BTreeSet::new();
        for probe in probes {
            match self.outcome_and_route(probe) {
                (Outcome::Open(arrival), _) => _ = open.entry(arrival).or_insert(probe),
                (Outcome::Protected(arrival), route) => {
                    // No user of the route `/auth` sends `/authverify`, so that request shows no intent to protect.
                    if !configuration.routes.iter().any(|it| it.name == route && it.splits_segment_of(&probe.path)) {
                        protected.entry(arrival).or_insert(probe);
                    }
                    refusing_routes.insert(route);
                }
                (Outcome::Unrouted, _) => {}
            }
        }

        let holes = open.into_iter().filter_map(|(arrival, open)| {
            Some(Hole { open: open.clone(), protected: (*protected.get(&arrival)?).clone(), arrival })
        });
        // A condition that exempts `/health` is not meant to protect `/health/`.
        let holes =
            holes.filter(|it| !it.differs_by_slash() || self.route_of(&it.open) != self.route_of(&it.protected));
        Survey { hole: holes.min_by_key(|hole| hole.open.path.len() + hole.protected.path.len()), refusing_routes }
    }

    pub fn status_for_ann(&mut self, method: &str, path: &str) -> u16 {
        let headers = [(CREDENTIALS[0].0.to_owned(), CREDENTIALS[0].1.to_owned())];
        self.proxy.request(method, path, &headers, b"", START_LIMIT).unwrap().status
    }

    pub fn outcome(&mut self, request: &Request) -> Outcome {
        self.outcome_and_route(request).0
    }

    /// The name of the route is empty unless the request is protected.
    fn outcome_and_route(&mut self, request: &Request) -> (Outcome, String) {
        let response = self.send(request, &[]);
        match response.status {
            404 => (Outcome::Unrouted, String::new()),
            401 => {
                let served = self.send(request, &[CREDENTIALS[0], CREDENTIALS[1], ("Kong-Debug", "1")]);
                (Outcome::Protected(arrival(request, &served)), served.header("kong-route-name").unwrap().to_owned())
            }
            _ => (Outcome::Open(arrival(request, &response)), String::new()),
        }
    }

    fn route_of(&mut self, request: &Request) -> String {
        let served = self.send(request, &[CREDENTIALS[0], CREDENTIALS[1], ("Kong-Debug", "1")]);
        served.header("kong-route-name").unwrap().to_owned()
    }

    fn send(&mut self, request: &Request, more: &[(&str, &str)]) -> Response {
        let mut headers = request.headers.clone();
        headers.push(("Host".to_owned(), request.host.clone()));
        headers.extend(more.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        self.proxy.request(&request.method, &request.path, &headers, b"", START_LIMIT).unwrap()
    }

    fn call(&mut self, method: &str, path: &str, body: &Value) -> Response {
        let headers = [("Content-Type".to_owned(), "application/json".to_owned())];
        let (headers, text) = if body.is_null() { (&[][..], String::new()) } else { (&headers[..], body.to_string()) };
        let response = self.admin.request(method, path, headers, text.as_bytes(), START_LIMIT).unwrap();
        assert!(response.status < 300, "{method} {path} {text}: {} {}", response.status, response.text());
        response
    }
}

impl Hole {
    fn differs_by_slash(&self) -> bool {
        self.open.path.trim_end_matches('/') == self.protected.path.trim_end_matches('/')
    }
}

impl fmt::Display for Hole {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { open, protected, arrival: Arrival { app, method, path } } = self;
        write!(out, "the open {open} and the protected {protected} both reach app {app} as {method} {path}")
    }
}

/// Starts an app that returns its number and each request line in the header `Arrival`.
fn start_app(app: usize) -> Backend {
    Backend::answering(move |request| {
        response(200, &format!("Arrival: {app} {}\r\n", request.head.lines().next().unwrap()), "")
    })
}

fn arrival(request: &Request, response: &Response) -> Arrival {
    assert_eq!(response.status, 200, "{request}: {}", response.text());
    let words = Vec::from_iter(response.header("arrival").unwrap().split(' '));
    Arrival { app: words[0].parse().unwrap(), method: words[1].to_owned(), path: words[2].to_owned() }
}
