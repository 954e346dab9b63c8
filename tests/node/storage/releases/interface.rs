//! The public interface, read from the program and from running nodes, compared with `tests/releases/interface.txt`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::manual;
use crate::harness::process::Node;
use crate::harness::requests;

/// Environment variable that makes the test add new entries to the file.
const RECORD: &str = "RECORD_INTERFACE";

/// Requests to the Admin API whose JSON members are recorded. The recorded scenarios cover the formats of Kong.
const ADMIN_READS: &[&str] = &[
    "/status",
    "/audit",
    "/cluster",
    "/cluster/limits",
    "/cluster/traffic",
    "/clustering/data-planes",
    "/debug/match?url=http://a.test/orders/1",
    "/usage/report?by=credential,service,route,region,hour",
    "/usage/statements",
];
/// Beginnings of the paths whose members are also recorded from the OpenAPI description.
const DESCRIBED_PATHS: &[&str] = &["/api-keys", "/cluster", "/debug/routes", "/history", "/rollouts", "/usage"];
/// Paths of the status listener.
const STATUS_PATHS: &[&str] =
    &["/status", "/status/ready", "/status/dns", "/metrics", "/cluster", "/cluster/check", "/cluster/limits"];

/// Lines of the file.
#[derive(Default)]
struct Interface(BTreeSet<String>);

#[test]
fn the_public_interface_keeps_all_recorded_entries() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/interface.txt");
    let text = std::fs::read_to_string(&path).unwrap();
    let (comments, recorded): (Vec<&str>, Vec<&str>) = text.lines().partition(|line| line.starts_with('#'));
    let recorded: BTreeSet<String> = recorded.into_iter().map(str::to_owned).collect();
    let Interface(present) = Interface::observe();
    let is_recording = std::env::var_os(RECORD).is_some();
    if is_recording {
        let lines: Vec<&str> = comments.into_iter().chain(recorded.union(&present).map(String::as_str)).collect();
        std::fs::write(&path, lines.join("\n") + "\n").unwrap();
    }
    let gone: Vec<_> = recorded.difference(&present).collect();
    assert!(gone.is_empty(), "users rely on these entries of the public interface, so restore them: {gone:#?}");
    let new: Vec<_> = present.difference(&recorded).collect();
    assert!(
        is_recording || new.is_empty(),
        "record these new entries with `{RECORD}=1 cargo test --test node public_interface`: {new:#?}"
    );
}

impl Interface {
    fn observe() -> Self {
        let backend = Backend::responding_ok();
        let fleet = Fleet::start(2, |_| Vec::new());
        let node = &fleet.nodes[0];
        let mut interface = Self::default();
        interface.add_commands(node);
        interface.add_settings(node);
        interface.add_routes(node);
        interface.add_writes(node, &backend);
        interface.add_tail(node);
        interface.add_reads(&fleet);
        interface.add_metrics(node);
        interface.add_conflicts(&fleet);
        interface.add_records(node);
        interface.add_described_members(node);
        interface
    }

    /// Adds the commands, subcommands and options that the help lists, and the internal options. The options of a
    /// subcommand count as those of its command.
    fn add_commands(&mut self, node: &Node) {
        let help = |words: &str| String::from_utf8(node.command(words).output().unwrap().stdout).unwrap();
        let overview = help("--help");
        self.0.extend(options(&overview).map(|option| format!("option {option}")));
        for command in commands(&overview).filter(|command| *command != "help") {
            let mut text = help(&format!("{command} --help"));
            self.0.insert(format!("command {command}"));
            for subcommand in commands(&text.clone()) {
                self.0.insert(format!("command {command} {subcommand}"));
                text += &help(&format!("{command} {subcommand} --help"));
            }
            let own = options(&text).filter(|option| !["-h", "--help", "--v", "--vv"].contains(option));
            self.0.extend(own.map(|option| format!("command {command} {option}")));
        }
        for option in ["demo --app", "demo --node"] {
            if help(&format!("{option} value --help")).starts_with("Usage: ") {
                self.0.insert(format!("command {option}"));
            }
        }
    }

    /// Adds the settings, and the other members of `GET /`.
    fn add_settings(&mut self, node: &Node) {
        let mut root = node.read("/");
        let settings = root["configuration"].take();
        self.0.extend(settings.as_object().unwrap().keys().map(|name| format!("setting {name}")));
        let plugins = root["plugins"]["available_on_server"].take();
        self.0.extend(plugins.as_object().unwrap().keys().map(|name| format!("plugin {name}")));
        self.add_members("admin GET /", &root);
    }

    /// Adds the paths of both listeners with the methods that they allow.
    fn add_routes(&mut self, node: &Node) {
        let endpoints = node.read("/endpoints");
        let admin =
            endpoints["data"].as_array().unwrap().iter().map(|path| ("admin", node.admin, path.as_str().unwrap()));
        for (listener, address, path) in admin.chain(STATUS_PATHS.iter().map(|path| ("status", node.status, *path))) {
            let allowed = allowed_methods(address, &path.replace(['{', '}'], ""));
            let methods = allowed.split(", ").filter(|method| !["", "HEAD", "OPTIONS"].contains(method));
            self.0.extend(methods.map(|method| format!("route {listener} {path} {method}")));
        }
    }

    /// Writes a configuration with which the reads show all their members.
    fn add_writes(&mut self, node: &Node, backend: &Backend) {
        let post = |path: &str, body: Value| json!({ "method": "POST", "path": path, "body": body });
        let metrics = ["status_code_metrics", "latency_metrics", "bandwidth_metrics", "upstream_health_metrics"];
        let metrics: Value = metrics.into_iter().map(|name| (name, true)).collect();
        let limit = json!({ "year": 1_000_000, "policy": "cluster" });
        let writes = json!([
            post("/upstreams", json!({ "name": "pool" })),
            post("/upstreams/pool/targets", json!({ "target": backend.address.to_string() })),
            post("/services", json!({ "name": "orders", "host": "pool" })),
            post("/services", json!({ "name": "unused", "host": "pool" })),
            post("/services/orders/routes", json!({ "name": "orders", "paths": ["/orders"] })),
            post("/services/orders/routes", json!({ "name": "second", "paths": ["/o"] })),
            post("/routes/orders/plugins", json!({ "name": "rate-limiting", "config": limit })),
            post("/plugins", json!({ "name": "prometheus", "config": metrics })),
            post("/consumers", json!({ "username": "payer" })),
            post(
                "/consumers/payer/plugins",
                json!({ "name": "quota", "config": { "limits": [{ "limit": 9, "period": "year" }] } })
            ),
        ]);
        let mut written = node.admin_ok("POST", "/batch?wait=all&timeout_ms=9000", &writes);
        remove_members(&mut written, "body");
        self.add_members("admin POST /batch", &written);
        let refused = node.admin("POST", "/batch", &writes).unwrap().json().unwrap();
        self.add_members("admin POST /batch", &refused);
        let weights = json!({ "name": "cluster", "epoch": 1, "weights": { "node": 1 } });
        let mut weights = node.admin_ok("POST", "/strict_weights?dry_run=1", &weights);
        weights["weights"].take();
        self.add_members("admin POST /strict_weights", &weights);
        let erased = node.admin_ok("POST", "/erasures?dry_run=1", &json!({ "consumer": "payer" }));
        self.add_members("admin POST /erasures", &erased);
        let token = json!({ "name": "ci", "role": "write", "scope": { "tags": ["a"] } });
        self.add_members("admin POST /admin_tokens", &node.admin_ok("POST", "/admin_tokens", &token));
        self.add_members("admin GET /admin_tokens", &node.read("/admin_tokens"));
    }

    /// Sends requests to the proxy until `/cluster/tail` reports one.
    fn add_tail(&mut self, node: &Node) {
        let stream = requests::begin(node.admin, "GET /cluster/tail HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok).take(100);
        let reader = thread::spawn(move || lines.find_map(|line| Some(line.strip_prefix("data: ")?.to_owned())));
        while !reader.is_finished() {
            assert_eq!(node.status_of("/orders"), 200);
            thread::sleep(Duration::from_millis(20));
        }
        let event = reader.join().unwrap().expect("an event");
        self.add_members("admin GET /cluster/tail", &serde_json::from_str(&event).unwrap());
    }

    fn add_reads(&mut self, fleet: &Fleet) {
        let node = &fleet.nodes[0];
        let read = |address: SocketAddr, path: &str| node.get(address, path).unwrap().json().unwrap_or_default();
        fleet.until("the node reports no traffic", |_| {
            node.get(node.proxy, "/orders").unwrap();
            ["/cluster/traffic", "/cluster/limits"]
                .iter()
                .all(|path| read(node.admin, path)["data"][0]["route"].is_object())
        });
        for target in ADMIN_READS {
            let path = target.split('?').next().unwrap();
            self.add_members(&format!("admin GET {path}"), &read(node.admin, target));
        }
        for path in STATUS_PATHS {
            self.add_members(&format!("status GET {path}"), &read(node.status, path));
        }
    }

    fn add_metrics(&mut self, node: &Node) {
        let page = node.metrics();
        let names = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
        // The generated reference also has the metrics that appear only with certain traffic.
        let reference = manual::read("docs/reference/metrics.md");
        let described = reference.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next());
        self.0.extend(names.chain(described).map(|name| format!("metric {name}")));
    }

    /// Makes contradicting writes on both sides of a partition.
    fn add_conflicts(&mut self, fleet: &Fleet) {
        fleet.until("the nodes do not converge", |fleet| fleet.is_converged(2));
        fleet.relay.partition(&[&[0], &[1]]);
        for node in &fleet.nodes {
            node.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
        }
        fleet.nodes[0].admin_ok("DELETE", "/services/unused", &Value::Null);
        fleet.nodes[1].admin_ok("POST", "/services/unused/routes", &json!({ "paths": ["/dangling"] }));
        fleet.until("the node reports no reason for degraded limits", |fleet| {
            let view = fleet.cluster_view(0);
            self.add_members("status GET /cluster", &view);
            view["limits"]["reason"].is_string()
        });
        fleet.relay.heal();
        fleet.until("the node reports no conflicts", |fleet| {
            let found = fleet.nodes[0].read("/cluster/conflicts");
            let is_complete = found["conflicts"][0].is_object() && found["dangling"][0].is_object();
            self.add_members("admin GET /cluster/conflicts", &found);
            is_complete
        });
    }

    /// Adds the members of credits, counters, the history and rollouts.
    fn add_records(&mut self, node: &Node) {
        for (method, target, body) in [
            ("POST", "/consumers/payer/usage/credit", json!({ "amount": 1, "unit": "year" })),
            ("GET", "/usage/credits?consumer=payer", Value::Null),
            ("GET", "/usage?consumer=payer", Value::Null),
            ("GET", "/history?entity=orders", Value::Null),
            ("POST", "/rollouts", json!({ "name": "next" })),
            ("GET", "/rollouts", Value::Null),
        ] {
            let path = target.split('?').next().unwrap().replace("payer", "{consumers}");
            let mut answer = node.admin_ok(method, target, &body);
            // These have whole entities, or depend on the timing of the peer.
            for name in ["changes", "nodes", "missing"] {
                remove_members(&mut answer, name);
            }
            self.add_members(&format!("admin {method} {path}"), &answer);
        }
    }

    /// Adds the members that responses have only in certain states.
    fn add_described_members(&mut self, node: &Node) {
        let description = node.read("/openapi.json");
        let paths = description["paths"].as_object().unwrap().iter();
        for (path, methods) in paths.filter(|(path, _)| DESCRIBED_PATHS.iter().any(|start| path.starts_with(start))) {
            let schema = &methods["get"]["responses"]["200"]["content"]["application/json"]["schema"];
            self.add_schema(&format!("member admin GET {path} "), schema, &description);
        }
    }

    fn add_schema(&mut self, entry: &str, schema: &Value, description: &Value) {
        let referenced = schema["$ref"].as_str().map(|pointer| description.pointer(&pointer[1..]).unwrap());
        let variants = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|name| schema[name].as_array()).flatten();
        for part in variants.chain(referenced) {
            self.add_schema(entry, part, description);
        }
        if let Some(items) = schema.get("items") {
            self.add_schema(&format!("{entry}[]"), items, description);
        }
        for (name, member) in schema["properties"].as_object().into_iter().flatten() {
            let entry = format!("{entry}.{name}");
            self.add_schema(&entry, member, description);
            self.0.insert(entry);
        }
    }

    fn add_members(&mut self, request: &str, response: &Value) {
        self.0.extend(member_paths(response).into_iter().map(|path| format!("member {request} {path}")));
    }
}

/// Returns the paths of all members of a value, such as `.nodes[].state`.
fn member_paths(value: &Value) -> Vec<String> {
    let below = |step: String, value: &Value| member_paths(value).into_iter().map(move |rest| format!("{step}{rest}"));
    match value {
        Value::Object(members) => {
            let of_member = |(name, value)| std::iter::once(format!(".{name}")).chain(below(format!(".{name}"), value));
            members.iter().flat_map(of_member).collect()
        }
        Value::Array(elements) => elements.iter().flat_map(|element| below("[]".to_owned(), element)).collect(),
        _ => Vec::new(),
    }
}

/// Replaces the values of all members with this name by null.
fn remove_members(value: &mut Value, name: &str) {
    if let Some(member) = value.get_mut(name) {
        member.take();
    }
    match value {
        Value::Object(members) => members.values_mut().for_each(|value| remove_members(value, name)),
        Value::Array(elements) => elements.iter_mut().for_each(|value| remove_members(value, name)),
        _ => {}
    }
}

/// Returns the commands that a help text lists.
fn commands(help: &str) -> impl Iterator<Item = &str> {
    let heading = help.lines().skip_while(|line| !["Commands:", "The available commands are:"].contains(line));
    heading.skip(1).map_while(|line| line.split_whitespace().next())
}

/// Returns the options at the beginning of the lines of a help text.
fn options(help: &str) -> impl Iterator<Item = &str> {
    let leading = help.lines().flat_map(|line| line.split_whitespace().take_while(|word| word.starts_with('-')));
    leading.map(|word| word.trim_end_matches(','))
}

fn allowed_methods(address: SocketAddr, path: &str) -> String {
    let response = requests::send(address, "OPTIONS", path, &[], "");
    response.header("allow").unwrap_or_default().to_owned()
}
