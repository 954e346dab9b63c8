//! The facts about `rate-limiting`.

use tidegate_counters::counter::{AnyLimit, Limit};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts};
use tidegate_plugin_kit::limiting::facts::{
    COUNTED_HEADER, IPV6_PREFIX_RULE, exceeded_window, looser_policy, other_subject, rates, subject, summary,
};

use crate::traffic::rate_limiting::period_limits;

/// The facts about `rate-limiting`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "rate limits ratelimit throttle throttling abuse ddos dos flood spam 429 rps rpm brute force",
    main_fields: &["second", "minute", "hour", "day", "month", "year", "limit_by", "policy"],
    reach: Reach::OwnRequests,
    secrets: COUNTED_HEADER,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |config| {
            summary(&rates(&windows(config)), &subject(config, "ip"), CountSharing::ByPolicy.consistency(config))
        },
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Custom(&["second", "minute", "hour", "day", "month", "year"], exceeded_period),
            FieldRule::Custom(&["limit_by", "header_name", "path"], other_subject),
            FieldRule::Custom(&["policy", "guarantee"], looser_policy),
            IPV6_PREFIX_RULE,
            FieldRule::Harmless(&[
                "error_*",
                "hide_client_headers",
                "strict_wait_ms",
                "fault_tolerant",
                "redis*",
                "sync_rate",
            ]),
        ],
    }),
    counting: Some(Counting::BY_ATTACHMENT),
};

/// Returns the limits in the fields `second` to `year`.
pub(crate) fn windows(config: ConfigView<'_>) -> Vec<AnyLimit> {
    period_limits(config.0).iter().map(Limit::any).collect()
}

/// Compares the fields `second` to `year`.
pub(crate) fn exceeded_period(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    exceeded_window(&windows(old), &windows(new))
}
