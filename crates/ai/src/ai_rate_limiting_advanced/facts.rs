//! The facts about `ai-rate-limiting-advanced`.

use serde_json::Value;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::{CODE, Reach};
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::limiting::facts::{
    IPV6_PREFIX_RULE, NAMESPACE_RULE, looser_strategy, other_subject, subject, summary,
};

/// The facts about `ai-rate-limiting-advanced`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "budgets spending money price quota throttle throttling ratelimit tpm 429",
    main_fields: &["llm_providers", "policies", "tokens_count_strategy", "identifier", "strategy"],
    reach: Reach::ByFields(CODE, &["custom_cost_count_function", "request_prompt_count_function"]),
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |config| {
            let amounts = Vec::from_iter(budgets(config).iter().map(Budget::describe));
            summary(&amounts, &subject(config, "consumer"), CountSharing::ByStrategy.consistency(config))
        },
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Custom(&["llm_providers", "policies"], exceeded_budget),
            FieldRule::Custom(&["identifier", "header_name", "path"], other_subject),
            FieldRule::Custom(&["strategy", "sync_rate", "guarantee"], looser_strategy),
            NAMESPACE_RULE,
            IPV6_PREFIX_RULE,
            FieldRule::Harmless(&["error_*", "hide_client_headers", "retry_after_jitter_max", "strict_wait_ms"]),
            FieldRule::Harmless(&[
                "decrease_by_fractions_in_redis",
                "dictionary_name",
                "disable_penalty",
                "llm_format",
                "redis",
            ]),
        ],
    }),
    counting: Some(Counting::BY_NAMESPACE),
};

/// One limit of a provider or a policy.
struct Budget<'a> {
    field: &'static str,
    /// What selects its calls and its counters: the name of the provider, or the id, window type and conditions.
    calls: Vec<&'a Value>,
    /// Whether it applies only to the calls that no other policy matches.
    is_fallback: bool,
    measure: &'a str,
    window_s: f64,
    amount: f64,
}

impl Budget<'_> {
    fn describe(&self) -> String {
        format!("{} {}/{}s", self.amount, self.measure, self.window_s)
    }

    fn counts_like(&self, other: &Self) -> bool {
        self.calls == other.calls && self.measure == other.measure && self.window_s == other.window_s
    }
}

fn budgets(config: ConfigView<'_>) -> Vec<Budget<'_>> {
    let measure = config.text("tokens_count_strategy").unwrap_or_default();
    let number = |value: &Value| value.as_f64().unwrap_or(f64::INFINITY);
    let mut budgets = Vec::new();
    for provider in config.list("llm_providers").iter().map(ConfigView::from) {
        let limits = provider.list("limit").iter().zip(provider.list("window_size"));
        budgets.extend(limits.map(|(amount, window_s)| Budget {
            field: "llm_providers",
            calls: vec![provider.value("name")],
            is_fallback: false,
            measure,
            window_s: number(window_s),
            amount: number(amount),
        }));
    }
    for policy in config.list("policies").iter().map(ConfigView::from) {
        budgets.extend(policy.list("limits").iter().map(|limit| Budget {
            field: "policies",
            calls: vec![policy.value("id"), policy.value("window_type"), policy.value("match")],
            is_fallback: policy.list("match").is_empty(),
            measure: limit["tokens_count_strategy"].as_str().unwrap_or(measure),
            window_s: number(&limit["window_size"]),
            amount: number(&limit["limit"]),
        }));
    }
    budgets
}

fn exceeded_budget(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let old = budgets(old);
    let new = budgets(new);
    let exceeded = old.iter().filter_map(|budget| {
        let lowest = new.iter().filter(|new| new.counts_like(budget)).map(|new| new.amount).reduce(f64::min);
        match lowest {
            Some(amount) if amount <= budget.amount => None,
            Some(amount) => {
                Some(Weakening::certain(budget.field, format!("the budget of {} rises to {amount}", budget.describe())))
            }
            None => Some(Weakening::undecided(budget.field)),
        }
    });

    // A policy with new conditions takes calls away from the fallback.
    let has_new_conditions = new.iter().any(|new| !new.is_fallback && old.iter().all(|old| old.calls != new.calls));
    let evaded = old.iter().find(|old| old.is_fallback && has_new_conditions);
    Weakening::clearest(exceeded.chain(evaded.map(|fallback| Weakening::undecided(fallback.field))))
}
