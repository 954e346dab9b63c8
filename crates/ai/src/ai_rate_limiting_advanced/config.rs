//! The config of `ai-rate-limiting-advanced`, and the rules that follow from it. Validation reports the same errors.

use std::collections::HashSet;
use std::sync::atomic::AtomicU64;

use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use tidegate_base::order::Order;
use tidegate_core::plugin::Scope;
use tidegate_core::plugin::limit_headers::room::LimitLabel;
use tidegate_counters::counter::strict::STRICT_LIMIT_MAX;
use tidegate_counters::counter::{AnyPeriod, Consistency, Limit, Period};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::CountSharing;
use tidegate_plugin_kit::fields::null_as_default;
use tidegate_plugin_kit::limiting::checks::SLIDING_LIMIT_MAX;
use tidegate_plugin_kit::limiting::header_names;
use tidegate_plugin_kit::limiting::selector::CounterSelector;
use tidegate_plugin_kit::limiting::strict::{namespace_id, namespace_of, wait_of};
use tidegate_plugin_kit::limiting::subject::{Ipv6Prefix, LimitBy};
use uuid::Uuid;

use crate::budget::policy::{Condition, ConditionConfig, Measure, Policy, PolicyLimit};
use crate::budget::rules::BudgetRules;

pub(super) const ERROR_MESSAGE: &str = "AI token rate limit exceeded for provider(s): ";
/// The default of `default_max_tokens`: room for a long answer, and what nearly every model accepts.
const MAX_TOKENS: u64 = 4_096;

#[derive(Deserialize)]
pub(super) struct BudgetConfig {
    #[serde(default, deserialize_with = "null_as_default")]
    llm_providers: Vec<ProviderConfig>,
    #[serde(default, deserialize_with = "null_as_default")]
    policies: Vec<PolicyConfig>,
    #[serde(default, deserialize_with = "null_as_default")]
    tokens_count_strategy: Measure,
    window_type: Option<String>,
    identifier: String,
    header_name: Option<String>,
    path: Option<String>,
    #[serde(default)]
    ipv6_prefix: Ipv6Prefix,
    guarantee: Option<String>,
    strict_wait_ms: Option<u64>,
    default_max_tokens: Option<u64>,
    retry_after_jitter_max: Option<f64>,
    hide_client_headers: Option<bool>,
    error_code: Option<u16>,
    error_message: Option<String>,
    error_hide_providers: Option<bool>,
}

#[derive(Deserialize)]
struct ProviderConfig {
    name: String,
    limit: Vec<f64>,
    window_size: Vec<u64>,
}

#[derive(Deserialize)]
struct PolicyConfig {
    id: Option<String>,
    window_type: Option<String>,
    #[serde(default, rename = "match", deserialize_with = "null_as_default")]
    conditions: Vec<ConditionConfig>,
    limits: Vec<LimitConfig>,
}

#[derive(Deserialize)]
struct LimitConfig {
    limit: f64,
    window_size: u64,
    tokens_count_strategy: Option<Measure>,
}

impl BudgetConfig {
    /// Returns the rules of the instance with the id `plugin`, without headers. `source` is the config as JSON.
    pub(super) fn rules(mut self, source: ConfigView<'_>, plugin: Uuid, scope: Scope) -> Result<BudgetRules, String> {
        if self.llm_providers.is_empty() == self.policies.is_empty() {
            return Err("set exactly one of llm_providers and policies".to_owned());
        }
        let mut policies = Vec::new();
        let mut keys = HashSet::new();
        let of_providers = self.llm_providers.drain(..).map(|it| it.policy()).collect::<Result<Vec<_>, _>>()?;
        let is_of_provider = !of_providers.is_empty();
        for (number, config) in (1..).zip(of_providers.into_iter().chain(std::mem::take(&mut self.policies))) {
            let label = config.id.clone().filter(|_| is_of_provider).unwrap_or_else(|| format!("policy-{number}"));
            // Counters follow a policy when the list is reordered.
            let of_conditions = config.conditions.iter().map(|it| json!([it.kind, it.key, it.values, it.partition_by]));
            let mut key = config.id.clone().unwrap_or_else(|| json!(of_conditions.collect::<Vec<_>>()).to_string());
            while !keys.insert(key.clone()) {
                key.push('+');
            }
            let limits = self.limits(&config, &label, &key)?;
            let conditions = config.conditions.into_iter().map(|it| Condition::new(it, self.ipv6_prefix));
            let conditions = conditions.collect::<Result<_, _>>()?;
            policies.push(Policy { label, conditions, is_of_provider, limits });
        }
        Ok(BudgetRules {
            id: plugin,
            scope,
            identifier: CounterSelector {
                namespace: namespace_of(source, plugin),
                attributes: vec![LimitBy::named(&self.identifier, self.header_name.as_deref(), self.path.as_deref())?],
                ipv6_prefix: self.ipv6_prefix,
            },
            policies,
            consistency: self.consistency(source)?,
            strict_wait: wait_of(self.strict_wait_ms),
            default_max_tokens: self.default_max_tokens.unwrap_or(MAX_TOKENS),
            has_client_headers: self.hide_client_headers != Some(true),
            jitter_max_s: self.retry_after_jitter_max.unwrap_or(0.0) as u64,
            error_code: StatusCode::from_u16(self.error_code.unwrap_or(429)).map_err(|error| error.to_string())?,
            error_message: self.error_message.unwrap_or_else(|| ERROR_MESSAGE.to_owned()),
            hides_providers: self.error_hide_providers == Some(true),
            mean_output: AtomicU64::new(0),
        })
    }

    /// Returns the limits of a policy. Of several with one window and measure, the lowest applies.
    fn limits(&self, policy: &PolicyConfig, label: &str, key: &str) -> Result<Vec<PolicyLimit>, String> {
        let is_fixed = policy.window_type.as_ref().or(self.window_type.as_ref()).is_some_and(|kind| kind == "fixed");
        if self.is_strict() && !is_fixed {
            return Err("the guarantee strict needs window_type fixed".to_owned());
        }
        let period = if is_fixed { AnyPeriod::fixed } else { AnyPeriod::sliding };
        let amount_max = if is_fixed { STRICT_LIMIT_MAX } else { SLIDING_LIMIT_MAX as u64 };
        let limit = |config: &LimitConfig| {
            let size = config.window_size;
            let measure = config.tokens_count_strategy.unwrap_or(self.tokens_count_strategy);
            let amount = if measure == Measure::Cost { (config.limit * 1e6).round() } else { config.limit.floor() };
            if amount > amount_max as f64 {
                let kind = if is_fixed { "fixed" } else { "sliding" };
                let most = measure.shown(amount_max);
                return Err(format!("the limit of a {kind} window is at most {most}, not {}", config.limit));
            }
            let window = Period::ALL.into_iter().find(|period| period.length_s() == size);
            Ok(PolicyLimit {
                id: namespace_id(Some(&format!("{key} {}", measure.name())), Uuid::nil()),
                measure,
                limit: Limit {
                    period: period(size).ok_or_else(|| format!("{size} is not a valid window_size"))?,
                    limit: amount,
                },
                suffix: format!(
                    "{}-{label}",
                    window.map_or_else(|| size.to_string(), |period| period.name().to_owned())
                ),
                label: None,
            })
        };
        let mut limits = policy.limits.iter().map(limit).collect::<Result<Vec<_>, String>>()?;
        limits.order_by_key(|it| (it.limit.period.length_s(), it.measure, it.limit.max_requests()));
        limits.dedup_by_key(|it| (it.limit.period, it.measure));
        Ok(limits)
    }

    fn is_strict(&self) -> bool {
        self.guarantee.as_deref() == Some("strict")
    }

    fn consistency(&self, source: ConfigView<'_>) -> Result<Consistency, String> {
        let consistency = CountSharing::ByStrategy.consistency(source);
        if self.is_strict() && (consistency == Consistency::Local || source["sync_rate"].as_f64() == Some(-1.0)) {
            return Err("the guarantee strict needs the strategy cluster, and a sync_rate other than -1".to_owned());
        }
        Ok(consistency)
    }
}

impl ProviderConfig {
    fn policy(self) -> Result<PolicyConfig, String> {
        if ["requestPrompt", "customCost"].contains(&self.name.as_str()) {
            return Err(format!("{} counts by a Lua function, which is not supported: name a provider", self.name));
        }
        if self.limit.len() != self.window_size.len() {
            return Err("You must provide the same number of windows and limits".to_owned());
        }
        let limit = |(limit, window_size)| LimitConfig { limit, window_size, tokens_count_strategy: None };
        let values = Some(vec![self.name.clone()]);
        Ok(PolicyConfig {
            id: Some(self.name),
            window_type: None,
            conditions: vec![ConditionConfig { kind: "provider".to_owned(), key: None, values, partition_by: None }],
            limits: self.limit.into_iter().zip(self.window_size).map(limit).collect(),
        })
    }
}

/// Gives the limits their headers, unless clients get none.
pub(super) fn add_headers(rules: &mut BudgetRules) {
    let limits = rules.policies.iter_mut().flat_map(|policy| &mut policy.limits);
    for limit in limits.filter(|_| rules.has_client_headers) {
        let names = header_names::spelled_limit_and_remaining("X-AI-RateLimit", &limit.suffix);
        limit.label = Some(LimitLabel::new(names, limit.measure.shown(limit.limit.max_requests()), true));
    }
}
