//! The counts of exchanges as metrics with samples.

use std::sync::Arc;

use crate::plugin::tools::exchange_metrics::histogram::{Exemplar, Histogram};
use crate::plugin::tools::exchange_metrics::labels::{LabelId, Labels};
use crate::plugin::tools::exchange_metrics::shard::{
    Counted, KONG_BUCKETS, RouteLatencies, StatusCount, TOTAL_BUCKETS, Totals, TrafficCounts,
};

/// A metric with its samples, in the order in which `GET /metrics` shows them.
pub struct MetricFamily {
    pub name: &'static str,
    /// `counter` or `histogram`.
    pub metric_type: &'static str,
    pub help: &'static str,
    /// Created one by one, because their text may take much more memory than the counts.
    pub samples: Box<dyn Iterator<Item = MetricSample> + Send>,
}

/// One value of a metric.
#[derive(Debug)]
pub struct MetricSample {
    /// Appended to the name of the metric: empty for counters, `_bucket`, `_count` or `_sum` for histograms.
    pub suffix: &'static str,
    /// Labels without braces.
    pub labels: String,
    pub value: u64,
    /// The last traced request in a bucket.
    pub exemplar: Option<Exemplar>,
}

/// Traffic with the labels of its route and the name of its consumer, which is empty without one.
type LabelledTraffic = (Arc<str>, Arc<str>, TrafficCounts);
type LabelledLatencies = (Arc<str>, RouteLatencies);

/// Returns the metrics that have samples.
pub(super) fn families(totals: Totals, labels: &Labels) -> Vec<MetricFamily> {
    let no_consumer: Arc<str> = "".into();
    let mut traffic: Vec<_> = totals.traffic.into_iter().collect();
    traffic.sort_unstable_by_key(|(key, _)| *key);
    let consumer = |label: Option<LabelId>| label.map_or(&no_consumer, |label| labels.consumers.text(label)).clone();
    let traffic = traffic
        .into_iter()
        .map(|((route, label), counts)| (labels.routes.text(route).clone(), consumer(label), counts))
        .collect();
    let mut latencies: Vec<_> = totals.latencies.into_iter().collect();
    latencies.sort_unstable_by_key(|(route, _)| *route);
    let latencies = latencies.into_iter().map(|(route, latencies)| (labels.routes.text(route).clone(), latencies));
    let (traffic, latencies): (Arc<[LabelledTraffic]>, Arc<[LabelledLatencies]>) = (traffic, latencies.collect());
    let mut families = Vec::new();
    let has = |counted| traffic.iter().flat_map(|(.., counts)| &counts.statuses).any(|it| it.counted == counted);
    if has(Counted::Request) {
        families.push(MetricFamily {
            name: "kong_http_requests_total",
            metric_type: "counter",
            help: "HTTP status codes per consumer/service/route in Kong",
            samples: samples(traffic.clone(), |traffic| status_samples(Counted::Request, traffic)),
        });
    }
    if has(Counted::Session) {
        families.push(MetricFamily {
            name: "kong_stream_sessions_total",
            metric_type: "counter",
            help: "TCP, TLS and UDP streams that have ended, by service, route and status",
            samples: samples(traffic.clone(), |traffic| status_samples(Counted::Session, traffic)),
        });
    }
    if traffic.iter().any(|(.., counts)| counts.ingress + counts.egress > 0) {
        families.push(MetricFamily {
            name: "kong_bandwidth_bytes",
            metric_type: "counter",
            help: "Total bandwidth (ingress/egress) throughput in bytes",
            samples: samples(traffic, bandwidth_samples),
        });
    }
    let histogram = |name, help, of: fn(&LabelledLatencies) -> Vec<MetricSample>| MetricFamily {
        name,
        metric_type: "histogram",
        help,
        samples: samples(latencies.clone(), of),
    };
    if !latencies.is_empty() {
        families.push(histogram(
            "kong_kong_latency_ms",
            "Latency added by Kong and enabled plugins for each service/route in Kong",
            |(route, latencies)| histogram_samples(&KONG_BUCKETS, route, &latencies.kong),
        ));
    }
    if latencies.iter().any(|(_, latencies)| latencies.request.count() > 0) {
        families.push(histogram(
            "kong_request_latency_ms",
            "Total latency incurred during requests for each service/route in Kong",
            |(route, latencies)| histogram_samples(&TOTAL_BUCKETS, route, &latencies.request),
        ));
    }
    if latencies.iter().any(|(_, latencies)| latencies.upstream.count() > 0) {
        families.push(histogram(
            "kong_upstream_latency_ms",
            "Latency added by upstream response for each service/route in Kong",
            |(route, latencies)| histogram_samples(&TOTAL_BUCKETS, route, &latencies.upstream),
        ));
    }
    if latencies.iter().any(|(_, latencies)| latencies.session.is_some()) {
        families.push(histogram(
            "kong_session_duration_ms",
            "Duration of TCP, TLS and UDP streams, by service and route",
            |(route, latencies)| {
                latencies.session.iter().flat_map(|it| histogram_samples(&TOTAL_BUCKETS, route, it)).collect()
            },
        ));
    }
    families
}

/// Returns the samples of all counts, each created when it is needed.
fn samples<T: Send + Sync + 'static>(
    counts: Arc<[T]>,
    samples_of: fn(&T) -> Vec<MetricSample>,
) -> Box<dyn Iterator<Item = MetricSample> + Send> {
    Box::new((0..counts.len()).flat_map(move |position| samples_of(&counts[position])))
}

fn status_samples(counted: Counted, (route, consumer, counts): &LabelledTraffic) -> Vec<MetricSample> {
    let mut statuses = Vec::from_iter(counts.statuses.iter().copied().filter(|status| status.counted == counted));
    statuses.sort_unstable_by_key(|status| (status.status, status.is_proxied));
    let sample = |status: &StatusCount| {
        let code = status.status;
        let source = if status.is_proxied { "service" } else { "kong" };
        let labels = format!("{route},code=\"{code}\",source=\"{source}\",workspace=\"default\"");
        let labels = match counted {
            Counted::Request => format!("{labels},consumer=\"{consumer}\""),
            Counted::Session => labels,
        };
        MetricSample { suffix: "", labels, value: status.count, exemplar: None }
    };
    statuses.iter().map(sample).collect()
}

fn bandwidth_samples((route, consumer, counts): &LabelledTraffic) -> Vec<MetricSample> {
    if counts.ingress + counts.egress == 0 {
        return Vec::new();
    }
    let sample = |(direction, value)| {
        let labels = format!("{route},direction=\"{direction}\",workspace=\"default\",consumer=\"{consumer}\"");
        MetricSample { suffix: "", labels, value, exemplar: None }
    };
    [("egress", counts.egress), ("ingress", counts.ingress)].map(sample).into()
}

/// Returns the buckets of a route, their count and their sum; nothing for a histogram without values.
pub(super) fn histogram_samples<const N: usize>(
    bounds: &[u64; N],
    route: &str,
    histogram: &Histogram<N>,
) -> Vec<MetricSample> {
    let count = histogram.count();
    if count == 0 {
        return Vec::new();
    }
    let sample = |suffix, more: &str, value, exemplar| MetricSample {
        suffix,
        labels: format!("{route},workspace=\"default\"{more}"),
        value,
        exemplar,
    };
    let buckets = bounds.iter().zip(histogram.cumulative()).enumerate().map(|(bucket, (bound, count))| {
        sample("_bucket", &format!(",le=\"{bound}\""), count, histogram.exemplar(bucket))
    });
    let mut samples: Vec<_> = buckets.collect();
    samples.push(sample("_bucket", ",le=\"+Inf\"", count, histogram.exemplar(N)));
    samples.push(sample("_count", "", count, None));
    samples.push(sample("_sum", "", histogram.sum(), None));
    samples
}
