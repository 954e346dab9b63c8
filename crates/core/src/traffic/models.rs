//! The calls to language models of the last day: tokens and cost by hour, consumer and model.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use foldhash::fast::RandomState;
use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use uuid::Uuid;

/// Number of hours that are kept, with the current one.
pub const HOURS_MAX: u64 = 24;
/// Maximum number of combinations of consumer and model in one hour. Further ones count as the model `other`.
const ROWS_PER_HOUR_MAX: usize = 5_000;

/// A call that has ended, and that the provider is likely to bill.
#[derive(Clone, Debug, PartialEq)]
pub struct ModelCall {
    pub provider: &'static str,
    /// The requested model.
    pub model: Arc<str>,
    pub tokens: TokenCounts,
    /// In the currency of the configured prices.
    pub cost: f64,
    pub latency_ms: u64,
    /// Whether the config of the call has `log_statistics`, without which `prometheus` does not count it.
    pub has_statistics: bool,
}

/// Numbers of tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenCounts {
    /// The whole input, with `cached` and `cache_written`.
    pub prompt: u64,
    /// The whole output, with `reasoning`.
    pub completion: u64,
    /// Input that the provider read from its cache.
    pub cached: u64,
    /// Input that the provider wrote to its cache.
    pub cache_written: u64,
    pub reasoning: u64,
}

/// The sum of some calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ModelTotals {
    pub requests: u64,
    pub tokens: TokenCounts,
    pub cost: f64,
}

/// The calls of one consumer to one model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ModelUse {
    pub consumer: Option<Uuid>,
    pub provider: String,
    pub model: String,
    pub totals: ModelTotals,
}

/// Consumer, provider and model.
type UseKey = (Option<Uuid>, &'static str, Arc<str>);

/// The calls of this node, by the number of their hour since 1970.
#[derive(Debug, Default)]
pub struct ModelHistory(Mutex<BTreeMap<u64, HashMap<UseKey, ModelTotals, RandomState>>>);

impl TokenCounts {
    pub fn total(&self) -> u64 {
        self.prompt.saturating_add(self.completion)
    }
}

impl ModelTotals {
    pub fn of(call: &ModelCall) -> Self {
        Self { requests: 1, tokens: call.tokens, cost: call.cost }
    }

    pub fn add(&mut self, other: &Self) {
        let own = self.tokens;
        let more = other.tokens;
        self.tokens = TokenCounts {
            prompt: own.prompt.saturating_add(more.prompt),
            completion: own.completion.saturating_add(more.completion),
            cached: own.cached.saturating_add(more.cached),
            cache_written: own.cache_written.saturating_add(more.cache_written),
            reasoning: own.reasoning.saturating_add(more.reasoning),
        };
        self.requests = self.requests.saturating_add(other.requests);
        self.cost += other.cost;
    }
}

impl ModelHistory {
    /// Records a call that ended at the Unix time `now_s`.
    pub fn record(&self, consumer: Option<Uuid>, call: &ModelCall, now_s: u64) {
        let mut hours = self.0.locked();
        let hour = now_s / 3_600;
        if !hours.contains_key(&hour) {
            hours.retain(|other, _| other.abs_diff(hour) < HOURS_MAX);
        }
        let rows = hours.entry(hour).or_default();
        let key = (consumer, call.provider, Arc::clone(&call.model));
        let has_room = rows.len() < ROWS_PER_HOUR_MAX || rows.contains_key(&key);
        let key = if has_room { key } else { (None, call.provider, "other".into()) };
        rows.entry(key).or_default().add(&ModelTotals::of(call));
    }

    /// Returns the sums of the last `count` hours, of which the current one is the last.
    pub fn uses(&self, now_s: u64, count: u64) -> Vec<ModelUse> {
        let mut sums = BTreeMap::<UseKey, ModelTotals>::new();
        for hour in (now_s / 3_600 + 1).saturating_sub(count.min(HOURS_MAX))..=now_s / 3_600 {
            // Copied, so that requests do not wait for the sums.
            let rows = self.0.locked().get(&hour).cloned();
            rows.into_iter().flatten().for_each(|(key, totals)| sums.entry(key).or_default().add(&totals));
        }
        let row = |((consumer, provider, model), totals): (UseKey, _)| ModelUse {
            consumer,
            provider: provider.to_owned(),
            model: model.to_string(),
            totals,
        };
        sums.into_iter().map(row).collect()
    }
}

/// Estimates a text in quarters of a token. English has about four letters per token; digits, symbols and other scripts
/// take more tokens.
#[inline(never)]
pub fn quarter_tokens(text: &[u8]) -> u64 {
    // Without branches, and summed in bytes, so that the compiler uses vector instructions. It does not in the crate
    // of the plugins, which is optimized for size.
    let is_light = |byte: u8| {
        let lower = byte | 0x20;
        let is_letter_or_bracket = (lower.wrapping_sub(b'a') <= b'{' - b'a') | (lower == b'}');
        u8::from(is_letter_or_bracket | (byte == b' ') | (byte == b'"') | (byte == b':') | (byte == b','))
    };
    let light = text.chunks(128).map(|chunk| u64::from(chunk.iter().map(|byte| is_light(*byte)).sum::<u8>()));
    2 * text.len() as u64 - light.sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(model: &str) -> ModelCall {
        let tokens = TokenCounts { prompt: 3, completion: 2, ..TokenCounts::default() };
        ModelCall { provider: "openai", model: model.into(), tokens, cost: 0.5, latency_ms: 1, has_statistics: false }
    }

    #[test]
    fn calls_are_summed_over_the_last_hours() {
        let history = ModelHistory::default();
        (0..30).for_each(|hour| history.record(None, &call("a"), hour * 3_600));
        let totals = |count| history.uses(29 * 3_600, count)[0].totals;
        assert_eq!([1, 2, 100].map(|count| totals(count).requests), [1, 2, 24]);
        assert_eq!((totals(2).tokens.total(), totals(2).cost), (10, 1.0));
    }

    #[test]
    fn names_beyond_the_bound_share_one_row() {
        let history = ModelHistory::default();
        (0..ROWS_PER_HOUR_MAX + 3).for_each(|number| history.record(None, &call(&number.to_string()), 0));
        let uses = history.uses(0, 1);
        assert_eq!(uses.iter().find(|row| row.model == "other").map(|row| row.totals.requests), Some(3));
    }

    #[test]
    fn letters_blanks_and_the_marks_of_json_are_a_quarter_of_a_token_and_other_bytes_half() {
        for byte in 0..=u8::MAX {
            let is_light = byte.is_ascii_alphabetic() || b" \":,{}[]".contains(&byte);
            assert_eq!(quarter_tokens(&[byte; 300]), if is_light { 300 } else { 600 }, "{byte}");
        }
    }
}
