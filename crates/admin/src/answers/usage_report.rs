//! The answer to `GET /usage/report`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct UsageReport {
    /// The rows, ordered by consumer id and then by time.
    pub data: Vec<UsageReportRow>,
    /// Path and query of the next page; null on the last page.
    pub next: Option<String>,
    /// The argument `offset` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub offset: Option<String>,
    /// Whether no node can add to the period any more, and none could for earlier pages.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// The processes whose last seconds in the period were lost.
    pub missing: Vec<MissingProcess>,
    /// One sentence for each node or store that may have more usage of the period.
    pub pending: Vec<String>,
    /// The start of the first hour; not before the days that have expired.
    pub from: String,
    /// The end of the last hour.
    pub to: String,
}

/// Of two nested options, the outer one is whether the report has the column.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct UsageReportRow {
    /// Null for requests without a consumer, and if rows are not by consumer.
    pub consumer_id: Option<Uuid>,
    /// As it was at the consumer's last request in the row.
    pub username: Option<String>,
    /// As it was at the consumer's last request in the row.
    pub custom_id: Option<String>,
    /// With `by=credential`, which includes `consumer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential_id: Option<Option<Uuid>>,
    /// With `by=service`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_id: Option<Option<Uuid>>,
    /// With `by=service`: its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<Option<String>>,
    /// With `by=region`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub region: Option<String>,
    /// With `by=day` or `by=hour`: the date in UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub day: Option<String>,
    /// With `by=hour`: its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub hour: Option<String>,
    /// The requests that were let through.
    pub requests: u64,
    /// The requests that a plugin has refused.
    pub refused: u64,
    /// The units of the requests that were let through.
    pub units: u64,
    /// The input of language models.
    pub prompt_tokens: u64,
    /// The output of language models.
    pub completion_tokens: u64,
    /// The cost of language models, by the configured prices.
    pub cost: f64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "LostProcess")]
#[non_exhaustive]
pub struct MissingProcess {
    /// The id of the node.
    pub node: String,
    /// The region of the node.
    pub region: String,
    /// When the process started.
    pub started_at: String,
    /// The start of the last hour in which it was known to run.
    pub hour: String,
}
