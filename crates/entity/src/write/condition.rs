//! Checks the `condition` of a written plugin, also by the rules that depend on which plugin has it.

use std::sync::Arc;

use uuid::Uuid;

use crate::declare::rules::value_at;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::PluginDeclaration;
use crate::kind::plugin_facts::PluginFacts;
use crate::kind::plugin_facts::protection::ProtectionKind;
use crate::kinds::plugin::condition_scope::{STREAM_PARENTS, stream_refusal};
use crate::kinds::plugin::{CONDITION, LOGIN_PRIORITIES, is_for_streams_only};
use crate::stored::Entity;
use crate::stored::known_fields::KnownFields;
use crate::syntax::condition::PluginCondition;
use crate::syntax::condition::source::ConditionBudget;
use crate::syntax::excerpt::shorten;
use crate::write::as_sent;

/// Checks the condition of a written plugin. This is no check of the field, which would also run for the entities of
/// peers: a node must store a condition that it cannot evaluate, and fail the requests that meet it.
pub(super) fn check(doc: &Doc, plugin: &PluginDeclaration, facts: &PluginFacts) -> Result<(), Violations> {
    let Some(text) = value_at(doc, CONDITION).as_str() else { return Ok(()) };
    if is_for_streams_only(doc) {
        return Err(stream_refusal("the plugin has only stream protocols"));
    }

    let checked = PluginCondition::parse(text).and_then(|condition| check_order(&condition, plugin, facts));
    checked.map_err(|reason| Violations::field(CONDITION, reason))
}

/// Refuses a condition on a plugin of a stream route or service. `find` returns the entity with a kind and an id.
pub(crate) fn check_scope(plugin: &Entity, find: &dyn Fn(Kind, Uuid) -> Option<Arc<Entity>>) -> Result<(), Violations> {
    if plugin.kind().plugin_fields().is_none() || plugin.text_member(CONDITION).is_none() {
        return Ok(());
    }

    for parent in &STREAM_PARENTS {
        if let Some((kind, id)) = Kind::named(parent.kind).zip(plugin.reference(parent.field))
            && find(kind, id).is_some_and(|found| (parent.is_for_streams)(&found.doc()))
        {
            return Err(stream_refusal(&format!("the plugin is on a stream {}", parent.field)));
        }
    }
    Ok(())
}

/// Returns a warning if a plugin loses its condition because the input of its replacement does not mention the field.
/// Clients that were written for Kong 3.9 drop it.
pub fn omission_warning(before: &Entity, after: &Entity) -> Option<String> {
    let condition = before.text_member(CONDITION)?;
    if as_sent::restored(after.doc()).contains_key(CONDITION) {
        return None;
    }

    let name = after.text_member("name")?;
    Some(format!(
        "the input has no condition, so the condition {:?} was removed and no request is exempt from {name}: send \
         the condition to keep it, or condition: null to remove it without this warning",
        shorten(&condition)
    ))
}

/// Returns a warning for the boolean `false`, which stands for no condition, although the text `false` skips the plugin.
pub(super) fn boolean_warning(input: &Doc) -> Option<String> {
    let warning = "condition: the boolean false is no condition, so the plugin runs: to stop it, set enabled to false";
    (*value_at(input, CONDITION) == false).then(|| warning.to_owned())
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
