//! Two nodes with a route for each kind of state, and their service.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::{LONG_DRAIN, serving};
use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, START_LIMIT, free_address};
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::scenario::client::{Client, Response};

/// Consumers, each with its name as its key, and with upstreams of its own.
pub const CLIENTS: [&str; 3] = ["crashed", "reloaded", "moved"];
/// A further one, whose state is not observed.
pub const BARRIER: &str = "barrier";
/// What the limits on requests allow.
pub const LIMIT: usize = 4;
/// What the strict limit of the route `plenty` allows.
pub const PLENTY: usize = 1_000;

pub struct Site {
    pub fleet: Fleet,
    pub service: Backend,
    /// The body of the service's responses.
    pub version: Arc<AtomicU64>,
    /// The service's ends of requests with `wait` in their query, which it leaves to the test.
    arrivals: Receiver<TcpStream>,
    /// The requests that the next `end_requests` ends.
    pub running: RefCell<Vec<RunningRequest>>,
    /// By route and client.
    pub cookies: RefCell<BTreeMap<String, String>>,
}

pub struct RunningRequest {
    client: TcpStream,
    service: TcpStream,
}

impl Site {
    /// Creates the nodes without starting them.
    pub fn new(link: Link) -> Self {
        let version = Arc::<AtomicU64>::default();
        let (arrived, arrivals) = channel();
        let body = version.clone();
        let service = Backend::with_handler(move |mut stream| {
            let Some(head) = read_head(&mut BufReader::new(stream.try_clone().unwrap())) else { return };
            let line = head.text.lines().next().unwrap();
            if line.contains("wait") {
                let _ = arrived.send(stream);
            } else {
                respond(&mut stream, if line.contains("fail") { 500 } else { 200 }, body.load(Ordering::SeqCst));
            }
        });

        let settings = [("database", "embedded"), LONG_DRAIN];
        let fleet = Fleet::new(2, |_| settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        fleet.relay.set_all(link);
        fleet.clock.reserve(5 * MINUTE, HOUR / 2);
        fleet.nodes[0].import(&configuration(&service).to_string());
        Self { fleet, service, version, arrivals, running: RefCell::default(), cookies: RefCell::default() }
    }

    /// Returns the node to which the events happen.
    pub fn node(&self) -> &Node {
        &self.fleet.nodes[0]
    }

    pub fn start(&mut self, node: usize) {
        self.fleet.nodes[node].start_ready();
    }

    pub fn start_peer(&mut self) {
        self.start(1);
        self.fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
    }

    /// Divides the permits of strict limits among the running nodes.
    pub fn assign_permits(&self) {
        self.fleet.until("strict limits do not begin", |fleet| {
            fleet.admin(0, "POST", "/cluster/strict", Value::Null).status < 300
        });
        self.fleet.until("the weights do not settle", |fleet| {
            fleet.metric(0, r#"tidegate_limits_strict_standing{standing="settled"}"#) == 1.0
        });
    }

    /// Reloads nodes at the same time, with a setting that each call changes.
    pub fn reload(&mut self, nodes: &[usize]) {
        for node in nodes {
            let node = &mut self.fleet.nodes[*node];
            node.change_setting("real_ip_header", &format!("X-Client-{}", serving(node)));
        }
        thread::scope(|scope| {
            for node in nodes.iter().map(|node| &self.fleet.nodes[*node]) {
                scope.spawn(move || check(node, "reload", 0, "serves now", ""));
            }
        });
    }

    pub fn send(&self, node: usize, line: &str, (name, value): (&str, &str)) -> Response {
        let (method, path) = line.split_once(' ').unwrap();
        requests::send(self.fleet.nodes[node].proxy, method, path, &[("Host", "a.test"), (name, value)], "")
    }

    pub fn get(&self, node: usize, path: &str, client: &str) -> Response {
        self.send(node, &format!("GET {path}"), ("apikey", client))
    }

    /// Sends a request to the first node, and returns when the service has it.
    pub fn begin(&self, line: &str, client: &str) -> RunningRequest {
        let stream = requests::begin(
            self.node().proxy,
            format!("{line}?wait HTTP/1.1\r\nHost: a.test\r\napikey: {client}\r\nContent-Length: 0\r\n\r\n"),
        );
        let service = self.arrivals.recv_timeout(START_LIMIT).unwrap_or_else(|_| panic!("{line} is not forwarded"));
        RunningRequest { client: stream, service }
    }

    pub fn end_requests(&self) {
        self.running.take();
    }

    pub fn end_drain_mark(&self) {
        let mut status = Client::new(self.node().status, false);
        assert_eq!(
            status
                .call("POST", "/status/ready", &[("Content-Type", "application/x-www-form-urlencoded")], "status=ready")
                .status,
            204
        );
    }

    pub fn read(&self, path: &str) -> Value {
        self.node().read(path)
    }

    /// Returns the state of a client's limit on a route, over all nodes.
    pub fn usage(&self, node: usize, client: &str, route: &str) -> Value {
        let path = format!("/usage?consumer={client}&route={route}");
        self.fleet.nodes[node].read(&path)["data"][0].take()
    }

    /// Returns the two greatest counts that a node has without asking its peer.
    pub fn fullest_counts(&self, node: usize) -> [u64; 2] {
        let node = &self.fleet.nodes[node];
        let limits = node.get(node.status, "/cluster/limits").unwrap().json().unwrap();
        let part = |at: usize, name: &str| limits["data"][at][name].as_u64().unwrap_or_default();
        [0, 1].map(|at| part(at, "own") + part(at, "remote"))
    }
}

impl RunningRequest {
    /// Lets the service respond, and waits until the client has the response.
    pub fn finish(mut self) {
        respond(&mut self.service, 200, 0);
        assert!(read_head(&mut BufReader::new(self.client)).unwrap().text.starts_with("HTTP/1.1 200"));
    }
}

fn respond(stream: &mut TcpStream, status: u16, body: u64) {
    let fields = "Connection: close\r\nContent-Type: text/plain\r\nCache-Control: max-age=600\r\nCost: 1";
    let _ = stream.write_all(format!("HTTP/1.1 {status} X\r\n{fields}\r\nContent-Length: 1\r\n\r\n{body}").as_bytes());
}

fn configuration(service: &Backend) -> Value {
    let plugin = |name: &str, config: Value| json!({"name": name, "config": config});
    let route = |name: &str, plugins: Value| json!({"name": name, "paths": [format!("/{name}")], "plugins": plugins});
    let keyed =
        |path: &str, name: &str, config: Value| route(path, json!([{"name": "key-auth"}, plugin(name, config)]));
    let limit =
        |path: &str, period: &str, policy: &str| keyed(path, "rate-limiting", json!({period: LIMIT, "policy": policy}));
    let window = |kind: &str| {
        let config = json!({"limit": [LIMIT], "window_size": [1_800], "window_type": kind, "strategy": "cluster", "disable_penalty": true});
        keyed(kind, "rate-limiting-advanced", config)
    };
    let strict = |path: &str, limit: usize| {
        let config = json!({"limit": [limit], "window_size": [86_400], "window_type": "fixed", "strategy": "cluster", "guarantee": "strict", "strict_wait_ms": 10_000});
        keyed(path, "rate-limiting-advanced", config)
    };
    let login = |storage: &str| {
        let session = plugin("session", json!({"secret": "secret", "storage": storage}));
        let key = plugin("key-auth", json!({"anonymous": "nobody"}));
        route(&format!("login-{storage}"), json!([session, key, plugin("acl", json!({"allow": ["clients"]}))]))
    };
    let quota = json!({"limits": [{"period": "year", "limit": 2}], "cost_header": "Cost"});
    let routes = [
        limit("minute", "minute", "cluster"),
        limit("local-minute", "minute", "local"),
        limit("year", "year", "cluster"),
        limit("local-year", "year", "local"),
        limit("credited", "year", "cluster"),
        window("fixed"),
        window("sliding"),
        strict("strict", LIMIT),
        strict("plenty", PLENTY),
        keyed("slots", "concurrency-limiting", json!({"limit": 1, "policy": "cluster"})),
        keyed("local-slots", "concurrency-limiting", json!({"limit": 1})),
        keyed("units", "quota", quota),
        keyed("metered", "metering", json!({})),
        login("kong"),
        login("cookie"),
        route("cached", json!([plugin("proxy-cache", json!({"strategy": "memory", "cache_control": true}))])),
        route("keyed", json!([{"name": "key-auth"}])),
        route("rolled", json!([])),
    ];

    let tags = ["warm-connections:off"];
    let mut services =
        vec![json!({"name": "site", "url": service.url(), "routes": routes, "read_timeout": 600_000, "tags": tags})];
    let mut consumers = vec![json!({"username": "nobody"})];
    let mut upstreams = Vec::new();
    for client in CLIENTS.into_iter().chain([BARRIER]) {
        let keys = json!([{"key": client}, {"key": format!("{client}-spare")}]);
        consumers.push(json!({"username": client, "keyauth_credentials": keys, "acls": [{"group": "clients"}]}));
        let blocked = format!("{client}-blocked");
        consumers.push(json!({"username": blocked, "keyauth_credentials": [{"key": blocked}]}));

        for name in [format!("marked-{client}"), format!("checked-{client}")] {
            let checks = json!({"passive": {"unhealthy": {"http_failures": 1}}});
            upstreams.push(json!({"name": name, "healthchecks": checks, "targets": [{"target": service.address}]}));
            services.push(json!({"name": name, "host": name, "routes": [route(&name, json!([]))], "tags": tags}));
        }
    }

    let authority = format!("https://{}/dir", free_address());
    let acme = json!({"api_uri": authority, "account_email": "ops@example.test", "domains": ["*.shop.test"]});
    json!({
        "_format_version": "3.0",
        "services": services,
        "consumers": consumers,
        "upstreams": upstreams,
        "plugins": [plugin("acme", acme)],
    })
}
