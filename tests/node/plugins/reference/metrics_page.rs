//! docs/reference/metrics.md, from the names, types, help texts and labels that a node of a cluster serves.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::free_address;
use crate::harness::requests;
use crate::plugins::reference::{assert_current, code_list, in_repository, row, table_head};

const PAGE: &str = "docs/reference/metrics.md";

const INTRODUCTION: &str = "\
# Metrics

Each node serves the metrics on this page at `/metrics`, both on its status port (by default `127.0.0.1:8007`) and on the
Admin API, in the Prometheus text format or in OpenMetrics. The values describe that node, so scrape every node.
The guide to [logs, metrics and traces](../operate/observe.md) shows how to collect them. The response is
[limited in size](observability.md#how-large-the-metrics-get), and compressed if the request accepts gzip.

In the tables, a label that has a fixed set of values is followed by these values in parentheses. When Fly.io collects
metrics, it overwrites the labels `region` and `host`. On Fly.io, use `peer_region` and `domain` instead, which carry the
original values.
";

/// The sections of the page: the beginning of the names, the title and the first paragraph. A metric is in the last section
/// that fits it.
const SECTIONS: &[(&str, &str, &str)] = &[
    (
        "kong_",
        "Metrics with Kong's names",
        "These metrics have the same names as in Kong, so dashboards and alerts made for Kong work with them. Requests are\n\
         counted only where you have added the plugin [`prometheus`](plugins/monitoring.md#prometheus). Where the table says\n\
         that a metric needs a field, such as `latency_metrics`, set that field to true in the plugin's `config`.",
    ),
    ("tidegate_", "Node and proxy", "Every node has these metrics, and they need no plugin."),
    (
        "tidegate_cache_",
        "Cache",
        "These metrics describe the plugin `proxy-cache`. The [caching guide](../traffic/cache.md) explains the values of\n\
         the labels `result` and `reason`.",
    ),
    (
        "tidegate_cluster_",
        "Cluster",
        "These metrics describe the [cluster](../concepts/cluster.md) as this node sees it. A *member* is a node of the\n\
         cluster, a *peer* is any member other than this node, and a *revision* is a version of the configuration.",
    ),
    (
        "tidegate_limits_",
        "Rate limits",
        "A *forecast* is a node's estimate of the requests that other nodes have admitted but not yet reported for a\n\
         [shared limit](../concepts/shared-limits.md). A *permit* allows a node to admit one request under a\n\
         [strict limit](../concepts/strict-limits.md); the names of metrics call permits `rights`.",
    ),
];

/// Meanings that replace the help text. Metrics with Kong's names keep Kong's help texts, which are about nginx and Lua.
const MEANINGS: &[(&str, &str)] = &[
    ("kong_ai_llm_cost_total", "Cost of calls to LLMs, by the configured prices; needs `ai_metrics`."),
    ("kong_ai_llm_provider_latency_ms", "Milliseconds until the answer of a model was complete; needs `ai_metrics`."),
    ("kong_ai_llm_requests_total", "Calls to LLMs with `log_statistics`; needs `ai_metrics`."),
    ("kong_ai_llm_tokens_total", "Tokens of calls to LLMs; needs `ai_metrics`."),
    (
        "kong_bandwidth_bytes",
        "Bytes received from clients (`ingress`) and sent to them (`egress`); needs `bandwidth_metrics`.",
    ),
    ("kong_datastore_reachable", "1 while the database responds, otherwise 0."),
    (
        "kong_http_requests_total",
        "Requests by status, and by whether the `service` or the gateway (`kong`) made the response; needs \
         `status_code_metrics`.",
    ),
    (
        "kong_kong_latency_ms",
        "Milliseconds that a request spent in the gateway and its plugins; needs `latency_metrics`.",
    ),
    ("kong_memory_lua_shared_dict_bytes", "Resident memory of the process in bytes."),
    ("kong_memory_lua_shared_dict_total_bytes", "Memory that the process may use in bytes."),
    ("kong_memory_workers_lua_vms_bytes", "Resident memory of the process in bytes."),
    (
        "kong_nginx_connections_total",
        "Client connections by state; `accepted` and `handled` count since the start, and `total` counts requests.",
    ),
    ("kong_nginx_metric_errors_total", "Always 0; exists while `prometheus` is in use."),
    ("kong_nginx_requests_total", "Requests since the start of the node."),
    ("kong_nginx_timers", "Always 0, because tidegate has no nginx timers."),
    ("kong_node_info", "Always 1; the labels have the UUID of the node and the version of Kong that it reproduces."),
    (
        "kong_request_latency_ms",
        "Milliseconds from the start of a request to the end of its response, with trace ids as exemplars; needs \
         `latency_metrics`.",
    ),
    ("kong_session_duration_ms", "Milliseconds for which a TCP, TLS or UDP stream was open; needs `latency_metrics`."),
    ("kong_stream_sessions_total", "TCP, TLS and UDP streams that have ended, by status; needs `status_code_metrics`."),
    ("kong_upstream_latency_ms", "Milliseconds that a request waited for its service; needs `latency_metrics`."),
    (
        "kong_upstream_target_health",
        "1 for the state of each address of a target, 0 for the other states; needs `upstream_health_metrics`.",
    ),
    ("tidegate_info", "Always 1; the labels have the version of tidegate and the id of the node."),
    (
        "tidegate_metric_label_full",
        "1 if further values of a label are counted as `other`; exists while `prometheus` is in use.",
    ),
    (
        "tidegate_revision_epoch",
        "Epoch of the latest configuration that the node has (`known`) and of the one that serves requests (`live`).",
    ),
    ("tidegate_revision_number", "Revision number of the `known` and of the `live` configuration within its epoch."),
];

/// Labels whose values are fixed. Their metrics always have a sample for each value.
const FIXED_LABELS: &[&str] = &["direction", "label", "limit", "of", "protocol", "result", "standing", "state"];

/// Metrics that have no samples in a healthy cluster, with their labels.
const WITHOUT_SAMPLES: &[(&str, &str)] = &[
    ("tidegate_acme_certificate_expiry_timestamp_seconds", "domain host"),
    ("tidegate_acme_failures", "domain host"),
    ("tidegate_acme_next_attempt_timestamp_seconds", "domain host"),
    ("tidegate_cache_bypasses_total", "reason"),
    ("tidegate_cluster_misbehaved_total", "reason"),
    ("tidegate_cluster_problem", "code"),
    ("tidegate_cluster_refused_handshakes_total", "reason"),
];

/// The labels that Fly.io overwrites when it collects metrics, each with the label that must repeat its value.
const OVERWRITTEN_LABELS: [(&str, Option<&str>); 4] =
    [("app", None), ("host", Some("domain")), ("instance", None), ("region", Some("peer_region"))];

/// The folders whose code names metrics.
const SOURCES: &[&str] = &["crates/admin/src/endpoints/metrics", "crates/core/src/plugin/tools/exchange_metrics"];

/// A metric as `GET /metrics` shows it.
#[derive(Default)]
struct ServedMetric {
    metric_type: String,
    help: String,
    has_samples: bool,
    /// The values of each label.
    labels: BTreeMap<String, BTreeSet<String>>,
}

#[test]
fn the_reference_of_metrics_is_current_and_has_every_metric_of_the_code() {
    let metrics = served_metrics();
    let named = names_in_the_code();
    assert_eq!(
        metrics.keys().collect::<BTreeSet<_>>(),
        named.iter().collect(),
        "make `served_metrics` show all metrics"
    );
    assert!(MEANINGS.iter().all(|(name, _)| named.contains(*name)), "MEANINGS has a metric that does not exist");
    metrics.iter().for_each(|(name, metric)| assert_independent_of_overwritten_labels(name, metric));
    for (name, _) in metrics.iter().filter(|(_, metric)| metric.metric_type == "counter") {
        assert!(name.starts_with("kong_") || name.ends_with("_total"), "the counter {name} must end in _total");
    }
    assert_alerts_use_served_metrics(&metrics);
    let mut page = INTRODUCTION.to_owned();
    for (prefix, title, paragraph) in SECTIONS {
        page += &format!("\n## {title}\n\n{paragraph}\n\n{}", table_head(&["metric", "type", "labels", "meaning"]));
        let is_in_section =
            |name: &str| SECTIONS.iter().rfind(|section| name.starts_with(section.0)).unwrap().0 == *prefix;
        for (name, metric) in metrics.iter().filter(|(name, _)| is_in_section(name)) {
            let meaning = lookup(MEANINGS, name).unwrap_or(&metric.help);
            page += &row(&[&format!("`{name}`"), &metric.metric_type, &labels(name, metric), meaning]);
        }
    }
    assert_current(PAGE, &page);
}

/// A rule on a metric or a label that no node has would never fire.
fn assert_alerts_use_served_metrics(metrics: &BTreeMap<String, ServedMetric>) {
    let rules = std::fs::read_to_string(in_repository("packaging/prometheus/alerts.yml")).unwrap();
    let selectors = regex::Regex::new(r#"\b((?:tidegate|kong)_\w+)(?:\{(\w+)[=!~]+"([^"]*)")?"#).unwrap();
    assert!(selectors.is_match(&rules));
    for selector in selectors.captures_iter(&rules) {
        let name = &selector[1];
        let metric = metrics.get(name).unwrap_or_else(|| panic!("alerts.yml uses the unknown metric {name}"));
        let Some(label) = selector.get(2).map(|label| label.as_str()) else { continue };
        let is_served = match metric.labels.get(label) {
            Some(values) => selector[3].split('|').all(|value| values.contains(value)),
            None => lookup(WITHOUT_SAMPLES, name).is_some_and(|labels| labels.split(' ').any(|other| other == label)),
        };
        assert!(is_served, "no series matches {} of alerts.yml", &selector[0]);
    }
}

fn assert_independent_of_overwritten_labels(name: &str, metric: &ServedMetric) {
    let listed = lookup(WITHOUT_SAMPLES, name).unwrap_or_default();
    let has = |label: &str| metric.labels.contains_key(label) || listed.split(' ').any(|other| other == label);
    for (label, copy) in OVERWRITTEN_LABELS.into_iter().filter(|(label, _)| has(label)) {
        let is_repeated = copy.is_some_and(|copy| has(copy) && metric.labels.get(copy) == metric.labels.get(label));
        assert!(is_repeated, "Fly.io overwrites the label {label} of {name}: add another one with the same value");
    }
}

#[test]
fn no_dashboard_shows_a_label_that_fly_overwrites() {
    let files = std::fs::read_dir(in_repository("dashboards")).unwrap().map(|entry| entry.unwrap().path());
    let dashboards = files.map(|path| std::fs::read_to_string(path).unwrap()).collect::<String>();
    // `instance` selects the node, on Fly.io too.
    let used = regex::Regex::new(r"(\{\{|by \(([a-z_]+, ?)*)(app|host|region)\b").unwrap();
    assert_eq!(used.find(&dashboards).map(|found| found.as_str()), None);
    assert!(dashboards.contains("{{peer_region}}"));
}

/// Returns the metrics of a node that has a peer and has proxied and logged a request, a chat and a stream.
fn served_metrics() -> BTreeMap<String, ServedMetric> {
    let (backend, streams) = (Backend::responding_ok(), [free_address(), free_address()]);
    let fleet = Fleet::start(2, |node| vec![("stream_listen".to_owned(), streams[node].to_string())]);
    let node = &fleet.nodes[0];
    let all = json!({
        "status_code_metrics": true, "latency_metrics": true, "bandwidth_metrics": true, "upstream_health_metrics": true,
        "ai_metrics": true,
    });
    let provider = Backend::responding_ok();
    let options = json!({ "upstream_url": provider.url(), "input_cost": 1, "output_cost": 1 });
    let model = json!({
        "route_type": "llm/v1/chat", "logging": { "log_statistics": true },
        "auth": { "header_name": "x-key", "header_value": "the-secret" },
        "model": { "provider": "openai", "name": "m", "options": options },
    });
    let document = "{openapi: 3.1.0, paths: {/orders: {get: {}}}}";
    let watched = json!({ "api_spec": document, "notify_only_request_validation_failure": true });
    for (path, entity) in [
        ("/upstreams", json!({ "name": "pool" })),
        ("/upstreams/pool/targets", json!({ "target": backend.address.to_string() })),
        ("/services", json!({ "name": "orders", "host": "pool" })),
        ("/services/orders/routes", json!({ "name": "orders", "paths": ["/"] })),
        ("/services/orders/routes", json!({ "name": "chat", "paths": ["/chat"] })),
        ("/routes/chat/plugins", json!({ "name": "ai-proxy", "config": model })),
        ("/routes/orders/plugins", json!({ "name": "oas-validation", "config": watched })),
        ("/services", json!({ "name": "raw", "protocol": "tcp", "host": "pool" })),
        ("/services/raw/routes", json!({ "protocols": ["tcp"], "destinations": [{ "port": streams[0].port() }] })),
        ("/plugins", json!({ "name": "prometheus", "protocols": ["http", "tcp"], "config": all })),
        ("/plugins", json!({ "name": "file-log", "config": { "path": node.prefix().join("requests.log") } })),
    ] {
        node.admin_ok("POST", path, &entity);
    }
    let mut metrics = BTreeMap::new();
    fleet.until("a metric has no samples; give it some, or add it to WITHOUT_SAMPLES", |_| {
        node.get(node.proxy, "/").unwrap();
        node.get(streams[0], "/").unwrap();
        let chat = br#"{"messages": [{"role": "user", "content": "Hello"}]}"#;
        requests::send(node.proxy, "POST", "/chat", &[("Content-Type", "application/json")], chat);
        metrics = parse(&node.metrics());
        ["kong_upstream_latency_ms", "kong_session_duration_ms", "kong_ai_llm_cost_total"]
            .iter()
            .all(|name| metrics.contains_key(*name))
            && metrics.iter().all(|(name, metric)| metric.has_samples || lookup(WITHOUT_SAMPLES, name).is_some())
    });
    metrics
}

/// Parses Prometheus' text format. No label of this test has a comma or a quote in its value.
fn parse(text: &str) -> BTreeMap<String, ServedMetric> {
    let family = |text: &str| {
        let mut lines = text.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let metric_type = lines.next().unwrap().rsplit(' ').next().unwrap().to_owned();
        let mut metric = ServedMetric { metric_type, help: help.to_owned(), ..ServedMetric::default() };
        for sample in lines {
            metric.has_samples = true;
            let labels = sample.split(['{', '}']).nth(1).unwrap_or_default().split(',');
            for (label, value) in labels.filter_map(|label| label.split_once('=')).filter(|(label, _)| *label != "le") {
                metric.labels.entry(label.to_owned()).or_default().insert(value.trim_matches('"').to_owned());
            }
        }
        (name.to_owned(), metric)
    };
    text.split("# HELP ").skip(1).map(family).collect()
}

fn labels(name: &str, metric: &ServedMetric) -> String {
    let with_values = |(label, values): (&String, &BTreeSet<String>)| match FIXED_LABELS.contains(&label.as_str()) {
        true => format!("`{label}` ({})", values.iter().cloned().collect::<Vec<_>>().join(", ")),
        false => format!("`{label}`"),
    };
    match lookup(WITHOUT_SAMPLES, name) {
        Some(labels) => code_list(labels.split(' ')),
        None => metric.labels.iter().map(with_values).collect::<Vec<_>>().join(", "),
    }
}

/// Returns the string literals in `SOURCES` that are names of metrics.
fn names_in_the_code() -> BTreeSet<String> {
    let files = SOURCES.iter().flat_map(|folder| std::fs::read_dir(in_repository(folder)).unwrap());
    let files = files.map(|entry| entry.unwrap().path()).filter(|path| !path.ends_with("tests.rs"));
    let code: String = files.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let is_name = |text: &&str| {
        SECTIONS.iter().any(|(prefix, ..)| text.starts_with(prefix))
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    code.split('"').filter(is_name).map(str::to_owned).collect()
}

fn lookup(table: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    table.iter().find(|(other, _)| *other == name).map(|(_, value)| *value)
}
