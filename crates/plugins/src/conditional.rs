//! Decides from the facts about a plugin what the chain must do about the condition of an instance.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::InstanceCondition;
use tidegate_core::plugin::exchange::body_members::MemberUse;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_lua::shared_context;
use tidegate_plugin_kit::identity::identity_headers;

use crate::installed;

/// Returns the condition of an instance that was built from `config`.
pub fn instance_condition(condition: Arc<PluginCondition>, instance: &Instance, config: &Doc) -> InstanceCondition {
    let facts = installed::facts(&instance.name);
    let forwarding = facts.forwarding.unwrap_or(Forwarding::UNCHANGED);
    let identifying = (forwarding.identity_headers)(ConfigView(config));
    let removed = (forwarding.removed_headers)(ConfigView(config));

    let answers = (forwarding.path)(ConfigView(config)) == ForwardedPath::Answered;
    let refuses = facts.protection.is_some() || instance.plugin.may_refuse() || answers;
    // A client also gains by evading a price, or the removal of a header or a member.
    let edits_members =
        matches!(instance.plugin.member_use(), MemberUse::RestrictsRequest(_) | MemberUse::EditsResponse(_));
    let is_protection = refuses || instance.plugin.charges() || edits_members || !removed.is_empty();

    let headers = match facts.protection_kind() {
        Some(ProtectionKind::Authentication | ProtectionKind::Restriction) => [identifying, removed].concat(),
        // A session names the client, although it refuses nobody.
        None if !identifying.is_empty() => [identifying, removed].concat(),
        // Code may be a login.
        Some(ProtectionKind::Code) => identity_headers().map(|name| name.as_str()).collect(),
        Some(ProtectionKind::Limit) | None => Vec::new(),
    };
    // In the options of OpenID Connect, a scheme can follow the name.
    let names = BTreeSet::from_iter(headers.iter().filter_map(|it| it.split(':').next()).map(str::to_ascii_lowercase));
    InstanceCondition::new(condition, is_protection, Vec::from_iter(names), shared_context::read)
}
