//! The operations that read and correct the usage of limits.

use crate::answers::diagnosis::ClientDiagnosis;
use crate::answers::usage::{ConsumptionList, CreditPage, ErasureReport};
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, List, Named, Object, Text, Uuid};
use crate::contract::shape::{JsonMember, member, optional, shape_of};
use crate::contract::shared::{ERROR, OFFSET, SIZE, TIMEOUT_MS, WAIT, WRITING};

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

pub(crate) const DIAGNOSE: PathOperations = &[ApiOperation::own(
    "GET",
    "diagnose_client",
    "Says why a client is refused, from its blocks, keys and refusals, and all counters that its requests count in.",
    &[json(200, "The diagnosis.", shape_of::<ClientDiagnosis>()), json(404, "An argument names no entity.", ERROR)],
)
.query(SELECTION)];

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
        json(404, "No credit of a current window has this id.", ERROR),
    ],
)
.query(&[WAIT, TIMEOUT_MS])];

pub(crate) const ERASE: PathOperations = &[ApiOperation::own(
    "POST",
    "erase_customer",
    "Deletes a consumer, and erases its names from the usage, the history and all other copies. The sums stay.",
    &[
        json(200, "The erasure is stored, and each node completes it.", shape_of::<ErasureReport>()),
        json(404, "No customer has or had this name.", ERROR),
        json(409, "Several customers had the name, or the declarative configuration has the consumer.", ERROR),
    ],
)
.query(WRITING)
.body(Named(
    "NewErasure",
    &Object(&[
        member("consumer", Text, "The id of the customer, or a username or `custom_id` that it has or had."),
        optional("all", Boolean, "Erases all customers that had the name, if there are several."),
    ]),
))];

/// All arguments. The first is not for paths with a consumer, and the last is only for credits.
const ARGUMENTS: &[JsonMember] = &[
    optional(
        "consumer",
        Text,
        "The id, username or `custom_id` of the client's consumer, or the subject of a user without one.",
    ),
    optional("credential", Uuid, "The id of the client's credential; by default, all credentials of the consumer."),
    optional("ip", Text, "The client IP, or an IPv6 network that a limit with `ipv6_prefix` counts."),
    optional("header", List(&Text), "A header that the client sends, as `NAME:VALUE`; can be repeated."),
    optional("path", Text, "The path that the client requests."),
    optional("service", Text, "Selects the limits of the service with this id or name."),
    optional("route", Text, "Selects the limits of the route with this id or name."),
    optional(
        "plugin",
        Text,
        "Selects the plugin entity with this id or `instance_name`, or all with this name. A name without a label includes all labels.",
    ),
    optional("period", Text, "Selects the counters with this `period`, such as `month`."),
    optional("unit", Text, "Selects one of the `limits` of `quota` or `response-ratelimiting` by its name."),
    member("amount", Integer, "The number of further requests or units."),
];
const SELECTION: &[JsonMember] = ARGUMENTS.split_at(ARGUMENTS.len() - 1).0;
const WITHOUT_CONSUMER: &[JsonMember] = SELECTION.split_at(1).1;

const SHOWN: &[ApiResponse] =
    &[json(200, "The counters.", shape_of::<ConsumptionList>()), json(404, "An argument names no entity.", ERROR)];
const CORRECTED: &[ApiResponse] = &[
    json(200, "The counters after the correction.", shape_of::<ConsumptionList>()),
    json(404, "An argument names no entity, or no rate limit counts such requests.", ERROR),
    json(422, "The header `Idempotency-Key` has a key that was used with other arguments.", ERROR),
];
const LISTED: &[ApiResponse] =
    &[json(200, "A page of credits.", shape_of::<CreditPage>()), json(404, "An argument names no entity.", ERROR)];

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
