//! The answers about recent requests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_core::traffic::cause::Responder;
use tidegate_core::traffic::requests::ReportedRequest;
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::messages::NodeEvent;

use crate::answers::shared::{ClusterRows, NamedEntity};
use crate::answers::word::Vocabulary;

/// The answer to `GET /cluster/failures`.
pub(crate) type FailureList = ClusterRows<NodeEvent<WithRollout<ReportedRequest>>>;

/// The answer to `GET /cluster/traffic`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Traffic")]
#[non_exhaustive]
pub struct TrafficReport {
    /// The length of the period.
    pub window_s: u64,
    /// One element for each route.
    pub data: Vec<RouteRow>,
    /// The alive nodes that did not answer in time, whose data is left out.
    pub missing: Vec<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "RouteTraffic")]
#[non_exhaustive]
pub struct RouteRow {
    #[serde(flatten)]
    pub figures: TrafficFigures,
    /// The route; null for requests that matched no route.
    pub route: Option<NamedEntity>,
    /// The same figures for each region.
    pub regions: Vec<RegionRow>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "RegionTraffic")]
#[non_exhaustive]
pub struct RegionRow {
    #[serde(flatten)]
    pub figures: TrafficFigures,
    /// The region of the nodes.
    pub region: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct TrafficFigures {
    /// The number of requests in the period.
    pub requests: u64,
    /// The number of responses with status 4xx.
    pub client_errors: u64,
    /// The number of responses with status 5xx.
    pub server_errors: u64,
    /// The rate of requests.
    pub requests_per_s: f64,
    /// The rate of responses with status 4xx.
    pub client_errors_per_s: f64,
    /// The rate of responses with status 5xx.
    pub server_errors_per_s: f64,
    /// The median latency.
    pub p50_ms: Option<f64>,
    /// The 95th percentile of the latency.
    pub p95_ms: Option<f64>,
    /// The 99th percentile of the latency.
    pub p99_ms: Option<f64>,
}

impl Vocabulary for Responder {
    const KNOWN: &[Self] = &[Self::Service, Self::Gateway, Self::Plugin, Self::Nobody];

    fn word(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Gateway => "gateway",
            Self::Plugin => "plugin",
            Self::Nobody => "nobody",
        }
    }
}
