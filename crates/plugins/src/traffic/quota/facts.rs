//! The facts about `quota`.

use tidegate_counters::counter::{AnyLimit, Consistency, Limit};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting, PluginLayer, SharedCounters};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::limiting::facts::{COUNT_STATUSES_RULE, IPV6_PREFIX_RULE, exceeded_window, shadow, summary};

use crate::traffic::quota::plan::{LimitConfig, layer};

/// The facts about `quota`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "plans tiers subscriptions pricing monetization credits monthly daily allowance budget cap overage \
               free trial",
    main_fields: &["limits", "time_zone", "anchor", "usage_path"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: describe,
        loophole: |config| shadow(config).or_else(|| enforced(config).is_empty().then_some("all its limits are soft")),
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Waiver("shadow"),
            FieldRule::Custom(&["limits"], exceeded_limit),
            COUNT_STATUSES_RULE,
            IPV6_PREFIX_RULE,
            FieldRule::Harmless(&["notify", "usage_path", "hide_client_headers", "strict_wait_ms"]),
        ],
    }),
    counting: Some(Counting { sharing: CountSharing::Always, counters, layer }),
};

fn counters(config: ConfigView<'_>) -> Vec<SharedCounters> {
    let is_shadow = PluginLayer::unstacked(config).is_shadow;
    let of_limit = |limit: &LimitConfig| SharedCounters::Quota { name: limit.name().to_owned(), is_shadow };
    LimitConfig::all(config).iter().map(of_limit).collect()
}

fn describe(config: ConfigView<'_>) -> String {
    let amount = |limit: &LimitConfig| {
        let mode = if limit.mode == "hard" { String::new() } else { format!(" ({})", limit.mode) };
        Some(format!("{}/{}{mode}", limit.limit, limit.period()?))
    };
    summary(&Vec::from_iter(LimitConfig::all(config).iter().filter_map(amount)), "consumer", Consistency::Cluster)
}

/// Returns the limits that refuse requests.
fn enforced(config: ConfigView<'_>) -> Vec<LimitConfig> {
    LimitConfig::all(config).into_iter().filter(|limit| limit.mode != "soft").collect()
}

fn window(limit: &LimitConfig) -> Option<AnyLimit> {
    Some(Limit { period: limit.period()?, limit: limit.limit as f64 })
}

fn exceeded_limit(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let new = enforced(new);
    let windows = Vec::from_iter(new.iter().filter_map(window));
    Weakening::clearest(enforced(old).iter().filter_map(|old| {
        if let Some(exceeded) = exceeded_window(window(old).as_slice(), &windows) {
            return Some(exceeded.at("limits"));
        }
        match new.iter().find(|new| new.name() == old.name() && new.period() == old.period() && new.limit <= old.limit)
        {
            Some(kept) if old.mode != "strict" || kept.mode == "strict" => None,
            Some(_) => Some(Weakening::certain("limits", format!("the limit {} is no longer strict", old.name()))),
            // Another name or period has other counters, without what the consumer has used under this and other plans.
            None => Some(Weakening::undecided("limits")),
        }
    }))
}
