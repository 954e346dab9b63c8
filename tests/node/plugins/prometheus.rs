//! A real Prometheus reads the metrics of two nodes under traffic: the queries of Kong's Grafana dashboard and of
//! `dashboards/` must have results. Its `promtool` tests the alert rules.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use form_urlencoded::Serializer;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, Running, free_address};
use crate::harness::time_limits::in_time;
use crate::harness::tools;
use crate::scenario::client::Client;

const NODES: usize = 2;
/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(90);
/// Number of statuses of each route in the test of many series.
const STATUSES: usize = 20;
/// Environment variable with the path of a file with further queries, one per line.
const QUERIES: &str = "PROMETHEUS_QUERIES";

/// A Prometheus server that reads the metrics of a fleet each second.
struct Prometheus {
    _child: Running,
    client: Client,
    _folder: TempDir,
}

impl Prometheus {
    fn start(fleet: &Fleet) -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), free_address());
        let nodes: Vec<_> = fleet.nodes.iter().map(|node| node.status.to_string()).collect();
        // JSON is valid YAML.
        let config = json!({
            "global": { "scrape_interval": "1s" },
            "scrape_configs": [{ "job_name": "tidegate", "static_configs": [{ "targets": nodes }] }],
        });
        let file = folder.path().join("prometheus.yml");
        fs::write(&file, config.to_string()).unwrap();
        let mut command = Command::new(tools::program("prometheus"));
        command.arg(format!("--config.file={}", file.display()));
        command.arg(format!("--storage.tsdb.path={}", folder.path().join("data").display()));
        command.arg(format!("--web.listen-address={address}"));
        command.args(["--enable-feature=exemplar-storage", "--log.level=error"]).stdin(Stdio::null());
        let child = command.spawn().unwrap();
        Self { _child: Running(child), client: Client::new(address, false), _folder: folder }
    }

    /// Returns the member `data` of an API response, or null if the server is not ready.
    fn get(&mut self, path: &str, arguments: &[(&str, &str)]) -> Value {
        let target = format!("{path}?{}", Serializer::new(String::new()).extend_pairs(arguments).finish());
        let Ok(response) = self.client.request("GET", &target, &[], b"", WAIT_MAX) else { return Value::Null };
        match response.status {
            200 => response.json().unwrap()["data"].take(),
            503 => Value::Null,
            status => panic!("{status} for {arguments:?}: {}", response.text()),
        }
    }

    /// Whether a query has a result that is a number.
    fn has_data(&mut self, query: &str) -> bool {
        let data = self.get("/api/v1/query", &[("query", query)]);
        let results = data["result"].as_array().map(Vec::as_slice).unwrap_or_default();
        results.iter().any(|result| result["value"][1] != "NaN")
    }
}

/// Returns queries with the metrics, labels and functions of Kong's dashboard.
fn queries_of_kong() -> Vec<String> {
    let mut queries = Vec::new();
    for metric in ["kong", "request", "upstream"] {
        for labels in ["le", "service, le", "route, le"] {
            let rate = format!("sum by ({labels}) (rate(kong_{metric}_latency_ms_bucket[1m]))");
            queries.extend(["0.9", "0.95", "0.99"].map(|part| format!("histogram_quantile({part}, {rate})")));
        }
    }
    for labels in ["", "service", "route", "service, code", "route, code"] {
        queries.push(format!("sum by ({labels}) (rate(kong_http_requests_total[1m]))"));
    }
    for direction in ["egress", "ingress"] {
        queries.push(format!("sum by (service) (irate(kong_bandwidth_bytes{{direction=\"{direction}\"}}[1m]))"));
    }
    for state in ["active", "reading", "writing", "waiting", "total", "handled", "accepted"] {
        queries.push(format!("kong_nginx_connections_total{{state=\"{state}\"}}"));
    }
    let others = [
        "kong_memory_lua_shared_dict_bytes / kong_memory_lua_shared_dict_total_bytes",
        "kong_memory_workers_lua_vms_bytes",
        "sum by (upstream, target, address) (kong_upstream_target_health{state=\"healthy\"})",
        "sum by (upstream, target, address) (kong_upstream_target_health{state=~\"unhealthy|dns_error\"})",
    ];
    queries.extend(others.map(str::to_owned));
    queries
}

/// Returns the queries of the dashboards of this project.
fn queries_of_dashboards() -> Vec<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("dashboards");
    let mut queries = Vec::new();
    for file in fs::read_dir(folder).unwrap() {
        let board: Value = serde_json::from_slice(&fs::read(file.unwrap().path()).unwrap()).unwrap();
        let targets = board["panels"].as_array().unwrap().iter().filter_map(|panel| panel["targets"].as_array());
        queries.extend(targets.flatten().map(|target| {
            target["expr"].as_str().unwrap().replace("$instance", ".*").replace("$__rate_interval", "1m")
        }));
    }
    assert!(queries.len() > 10, "{queries:?}");
    queries
}

/// Adds a route whose requests pass plugins of each group.
fn configure(fleet: &Fleet, backend: &Backend) {
    fleet.create(
        "/upstreams",
        json!({ "name": "u", "healthchecks": { "passive": { "unhealthy": { "http_failures": 3 } } } }),
    );
    fleet.create("/upstreams/u/targets", json!({ "target": backend.address.to_string() }));
    fleet.create("/services", json!({ "name": "s", "host": "u" }));
    fleet.create("/services/s/routes", json!({ "name": "r", "paths": ["/"] }));
    fleet.create("/consumers", json!({ "username": "a" }));
    fleet.create("/consumers/a/key-auth", json!({ "key": "secret" }));
    fleet.create("/consumers/a/acls", json!({ "group": "g" }));
    let log = fleet.nodes[0].prefix().join("requests.log");
    let plugins = [
        ("key-auth", json!({})),
        ("acl", json!({ "allow": ["g"] })),
        ("cors", json!({})),
        ("correlation-id", json!({})),
        ("rate-limiting", json!({ "minute": 50, "policy": "cluster" })),
        ("request-transformer", json!({ "add": { "headers": ["X-A:1"] } })),
        ("response-transformer", json!({ "add": { "headers": ["X-B:1"] } })),
        ("file-log", json!({ "path": log })),
        ("http-log", json!({ "http_endpoint": backend.url() })),
        ("opentelemetry", json!({ "traces_endpoint": backend.url(), "sampling_rate": 1.0 })),
        (
            "prometheus",
            json!({
                "per_consumer": true, "status_code_metrics": true, "latency_metrics": true, "bandwidth_metrics": true,
                "upstream_health_metrics": true,
            }),
        ),
    ];
    for (name, config) in plugins {
        fleet.create("/services/s/plugins", json!({ "name": name, "config": config }));
    }
}

/// Starts a backend that responds with the status at the end of the path.
fn backend_with_statuses() -> Backend {
    Backend::answering(|request| response(request.target().rsplit('/').next().unwrap(), "", ""))
}

#[test]
fn many_series_are_read_with_little_memory() {
    assert_eq!(read_many_series(200), 200 * STATUSES);
}

/// Checks that `/metrics` counts every request, and that reading it takes little memory. Returns the number of series.
/// With many routes, the node merges series to bound the size of the page.
fn read_many_series(routes: usize) -> usize {
    const CLIENTS: usize = 8;
    let backend = backend_with_statuses();
    let flags = json!({ "per_consumer": true, "status_code_metrics": true });
    let route = |number| json!({ "name": format!("route-{number}"), "paths": [format!("/{number}/")] });
    let configuration = json!({
        "_format_version": "3.0",
        "services": [{ "name": "s", "url": backend.url(), "routes": (0..routes).map(route).collect::<Vec<_>>() }],
        "plugins": [{ "name": "prometheus", "config": flags }],
    });
    let mut node = Node::new([("database", "off")]);
    node.declare(&configuration);
    node.start_ready();
    thread::scope(|scope| {
        for first in 0..CLIENTS {
            let mut client = Client::new(node.proxy, false);
            scope.spawn(move || {
                for number in (first..routes).step_by(CLIENTS) {
                    for status in 400..400 + STATUSES {
                        let response = client.call("GET", &format!("/{number}/{status}"), &[], "");
                        assert_eq!(response.status as usize, status);
                    }
                }
                // An exchange is counted after its response was sent, but before the next request of the connection is
                // read. This request has no route, so it adds no series.
                assert_eq!(client.call("GET", "/", &[], "").status, 404);
            });
        }
    });
    let memory_before = node.memory().resident_mb;
    let page = node.get(node.status, "/metrics").unwrap();
    let grown = node.memory().peak_mb - memory_before;
    let text = page.text();
    let samples = text.lines().filter(|line| line.starts_with("kong_http_requests_total{"));
    let counts = Vec::from_iter(samples.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()));
    let series = counts.len();
    println!("{series} series, {} bytes, {grown:.0} MB more", page.body.len());
    assert_eq!(counts.iter().sum::<usize>(), routes * STATUSES);
    assert!(grown <= 40.0, "{grown} MB more");
    series
}

mod interop {
    use super::*;

    #[test]
    fn the_alert_rules_are_valid_and_pass_their_tests() {
        let promtool = tools::program("promtool");
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/prometheus");
        for arguments in [["check", "rules", "alerts.yml"], ["test", "rules", "alerts_test.yml"]] {
            let output = Command::new(&promtool).args(arguments).current_dir(&folder).output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(output.status.success() && !text.contains("FAILED"), "promtool {arguments:?}: {text}");
        }
    }

    #[test]
    fn all_queries_of_the_dashboards_have_results() {
        let backend = Backend::responding_ok();
        let settings = [("tracing_instrumentations", "all"), ("tracing_sampling_rate", "1")];
        let fleet =
            Fleet::start(NODES, |_| settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect());
        configure(&fleet, &backend);
        let mut prometheus = Prometheus::start(&fleet);
        let mut clients: Vec<_> = fleet.nodes.iter().map(|node| Client::new(node.proxy, false)).collect();
        let mut queries = [queries_of_kong(), queries_of_dashboards()].concat();
        if let Ok(file) = std::env::var(QUERIES) {
            queries.extend(fs::read_to_string(file).unwrap().lines().map(str::to_owned));
        }
        let count = queries.len();
        let (start, mut next_query) = (Instant::now(), Duration::ZERO);
        while !queries.is_empty() {
            assert!(in_time(start.elapsed(), WAIT_MAX), "no results of {queries:#?}");
            for client in &mut clients {
                let response = client.call("GET", "/", &[("apikey", "secret")], "");
                assert!(matches!(response.status, 200 | 429), "{}: {}", response.status, response.text());
            }
            // Answers change only once per second.
            if start.elapsed() >= next_query {
                queries.retain(|query| !prometheus.has_data(query));
                next_query = start.elapsed() + Duration::from_secs(1);
            }
            thread::sleep(Duration::from_millis(5));
        }
        println!("{count} queries have results");

        let mut exemplars = Value::Null;
        fleet.until("there are no trace ids", |_| {
            let arguments = [("query", "kong_request_latency_ms_bucket"), ("start", "0"), ("end", "9999999999")];
            exemplars = prometheus.get("/api/v1/query_exemplars", &arguments);
            exemplars[0]["exemplars"][0]["labels"]["trace_id"].as_str().is_some_and(|id| id.len() == 32)
        });
    }
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: sends 200,000 requests"]
    fn the_series_of_10_000_routes_are_read_with_little_memory() {
        read_many_series(10_000);
    }
}
