//! Kong's metrics of calls to language models.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;

use crate::plugin::tools::exchange_metrics::budget::{Account, Charge, VALUE_LEN_MAX};
use crate::plugin::tools::exchange_metrics::families::{MetricFamily, MetricSample, histogram_samples};
use crate::plugin::tools::exchange_metrics::histogram::Histogram;
use crate::plugin::tools::exchange_metrics::labels::escaped;
use crate::plugin::tools::exchange_metrics::registry::Registry;
use crate::traffic::models::{ModelCall, ModelTotals};

/// Upper bounds in milliseconds of the histogram buckets of a provider's latency.
const BUCKETS: [u64; 14] =
    [250, 500, 1_000, 1_500, 2_000, 2_500, 3_000, 3_500, 4_000, 4_500, 5_000, 10_000, 30_000, 60_000];
/// The name of all consumers and models whose series have no room.
const OTHER: &str = "other";
/// The longest line, without the labels of its series and its value.
const LONGEST_LINE: &str = r#"kong_ai_llm_tokens_total{,token_type="cache_write_tokens",workspace="default"}"#;
/// Maximum number of lines of a series: the histogram, six types of tokens, the requests and the cost.
const LINES_MAX: usize = BUCKETS.len() + 3 + 6 + 2;
/// Maximum length in bytes of a cost, which is an `f64` without an exponent.
const COST_LEN_MAX: usize = 330;

/// Provider, model and the name of the consumer.
type SeriesKey = (&'static str, Arc<str>, Option<Arc<str>>);

#[derive(Clone, Default)]
pub(super) struct ModelCounts(BTreeMap<SeriesKey, Counts>);

#[derive(Clone, Default)]
struct Counts {
    totals: ModelTotals,
    latency: Histogram<{ BUCKETS.len() }>,
}

impl ModelCounts {
    /// Counts a call. If its series has no room, first the consumer becomes `other`, and then the model.
    pub(super) fn count(&mut self, call: &ModelCall, consumer: Option<Arc<str>>, registry: &Mutex<Registry>) {
        let has_room = |key: &SeriesKey| {
            self.0.contains_key(key) || charge(key).is_none_or(|charge| registry.locked().budget.take(charge))
        };
        let mut key = (call.provider, Arc::clone(&call.model), consumer);
        while !has_room(&key) {
            key = folded(&key);
        }

        let counts = self.0.entry(key).or_default();
        counts.totals.add(&ModelTotals::of(call));
        counts.latency.record(&BUCKETS, call.latency_ms);
    }

    pub(super) fn retain_consumers(&mut self, is_kept: &dyn Fn(&str) -> bool, registry: &Mutex<Registry>) {
        self.0.retain(|key, _| {
            let stays = named_consumer(key).is_none_or(is_kept);
            if !stays && let Some(charge) = charge(key) {
                registry.locked().budget.release(charge);
            }
            stays
        });
    }

    /// Returns the labels and the value of each series of `kong_ai_llm_cost_total`.
    pub(super) fn costs(&self) -> Vec<(String, f64)> {
        let priced = self.series().filter(|(_, counts)| counts.totals.cost > 0.0);
        priced.map(|(labels, counts)| (format!("{labels},workspace=\"default\""), counts.totals.cost)).collect()
    }

    /// Returns the other metrics, if there was a call.
    pub(super) fn families(&self) -> Vec<MetricFamily> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let series: Vec<_> = self.series().map(|(labels, counts)| (labels, counts.clone())).collect();
        let family = |name, metric_type, help, samples: fn(&str, &Counts) -> Vec<MetricSample>| {
            let samples = series.clone().into_iter().flat_map(move |(labels, counts)| samples(&labels, &counts));
            MetricFamily { name, metric_type, help, samples: Box::new(samples) }
        };
        vec![
            family("kong_ai_llm_requests_total", "counter", "Calls to LLMs", |labels, counts| {
                vec![sample(labels, counts.totals.requests)]
            }),
            family("kong_ai_llm_tokens_total", "counter", "Tokens of calls to LLMs", token_samples),
            family(
                "kong_ai_llm_provider_latency_ms",
                "histogram",
                "Time until the answer of an LLM was complete",
                |labels, counts| histogram_samples(&BUCKETS, labels, &counts.latency),
            ),
        ]
    }

    /// Returns the counts with their labels, up to `workspace`.
    fn series(&self) -> impl Iterator<Item = (String, &Counts)> {
        self.0.iter().map(|(key, counts)| (labels(key), counts))
    }
}

fn labels((provider, model, consumer): &SeriesKey) -> String {
    const UNUSED: &str = r#"cache_status="",vector_db="",embeddings_provider="",embeddings_model="""#;
    let consumer = consumer.as_ref().map(|name| format!(",consumer=\"{}\"", escaped(name))).unwrap_or_default();
    format!("ai_provider=\"{provider}\",ai_model=\"{}\",{UNUSED}{consumer}", escaped(model))
}

fn named_consumer((.., consumer): &SeriesKey) -> Option<&str> {
    consumer.as_deref().filter(|name| *name != OTHER)
}

/// Returns the series that counts in place of one that has no room.
fn folded(key @ (provider, model, _): &SeriesKey) -> SeriesKey {
    match named_consumer(key) {
        Some(_) => (*provider, Arc::clone(model), Some(OTHER.into())),
        None => (*provider, OTHER.into(), None),
    }
}

/// Returns the room that a series takes. `None` for the one series of each provider that cannot be folded.
fn charge(key: &SeriesKey) -> Option<Charge> {
    let account = if named_consumer(key).is_some() { Account::Consumer } else { Account::Model };
    let len = LINES_MAX * (LONGEST_LINE.len() + labels(key).len() + VALUE_LEN_MAX) + COST_LEN_MAX;
    (*key != folded(key)).then_some(Charge { account, len })
}

fn sample(labels: &str, value: u64) -> MetricSample {
    MetricSample { suffix: "", labels: format!("{labels},workspace=\"default\""), value, exemplar: None }
}

fn token_samples(labels: &str, counts: &Counts) -> Vec<MetricSample> {
    let tokens = counts.totals.tokens;
    let types = [
        ("prompt", tokens.prompt),
        ("completion", tokens.completion),
        ("total", tokens.total()),
        ("cached", tokens.cached),
        ("cache_write", tokens.cache_written),
        ("reasoning", tokens.reasoning),
    ];
    let used = types.into_iter().filter(|(_, count)| *count > 0);
    used.map(|(name, count)| sample(&format!("{labels},token_type=\"{name}_tokens\""), count)).collect()
}
