//! The schemas of the types of `tidegate_proto` that answers contain. That crate does not depend on schemars.

#![allow(dead_code, reason = "only the schemas of these types are used")]

use schemars::JsonSchema;

#[derive(JsonSchema)]
#[schemars(rename = "Revision")]
pub(super) struct RevisionSchema {
    /// Increases when an older copy of the database is restored.
    epoch: u64,
    /// Increases with each write.
    number: u64,
}

#[derive(JsonSchema)]
#[schemars(rename = "RolloutStage")]
pub(super) struct RolloutStageSchema {
    /// The regions whose nodes serve the changes; empty for all.
    regions: Vec<String>,
    /// The share of their clients.
    percent: u8,
    /// The minimum duration.
    seconds: u32,
}

#[derive(JsonSchema)]
#[schemars(rename = "RolloutFigures")]
pub(super) struct GuardFiguresSchema {
    /// The requests without the changes: at the same time, or else before.
    old: OutcomeCountsSchema,
    /// The requests with the changes.
    new: OutcomeCountsSchema,
}

#[derive(JsonSchema)]
#[schemars(rename = "RolloutCounts")]
pub(super) struct OutcomeCountsSchema {
    /// All requests.
    requests: u64,
    /// Those with a status from 500 on.
    server_errors: u64,
    /// Those with 401 or 403.
    denied: u64,
    /// Those with 404.
    not_found: u64,
    /// Those with 429.
    limited: u64,
}
