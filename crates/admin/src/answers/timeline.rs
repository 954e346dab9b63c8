//! The answer to `GET /cluster/traffic/timeline`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "TrafficTimeline")]
pub(crate) struct TimelineReport {
    /// The length of the period.
    pub window_s: u64,
    /// The part of the period for which a node has complete records.
    pub recorded_s: u64,
    /// The length of a step.
    pub step_s: u64,
    /// The end of the period in Unix seconds.
    pub end: u64,
    /// The requests of the whole period.
    pub total: StatusCounts,
    /// The median latency.
    pub p50_ms: Option<f64>,
    /// The 99th percentile of the latency.
    pub p99_ms: Option<f64>,
    /// The requests of each step, the oldest first.
    pub steps: Vec<StatusCounts>,
    /// The number of responses by status.
    #[schemars(with = "BTreeMap<String, u64>")]
    pub statuses: BTreeMap<u16, u64>,
    /// A histogram of the latencies.
    pub latencies: Vec<LatencyBucket>,
    /// The requests of each node.
    pub nodes: Vec<NodeRequests>,
    /// The alive nodes that did not answer in time, whose data is left out.
    pub missing: Vec<String>,
}

#[derive(Clone, Copy, Serialize, JsonSchema)]
#[schemars(rename = "TrafficCounts")]
pub(crate) struct StatusCounts {
    /// The number of requests in the period.
    pub requests: u64,
    /// The number of responses with status 4xx.
    pub client_errors: u64,
    /// The number of responses with status 5xx.
    pub server_errors: u64,
    /// The number of responses with status 429.
    pub refused: u64,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct LatencyBucket {
    /// The end of the bucket; twice its start.
    pub below_ms: f64,
    /// The number of requests in the period.
    pub requests: u64,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct NodeRequests {
    /// The id of the node.
    pub node: String,
    /// The region of the node.
    pub region: String,
    /// The number of requests in the period.
    pub requests: u64,
}
