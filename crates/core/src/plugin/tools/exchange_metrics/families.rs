//! The counts of exchanges as metrics with samples.

use std::sync::Arc;

use crate::plugin::tools::exchange_metrics::counts::{Counts, RouteLatencies, Slot};
use crate::plugin::tools::exchange_metrics::histogram::{Exemplar, Histogram};
use crate::plugin::tools::exchange_metrics::series::{Counted, KONG_BUCKETS, Measure, Outcome, Series, TOTAL_BUCKETS};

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

/// A copy of the series and their counts, from which samples are created without a lock.
pub(super) struct Totals {
    /// Sorted.
    pub series: Vec<(Series, Slot)>,
    /// The sum of all shards.
    pub counts: Counts,
    /// The texts of labels, by their positions.
    pub routes: Vec<Arc<str>>,
    pub consumers: Vec<Arc<str>>,
}

/// Returns the labels of a series from its route, its consumer and its measure; `None` if it is of another metric.
type CounterLabels = fn(&str, &str, Measure) -> Option<String>;

/// Returns the metrics that have samples.
pub(super) fn families(totals: Totals) -> Vec<MetricFamily> {
    let totals = Arc::new(totals);
    let families = [
        totals.counter(
            "kong_http_requests_total",
            "HTTP status codes per consumer/service/route in Kong",
            request_labels,
        ),
        totals.counter(
            "kong_stream_sessions_total",
            "TCP, TLS and UDP streams that have ended, by service, route and status",
            session_labels,
        ),
        totals.counter(
            "kong_bandwidth_bytes",
            "Total bandwidth (ingress/egress) throughput in bytes",
            bandwidth_labels,
        ),
        totals.histogram(
            "kong_kong_latency_ms",
            "Latency added by Kong and enabled plugins for each service/route in Kong",
            &KONG_BUCKETS,
            |latencies| Some(&latencies.kong),
        ),
        totals.histogram(
            "kong_request_latency_ms",
            "Total latency incurred during requests for each service/route in Kong",
            &TOTAL_BUCKETS,
            |latencies| Some(&latencies.request),
        ),
        totals.histogram(
            "kong_upstream_latency_ms",
            "Latency added by upstream response for each service/route in Kong",
            &TOTAL_BUCKETS,
            |latencies| Some(&latencies.upstream),
        ),
        totals.histogram(
            "kong_session_duration_ms",
            "Duration of TCP, TLS and UDP streams, by service and route",
            &TOTAL_BUCKETS,
            |latencies| latencies.session.as_deref(),
        ),
    ];
    families.into_iter().flatten().collect()
}

impl Totals {
    fn counter(
        self: &Arc<Self>,
        name: &'static str,
        help: &'static str,
        labels: CounterLabels,
    ) -> Option<MetricFamily> {
        let totals = Arc::clone(self);
        let samples = (0..self.series.len()).filter_map(move |position| {
            let (series, slot) = totals.series[position];
            let consumer = series.consumer.map_or("", |consumer| &*totals.consumers[consumer.position()]);
            let labels = labels(&totals.routes[series.route.position()], consumer, series.measure)?;
            Some(MetricSample { suffix: "", labels, value: totals.counts.counter(slot), exemplar: None })
        });
        family(name, "counter", help, samples)
    }

    fn histogram<const N: usize>(
        self: &Arc<Self>,
        name: &'static str,
        help: &'static str,
        bounds: &'static [u64; N],
        select: fn(&RouteLatencies) -> Option<&Histogram<N>>,
    ) -> Option<MetricFamily> {
        let totals = Arc::clone(self);
        let samples = (0..self.routes.len()).filter_map(move |position| {
            let histogram = select(totals.counts.latencies(position)?)?;
            Some(histogram_samples(bounds, &totals.routes[position], histogram))
        });
        family(name, "histogram", help, samples.flatten())
    }
}

/// Returns a metric, unless it has no samples.
fn family(
    name: &'static str,
    metric_type: &'static str,
    help: &'static str,
    samples: impl Iterator<Item = MetricSample> + Send + 'static,
) -> Option<MetricFamily> {
    let mut samples = samples.peekable();
    samples.peek()?;
    Some(MetricFamily { name, metric_type, help, samples: Box::new(samples) })
}

fn request_labels(route: &str, consumer: &str, measure: Measure) -> Option<String> {
    let (code, source) = code_and_source(measure, Counted::Request)?;
    let status = format!(",code=\"{code}\",source=\"{source}\"");
    Some([route, &status, ",workspace=\"default\",consumer=\"", consumer, "\""].concat())
}

fn session_labels(route: &str, _consumer: &str, measure: Measure) -> Option<String> {
    let (code, source) = code_and_source(measure, Counted::Session)?;
    Some(format!("{route},code=\"{code}\",source=\"{source}\",workspace=\"default\""))
}

fn code_and_source(measure: Measure, wanted: Counted) -> Option<(u16, &'static str)> {
    let Measure::Status(Outcome { counted, status, is_proxied }) = measure else { return None };
    (counted == wanted).then_some((status, if is_proxied { "service" } else { "kong" }))
}

fn bandwidth_labels(route: &str, consumer: &str, measure: Measure) -> Option<String> {
    let direction = match measure {
        Measure::Egress => "egress",
        Measure::Ingress => "ingress",
        Measure::Status(_) | Measure::Latencies(_) => return None,
    };
    Some([route, ",direction=\"", direction, "\",workspace=\"default\",consumer=\"", consumer, "\""].concat())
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
        labels: [route, ",workspace=\"default\"", more].concat(),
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
