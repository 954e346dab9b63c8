//! The record `model` of a config.

use serde::Deserialize;
use tidegate_core::traffic::models::TokenCounts;
use tidegate_plugin_kit::fields::null_as_default;

/// The price of a write to the cache for an hour, as a multiple of the price of input, at Anthropic and in Bedrock.
const HOUR_FACTOR: f64 = 2.0;

#[derive(Deserialize)]
pub(crate) struct ModelConfig {
    pub provider: Provider,
    pub name: Option<String>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub options: ModelOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Provider {
    OpenAi,
    Azure,
    Anthropic,
    Cohere,
    Mistral,
    Llama2,
    Gemini,
    Bedrock,
    HuggingFace,
}

#[derive(Default, Deserialize)]
pub(crate) struct ModelOptions {
    pub max_tokens: Option<i64>,
    pub temperature: Option<serde_json::Number>,
    pub top_p: Option<serde_json::Number>,
    pub top_k: Option<serde_json::Number>,
    pub drop_fields: Option<Vec<String>>,
    #[serde(flatten)]
    pub prices: Prices,
    pub anthropic_version: Option<String>,
    pub azure_instance: Option<String>,
    pub azure_api_version: Option<String>,
    pub azure_deployment_id: Option<String>,
    pub llama2_format: Option<String>,
    pub mistral_format: Option<String>,
    pub upstream_url: Option<String>,
    pub upstream_path: Option<String>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub gemini: VertexOptions,
    #[serde(default, deserialize_with = "null_as_default")]
    pub bedrock: BedrockOptions,
    #[serde(default, deserialize_with = "null_as_default")]
    pub huggingface: HuggingFaceOptions,
}

#[derive(Default, Deserialize)]
pub(crate) struct VertexOptions {
    pub api_endpoint: Option<String>,
    pub project_id: Option<String>,
    pub location_id: Option<String>,
}

#[derive(Default, Deserialize)]
pub(crate) struct BedrockOptions {
    pub aws_region: Option<String>,
}

#[derive(Default, Deserialize)]
pub(crate) struct HuggingFaceOptions {
    pub use_cache: Option<bool>,
    pub wait_for_model: Option<bool>,
}

/// The prices of a million tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
pub(crate) struct Prices {
    input_cost: Option<f64>,
    output_cost: Option<f64>,
    cache_read_cost: Option<f64>,
    cache_write_cost: Option<f64>,
}

impl Provider {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OpenAi => "openai",
            Self::Azure => "azure",
            Self::Anthropic => "anthropic",
            Self::Cohere => "cohere",
            Self::Mistral => "mistral",
            Self::Llama2 => "llama2",
            Self::Gemini => "gemini",
            Self::Bedrock => "bedrock",
            Self::HuggingFace => "huggingface",
        }
    }
}

impl Prices {
    /// Whether a call has a price. `has_output`: whether it generates tokens.
    pub(crate) fn are_known(&self, has_output: bool) -> bool {
        self.input_cost.is_some() && (self.output_cost.is_some() || !has_output)
    }

    /// Returns the cost of a call in millionths. Input of the cache without a price of its own costs as much as other
    /// input.
    pub(crate) fn millionths(&self, tokens: TokenCounts) -> f64 {
        let input = self.input_cost.unwrap_or(0.0);
        let cached = tokens.cached.min(tokens.prompt);
        let written = tokens.cache_written.min(tokens.prompt - cached);
        (tokens.prompt - cached - written) as f64 * input
            + cached as f64 * self.cache_read_cost.unwrap_or(input)
            + written as f64 * self.cache_write_cost.unwrap_or(input)
            + tokens.completion as f64 * self.output_cost.unwrap_or(0.0)
    }

    /// Returns the millionths that these tokens, written to the cache for an hour, cost more than other writes.
    pub(crate) fn hour_surcharge(&self, tokens: u64) -> f64 {
        let input = self.input_cost.unwrap_or(0.0);
        tokens as f64 * (HOUR_FACTOR * input - self.cache_write_cost.unwrap_or(input)).max(0.0)
    }

    /// Returns prices by which all input costs as much as its most expensive kind. `has_hour`: whether that may be a
    /// write to the cache for an hour.
    pub(crate) fn highest(&self, has_hour: bool) -> Self {
        let hour = self.input_cost.filter(|_| has_hour).map(|input| HOUR_FACTOR * input);
        let input = [self.input_cost, self.cache_read_cost, self.cache_write_cost, hour].into_iter().flatten();
        Self { input_cost: input.reduce(f64::max), ..*self }
    }
}
