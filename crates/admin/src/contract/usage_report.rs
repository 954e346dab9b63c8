//! The operation that reports the usage which `metering` has recorded.

use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, ResponseContent, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, List, Named, Nullable, Number, Object, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{ERROR, NEXT_OFFSET, NEXT_PAGE, OFFSET, SIZE};

pub(crate) const REPORT: PathOperations =
    &[ApiOperation::own("GET", "get_usage_report", "Sums the usage of all nodes in a period.", RESPONSES)
        .query(ARGUMENTS)];

const ARGUMENTS: &[JsonMember] = &[
    optional("from", Text, "The start, as a date, a time or Unix seconds; by default, that of the month."),
    optional("to", Text, "The end, which is not included; by default, that of the current month."),
    optional(
        "by",
        Text,
        "What rows differ in, joined by commas: `consumer` (default), `credential`, `service`, `region`, `day`, `hour`.",
    ),
    optional("consumer", Text, "Selects the usage of the consumer with this id, username or `custom_id`."),
    optional("service", Text, "Selects the usage of the service with this id or name."),
    optional("sort", Word(&["id", "units"]), "With `units`, the only page has the rows with the most units."),
    optional("format", Word(&["json", "csv"]), "A CSV has all rows, and `final` in the header `Tidegate-Usage-Final`."),
    SIZE,
    OFFSET,
];

const RESPONSES: &[ApiResponse] = &[
    ApiResponse {
        status: 200,
        text: "A page of rows, or a CSV.",
        content: ResponseContent::JsonOrText(PAGE, "text/csv"),
    },
    json(503, "A file cannot be read, or the node stops.", ERROR),
];

const PAGE: JsonShape = Named(
    "UsageReport",
    &Object(&[
        member("data", List(&ROW), "The rows, ordered by consumer id and then by time."),
        NEXT_PAGE,
        NEXT_OFFSET,
        member("final", Boolean, "Whether no node can add to the period any more, and none could for earlier pages."),
        member("missing", List(&PROCESS), "The processes whose last seconds in the period were lost."),
        member("pending", List(&Text), "One sentence for each node or store that may have more usage of the period."),
        member("from", Text, "The start of the first hour; not before the days that have expired."),
        member("to", Text, "The end of the last hour."),
    ]),
);

const ROW: JsonShape = Named(
    "UsageReportRow",
    &Object(&[
        member(
            "consumer_id",
            Nullable(&Uuid),
            "Null for requests without a consumer, and if rows are not by consumer.",
        ),
        member("username", Nullable(&Text), "As it was at the consumer's last request in the row."),
        member("custom_id", Nullable(&Text), "As it was at the consumer's last request in the row."),
        optional("credential_id", Nullable(&Uuid), "With `by=credential`, which includes `consumer`."),
        optional("service_id", Nullable(&Uuid), "With `by=service`."),
        optional("service", Nullable(&Text), "With `by=service`: its name."),
        optional("region", Text, "With `by=region`."),
        optional("day", Text, "With `by=day` or `by=hour`: the date in UTC."),
        optional("hour", Text, "With `by=hour`: its start."),
        member("requests", Integer, "The requests that were let through."),
        member("refused", Integer, "The requests that a plugin has refused."),
        member("units", Integer, "The units of the requests that were let through."),
        member("prompt_tokens", Integer, "The input of language models."),
        member("completion_tokens", Integer, "The output of language models."),
        member("cost", Number, "The cost of language models, by the configured prices."),
    ]),
);

const PROCESS: JsonShape = Named(
    "LostProcess",
    &Object(&[
        member("node", Text, "The id of the node."),
        member("region", Text, "The region of the node."),
        member("started_at", Text, "When the process started."),
        member("hour", Text, "The start of the last hour in which it was known to run."),
    ]),
);
