//! The answers to `GET /usage/report` and `GET /usage/statements`.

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
    /// The present one; for a deleted consumer, that of its last request in the row.
    pub username: Option<String>,
    /// The present one; for a deleted consumer, that of its last request in the row.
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
    /// With `by=route`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route_id: Option<Option<Uuid>>,
    /// With `by=route`: its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<Option<String>>,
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
    /// The requests that were let through, and were not served or ended with an error of the service.
    pub failed: u64,
    /// The part of `units` that these requests cost.
    pub failed_units: u64,
    /// The part of the tokens that no model has reported.
    pub estimated_tokens: u64,
    /// The part of `cost` that these tokens cost.
    pub estimated_cost: f64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct StatementList {
    /// The rows, ordered by consumer id and then by period.
    pub data: Vec<StatementRow>,
    /// Path and query of the next page; null on the last page.
    pub next: Option<String>,
    /// The argument `offset` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub offset: Option<String>,
    /// Whether the rows of all pages are final. False for a time without statements.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// The processes whose last seconds in the periods were lost.
    pub missing: Vec<MissingProcess>,
    /// One sentence for each node or store that may have more usage of the periods.
    pub pending: Vec<String>,
    /// A sentence if the time has no statements, or if a release without them has recorded a part of the periods.
    pub notes: Vec<String>,
    /// The argument `at`, or its default.
    pub at: String,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct StatementRow {
    /// For a customer without a consumer, the id of its credential.
    pub consumer_id: Uuid,
    /// The present one; for a deleted consumer, its last one in the period.
    pub username: Option<String>,
    /// The present one; for a deleted consumer, its last one in the period.
    pub custom_id: Option<String>,
    /// The consumer group that had the limit at the end of the period; null if the limit is not that of a group.
    pub plan: Option<String>,
    /// The other plans that the customer had in the period, with the most recent one last.
    pub earlier_plans: Vec<String>,
    /// The name of the limit.
    pub limit_name: String,
    /// The start of the period.
    pub starts_at: String,
    /// The end of the period, which is not included.
    pub ends_at: String,
    /// The limit at the end of the period, in units.
    pub included: u64,
    /// The units that credits and resets have added.
    pub credited: u64,
    /// The units that requests have taken from the limit.
    pub used: u64,
    /// `used` less `included` and `credited`, and at least 0.
    pub excess: u64,
    /// Whether the row never changes again, apart from `username` and `custom_id`.
    #[serde(rename = "final")]
    pub is_final: bool,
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
