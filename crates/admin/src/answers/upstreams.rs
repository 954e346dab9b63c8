//! The answer about the upstreams on all nodes.

use schemars::JsonSchema;
use serde::Serialize;
use tidegate_proto::call::messages::TargetProblem;
use uuid::Uuid;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "UpstreamStates")]
pub(crate) struct UpstreamReport {
    /// The selected upstreams, at most `size`.
    pub data: Vec<ShownUpstream>,
    /// The number of selected upstreams.
    pub total: usize,
    /// The number of nodes that answered.
    pub nodes: usize,
    /// The alive nodes that did not answer in time, whose data is left out.
    pub missing: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "UpstreamState")]
pub(crate) struct ShownUpstream {
    /// The id of the upstream.
    pub id: Uuid,
    /// The name of the upstream.
    pub name: Box<str>,
    /// Whether health checks are on, so that the health can also be set.
    pub is_checked: bool,
    /// The percentage of failures above which an address pauses.
    pub circuit_breaker: Option<u8>,
    /// The retries since the nodes started.
    pub retries: u64,
    /// The retries that retry budgets have refused since then.
    pub refused_retries: u64,
    /// The used part of the retry budget on the node that uses most, 0 to 1.
    pub retry_budget_used: f64,
    /// The targets.
    pub targets: Vec<ShownTarget>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "TargetState")]
pub(crate) struct ShownTarget {
    /// The id of the target.
    pub id: Uuid,
    /// Host and port.
    pub target: String,
    /// The weight of the target.
    pub weight: u32,
    /// The region in which the target runs.
    pub region: Option<Box<str>>,
    /// The nodes that do not use all addresses of the target.
    pub problems: Vec<ProblemOnNode>,
}

#[derive(Clone, Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct ProblemOnNode {
    /// The id of the node.
    pub node: String,
    /// The region of the node.
    pub region: String,
    /// `paused`: by the circuit breaker. `degraded`: only some addresses are unavailable.
    #[schemars(with = "String", extend("enum" = ["unhealthy", "paused", "dns_error", "degraded"]))]
    pub state: TargetProblem,
}
