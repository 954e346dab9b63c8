//! One rule: the models that it is about, and the facts that it states about them.

use std::collections::BTreeMap;

use serde::Deserialize;
use tidegate_plugin_kit::fields::null_as_default;

use crate::model_rules::pattern::{MatchedName, NamePattern, Version};

/// The fields of requests for which a rule can have `min` and `max`.
pub(crate) const BOUNDED_FIELDS: [&str; 5] = ["temperature", "top_p", "top_k", "frequency_penalty", "presence_penalty"];

/// `descriptions.txt` explains the members. An absent fact is left to earlier rules.
#[derive(Deserialize)]
pub(super) struct ModelRule {
    providers: Option<Vec<String>>,
    models: Option<Vec<NamePattern>>,
    from_version: Option<Version>,
    pub vendor: Option<Vendor>,
    pub efforts: Option<Vec<String>>,
    pub thinking: Option<Vec<ThinkingControl>>,
    pub reasons_by_default: Option<bool>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub fields: BTreeMap<String, FieldTreatment>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub min: BTreeMap<String, f64>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub max: BTreeMap<String, f64>,
    pub temperature_with_top_p: Option<bool>,
    pub stop_sequences_max: Option<usize>,
    pub max_tokens_field: Option<TokenLimitField>,
    pub forced_tools: Option<bool>,
    pub strict_tools: Option<bool>,
    pub effort_with_tools: Option<EffortWithTools>,
    pub cache_points: Option<bool>,
    pub tool_result_status: Option<bool>,
    pub vertex_call_ids: Option<bool>,
    /// Whether the rule is one of a config, and not built in.
    #[serde(skip)]
    pub is_configured: bool,
}

/// The maker of a model, where a provider also serves the models of others.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Vendor {
    OpenAi,
    Anthropic,
    Other,
}

/// A way in which a request says how much the model reasons.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ThinkingControl {
    /// A number of tokens.
    Budget,
    /// An effort.
    Adaptive,
}

/// The reasoning effort that a request with function tools can have.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum EffortWithTools {
    Any,
    NoneOrAbsent,
    /// The request must state the effort `none`.
    None,
}

/// What becomes of a top-level field of a request.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FieldTreatment {
    Keep,
    Drop,
    DropWhileReasoning,
    Refuse,
}

/// The name of the limit of an answer in OpenAI's API.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TokenLimitField {
    MaxTokens,
    MaxCompletionTokens,
}

/// The range of a number.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub min: Option<f64>,
    pub max: Option<f64>,
}

impl ModelRule {
    pub(super) fn is_for(&self, provider: &str) -> bool {
        self.providers.as_ref().is_none_or(|names| names.iter().any(|name| name == provider))
    }

    pub(super) fn matches(&self, name: MatchedName<'_>) -> bool {
        self.models.as_ref().is_none_or(|patterns| patterns.iter().any(|it| it.matches(name, self.from_version)))
    }
}

impl TokenLimitField {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::MaxTokens => "max_tokens",
            Self::MaxCompletionTokens => "max_completion_tokens",
        }
    }
}

impl Bounds {
    /// Returns the bound that a number lies beyond; `None` if the number is in the range.
    pub(crate) fn exceeded_by(self, number: f64) -> Option<f64> {
        self.max.filter(|max| number > *max).or(self.min.filter(|min| number < *min))
    }
}
