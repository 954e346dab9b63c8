//! The operations that show single requests: as they end, and the last failures.

use crate::contract::cluster::MISSING;
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, ResponseContent, json};
use crate::contract::shape::JsonShape::{Either, Integer, List, Named, Nullable, Number, Object, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{MESSAGE, SIZE};

pub(crate) const TAIL: PathOperations = &[ApiOperation::own(
    "GET",
    "follow_requests",
    "Streams the requests of all nodes as they end.",
    &[
        ApiResponse {
            status: 200,
            text: "An endless stream of server-sent events. The data of each is a request, or has `left_out`.",
            content: ResponseContent::Events(Named("TailEvent", &Either(&[TAIL_REQUEST, TAIL_GAP]))),
        },
        json(503, "16 clients follow the requests already.", MESSAGE),
    ],
)
.query(&[
    BY_ROUTE,
    BY_SERVICE,
    BY_CONSUMER,
    BY_IP,
    BY_STATUS,
    BY_LATENCY,
    optional("sample", Number, "The part of the selected requests that is sent, from 0 to 1."),
    BY_REGION,
])];

pub(crate) const FAILURES: PathOperations = &[ApiOperation::own(
    "GET",
    "list_failures",
    "Lists the last failed requests that the nodes keep for each route, with their causes.",
    &[json(
        200,
        "Requests with a status from 500 on, with an incomplete body, or with a status 4xx that no service has sent.",
        Named("Failures", &Object(&[member("data", List(&TAIL_REQUEST), "The requests, the newest first."), MISSING])),
    )],
)
.query(&[
    optional("request_id", Text, "Selects the request with this id, as in the header `X-Kong-Request-Id`."),
    BY_ROUTE,
    BY_SERVICE,
    BY_CONSUMER,
    BY_IP,
    BY_STATUS,
    BY_LATENCY,
    BY_REGION,
    SIZE,
])];

const BY_ROUTE: JsonMember = optional("route", Text, "Selects the requests of the route with this id or name.");
const BY_SERVICE: JsonMember = optional("service", Text, "Selects the requests of the service with this id or name.");
const BY_CONSUMER: JsonMember = optional(
    "consumer",
    Text,
    "Selects the requests of the consumer with this id, username or `custom_id`, or of the user with this subject.",
);
const BY_IP: JsonMember =
    optional("ip", Text, "Selects the requests with this client IP, or with one in this CIDR range.");
const BY_STATUS: JsonMember = optional("status", Text, "Selects a status such as `404`, or a class such as `5xx`.");
const BY_LATENCY: JsonMember =
    optional("min_latency_ms", Integer, "Selects requests that took at least this many milliseconds.");
const BY_REGION: JsonMember = optional("region", Text, "Selects the nodes of this region.");

const TAIL_NODE: JsonMember = member("node", Text, "The node that sent the event.");
const TAIL_REGION: JsonMember = member("region", Text, "The region of this node.");

const TAIL_REQUEST: JsonShape = Named(
    "TailRequest",
    &Object(&[
        member("time_ms", Integer, "The start of the request in Unix milliseconds."),
        member("method", Text, "The method of the request."),
        member("host", Text, "The host of the request."),
        member("uri", Text, "Path and query, with masked credentials."),
        member("status", Integer, "The status of the response."),
        member("latency_ms", Number, "The duration of the exchange."),
        member("client_ip", Text, "The client IP."),
        member("route", Nullable(&Text), "The name of the route, or else its id."),
        member("service", Nullable(&Text), "The name of the service, or else its id."),
        member("consumer", Nullable(&Text), "The name of the consumer, or else its id."),
        member("upstream", Nullable(&Text), "The address of the last try."),
        member("request_id", Text, "The id of the request."),
        optional(
            "scheme",
            Text,
            "`http`, `https`, or the protocol of a stream. Older nodes may omit the fields from here to `tries`.",
        ),
        optional("port", Integer, "The port in the `Host` header, or else that of the listener."),
        optional(
            "answered_by",
            Word(&["service", "gateway", "plugin", "nobody"]),
            "Who determined the status; `nobody` if the connection ended before the response.",
        ),
        optional("plugin", Nullable(&Text), "The name of the plugin that answered."),
        optional("plugin_id", Nullable(&Uuid), "The id of its entity."),
        optional("reason", Nullable(&Text), "The reason as in the error log, or the message of the plugin."),
        optional("tries", List(&TRY), "The last ten tries to reach a target, in their order."),
        optional(
            "rollout",
            Text,
            "The name, or else the id, of the rollout with whose changes the request was served.",
        ),
        optional(
            "user",
            Text,
            "The subject of the user that an identity provider or a directory server has authenticated.",
        ),
        TAIL_NODE,
        TAIL_REGION,
    ]),
);

const TRY: JsonShape = Named(
    "RequestTry",
    &Object(&[
        member("address", Text, "The address of the target."),
        member("status", Nullable(&Integer), "The status of its response; null if it sent none, and for a stream."),
        member("outcome", Text, "What the try met, in words."),
        member("duration_ms", Number, "The time until the head of the response, or until the failure."),
    ]),
);

const TAIL_GAP: JsonShape = Named(
    "TailGap",
    &Object(&[
        member("left_out", Integer, "The number of requests that the node left out because there were too many."),
        TAIL_NODE,
        TAIL_REGION,
    ]),
);
