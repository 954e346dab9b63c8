//! Checks the `condition` of a written plugin, also by the rules that depend on which plugin has it.

use crate::declare::rules::value_at;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kind::plugin_declaration::PluginDeclaration;
use crate::kind::plugin_facts::PluginFacts;
use crate::kind::plugin_facts::protection::ProtectionKind;
use crate::kinds::plugin::{CONDITION, LOGIN_PRIORITIES};
use crate::stored::known_fields::KnownFields;
use crate::syntax::condition::PluginCondition;
use crate::syntax::condition::source::ConditionBudget;

/// Checks the condition of a written plugin. This is no check of the field, which would also run for the entities of
/// peers: a node must store a condition that it cannot evaluate, and fail the requests that meet it.
pub(super) fn check(doc: &Doc, plugin: &PluginDeclaration, facts: &PluginFacts) -> Result<(), Violations> {
    let Some(text) = value_at(doc, CONDITION).as_str() else { return Ok(()) };
    let checked = PluginCondition::parse(text).and_then(|condition| check_order(&condition, plugin, facts));
    checked.map_err(|reason| Violations::field(CONDITION, reason))
}

/// Returns the warnings about the condition of a valid plugin.
pub(super) fn warnings(doc: &Doc, facts: &PluginFacts) -> Vec<String> {
    let Some(Ok(condition)) = value_at(doc, CONDITION).as_str().map(PluginCondition::parse) else { return Vec::new() };
    let mut warnings = condition.warnings();
    if facts.has_functions() && value_at(doc, "config.rewrite").get(0).is_some() {
        warnings
            .push("config.rewrite runs before routing, whatever the condition says: move it to config.access".into());
    }
    warnings
}

/// Refuses a field that has no value yet at the turn of the plugin.
fn check_order(condition: &PluginCondition, plugin: &PluginDeclaration, facts: &PluginFacts) -> Result<(), String> {
    let is_login = facts.protection_kind() == Some(ProtectionKind::Authentication);
    let is_before_all_logins = plugin.priority > *LOGIN_PRIORITIES.end();
    let is_after_other_logins = plugin.priority <= *LOGIN_PRIORITIES.start();
    if !is_before_all_logins && (!is_login || is_after_other_logins) {
        return Ok(());
    }

    // With `consumer.id == null`, a login runs unless an earlier one has identified the client.
    let for_stranger = condition.holds(&KnownFields::default().without_login(), &ConditionBudget::default());
    let may_test_presence = !is_before_all_logins && for_stranger != Ok(false);
    let mut of_login = condition.fields().iter().filter(|field| field.is_of_login());
    match of_login.find(|field| !may_test_presence || condition.uses_value_of(field)) {
        Some(field) => Err(format!(
            "{field} is known only after the login, and the condition of {} is evaluated before it: test the route, \
             the path or the client IP, or put the condition on a later plugin such as request-termination",
            plugin.name
        )),
        None => Ok(()),
    }
}
