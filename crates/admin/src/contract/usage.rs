//! The operations that read and correct the usage of limits.

use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, List, Map, Named, Nullable, Object, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{ERROR, NEXT_OFFSET, NEXT_PAGE, OFFSET, REFERENCE, SIZE, TIMEOUT_MS, WAIT};

pub(crate) const SHOW: PathOperations = &[ApiOperation::own(
    "GET",
    "get_usage",
    "Shows how much of its limits a client has used on all nodes, or without a client a route or service.",
    SHOWN,
)
.query(SELECTION)];

pub(crate) const SHOW_OF_CONSUMER: PathOperations = &[ApiOperation::own(
    "GET",
    "get_usage_of_consumer",
    "Shows how much of its limits a consumer has used on all nodes.",
    SHOWN,
)
.query(WITHOUT_CONSUMER)];

pub(crate) const RESET: PathOperations =
    &[correction("reset_usage", "Sets the usage of a client in the current windows to 0, on all nodes.")
        .body(Named("UsageReset", &Object(SELECTION)))];

pub(crate) const RESET_OF_CONSUMER: PathOperations =
    &[correction("reset_usage_of_consumer", "Sets the usage of a consumer in the current windows to 0, on all nodes.")
        .body(Named("ConsumerUsageReset", &Object(WITHOUT_CONSUMER)))];

pub(crate) const CREDIT: PathOperations =
    &[correction("credit_usage", "Allows a client more requests in the current window of one limit, on all nodes.")
        .body(Named("UsageCredit", &Object(ARGUMENTS)))];

pub(crate) const CREDIT_OF_CONSUMER: PathOperations = &[correction(
    "credit_usage_of_consumer",
    "Allows a consumer more requests in the current window of one limit, on all nodes.",
)
.body(Named("ConsumerUsageCredit", &Object(ARGUMENTS.split_at(1).1)))];

pub(crate) const CREDITS: PathOperations = &[ApiOperation::own(
    "GET",
    "list_credits",
    "Lists the credits of a client, or without arguments all credits.",
    LISTED,
)
.query(&followed_by::<{ SELECTION.len() + 2 }>(SELECTION, &[SIZE, OFFSET]))];

pub(crate) const CREDITS_OF_CONSUMER: PathOperations =
    &[ApiOperation::own("GET", "list_credits_of_consumer", "Lists the credits of a consumer.", LISTED)
        .query(&followed_by::<{ WITHOUT_CONSUMER.len() + 2 }>(WITHOUT_CONSUMER, &[SIZE, OFFSET]))];

pub(crate) const REVOKE: PathOperations = &[ApiOperation::own(
    "DELETE",
    "revoke_credit",
    "Takes a credit back, on all nodes.",
    &[
        empty(204, "The credit is revoked, by this request or an earlier one."),
        json(404, "No credit has this id.", ERROR),
    ],
)
.query(&[WAIT, TIMEOUT_MS])];

/// All arguments. The first is not for paths with a consumer, and the last is only for credits.
const ARGUMENTS: &[JsonMember] = &[
    optional("consumer", Text, "The id or name of the client's consumer."),
    optional("credential", Uuid, "The id of the client's credential; by default, all credentials of the consumer."),
    optional("ip", Text, "The IP address of the client."),
    optional("header", List(&Text), "A header that the client sends, as `NAME:VALUE`; can be repeated."),
    optional("path", Text, "The path that the client requests."),
    optional("service", Text, "Selects the limits of the service with this id or name."),
    optional("route", Text, "Selects the limits of the route with this id or name."),
    optional("plugin", Text, "Selects the plugin entity with this id or `instance_name`, or all of this plugin."),
    optional("period", Text, "Selects the counters with this `period`, such as `month`."),
    optional("unit", Text, "Selects one of the `limits` of `quota` or `response-ratelimiting` by its name."),
    member("amount", Integer, "The number of further requests or units."),
];
const SELECTION: &[JsonMember] = ARGUMENTS.split_at(ARGUMENTS.len() - 1).0;
const WITHOUT_CONSUMER: &[JsonMember] = SELECTION.split_at(1).1;

const SHOWN: &[ApiResponse] = &[json(200, "The counters.", USAGE), json(404, "An argument names no entity.", ERROR)];
const CORRECTED: &[ApiResponse] = &[
    json(200, "The counters after the correction.", USAGE),
    json(404, "An argument names no entity, or no rate limit counts such requests.", ERROR),
    json(422, "The header `Idempotency-Key` has a key that was used with other arguments.", ERROR),
];
const LISTED: &[ApiResponse] = &[
    json(
        200,
        "A page of credits.",
        Named(
            "CreditPage",
            &Object(&[member("data", List(&GIVEN), "The credits, the newest first."), NEXT_PAGE, NEXT_OFFSET]),
        ),
    ),
    json(404, "An argument names no entity.", ERROR),
];

const GIVEN: JsonShape = Named(
    "Credit",
    &Object(&[
        member("id", Uuid, "The id of the credit."),
        member("amount", Integer, "The number of further requests or units."),
        member(
            "state",
            Word(&["active", "revoked", "ended", "detached"]),
            "Only an `active` credit has an effect. `detached`: it was imported into a cluster with other counters.",
        ),
        member(
            "created_at",
            Nullable(&Integer),
            "When the credit was given, in Unix seconds; null if by build 6f5f7513.",
        ),
        member("key", Text, "The hash that identifies the counter on all nodes."),
        member("window_start", Integer, "Start of the window in Unix seconds."),
        member("plugin", Nullable(&REFERENCE), "The plugin entity with the limit."),
        member("limit_by", Nullable(&Text), "What the counted requests have in common."),
        member("identifier", Nullable(&Text), "The client, as `/usage` showed it."),
        member("unit", Nullable(&Text), "What is counted, if not requests, or the name of a limit of `quota`."),
        member("period", Nullable(&Text), "Such as `month` or `30s sliding`."),
        member("window_end", Nullable(&Integer), "End of the window in Unix seconds."),
    ]),
);

const USAGE: JsonShape = Named(
    "Usage",
    &Object(&[
        member("data", List(&COUNTER), "One element for each counter."),
        member("missing", List(&Text), "The nodes that did not answer; their requests may not be included."),
        optional("id", Uuid, "In the answer to a credit: its id."),
    ]),
);

const COUNTER: JsonShape = Named(
    "UsageOfLimit",
    &Object(&[
        member("plugin", PLUGIN, "The plugin entity with the limit."),
        member("route", Nullable(&REFERENCE), "The route of the plugin entity."),
        member("service", Nullable(&REFERENCE), "The service of the plugin entity."),
        member("limit_by", Text, "What the counted requests have in common; several attributes are joined by `+`."),
        member("identifier", Text, "The values of these attributes; of a header only the first characters."),
        member("unit", Nullable(&Text), "What `response-ratelimiting` counts, or the name of a limit of `quota`."),
        member("policy", Word(&["local", "cluster", "strict"]), "With `local`, the numbers are of the busiest node."),
        member("shadow", Boolean, "Whether the limit is in shadow mode, and refuses nothing."),
        member("period", Nullable(&Text), "Such as `month` or `30s sliding`; null for requests in progress."),
        member("window_start", Nullable(&Integer), "Start of the current window in Unix seconds."),
        member("window_end", Nullable(&Integer), "End of the current window in Unix seconds."),
        member("limit", Integer, "The configured limit."),
        member("counted", Integer, "The admitted requests or units, without corrections."),
        member("penalty", Integer, "The refused requests that count in a sliding window."),
        member("credit", Integer, "The amount that credits and resets have given back."),
        member(
            "used",
            Integer,
            "`counted` plus `penalty` minus `credit`, but at least 0. For a strict limit, `limit` minus `remaining`.",
        ),
        member("remaining", Integer, "The number of requests or units that are still allowed."),
        member("waiting", Nullable(&Integer), "The requests in the queues of `concurrency-limiting`."),
        member("nodes", Nullable(&Map(&Integer)), "`used` of each node, if the policy is `local`."),
    ]),
);

const PLUGIN: JsonShape = Object(&[
    member("id", Uuid, "The id of the entity."),
    member("name", Text, "The name of the plugin."),
    member("instance_name", Nullable(&Text), "The name of the entity."),
]);

const fn correction(id: &'static str, summary: &'static str) -> ApiOperation<'static> {
    ApiOperation { takes_key: true, ..ApiOperation::own("POST", id, summary, CORRECTED).query(&[WAIT, TIMEOUT_MS]) }
}

/// Joins two lists with `N` members in all.
const fn followed_by<const N: usize>(first: &[JsonMember], second: &[JsonMember]) -> [JsonMember; N] {
    let mut all = [SIZE; N];
    let (start, end) = all.split_at_mut(first.len());
    start.copy_from_slice(first);
    end.copy_from_slice(second);
    all
}
