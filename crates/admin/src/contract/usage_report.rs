//! The operation that reports the usage which `metering` has recorded.

use crate::answers::usage_report::UsageReport;
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, ResponseContent, json};
use crate::contract::shape::JsonShape::{Text, Word};
use crate::contract::shape::{JsonMember, optional, shape_of};
use crate::contract::shared::{ERROR, OFFSET, SIZE};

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
        content: ResponseContent::JsonOrText(shape_of::<UsageReport>(), "text/csv"),
    },
    json(503, "A file cannot be read, or the node stops.", ERROR),
];
