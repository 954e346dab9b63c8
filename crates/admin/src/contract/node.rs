//! The operations that show or change one node, and those of the status listener.

use crate::answers::counters::LimitMode;
use crate::answers::explanation::Explanation;
use crate::answers::route_probes::ProbedRoutes;
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, ResponseContent, empty, json};
use crate::contract::shape::JsonShape::{Any, Boolean, Either, Integer, List, Map, Named, Object, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional, shape_of};
use crate::contract::shared::{ERROR, MESSAGE};

const ROOT_OPERATION: ApiOperation<'static> = ApiOperation::kong(
    "GET",
    "get_node",
    "Shows the version, plugins and settings of this node.",
    &[json(200, "The node.", NODE)],
);

pub(crate) const ROOT: PathOperations = &[ROOT_OPERATION];

pub(crate) const ROOT_OF_WORKSPACE: PathOperations = &[ApiOperation { id: "get_node_of_workspace", ..ROOT_OPERATION }];

pub(crate) const WORKSPACE: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_workspace",
    "Shows the only workspace, `default`.",
    &[json(200, "The workspace.", Named("Workspace", &Object(&[member("name", Text, "")])))],
)];

pub(crate) const ENDPOINTS: PathOperations = &[ApiOperation::kong(
    "GET",
    "list_endpoints",
    "Lists the paths of the Admin API.",
    &[json(200, "The paths, sorted.", Named("EndpointList", &Object(&[member("data", List(&Text), "")])))],
)];

pub(crate) const OPENAPI: PathOperations = &[ApiOperation::own(
    "GET",
    "get_openapi",
    "Returns the OpenAPI 3.1 description of the Admin API, with the plugins and fields that this node has.",
    &[json(200, "The description.", Map(&Any))],
)];

pub(crate) const ROBOTS: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_robots",
    "Asks crawlers not to read the Admin API.",
    &[ApiResponse { status: 200, text: "The rules.", content: ResponseContent::Text(&["text/plain"]) }],
)];

pub(crate) const METRICS: ApiOperation<'static> = ApiOperation::kong(
    "GET",
    "get_metrics",
    "Returns the metrics of this node.",
    &[ApiResponse {
        status: 200,
        text: "The text format of Prometheus, or OpenMetrics if `Accept` names it.",
        content: ResponseContent::Text(&["text/plain", "application/openmetrics-text"]),
    }],
);

pub(crate) const STATUS: ApiOperation<'static> = ApiOperation::kong(
    "GET",
    "get_status",
    "Shows the connections, memory, database and limits of this node.",
    &[json(200, "The state, also while the database is unreachable.", NODE_STATUS)],
)
.query(&[
    optional("unit", Text, "The unit of memory sizes: `b`, `k`, `m` (the default) or `g`."),
    optional("scale", Integer, "The number of decimal places of memory sizes; 2 by default."),
]);

pub(crate) const DNS_STATUS: ApiOperation<'static> = ApiOperation::kong(
    "GET",
    "get_dns_status",
    "Responds as Kong does with its default DNS client, which has no statistics.",
    &[json(501, "The only response.", ERROR)],
);

pub(crate) const READINESS: ApiOperation<'static> = ApiOperation::kong(
    "GET",
    "get_readiness",
    "Reports whether a load balancer should send requests to this node.",
    &[
        json(200, "The node is ready, also while its database is unreachable.", MESSAGE),
        json(
            503,
            "The node has no configuration, is refused by its seeds, or is draining; `message` has the reason.",
            ERROR,
        ),
    ],
);

pub(crate) const DRAIN: ApiOperation<'static> = ApiOperation::kong(
    "POST",
    "drain",
    "Makes the node report that it is not ready while it continues to serve requests, or ends that.",
    &[empty(204, "The drain has begun or ended."), json(409, "The node is stopping, so its drain cannot end.", ERROR)],
)
.body(Object(&[member("status", Word(&["draining", "ready"]), "The new state.")]));

pub(crate) const TIMERS: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_timers",
    "Returns empty statistics, because tidegate has no Lua timers.",
    &[json(
        200,
        "Zeros.",
        Named("Timers", &Object(&[member("worker", Map(&Any), ""), member("stats", Map(&Any), "")])),
    )],
)];

pub(crate) const CACHE: PathOperations = &[ApiOperation::kong(
    "DELETE",
    "clear_entity_cache",
    "Does nothing, because all entities are in memory and none is cached.",
    &[empty(204, "The only response.")],
)];

pub(crate) const CACHE_ENTRY: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "get_entity_cache_entry",
        "Finds nothing, because all entities are in memory and none is cached.",
        &[json(404, "The only response.", ERROR)],
    ),
    ApiOperation { id: "delete_entity_cache_entry", ..CACHE[0] },
];

pub(crate) const LOG_LEVEL: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_log_level",
    "Shows the log level of this node.",
    &[json(200, "A message that ends with the level.", MESSAGE)],
)];

pub(crate) const SET_LOG_LEVEL: PathOperations = &[ApiOperation::kong(
    "PUT",
    "set_log_level",
    "Sets the log level of this node for a time, to one of the values of the setting `log_level`.",
    &[json(200, "The level is set.", MESSAGE)],
)
.query(&[optional("timeout", Integer, "The seconds after which the level is reset; 60 by default.")])];

pub(crate) const SET_CLUSTER_LOG_LEVEL: PathOperations = &[ApiOperation {
    id: "set_cluster_log_level",
    summary: "Sets the log level for a time; unlike in Kong, only that of this node.",
    ..SET_LOG_LEVEL[0]
}];

pub(crate) const EXPLAIN: PathOperations = &[EXPLAIN_REQUEST, ApiOperation { only_reads: true, ..MATCH_REQUESTS }];

const EXPLAIN_REQUEST: ApiOperation<'static> = ApiOperation::own(
    "GET",
    "explain_request",
    "Shows the route, plugins and targets that a request would get, without sending it.",
    &[json(200, "The explanation.", shape_of::<Explanation>())],
)
.query(&[
    member("url", Text, "The URL of the request, or only its path."),
    optional("method", Text, "The method of the request; `GET` by default."),
    optional("header", List(&Text), "A header as `Name: value`; repeat the argument for several."),
    optional("client_ip", Text, "The client IP; `127.0.0.1` by default."),
    optional("sni", Text, "The TLS server name; the host of an `https` URL by default."),
    optional("consumer", Text, "The id, username or `custom_id` of the consumer."),
    EXPLAINED_ROLLOUT,
]);

const MATCH_REQUESTS: ApiOperation<'static> = ApiOperation::own(
    "POST",
    "match_requests",
    "Shows the routes that many requests would get, without sending them; the permission to read suffices.",
    &[json(200, "The routes.", shape_of::<ProbedRoutes>())],
)
.query(&[EXPLAINED_ROLLOUT])
.body(Object(&[member("requests", List(&ROUTE_PROBE), "The requests, in at most 1 MiB of JSON.")]));

const EXPLAINED_ROLLOUT: JsonMember =
    optional("rollout", Text, "The name of a rollout whose changes apply, as with the header `Tidegate-Rollout`.");

const ROUTE_PROBE: JsonShape = Object(&[
    member("method", Text, "The method."),
    member("target", Text, "The path and the query, as the client sends them."),
    optional("host", Text, "The header `Host`. With `https`, it also gives the TLS server name."),
    optional("https", Boolean, "Whether the client uses TLS."),
    optional("port", Integer, "The port of the listener; 80 or 443 by default."),
    optional("headers", List(&Text), "Further headers, each as `Name: value`."),
    optional("client_ip", Text, "The client IP; `127.0.0.1` by default."),
]);

pub(crate) const PURGE_CACHE: PathOperations = &[ApiOperation::kong(
    "DELETE",
    "delete_proxy_cache",
    "Removes stored responses on all nodes: those of a URL or a prefix, or else all.",
    &[
        empty(204, "The responses are removed. `Warning` names the nodes that have not confirmed that yet."),
        json(503, "Some nodes can get the purge only through the store, which has failed.", ERROR),
    ],
)
.query(&[
    optional("url", Text, "A URL, or a path for all hosts. Selects its responses for all users and queries."),
    optional("prefix", Text, "The beginning of such URLs."),
])];

const NODE: JsonShape = Named(
    "Node",
    &Object(&[
        member("tagline", Text, ""),
        member("version", Text, "The version of Kong whose Admin API the node implements."),
        member("edition", Text, ""),
        member("hostname", Text, ""),
        member("node_id", Uuid, "The id of the node, or a UUID that is derived from it."),
        member("lua_version", Text, ""),
        member("timers", Map(&Integer), "Always zeros."),
        member(
            "plugins",
            Object(&[
                member(
                    "available_on_server",
                    Map(&Named(
                        "AvailablePlugin",
                        &Object(&[member("version", Text, ""), member("priority", Integer, "")]),
                    )),
                    "The enabled plugins by name.",
                ),
                member("enabled_in_cluster", List(&Text), "The plugins that the configuration uses."),
            ]),
            "",
        ),
        member("pids", Object(&[member("master", Integer, ""), member("workers", List(&Integer), "")]), ""),
        member("configuration", Map(&Any), "All settings, with masked secrets."),
        member(
            "tidegate",
            Object(&[
                member("version", Text, "The version of tidegate."),
                member("node_id", Text, "The id of the node."),
                member("database", Text, "The setting `database`."),
            ]),
            "",
        ),
        member("warnings", List(&Text), "Warnings about the settings and the configuration."),
    ]),
);

const NODE_STATUS: JsonShape = Named(
    "NodeStatus",
    &Object(&[
        member(
            "memory",
            Object(&[
                member(
                    "workers_lua_vms",
                    List(&Object(&[member("pid", Integer, "The id of the process."), memory("http_allocated_gc")])),
                    "One element, for the process.",
                ),
                member(
                    "lua_shared_dicts",
                    Map(&Object(&[
                        member(
                            "allocated_slabs",
                            MEMORY_SIZE,
                            "The resident memory without the program's file, in the same form.",
                        ),
                        member("capacity", MEMORY_SIZE, "The memory that the process may use."),
                    ])),
                    "One field, `kong`.",
                ),
            ]),
            "The memory of the process, in the fields that Kong has.",
        ),
        member(
            "server",
            Object(&[
                member("connections_accepted", Integer, "The connections accepted since the start."),
                member("connections_active", Integer, "The open connections."),
                member("connections_handled", Integer, "The connections served since the start."),
                member("connections_reading", Integer, "The connections in the TLS handshake."),
                member("connections_writing", Integer, "The connections with a request in progress."),
                member("connections_waiting", Integer, "The idle connections."),
                member("total_requests", Integer, "The requests since the start."),
            ]),
            "The connections of clients. An open stream counts as active and writing.",
        ),
        member(
            "streams",
            Map(&Object(&[
                member("open", Integer, "The open streams."),
                member("total", Integer, "The streams since the start."),
                member("received_bytes", Integer, "The bytes forwarded from clients."),
                member("sent_bytes", Integer, "The bytes forwarded to clients."),
            ])),
            "The streams of `stream_listen`, in the fields `tcp`, which includes TLS, and `udp`.",
        ),
        optional(
            "database",
            Object(&[member("reachable", Boolean, "Whether the node can use the database.")]),
            "Absent with `database = off`.",
        ),
        optional("configuration_hash", Text, "The hash of the configuration, only with `database = off`."),
        member("limits", shape_of::<LimitMode>(), "How this node decides limits."),
    ]),
);

/// Bytes as a number, or a text with a larger unit.
const MEMORY_SIZE: JsonShape = Either(&[Integer, Text]);

const fn memory(name: &'static str) -> JsonMember {
    member(name, MEMORY_SIZE, "The resident memory: a number with `unit=b`, else a text with the unit.")
}
