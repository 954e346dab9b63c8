//! `GET /metrics`: the metrics of this node in Prometheus' text format or in OpenMetrics, with Kong's names where Kong
//! has the same metric.
//!
//! The page stays below the 16 MB above which Fly.io drops it: the series of exchanges have a bound, and so do the
//! lists of `page`. It is written on background threads, in parts while the client reads, so that a scrape takes
//! little memory and delays neither health checks nor heartbeats.

mod acme;
mod cache;
mod edge;
mod limits;
mod mesh;
mod page;
mod parts;
mod process;
mod rollouts;
mod streams;
mod targets;
mod upstreams;
mod validation;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_base::pace;
use tidegate_base::version::KONG_VERSION;
use tidegate_base::version::VERSION;
use tidegate_core::plugin::tools::exchange_metrics::ExchangeMetrics;
use tidegate_core::plugin::tools::exchange_metrics::families::MetricFamily;
use tidegate_core::plugin::tools::queue_totals::QueueTotals;

use crate::endpoints::info::NodeInfo;
use crate::endpoints::metrics::page::{MetricsFormat, MetricsPage, escaped};
use crate::endpoints::metrics::parts::BodyParts;
use crate::handles::AdminHandles;
use crate::negotiation;

/// A part of the body, and the rest if there is one.
type SplitBody = (Bytes, Option<BodyParts>);

pub(crate) async fn reply(node_info: &Arc<NodeInfo>, handles: &AdminHandles, headers: &HeaderMap) -> Reply {
    let format = MetricsFormat::accepted(headers);
    let is_compressed = negotiation::accepts_gzip(headers);
    let node_info = Arc::clone(node_info);
    let handles = handles.clone();
    let first_part = in_background(move || {
        let mut page = MetricsPage::new(format);
        node_metrics(&mut page, &node_info, &handles);
        let families = exchange_metrics(&mut page, &handles.exchange_metrics);
        BodyParts::new(page, families, is_compressed).split_first()
    });

    let mut reply = match first_part.await {
        Ok((whole, None)) => reply::text(whole),
        Ok((first, rest)) => streamed(first, rest),
        Err(error) => return reply::unexpected(&error),
    };
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
    headers.insert(VARY, HeaderValue::from_static("Accept, Accept-Encoding"));
    if is_compressed {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    reply
}

/// Returns a response whose further parts are written when the client has read the previous ones.
fn streamed(first: Bytes, rest: Option<BodyParts>) -> Reply {
    let rest = stream::try_unfold(rest, |rest| async move {
        match rest {
            Some(parts) => in_background(move || parts.split_first()).await.map(Some),
            None => Ok(None),
        }
    });
    let mut reply = reply::text(Bytes::new());
    reply.extensions_mut().insert(ReplyStream::finite(stream::iter([Ok(first)]).chain(rest).boxed()));
    reply
}

async fn in_background(write: impl FnOnce() -> io::Result<SplitBody> + Send + 'static) -> Result<SplitBody, String> {
    let written = pace::run_in_background(write).await.unwrap_or_else(|error| Err(error.into()));
    written.map_err(|error| format!("cannot write the metrics: {error}"))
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
    process::capacity(page, &handles.ledger);
    plugin_queues(page, &handles.plugin_queues.totals());
    page.gauge("kong_datastore_reachable", "Datastore reachable from Kong, 0 is unreachable")
        .value(u64::from(handles.ledger.reachable()));
    database(page, handles);
    revisions(page, handles);
    mesh::render(page, handles, handles.ledger.epochs_adopted());
    mesh::problems(page, handles);
    rollouts::render(page, handles);
    validation::render(page, &*handles.cluster);
    lists(page, handles);
    page.gauge("tidegate_admin_exposed", "Whether the Admin API is open beyond loopback without a token.")
        .value(u64::from(node_info.exposed));
    page.counter("tidegate_admin_log_lines_dropped_total", "Lines lost because the log was too slow.")
        .value(node_info.lines_dropped());
}

/// Adds the metrics that have samples for each certificate or target. If they are too long, the last ones are omitted.
fn lists(page: &mut MetricsPage, handles: &AdminHandles) {
    acme::render(page, &handles.live.acme.orders().and_then(|orders| orders.latest_report()).unwrap_or_default());
    if let Some(snapshot) = handles.live.load() {
        upstreams::render(page, &snapshot.upstreams);
        if handles.exchange_metrics.shows_upstream_health() {
            targets::render(page, &snapshot.upstreams);
        }
    }
    let omitted = page.omitted_samples();
    let help = "Samples of targets and certificates that this page lacks, because it would be too long.";
    page.gauge("tidegate_metric_samples_omitted", help).value(omitted);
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

/// Adds the short metrics of the plugin `prometheus` and returns the others, while the plugin is in use.
fn exchange_metrics(page: &mut MetricsPage, metrics: &ExchangeMetrics) -> Vec<MetricFamily> {
    if !metrics.is_active() {
        return Vec::new();
    }
    page.counter("kong_nginx_metric_errors_total", "Number of nginx-lua-prometheus errors").value(0);
    let help = "Whether there are too many values of a label, so that further ones are counted as `other`.";
    page.gauge("tidegate_metric_label_full", help);
    let labels = metrics.full_labels().into_iter().chain([metrics.full_model_label()]);
    page.by("label", labels.map(|(label, is_full)| (label, u64::from(is_full))));

    let costs = metrics.model_costs();
    if !costs.is_empty() {
        page.counter("kong_ai_llm_cost_total", "Cost of calls to LLMs, by the configured prices");
    }
    for (labels, cost) in &costs {
        page.sample(labels, cost);
    }
    metrics.families()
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
