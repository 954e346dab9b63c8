//! The fields of a plugin's form for the usual exceptions. They are not stored, but add tests to the condition.

use std::net::IpAddr;

use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kinds::plugin::{CONDITION, LOGIN_PRIORITIES};
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::syntax::condition::field::{ConditionField, EntityMember};
use tidegate_entity::syntax::condition::value::ConditionValue;

use crate::console::pages::config::form::entries::FormEntries;
use crate::console::pages::config::form::model::{FormControl, FormField, ScalarType};
use crate::console::pages::config::form::problems::FormProblems;
use crate::console::pages::config::stored::StoredEntities;

const ROUTE: &str = "except_route";
const CONSUMER: &str = "except_consumer";
const ADDRESSES: &str = "except_addresses";

/// Maximum number of addresses that are read. More do not fit into a condition.
const ADDRESSES_MAX: usize = 100;

pub(super) fn fields(plugin: &PluginDeclaration) -> Vec<FormField> {
    let field = |name, control, about| FormField { description: Some(about), ..FormField::plain(name, control) };
    let mut fields = vec![field(ROUTE, FormControl::Reference(Kind::ROUTES), "Skips the plugin on this route.")];
    // The consumer is known only after the logins.
    if plugin.priority <= *LOGIN_PRIORITIES.start() {
        fields.push(field(CONSUMER, FormControl::Reference(Kind::CONSUMERS), "Skips the plugin for this consumer."));
    }
    let about = "Skips the plugin for these client IPs or networks, such as `10.0.0.0/8`.";
    fields.push(field(ADDRESSES, FormControl::Lines(ScalarType::String, Vec::new()), about));
    fields
}

/// Moves the exceptions into the condition. After an error, all entries are unchanged.
pub(super) fn expand(stored: StoredEntities<'_>, entries: &mut FormEntries) -> Result<(), FormProblems> {
    let mut problems = FormProblems::default();
    let mut tests = Vec::new();
    for (name, found) in [
        (ROUTE, entity_tests(stored, Kind::ROUTES, ConditionField::Route, entries.text(ROUTE).trim())),
        (CONSUMER, entity_tests(stored, Kind::CONSUMERS, ConditionField::Consumer, entries.text(CONSUMER).trim())),
        (ADDRESSES, address_tests(entries.text(ADDRESSES))),
    ] {
        match found {
            Ok(found) => tests.extend(found),
            Err(reason) => problems.add(name, &reason),
        }
    }

    let mut text = tests.join(" && ");
    let existing = entries.text(CONDITION);
    if tests.is_empty() {
        text = existing.to_owned();
    } else if !existing.trim().is_empty() {
        match PluginCondition::parse(existing) {
            Ok(condition) => text = condition.text_with(&text),
            Err(reason) => problems.add(CONDITION, &reason),
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }

    let expanded = FormEntries::of_pairs([(CONDITION, text)]);
    for name in [CONDITION, ROUTE, CONSUMER, ADDRESSES] {
        entries.reset(name, &expanded);
    }
    Ok(())
}

/// Prefers the name of an entity, which people can read, and which is the same in other environments.
fn entity_tests(
    stored: StoredEntities<'_>,
    kind: Kind,
    field: fn(EntityMember) -> ConditionField,
    key: &str,
) -> Result<Vec<String>, String> {
    if key.is_empty() {
        return Ok(Vec::new());
    }
    let entity = stored.find(kind, key).ok_or_else(|| format!("none of the {kind} has this name or id"))?;
    let has_name = EntityMember::Name.of(Some(&entity)) != ConditionValue::Null;
    let member = if has_name { EntityMember::Name } else { EntityMember::Id };
    Ok(vec![format!("{} != {}", field(member), member.of(Some(&entity)))])
}

fn address_tests(text: &str) -> Result<Vec<String>, String> {
    let words = Vec::from_iter(text.split(',').flat_map(str::split_whitespace));
    if words.len() > ADDRESSES_MAX {
        return Err("a condition has no room for so many addresses: enter networks".to_owned());
    }

    let mut tests = Vec::new();
    let mut addresses = Vec::new();
    for word in words {
        if let Ok(address) = word.parse::<IpAddr>() {
            addresses.push(ConditionValue::Address(address));
            continue;
        }
        let test = format!("!cidr({}).containsIP(net.src.ip)", ConditionValue::text(word));
        PluginCondition::parse(&test).map_err(|_| format!("'{word}' is no IP address or network"))?;
        tests.push(test);
    }
    if !addresses.is_empty() {
        tests.push(format!("!(net.src.ip in {})", ConditionValue::List(addresses)));
    }
    Ok(tests)
}
