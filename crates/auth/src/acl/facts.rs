//! The facts about `acl`.

use serde_json::Value;
use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, listed};
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening, first_absent};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::facts::NAMES_CONSUMER;

/// The facts about `acl`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "authorization permissions roles rbac blocking banning allowlist denylist whitelist blacklist \
               blocklist restrict users",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(Forwarding {
        identity_headers: |config| {
            if config.is_on("hide_groups_header") { Vec::new() } else { vec!["X-Consumer-Groups"] }
        },
        ..NAMES_CONSUMER
    }),
    protection: Some(Protection {
        kind: ProtectionKind::Restriction,
        summary: |config| match admission(config) {
            Admission::Only(_) => format!("groups {}", listed(&config.texts("allow"))),
            Admission::Except(_) => format!("all groups except {}", listed(&config.texts("deny"))),
        },
        loophole: |_| None,
        stranger: fate_of_stranger,
        rules: &[
            FieldRule::Custom(&["allow", "deny"], wider_groups),
            FieldRule::Custom(&["include_consumer_groups"], other_groups),
            FieldRule::Harmless(&["hide_groups_header"]),
        ],
    }),
    counting: None,
};

/// The groups whose consumers pass.
enum Admission<'a> {
    Only(&'a [Value]),
    Except(&'a [Value]),
}

fn admission(config: ConfigView<'_>) -> Admission<'_> {
    match config.list("deny") {
        [] => Admission::Only(config.list("allow")),
        denied => Admission::Except(denied),
    }
}

/// A request without a consumer is refused even by a deny list.
fn fate_of_stranger(config: ConfigView<'_>, stranger: &Stranger) -> StrangerFate {
    let Some(consumer) = &stranger.consumer else { return StrangerFate::Refused };
    let groups = if config.is_on("include_consumer_groups") { &consumer.all } else { &consumer.of_acls };
    let is_member = |listed: &[Value]| groups.iter().any(|group| listed.iter().any(|it| it == group));
    let passes = match admission(config) {
        Admission::Only(allowed) => is_member(allowed),
        Admission::Except(denied) => !is_member(denied),
    };
    if passes { StrangerFate::Passes } else { StrangerFate::Refused }
}

fn wider_groups(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let no_longer_denied = |group| Weakening::certain("deny", format!("group {group} is no longer denied"));
    match (admission(old), admission(new)) {
        (Admission::Only(old), Admission::Only(new)) => {
            first_absent(new, old).map(|group| Weakening::certain("allow", format!("group {group} is now allowed")))
        }
        (Admission::Only(_), Admission::Except(_)) => Some(Weakening::certain("allow", "the allow list is gone")),
        (Admission::Except(old), Admission::Except(new)) => first_absent(old, new).map(no_longer_denied),
        // A consumer can be in a denied and in an allowed group.
        (Admission::Except(old), Admission::Only(_)) => first_absent(old, &[]).map(no_longer_denied),
    }
}

/// With a deny list, both directions may admit more: consumer groups can deny a request, and can identify one.
fn other_groups(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let field = "include_consumer_groups";
    let only_narrows = !new.is_on(field) && matches!(admission(new), Admission::Only(_));
    (old.is_on(field) != new.is_on(field) && !only_narrows).then(|| Weakening::undecided(field))
}
