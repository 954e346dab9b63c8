//! The operations that add up the traffic, the counters and the upstreams of all nodes.

use crate::contract::cluster::{
    CLIENT_ERROR_COUNT, MISSING, ONLY_REGION, ONLY_ROUTE, P50, P99, REQUESTS, SERVER_ERROR_COUNT, WINDOW,
};
use crate::contract::operation::{ApiOperation, PathOperations, json};
use crate::contract::shape::JsonShape::{
    Boolean, Integer, List, Map, Named, Nullable, Number, Object, Text, Uuid, Word,
};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{REFERENCE, SIZE};

pub(crate) const TIMELINE: PathOperations = &[ApiOperation::own(
    "GET",
    "get_traffic_timeline",
    "Shows the course of the traffic with its statuses and latencies, summed over all nodes.",
    &[json(200, "The traffic of the period.", TIMELINE_REPORT)],
)
.query(&[WINDOW, ONLY_ROUTE, ONLY_REGION])];

pub(crate) const FULLEST: PathOperations = &[ApiOperation::own(
    "GET",
    "list_fullest_counters",
    "Lists the rate-limit counters of all nodes that have used the largest part of their limit.",
    &[json(
        200,
        "The counters.",
        Named(
            "FullestCounters",
            &Object(&[member("data", List(&COUNTER), "The counters, the fullest first."), MISSING]),
        ),
    )],
)
.query(&[SIZE])];

pub(crate) const UPSTREAMS: PathOperations = &[ApiOperation::own(
    "GET",
    "list_upstream_states",
    "Lists the upstreams with the state of their targets and retry budgets on all nodes.",
    &[json(200, "The upstreams, those with unavailable targets first.", UPSTREAM_REPORT)],
)
.query(&[
    optional("upstream", Text, "The id or name of the only upstream to show."),
    optional("search", Text, "Selects the upstreams whose name contains this text."),
    SIZE,
])];

const NODE: JsonMember = member("node", Text, "The id of the node.");
const REGION: JsonMember = member("region", Text, "The region of the node.");

const TIMELINE_REPORT: JsonShape = Named(
    "TrafficTimeline",
    &Object(&[
        member("window_s", Integer, "The length of the period."),
        member("recorded_s", Integer, "The part of the period for which a node has complete records."),
        member("step_s", Integer, "The length of a step."),
        member("end", Integer, "The end of the period in Unix seconds."),
        member("total", COUNTS, "The requests of the whole period."),
        P50,
        P99,
        member("steps", List(&COUNTS), "The requests of each step, the oldest first."),
        member("statuses", Map(&Integer), "The number of responses by status."),
        member(
            "latencies",
            List(&Object(&[member("below_ms", Number, "The end of the bucket; twice its start."), REQUESTS])),
            "A histogram of the latencies.",
        ),
        member("nodes", List(&Object(&[NODE, REGION, REQUESTS])), "The requests of each node."),
        MISSING,
    ]),
);

const COUNTS: JsonShape = Named(
    "TrafficCounts",
    &Object(&[
        REQUESTS,
        CLIENT_ERROR_COUNT,
        SERVER_ERROR_COUNT,
        member("refused", Integer, "The number of responses with status 429."),
    ]),
);

const COUNTER: JsonShape = Named(
    "ClusterCounter",
    &Object(&[
        member("key", Text, "The hash that identifies the counter on all nodes."),
        member("limit_by", Nullable(&Text), "What is counted; null if no node has a name for the counter."),
        member("identifier", Nullable(&Text), "The consumer, address or header value that is counted."),
        member("route", Nullable(&REFERENCE), "The route of the limit; null also if `limit_by` is null."),
        member("service", Nullable(&REFERENCE), "The service of the limit; null also if `limit_by` is null."),
        member("period", Text, "The length of a window, such as `minute`, `30s` or `30s sliding`."),
        member("window_end", Integer, "The end of the window in Unix seconds."),
        member("strict", Boolean, "Whether the limit is strict."),
        member(
            "policy",
            Nullable(&Word(&["local", "cluster", "strict"])),
            "With `local`, the numbers are of the busiest node. Null if no plugin declares the limit.",
        ),
        member("shadow", Boolean, "Whether the limit is in shadow mode, and refuses nothing."),
        member("limit", Integer, "The limit that is configured now."),
        member("counted", Integer, "The requests that all nodes admitted in the window, and the penalties."),
        member("used", Integer, "These requests without credits and resets."),
        member("regions", Map(&Integer), "The counted requests by region, without those of ended processes."),
    ]),
);

const UPSTREAM_REPORT: JsonShape = Named(
    "UpstreamStates",
    &Object(&[
        member("data", List(&UPSTREAM), "The selected upstreams, at most `size`."),
        member("total", Integer, "The number of selected upstreams."),
        member("nodes", Integer, "The number of nodes that answered."),
        MISSING,
    ]),
);

const UPSTREAM: JsonShape = Named(
    "UpstreamState",
    &Object(&[
        member("id", Uuid, "The id of the upstream."),
        member("name", Text, "The name of the upstream."),
        member("is_checked", Boolean, "Whether health checks are on, so that the health can also be set."),
        member("circuit_breaker", Nullable(&Integer), "The percentage of failures above which an address pauses."),
        member("retries", Integer, "The retries since the nodes started."),
        member("refused_retries", Integer, "The retries that retry budgets have refused since then."),
        member("retry_budget_used", Number, "The used part of the retry budget on the node that uses most, 0 to 1."),
        member("targets", List(&TARGET), "The targets."),
    ]),
);

const TARGET: JsonShape = Named(
    "TargetState",
    &Object(&[
        member("id", Uuid, "The id of the target."),
        member("target", Text, "Host and port."),
        member("weight", Integer, "The weight of the target."),
        member("region", Nullable(&Text), "The region in which the target runs."),
        member(
            "problems",
            List(&Object(&[
                NODE,
                REGION,
                member(
                    "state",
                    Word(&["unhealthy", "paused", "dns_error", "degraded"]),
                    "`paused`: by the circuit breaker. `degraded`: only some addresses are unavailable.",
                ),
            ])),
            "The nodes that do not use all addresses of the target.",
        ),
    ]),
);
