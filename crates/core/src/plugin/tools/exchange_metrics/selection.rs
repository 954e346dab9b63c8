//! Selects the metrics that are counted.

/// The metrics that an instance of `prometheus` counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct MetricSelection {
    /// Whether requests and bytes are counted per consumer.
    pub per_consumer: bool,
    /// Whether requests are counted by status code: `kong_http_requests_total`.
    pub status_codes: bool,
    /// Whether the three latency histograms are counted.
    pub latencies: bool,
    /// Whether received and sent bytes are counted: `kong_bandwidth_bytes`.
    pub bandwidth: bool,
    /// Whether `GET /metrics` shows the health of all targets.
    pub upstream_health: bool,
}
