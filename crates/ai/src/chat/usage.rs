//! Numbers of tokens: as providers report them, and estimated where they do not.

use serde::Deserialize;
use serde_json::Value;
use tidegate_core::traffic::models::TokenCounts;

use crate::chat::items;

/// The counts that a provider has reported so far.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(from = "UsageObject")]
pub(crate) struct ReportedUsage {
    /// The whole input.
    prompt: Option<u64>,
    /// The input without what Anthropic and Bedrock count as `cache_read` and `cache_written`.
    uncached: Option<u64>,
    completion: Option<u64>,
    total: Option<u64>,
    cache_read: Option<u64>,
    cache_written: Option<u64>,
    /// The part of `cache_written` that is kept for an hour.
    hourly: Option<u64>,
    reasoning: Option<u64>,
    iterations: Vec<Iteration>,
}

/// One run of a model within a call to Anthropic.
#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Iteration {
    #[serde(rename = "type")]
    kind: Option<String>,
    model: Option<String>,
    #[serde(flatten)]
    usage: ReportedUsage,
}

/// The members of the usage objects of all providers. Some send whole numbers as `7.0`.
#[derive(Deserialize)]
struct UsageObject {
    #[serde(alias = "promptTokenCount", alias = "prompt_eval_count")]
    prompt_tokens: Option<f64>,
    #[serde(alias = "candidatesTokenCount", alias = "eval_count", alias = "generated_tokens")]
    completion_tokens: Option<f64>,
    #[serde(alias = "inputTokens")]
    input_tokens: Option<f64>,
    #[serde(alias = "outputTokens")]
    output_tokens: Option<f64>,
    #[serde(alias = "totalTokens", alias = "totalTokenCount")]
    total_tokens: Option<f64>,
    #[serde(alias = "cacheReadInputTokens", alias = "cachedContentTokenCount")]
    cache_read_input_tokens: Option<f64>,
    #[serde(alias = "cacheWriteInputTokens")]
    cache_creation_input_tokens: Option<f64>,
    /// The writes by their lifetime: an object of Anthropic, or a list of Bedrock.
    #[serde(default, alias = "cacheDetails")]
    cache_creation: Value,
    #[serde(rename = "thoughtsTokenCount")]
    thoughts: Option<f64>,
    /// Input that tools of the provider have added.
    #[serde(rename = "toolUsePromptTokenCount", alias = "citation_tokens")]
    tool_prompt: Option<f64>,
    reasoning_tokens: Option<f64>,
    /// A `Value`, so that an unexpected form does not hide the other counts.
    #[serde(default)]
    iterations: Value,
    prompt_tokens_details: Option<UsageDetails>,
    input_tokens_details: Option<UsageDetails>,
    completion_tokens_details: Option<UsageDetails>,
    output_tokens_details: Option<UsageDetails>,
}

#[derive(Default, Deserialize)]
struct UsageDetails {
    cached_tokens: Option<f64>,
    cache_write_tokens: Option<f64>,
    #[serde(alias = "thinking_tokens")]
    reasoning_tokens: Option<f64>,
}

impl From<UsageObject> for ReportedUsage {
    fn from(usage: UsageObject) -> Self {
        let whole = |count: Option<f64>| count.map(|count| u64::from(count as u32));
        let sum = |a: Option<f64>, b: Option<f64>| whole(a.or(b).map(|_| a.unwrap_or(0.0) + b.unwrap_or(0.0)));
        // OpenAI's responses have `input_tokens` with details, and count the cache in it.
        let inclusive = usage.input_tokens.filter(|_| usage.input_tokens_details.is_some());
        let input = usage.prompt_tokens_details.or(usage.input_tokens_details).unwrap_or_default();
        let output = usage.completion_tokens_details.or(usage.output_tokens_details).unwrap_or_default();
        let listed = items(&usage.cache_creation).iter().find(|it| it["ttl"] == "1h");
        let hourly = listed.map_or(&usage.cache_creation["ephemeral_1h_input_tokens"], |it| &it["inputTokens"]);
        Self {
            hourly: whole(hourly.as_f64()),
            prompt: sum(usage.prompt_tokens.or(inclusive), usage.tool_prompt),
            uncached: whole(usage.input_tokens),
            completion: sum(usage.completion_tokens.or(usage.output_tokens), usage.thoughts),
            total: whole(usage.total_tokens),
            cache_read: whole(input.cached_tokens.or(usage.cache_read_input_tokens)),
            cache_written: whole(input.cache_write_tokens.or(usage.cache_creation_input_tokens)),
            reasoning: whole(output.reasoning_tokens.or(usage.reasoning_tokens).or(usage.thoughts)),
            iterations: items(&usage.iterations).iter().filter_map(|it| Iteration::deserialize(it).ok()).collect(),
        }
    }
}

impl Iteration {
    /// Whether the top-level counts include this run.
    fn is_repeated(&self) -> bool {
        matches!(self.kind.as_deref(), None | Some("message" | "fallback_message"))
    }
}

impl ReportedUsage {
    /// Returns `None` unless the value is an object with a count.
    pub(crate) fn read(usage: &Value) -> Option<Self> {
        usage.is_object().then(|| Self::deserialize(usage).ok())?.filter(|usage| *usage != Self::default())
    }

    /// Replaces the counts that a later report has.
    pub(crate) fn update(&mut self, later: &Self) {
        *self = Self {
            prompt: later.prompt.or(self.prompt),
            uncached: later.uncached.or(self.uncached),
            completion: later.completion.or(self.completion),
            total: later.total.or(self.total),
            cache_read: later.cache_read.or(self.cache_read),
            cache_written: later.cache_written.or(self.cache_written),
            hourly: later.hourly.or(self.hourly),
            reasoning: later.reasoning.or(self.reasoning),
            iterations: (if later.iterations.is_empty() { &self.iterations } else { &later.iterations }).clone(),
        };
    }

    pub(crate) fn prompt(&self) -> Option<u64> {
        let cache = self.cache_read.unwrap_or(0) + self.cache_written.unwrap_or(0);
        // A count that is smaller than the cache does not include it.
        let whole = self.prompt.map(|prompt| if prompt < cache { prompt + cache } else { prompt });
        let rest = self.total.map(|total| total.saturating_sub(self.completion.unwrap_or(0)));
        whole.or(self.uncached.map(|uncached| uncached + cache)).or(rest)
    }

    /// Returns the output. Some servers count reasoning only in the total, or only beside the other output.
    pub(crate) fn completion(&self) -> Option<u64> {
        let reasoning = self.reasoning.unwrap_or(0);
        let whole = self.completion.map(|shown| if shown < reasoning { shown + reasoning } else { shown });
        whole.max(self.total.zip(self.prompt()).map(|(total, prompt)| total.saturating_sub(prompt)))
    }

    /// Returns the counts so far, with 0 for those that are missing.
    pub(crate) fn counts(&self) -> TokenCounts {
        self.with(self.prompt().unwrap_or(0), self.completion().unwrap_or(0))
    }

    /// Returns all that the provider bills, in parts, each with its model if that is named. `top`: the top-level counts.
    ///
    /// The top-level counts leave out compactions, advisors, and the attempts before a fallback to another model. They
    /// repeat the other iterations, so only what exceeds those is added.
    pub(crate) fn billed(&self, top: TokenCounts) -> impl Iterator<Item = (Option<&str>, TokenCounts)> {
        let repeated = self.iterations.iter().filter(|it| it.is_repeated());
        let rest = repeated.fold(top, |rest, it| combine(rest, it.usage.counts(), u64::saturating_sub));
        self.iterations.iter().map(|it| (it.model.as_deref(), it.usage.counts())).chain([(None, rest)])
    }

    /// Returns the tokens of all iterations that were written to the cache for an hour.
    pub(crate) fn written_for_an_hour(&self) -> u64 {
        let sum = |is_repeated: bool| -> u64 {
            self.iterations.iter().filter(|it| it.is_repeated() == is_repeated).filter_map(|it| it.usage.hourly).sum()
        };
        self.hourly.unwrap_or(0).max(sum(true)) + sum(false)
    }

    /// Returns the reported details with these two counts.
    pub(crate) fn with(&self, prompt: u64, completion: u64) -> TokenCounts {
        let [cached, cache_written, reasoning] =
            [self.cache_read, self.cache_written, self.reasoning].map(Option::unwrap_or_default);
        TokenCounts { prompt, completion, cached, cache_written, reasoning }
    }
}

/// Applies an operation to each pair of counts.
pub(crate) fn combine(a: TokenCounts, b: TokenCounts, operation: fn(u64, u64) -> u64) -> TokenCounts {
    TokenCounts {
        prompt: operation(a.prompt, b.prompt),
        completion: operation(a.completion, b.completion),
        cached: operation(a.cached, b.cached),
        cache_written: operation(a.cache_written, b.cache_written),
        reasoning: operation(a.reasoning, b.reasoning),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_cache_and_reasoning_are_counted_once() {
        let check = |reports: &[Value]| {
            let mut usage = ReportedUsage::default();
            reports.iter().for_each(|report| usage.update(&ReportedUsage::read(report).unwrap()));
            let tokens = usage.with(usage.prompt().unwrap(), usage.completion().unwrap());
            assert_eq!((tokens.prompt, tokens.completion, tokens.cached), (37, 12, 30), "{reports:?}");
        };
        check(&[json!({"prompt_tokens": 37, "completion_tokens": 12, "prompt_tokens_details": {"cached_tokens": 30}})]);
        check(&[
            json!({"prompt_tokens": 37, "completion_tokens": 2, "total_tokens": 49, "cache_read_input_tokens": 30}),
        ]);
        check(&[json!({"input_tokens": 37, "output_tokens": 12, "input_tokens_details": {"cached_tokens": 30}})]);
        check(&[
            json!({"input_tokens": 1, "cache_read_input_tokens": 30, "cache_creation_input_tokens": 6, "output_tokens": 1}),
            json!({"output_tokens": 12, "input_tokens": null}),
        ]);
        check(&[
            json!({"promptTokenCount": 37, "candidatesTokenCount": 1, "totalTokenCount": 38}),
            json!({"promptTokenCount": 35, "toolUsePromptTokenCount": 2, "cachedContentTokenCount": 30,
                "candidatesTokenCount": 5, "thoughtsTokenCount": 7, "totalTokenCount": 49}),
        ]);
        check(&[
            json!({"prompt_tokens": 7, "cache_read_input_tokens": 30, "completion_tokens": 2, "reasoning_tokens": 10}),
        ]);
        check(&[json!({"inputTokens": 7.0, "cacheReadInputTokens": 30, "outputTokens": 12, "totalTokens": 49})]);
    }
}
