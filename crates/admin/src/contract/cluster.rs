//! The operations that show the cluster, its limits and its traffic.

use crate::answers::cluster::{ClusterCheck, ClusterReport};
use crate::answers::conflicts::ConflictReport;
use crate::answers::counters::{CounterList, ReclaimReport, ShadowedClient};
use crate::answers::models::ModelReport;
use crate::answers::traffic::TrafficReport;
use crate::contract::operation::{ApiOperation, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{Any, Integer, List, Map, Named, Object, Page, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional, shape_of};
use crate::contract::shared::{ERROR, MESSAGE, PAGING, SIZE};

pub(crate) const SHOW: ApiOperation<'static> = ApiOperation::own(
    "GET",
    "get_cluster",
    "Shows the members of the cluster as this node sees them.",
    &[json(200, "The cluster.", shape_of::<ClusterReport>())],
);

pub(crate) const CHECK: ApiOperation<'static> = ApiOperation::own(
    "GET",
    "check_cluster",
    "Fails exactly when `tidegate cluster status --check` fails, for an uptime monitor.",
    &[
        json(
            200,
            "All nodes are alive and have the same configuration, without a problem.",
            shape_of::<ClusterCheck>(),
        ),
        json(
            503,
            "A node is not alive or reports a problem, or the configurations still differ after 5 s.",
            shape_of::<ClusterCheck>(),
        ),
    ],
);

pub(crate) const CONFLICTS: PathOperations = &[ApiOperation::own(
    "GET",
    "list_conflicts",
    "Lists entities that contradict each other because different nodes wrote them at the same time.",
    &[json(200, "The conflicts, which occur only with `database = embedded`.", shape_of::<ConflictReport>())],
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
    &[json(200, "The counters.", shape_of::<CounterList>())],
)
.query(&[optional("size", Integer, "Maximum number of counters, from 1 to 1000; 20 by default.")]);

pub(crate) const SHADOW: PathOperations = &[ApiOperation::own(
    "GET",
    "list_shadow_refusals",
    "Lists the clients that shadow limits and validations that only notify would have refused, summed over all nodes.",
    &[json(200, "The clients, those with the most such requests first.", SHADOW_REPORT)],
)
.query(&[optional("plugin", Text, "The id of the only plugin to show."), SIZE])];

pub(crate) const MODELS: PathOperations = &[ApiOperation::own(
    "GET",
    "get_model_usage",
    "Shows tokens and cost of the calls to LLMs by model and by consumer, summed over all nodes.",
    &[json(200, "The sums, those with the highest cost first.", shape_of::<ModelReport>())],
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
        json(409, "A node or a seed is not reachable.", MESSAGE),
    ],
)];

pub(crate) const RECLAIM: PathOperations = &[ApiOperation::own(
    "POST",
    "reclaim_strict_limits",
    "Returns the permits of removed nodes and lost disks to the cluster, less the requests that they have reported.",
    &[
        json(200, "The nodes have all permits of the current windows again.", shape_of::<ReclaimReport>()),
        json(409, "A node with a share is not connected, or there are no automatic weights.", MESSAGE),
        json(503, "The store has failed.", MESSAGE),
    ],
)];

pub(crate) const TRAFFIC: PathOperations = &[ApiOperation::own(
    "GET",
    "get_traffic",
    "Shows requests, errors and latencies by route and region, summed over all nodes.",
    &[json(200, "The routes, those with the most requests first.", shape_of::<TrafficReport>())],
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

const SHADOW_REPORT: JsonShape = Named(
    "ShadowReport",
    &Object(&[
        member("data", List(&shape_of::<ShadowedClient>()), "One element for each plugin, client and operation."),
        member("missing", List(&Text), "The ids of the alive nodes that did not answer in time."),
    ]),
);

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
