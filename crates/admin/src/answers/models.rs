//! The answer about the calls to language models.

use schemars::JsonSchema;
use serde::Serialize;
use uuid::Uuid;

use crate::answers::shared::NamedEntity;

#[derive(Serialize, JsonSchema)]
pub(crate) struct ModelReport {
    /// The number of hours.
    pub hours: u64,
    /// The sum of all calls.
    pub total: ModelFigures,
    /// One element for each model.
    pub models: Vec<ModelRow>,
    /// One element for each consumer and model.
    pub consumers: Vec<ConsumerRow>,
    /// The ids of the alive nodes that did not answer in time.
    pub missing: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ModelSum")]
pub(crate) struct ModelRow {
    /// The provider of the model.
    pub provider: String,
    /// The requested model.
    pub model: String,
    /// The sum of the calls.
    pub usage: ModelFigures,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ConsumerModelSum")]
pub(crate) struct ConsumerRow {
    #[serde(flatten)]
    pub row: ModelRow,
    /// The consumer; null for calls without one.
    #[schemars(with = "Option<ConsumerSchema>")]
    pub consumer: Option<NamedEntity>,
}

#[derive(JsonSchema)]
#[schemars(inline)]
#[allow(dead_code, reason = "only its schema is used")]
struct ConsumerSchema {
    /// The id of the consumer.
    pub id: Uuid,
    /// Its `username` or `custom_id`; null if it was deleted.
    pub name: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct ModelFigures {
    /// The number of calls.
    pub requests: u64,
    /// All tokens of the input.
    pub prompt_tokens: u64,
    /// All tokens of the output.
    pub completion_tokens: u64,
    /// The part of the input that the provider read from its cache.
    pub cached_tokens: u64,
    /// The part of the input that the provider wrote to its cache.
    pub cache_write_tokens: u64,
    /// The part of the output that was reasoning.
    pub reasoning_tokens: u64,
    /// The cost by the configured prices.
    pub cost: f64,
}
