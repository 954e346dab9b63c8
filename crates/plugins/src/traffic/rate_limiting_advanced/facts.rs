//! The facts about `rate-limiting-advanced` and `service-protection`.

use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting, PluginLayer};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::limiting::facts::{
    COUNT_STATUSES_RULE, COUNTED_HEADER, IPV6_PREFIX_RULE, NAMESPACE_RULE, exceeded_window, looser_strategy,
    other_subject, rates, shadow, subject, summary,
};

use crate::traffic::rate_limiting_advanced::config::AdvancedConfig;

/// The facts about `rate-limiting-advanced`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "rate limits ratelimit throttle throttling abuse ddos dos flood spam 429 burst queue tiers brute \
               force failed logins lockout waf",
    main_fields: &["limit", "window_size", "window_type", "identifier", "strategy"],
    reach: Reach::OwnRequests,
    secrets: COUNTED_HEADER,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: describe,
        loophole: shadow,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Waiver("shadow"),
            FieldRule::Custom(&["limit", "window_size", "window_type", "disable_penalty"], exceeded_limit),
            FieldRule::Custom(&["strategy", "sync_rate", "guarantee"], looser_strategy),
            NAMESPACE_RULE,
            COUNT_STATUSES_RULE,
            FieldRule::Harmless(HARMLESS),
            FieldRule::Custom(
                &["identifier", "compound_identifier", "counter_key", "header_name", "path"],
                other_subject,
            ),
            IPV6_PREFIX_RULE,
            FieldRule::Check("hold_until_response"),
            FieldRule::Harmless(&["throttling", "enforce_consumer_groups", "consumer_groups"]),
        ],
    }),
    counting: Some(COUNTING),
};

/// The facts about `service-protection`.
pub(crate) static SERVICE_PROTECTION: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "rate limits ratelimit throttle throttling abuse ddos dos flood spam 429 overload spike arrest \
               backend capacity",
    main_fields: &["limit", "window_size", "window_type", "strategy"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: describe,
        loophole: shadow,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Waiver("shadow"),
            FieldRule::Custom(&["limit", "window_size", "window_type", "disable_penalty"], exceeded_limit),
            FieldRule::Custom(&["strategy", "sync_rate", "guarantee"], looser_strategy),
            NAMESPACE_RULE,
            COUNT_STATUSES_RULE,
            FieldRule::Harmless(HARMLESS),
        ],
    }),
    counting: Some(COUNTING),
};

const COUNTING: Counting = Counting { layer: PluginLayer::unstacked, ..Counting::BY_NAMESPACE };

const HARMLESS: &[&str] = &[
    "error_*",
    "hide_client_headers",
    "ietf_headers",
    "retry_after_jitter_max",
    "strict_wait_ms",
    "dictionary_name",
    "lock_dictionary_name",
    "redis",
];

fn describe(config: ConfigView<'_>) -> String {
    let limits = config.read::<AdvancedConfig>().and_then(|config| config.limits().ok()).unwrap_or_default();
    summary(&rates(&limits), &subject(config, "service"), CountSharing::ByStrategy.consistency(config))
}

fn exceeded_limit(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let read = |config: ConfigView<'_>| {
        let config = config.read::<AdvancedConfig>()?;
        Some((config.limits().ok()?, config.has_penalty()))
    };
    let Some(((old_limits, had_penalty), (new_limits, has_penalty))) = read(old).zip(read(new)) else {
        return Some(Weakening::undecided("limit"));
    };

    let causes = ["limit", "window_size", "window_type"];
    let cause = causes.into_iter().find(|field| old[*field] != new[*field]).unwrap_or("limit");
    let exceeded = exceeded_window(&old_limits, &new_limits).map(|found| found.at(cause));
    let penalty_cause = if new.is_on("disable_penalty") { "disable_penalty" } else { "window_type" };
    let unpunished =
        (had_penalty && !has_penalty).then(|| Weakening::certain(penalty_cause, "refused requests no longer count"));
    Weakening::clearest(exceeded.into_iter().chain(unpunished))
}
