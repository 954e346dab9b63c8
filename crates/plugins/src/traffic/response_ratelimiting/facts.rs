//! The facts about `response-ratelimiting`.

use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, shown};
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::limiting::facts::{IPV6_PREFIX_RULE, looser_policy, other_subject, subject, summary};

use crate::traffic::rate_limiting::facts::{exceeded_period, windows};

/// The facts about `response-ratelimiting`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "rate limits throttle throttling credits cost 429",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: describe,
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Custom(&["limits"], exceeded_unit),
            FieldRule::Custom(&["limit_by"], other_subject),
            FieldRule::Custom(&["policy"], looser_policy),
            FieldRule::Check("block_on_first_violation"),
            IPV6_PREFIX_RULE,
            FieldRule::Harmless(&["hide_client_headers", "fault_tolerant", "redis*"]),
        ],
    }),
    counting: Some(Counting::BY_ATTACHMENT),
};

fn describe(config: ConfigView<'_>) -> String {
    let mut amounts = Vec::new();
    for (unit, limits) in ConfigView::from(config.value("limits")).0 {
        let limits = windows(limits.into());
        amounts.extend(limits.iter().map(|limit| format!("{} {unit}/{}", limit.max_requests(), limit.period)));
    }
    summary(&amounts, &subject(config, "consumer"), CountSharing::ByPolicy.consistency(config))
}

fn exceeded_unit(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    Weakening::clearest(ConfigView::from(old.value("limits")).0.iter().filter_map(|(unit, limits)| {
        let found = exceeded_period(limits.into(), ConfigView::from(&new["limits"][unit]))?;
        Some(Weakening { how: format!("for {}, {}", shown(unit), found.how), ..found }.at("limits"))
    }))
}
