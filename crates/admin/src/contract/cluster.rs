//! The operations that show the cluster, its limits and its traffic.

use crate::contract::operation::{ApiOperation, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{
    Any, Boolean, Integer, List, Map, Named, Nullable, Number, Object, Page, Text, Uuid, Word,
};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{ERROR, MESSAGE, PAGING, REFERENCE, SIZE};

pub(crate) const SHOW: ApiOperation<'static> = ApiOperation::own(
    "GET",
    "get_cluster",
    "Shows the members of the cluster as this node sees them.",
    &[json(200, "The cluster.", CLUSTER)],
);

pub(crate) const CONFLICTS: PathOperations = &[ApiOperation::own(
    "GET",
    "list_conflicts",
    "Lists entities that contradict each other because different nodes wrote them at the same time.",
    &[json(200, "The conflicts, which occur only with `database = embedded`.", CONFLICT_LISTS)],
)];

pub(crate) const LEAVE: PathOperations = &[ApiOperation::own(
    "POST",
    "leave_cluster",
    "Makes this node drain, leave the cluster and exit.",
    &[json(202, "The node has begun to drain.", MESSAGE)],
)
.body(Named(
    "LeaveRequest",
    &Object(&[optional(
        "node_id",
        Text,
        "The id of this node; any other node refuses the request. Browsers must send it.",
    )]),
))];

pub(crate) const REMOVE: PathOperations = &[ApiOperation::own(
    "DELETE",
    "remove_node",
    "Removes a node that is dead or has left from the list of members, on all nodes.",
    &[
        empty(204, "The node is removed. It becomes a member again if it connects."),
        json(404, "No member has this id.", ERROR),
        json(409, "The node is alive or suspect.", ERROR),
    ],
)];

pub(crate) const LIMITS: ApiOperation<'static> = ApiOperation::own(
    "GET",
    "list_counters",
    "Lists the rate-limit counters of this node that have used the largest part of their limit.",
    &[json(200, "The counters.", COUNTER_LIST)],
)
.query(&[optional("size", Integer, "Maximum number of counters, from 1 to 1000; 20 by default.")]);

pub(crate) const SHADOW: PathOperations = &[ApiOperation::own(
    "GET",
    "list_shadow_refusals",
    "Lists the clients that limits in shadow mode would have refused, summed over all nodes.",
    &[json(200, "The clients, those with the most such requests first.", SHADOW_REPORT)],
)
.query(&[optional("plugin", Text, "The id of the only plugin to show."), SIZE])];

pub(crate) const MODELS: PathOperations = &[ApiOperation::own(
    "GET",
    "get_model_usage",
    "Shows tokens and cost of the calls to language models by model and by consumer, summed over all nodes.",
    &[json(200, "The sums, those with the highest cost first.", MODEL_REPORT)],
)
.query(&[optional("hours", Integer, "The number of hours of the clock, with the current one: 1 to 24."), SIZE])];

pub(crate) const BEGIN_STRICT: PathOperations = &[ApiOperation::own(
    "POST",
    "begin_strict_limits",
    "Lets the nodes share strict limits equally. A cluster with `database = embedded` needs this once.",
    &[
        json(200, "There are weights already.", MESSAGE),
        json(201, "The nodes have written their first weights.", MESSAGE),
        json(202, "The nodes write their first weights when all of them can follow them.", MESSAGE),
        json(409, "A node is not reachable.", MESSAGE),
    ],
)];

pub(crate) const TRAFFIC: PathOperations = &[ApiOperation::own(
    "GET",
    "get_traffic",
    "Shows requests, errors and latencies by route and region, summed over all nodes.",
    &[json(200, "The routes, those with the most requests first.", TRAFFIC_REPORT)],
)
.query(&[
    WINDOW,
    ONLY_ROUTE,
    ONLY_REGION,
    optional("sort", Word(&["requests", "errors", "p50", "p99"]), "The figure by which routes are ranked."),
    SIZE,
])];

pub(super) const WINDOW: JsonMember =
    optional("window", Integer, "Length of the period in seconds, from 1 to 900; 60 by default.");
pub(super) const ONLY_ROUTE: JsonMember = optional("route", Text, "The id or name of the only route to show.");
pub(super) const ONLY_REGION: JsonMember = optional("region", Text, "The only region whose nodes are counted.");

pub(crate) const DATA_PLANES: PathOperations = &[ApiOperation::kong(
    "GET",
    "list_data_planes",
    "Lists the nodes of the cluster as data planes; a node without `cluster_listen` responds with status 400.",
    &[json(200, "A page of nodes.", Named("DataPlanePage", &Page(&DATA_PLANE)))],
)
.query(PAGING)];

pub(crate) const DATA_PLANES_BY_ID: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_clustering_status",
    "Shows the nodes of the cluster in the deprecated format of data planes; a node without `cluster_listen` \
     responds with status 400.",
    &[json(200, "The nodes by id.", Named("ClusteringStatus", &Map(&DATA_PLANE_SUMMARY)))],
)];

pub(super) const MISSING: JsonMember =
    member("missing", List(&Text), "The alive nodes that did not answer in time, whose data is left out.");

pub(super) const LIMIT_MODE: JsonShape = Named("LimitMode", &Object(&[MODE, REASON]));

const MODE: JsonMember = member(
    "mode",
    Word(&["solo", "whole", "degraded"]),
    "Whose counts decide limits: only this node's, those of all members, or those of some members.",
);
const REASON: JsonMember = optional("reason", Text, "Why the mode is `degraded`.");
const OWN_ID: JsonMember = member("self", Text, "The id of the node that responded.");

const REVISION: JsonShape = Named(
    "Revision",
    &Object(&[
        member("epoch", Integer, "Increases when an older copy of the database is restored."),
        member("number", Integer, "Increases with each write."),
    ]),
);

const CLUSTER: JsonShape = Named(
    "Cluster",
    &Object(&[
        member("cluster_id", Text, "The id that all members share."),
        OWN_ID,
        member("converged", Boolean, "Whether all alive nodes have the same configuration."),
        member("revision", REVISION, "The revision of this node's configuration."),
        member("nodes", List(&NODE), "The members, with this node."),
        member("limits", LIMIT_MODE, "How this node decides limits."),
        member("problems", List(&PROBLEM), "What is wrong, as this node sees it."),
    ]),
);

const PROBLEM: JsonShape = Named(
    "ClusterProblem",
    &Object(&[
        member("code", Text, "The stable name of the problem, such as `nodes_dead`."),
        member("message", Text, "The cause and the way out."),
    ]),
);

const NODE: JsonShape = Named(
    "ClusterNode",
    &Object(&[
        member("node_id", Text, "The id of the node."),
        member("region", Text, "The region of the node."),
        member("address", Text, "The address at which peers connect to the node."),
        member("state", Word(&["alive", "suspect", "dead", "left"]), "The liveness of the node."),
        member("incarnation", Integer, "A number that is greater after each restart."),
        member("version", Text, "The version of tidegate that the node runs."),
        member("build", Nullable(&Text), "The build of that version; null if the node reports none."),
        member("revision", REVISION, "The revision of the node's configuration."),
        member("rtt_ms", Nullable(&Number), "The round-trip time; null before the first measurement."),
        member("last_heard_ms", Integer, "The time since a member last received a frame from the node."),
        member("reachable", Word(&["direct", "indirect", "none"]), "How frames of the node arrive here."),
        member("draining", Boolean, "Whether the node asks load balancers to send it no requests."),
        member(
            "database",
            Nullable(&Word(&["same", "other", "unknown"])),
            "Whether the node uses the same PostgreSQL database as this node; null without PostgreSQL or a cluster.",
        ),
    ]),
);

const CONFLICT_LISTS: JsonShape = Named(
    "Conflicts",
    &Object(&[
        member(
            "conflicts",
            List(&Object(&[
                member("kind", Text, "The kind of the entities."),
                member("key", Map(&Any), "The fields and values of the key."),
                member("winner", Uuid, "The entity that has the key."),
                member("losers", List(&Uuid), "The other entities."),
            ])),
            "Unique keys that several entities claim.",
        ),
        member(
            "dangling",
            List(&Object(&[
                member("kind", Text, "The kind of the entity that has the reference."),
                member("id", Uuid, "The id of this entity."),
                member("field", Text, "The field that has the reference."),
                member(
                    "to",
                    Object(&[member("kind", Text, "Its kind."), member("id", Uuid, "Its id.")]),
                    "The deleted entity.",
                ),
            ])),
            "References to deleted entities.",
        ),
    ]),
);

const COUNTER_LIST: JsonShape = Named(
    "CounterList",
    &Object(&[
        OWN_ID,
        member(
            "summary",
            Object(&[
                MODE,
                REASON,
                member("counters", Integer, "The number of counters on this node."),
                member("tracked", Integer, "The number of counters for which the node uses the counts of peers."),
                member("stale_peers", Integer, "The number of peers whose counts are out of date."),
                member("offset_ms", Integer, "The time of the cluster minus the time of this machine."),
            ]),
            "The state of all limits.",
        ),
        member("data", List(&COUNTER), "The counters, the fullest first."),
    ]),
);

const COUNTER: JsonShape = Named(
    "Counter",
    &Object(&[
        member("limit", Integer, "The number of requests that a window admits."),
        member("period", Text, "The length of a window, such as `minute`, `30s` or `30s sliding`."),
        member(
            "limit_by",
            Nullable(&Text),
            "What is counted, such as `consumer`; null if the node has no name for the counter.",
        ),
        member("identifier", Nullable(&Text), "The consumer, address or header value that is counted."),
        member("key", Text, "The hash that identifies the counter on all nodes."),
        member("route", Nullable(&REFERENCE), "The route of the limit."),
        member("service", Nullable(&REFERENCE), "The service of the limit."),
        member("window_start", Integer, "The start of the window in Unix seconds."),
        member("window_end", Integer, "The end of the window in Unix seconds."),
        member("own", Integer, "The requests that this node admitted."),
        member("remote", Integer, "The requests that peers reported; for a strict limit, the rights given to peers."),
        member("forecast", Number, "The requests that peers are expected to have admitted since their reports."),
        member("remaining", Integer, "The requests that the window still admits; for a strict limit, on this node."),
        member("sources", Integer, "The number of processes that contribute to the counter."),
        member("strict", Boolean, "Whether the limit is strict."),
    ]),
);

const SHADOW_REPORT: JsonShape = Named(
    "ShadowReport",
    &Object(&[
        member("data", List(&SHADOW_REFUSALS), "One element for each plugin and client."),
        member("missing", List(&Text), "The ids of the alive nodes that did not answer in time."),
    ]),
);

const SHADOW_REFUSALS: JsonShape = Named(
    "ShadowRefusals",
    &Object(&[
        member("plugin", REFERENCE, "The plugin that would have refused the requests."),
        member("limit_by", Text, "What is counted, such as `consumer`."),
        member("identifier", Text, "The consumer, address or header value that is counted."),
        member("requests", Integer, "The number of requests that would have been refused."),
        member("regions", Map(&Integer), "These requests by region."),
        member("first_at", Integer, "The time of the first of them in Unix seconds."),
        member("last_at", Integer, "The time of the last of them in Unix seconds."),
    ]),
);

const MODEL_REPORT: JsonShape = Named(
    "ModelReport",
    &Object(&[
        member("hours", Integer, "The number of hours."),
        member("total", MODEL_FIGURES, "The sum of all calls."),
        member("models", List(&MODEL_SUM), "One element for each model."),
        member("consumers", List(&CONSUMER_MODEL_SUM), "One element for each consumer and model."),
        member("missing", List(&Text), "The ids of the alive nodes that did not answer in time."),
    ]),
);

const PROVIDER: JsonMember = member("provider", Text, "The provider of the model.");
const MODEL: JsonMember = member("model", Text, "The requested model.");
const MODEL_USAGE: JsonMember = member("usage", MODEL_FIGURES, "The sum of the calls.");
const MODEL_SUM: JsonShape = Named("ModelSum", &Object(&[PROVIDER, MODEL, MODEL_USAGE]));

const CONSUMER_MODEL_SUM: JsonShape = Named(
    "ConsumerModelSum",
    &Object(&[
        member(
            "consumer",
            Nullable(&Object(&[
                member("id", Uuid, "The id of the consumer."),
                member("name", Nullable(&Text), "Its `username` or `custom_id`; null if it was deleted."),
            ])),
            "The consumer; null for calls without one.",
        ),
        PROVIDER,
        MODEL,
        MODEL_USAGE,
    ]),
);

const MODEL_FIGURES: JsonShape = Named(
    "ModelFigures",
    &Object(&[
        member("requests", Integer, "The number of calls."),
        member("prompt_tokens", Integer, "All tokens of the input."),
        member("completion_tokens", Integer, "All tokens of the output."),
        member("cached_tokens", Integer, "The part of the input that the provider read from its cache."),
        member("cache_write_tokens", Integer, "The part of the input that the provider wrote to its cache."),
        member("reasoning_tokens", Integer, "The part of the output that was reasoning."),
        member("cost", Number, "The cost by the configured prices."),
    ]),
);

const TRAFFIC_REPORT: JsonShape = Named(
    "Traffic",
    &Object(&[
        member("window_s", Integer, "The length of the period."),
        member("data", List(&ROUTE_TRAFFIC), "One element for each route."),
        MISSING,
    ]),
);

pub(super) const ID_AND_NAME: JsonShape = Named(
    "NamedReference",
    &Object(&[member("id", Uuid, "The id of the entity."), member("name", Nullable(&Text), "The name of the entity.")]),
);

const ROUTE_TRAFFIC: JsonShape = Named(
    "RouteTraffic",
    &Object(&[
        member("route", Nullable(&ID_AND_NAME), "The route; null for requests that matched no route."),
        REQUESTS,
        CLIENT_ERROR_COUNT,
        SERVER_ERROR_COUNT,
        RATE,
        CLIENT_ERRORS,
        SERVER_ERRORS,
        P50,
        P95,
        P99,
        member("regions", List(&REGION_TRAFFIC), "The same figures for each region."),
    ]),
);

const REGION_TRAFFIC: JsonShape = Named(
    "RegionTraffic",
    &Object(&[
        member("region", Text, "The region of the nodes."),
        REQUESTS,
        CLIENT_ERROR_COUNT,
        SERVER_ERROR_COUNT,
        RATE,
        CLIENT_ERRORS,
        SERVER_ERRORS,
        P50,
        P95,
        P99,
    ]),
);

pub(super) const CLIENT_ERROR_COUNT: JsonMember =
    member("client_errors", Integer, "The number of responses with status 4xx.");
pub(super) const SERVER_ERROR_COUNT: JsonMember =
    member("server_errors", Integer, "The number of responses with status 5xx.");
pub(super) const REQUESTS: JsonMember = member("requests", Integer, "The number of requests in the period.");
const RATE: JsonMember = member("requests_per_s", Number, "The rate of requests.");
const CLIENT_ERRORS: JsonMember = member("client_errors_per_s", Number, "The rate of responses with status 4xx.");
const SERVER_ERRORS: JsonMember = member("server_errors_per_s", Number, "The rate of responses with status 5xx.");
pub(super) const P50: JsonMember = member("p50_ms", Nullable(&Number), "The median latency.");
const P95: JsonMember = member("p95_ms", Nullable(&Number), "The 95th percentile of the latency.");
pub(super) const P99: JsonMember = member("p99_ms", Nullable(&Number), "The 99th percentile of the latency.");

const DATA_PLANE: JsonShape = Named(
    "DataPlane",
    &Object(&[
        member("id", Uuid, ""),
        member("ip", Text, ""),
        member("hostname", Text, ""),
        member("version", Text, ""),
        CONFIG_HASH,
        LAST_SEEN,
        member("updated_at", Integer, "Equal to `last_seen`."),
        member("sync_status", Word(&["normal", "unknown"]), "`normal` while the node is alive."),
        member("labels", Map(&Text), "The `region` and `node_id` of the node."),
        member("cert_details", Map(&Any), "Always empty."),
        member("rpc_capabilities", List(&Text), "Always empty."),
    ]),
);

const DATA_PLANE_SUMMARY: JsonShape =
    Named("DataPlaneSummary", &Object(&[CONFIG_HASH, member("hostname", Text, ""), member("ip", Text, ""), LAST_SEEN]));

const CONFIG_HASH: JsonMember = member("config_hash", Text, "Equal for nodes with the same configuration.");
const LAST_SEEN: JsonMember = member("last_seen", Integer, "The time of the node's last frame in Unix seconds.");
