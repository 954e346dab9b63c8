//! `GET /metrics`: the metrics of this node in Prometheus' text format or in OpenMetrics, with Kong's names where Kong
//! has the same metric.
//!
//! The metrics of exchanges can have hundreds of thousands of lines. They are created in parts while the client reads,
//! so that a response takes little memory, whatever its length is.

mod acme;
mod cache;
mod edge;
mod limits;
mod mesh;
mod page;
mod process;
mod rollouts;
mod streams;
mod targets;
mod upstreams;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_base::version::KONG_VERSION;
use tidegate_base::version::VERSION;
use tidegate_core::plugin::tools::exchange_metrics::ExchangeMetrics;
use tidegate_core::plugin::tools::exchange_metrics::families::{MetricFamily, MetricSample};
use tidegate_core::plugin::tools::queue_totals::QueueTotals;

use crate::endpoints::info::NodeInfo;
use crate::endpoints::metrics::page::{MetricsFormat, MetricsPage, escaped};
use crate::handles::AdminHandles;

/// Length in bytes from which on a part is sent.
const PART_LEN: usize = 64 * 1024;

pub(crate) fn reply(node_info: &NodeInfo, handles: &AdminHandles, headers: &HeaderMap) -> Reply {
    let format = MetricsFormat::accepted(headers);
    let mut page = MetricsPage::new(format);
    node_metrics(&mut page, node_info, handles);
    let mut parts = exchange_metrics(page, &handles.exchange_metrics, format);
    let first = parts.next().unwrap_or_default();
    let mut reply = match parts.next() {
        None => reply::text(first),
        Some(second) => {
            let parts = [first, second].into_iter().chain(parts).map(Bytes::from);
            let mut reply = reply::text(String::new());
            reply.extensions_mut().insert(ReplyStream::new(stream::iter(parts).boxed()));
            reply
        }
    };
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
    reply
}

/// Adds all metrics but those of exchanges.
fn node_metrics(page: &mut MetricsPage, node_info: &NodeInfo, handles: &AdminHandles) {
    let node = escaped(&node_info.node_id);
    let uuid = node_info.node_uuid();
    let traffic = &handles.traffic;
    page.gauge("tidegate_info", "The version of this node.");
    page.sample(&format!("version=\"{VERSION}\",node_id=\"{node}\""), 1);
    page.gauge("kong_node_info", "Kong Node metadata information");
    page.sample(&format!("node_id=\"{uuid}\",version=\"{KONG_VERSION}\""), 1);
    page.gauge("kong_nginx_connections_total", "Number of connections by subsystem");
    for (state, counter) in [
        ("accepted", &traffic.accepted),
        ("active", &traffic.active),
        ("handled", &traffic.handled),
        ("reading", &traffic.reading),
        ("writing", &traffic.writing),
        ("waiting", &traffic.waiting),
        ("total", &traffic.requests),
    ] {
        let labels = format!("node_id=\"{uuid}\",subsystem=\"http\",state=\"{state}\"");
        page.sample(&labels, counter.load(Ordering::Relaxed));
    }
    page.gauge("kong_nginx_requests_total", "Total number of requests");
    let labels = format!("node_id=\"{uuid}\",subsystem=\"http\"");
    page.sample(&labels, traffic.requests.load(Ordering::Relaxed));
    edge::render(page, traffic);
    cache::render(page, &handles.response_cache);
    streams::render(page, traffic.streams());
    process::render(page, uuid);
    if let Some(snapshot) = handles.live.load().filter(|_| handles.exchange_metrics.shows_upstream_health()) {
        targets::render(page, &snapshot.upstreams);
    }
    plugin_queues(page, &handles.plugin_queues.totals());
    page.gauge("kong_datastore_reachable", "Datastore reachable from Kong, 0 is unreachable")
        .value(u64::from(handles.ledger.reachable()));
    database(page, handles);
    revisions(page, handles);
    if let Some(snapshot) = handles.live.load() {
        upstreams::render(page, &snapshot.upstreams);
    }
    mesh::render(page, handles.cluster.as_ref(), handles.ledger.epochs_adopted());
    mesh::problems(page, handles);
    rollouts::render(page, handles);
    acme::render(page, &handles.live.acme.orders().and_then(|orders| orders.latest_report()).unwrap_or_default());
    page.gauge("tidegate_admin_exposed", "Whether the Admin API is open beyond loopback without a token.")
        .value(u64::from(node_info.exposed));
    page.counter("tidegate_admin_log_lines_dropped_total", "Lines lost because the log was too slow.")
        .value(node_info.lines_dropped());
}

/// Adds how this node uses the database.
fn database(page: &mut MetricsPage, handles: &AdminHandles) {
    let store = handles.ledger.store();
    page.gauge("tidegate_database_round_trip_seconds", "Round trip to the database, once it has answered.");
    if let Some(round_trip) = store.round_trip() {
        page.value(round_trip.as_secs_f64());
    }
    let help = "Whether this node is one of those that keep connections to the database.";
    page.gauge("tidegate_database_keeps_connections", help).value(u64::from(store.keeps_connections()));
    let help = "Writes of this node that a peer near the database has committed.";
    page.counter("tidegate_database_forwarded_writes_total", help).value(handles.ledger.forwarded_writes());
}

/// Adds the metrics of the plugin `prometheus`, while it is in use, and ends the page. Returns its text in parts.
fn exchange_metrics(
    mut page: MetricsPage,
    metrics: &ExchangeMetrics,
    format: MetricsFormat,
) -> impl Iterator<Item = String> + Send + use<> {
    let mut families = Vec::new();
    if metrics.is_active() {
        page.counter("kong_nginx_metric_errors_total", "Number of nginx-lua-prometheus errors").value(0);
        let help = "Whether there are too many values of a label, so that further ones are counted as `other`.";
        page.gauge("tidegate_metric_label_full", help);
        page.by("label", metrics.full_labels().map(|(label, is_full)| (label, u64::from(is_full))));
        let costs = metrics.model_costs();
        if !costs.is_empty() {
            page.counter("kong_ai_llm_cost_total", "Cost of calls to LLMs, by the configured prices");
        }
        costs.iter().for_each(|(labels, cost)| page.sample(labels, cost));
        families = metrics.families();
    }
    let mut lines = families.into_iter().flat_map(|family| {
        let MetricFamily { name, metric_type, help, samples } = family;
        let begin = std::iter::once(ExchangeLine::Family { name, metric_type, help });
        begin.chain(samples.map(move |sample| ExchangeLine::Sample(name, sample)))
    });
    let mut page = Some(page);
    std::iter::from_fn(move || {
        let mut part = page.take()?;
        while part.text.len() < PART_LEN {
            match lines.next() {
                Some(ExchangeLine::Family { name, metric_type, help }) => part.family(name, metric_type, help),
                Some(ExchangeLine::Sample(name, sample)) => part.exchange_sample(name, &sample),
                None => {
                    part.finish();
                    return Some(part.text);
                }
            }
        }
        page = Some(MetricsPage::new(format));
        Some(part.text)
    })
}

/// A part of the metrics of exchanges.
enum ExchangeLine {
    Family {
        name: &'static str,
        metric_type: &'static str,
        help: &'static str,
    },
    /// With the name of its family.
    Sample(&'static str, MetricSample),
}

/// Adds the numbers of log entries and spans that plugins delivered and dropped, with the plugin as a label.
fn plugin_queues(page: &mut MetricsPage, plugins: &BTreeMap<String, QueueTotals>) {
    let help = "Log entries and spans that plugins had to deliver, by result.";
    page.counter("tidegate_plugin_entries_total", help);
    for (plugin, totals) in plugins {
        for (result, count) in [("delivered", totals.delivered), ("dropped", totals.dropped())] {
            let labels = format!("plugin=\"{plugin}\",result=\"{result}\"");
            page.sample(&labels, count);
        }
    }
}

/// Adds the revision of the catalog (`known`) and the revision that requests are served with (`live`).
fn revisions(page: &mut MetricsPage, handles: &AdminHandles) {
    let known = handles.ledger.read(|catalog| catalog.revision());
    let live = handles.live.load().map(|snapshot| snapshot.revision).unwrap_or_default();
    let revisions = [("known", known), ("live", live)];
    page.gauge("tidegate_revision_epoch", "The epoch of the configuration.");
    page.by("of", revisions.map(|(of, revision)| (of, revision.epoch)));
    page.gauge("tidegate_revision_number", "The number of the configuration in its epoch.");
    page.by("of", revisions.map(|(of, revision)| (of, revision.number)));
}
