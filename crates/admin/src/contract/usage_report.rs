//! The operations that read the recorded usage: reports and statements.

use crate::answers::usage_report::{StatementList, UsageReport};
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, ResponseContent, json};
use crate::contract::shape::JsonShape::{Text, Word};
use crate::contract::shape::{JsonMember, optional, shape_of};
use crate::contract::shared::{ERROR, OFFSET, SIZE};

pub(crate) const REPORT: PathOperations =
    &[ApiOperation::own("GET", "get_usage_report", "Sums the usage of all nodes in a period.", RESPONSES)
        .query(ARGUMENTS)];

pub(crate) const STATEMENTS: PathOperations = &[ApiOperation::own(
    "GET",
    "get_usage_statements",
    "Lists what each customer's plan included in a period, and what was used.",
    STATEMENT_RESPONSES,
)
.query(STATEMENT_ARGUMENTS)];

const CONSUMER: JsonMember =
    optional("consumer", Text, "Selects the usage of the consumer with this id, username or `custom_id`.");
const FORMAT: JsonMember =
    optional("format", Word(&["json", "csv"]), "A CSV has all rows, and `final` in the header `Tidegate-Usage-Final`.");
const TEXT: JsonMember = optional(
    "text",
    Word(&["guarded", "raw", "spreadsheet"]),
    "How a CSV writes names: with an apostrophe before a formula, unchanged, or as formulas that give text.",
);
const UNAVAILABLE: ApiResponse = json(503, "A file cannot be read, or the node stops.", ERROR);

const ARGUMENTS: &[JsonMember] = &[
    optional("from", Text, "The start, as a date, a time, `7d` ago or Unix seconds; by default, that of the month."),
    optional("to", Text, "The end, which is not included; by default, that of the current month."),
    optional(
        "by",
        Text,
        "What rows differ in, joined by commas: `consumer` (default), `credential`, `service`, `route`, \
         `region`, `day`, `hour`.",
    ),
    CONSUMER,
    optional("service", Text, "Selects the usage of the service with this id or name."),
    optional("route", Text, "Selects the usage of the route with this id or name."),
    optional("sort", Word(&["id", "units"]), "With `units`, the only page has the rows with the most units."),
    FORMAT,
    TEXT,
    optional("columns", Word(&["basic", "all"]), "With `all`, a CSV also has the failures and the estimates."),
    SIZE,
    OFFSET,
];

const RESPONSES: &[ApiResponse] = &[
    ApiResponse {
        status: 200,
        text: "A page of rows, or a CSV.",
        content: ResponseContent::JsonOrText(shape_of::<UsageReport>(), "text/csv"),
    },
    UNAVAILABLE,
];

const STATEMENT_ARGUMENTS: &[JsonMember] = &[
    optional("at", Text, "Selects the periods that contain this date, time or Unix second; by default, now."),
    optional("ended_after", Text, "Selects the periods that end after this time and not after `at` instead."),
    CONSUMER,
    optional("plan", Text, "Selects the rows with this `plan`."),
    optional("limit", Text, "Selects the rows with this `limit_name`."),
    FORMAT,
    TEXT,
    SIZE,
    OFFSET,
];

const STATEMENT_RESPONSES: &[ApiResponse] = &[
    ApiResponse {
        status: 200,
        text: "A page of rows, or a CSV.",
        content: ResponseContent::JsonOrText(shape_of::<StatementList>(), "text/csv"),
    },
    UNAVAILABLE,
];
