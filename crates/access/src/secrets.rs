//! Entities without secrets: for callers that get none, and for all callers in lists of changes. Beyond the declared
//! secrets, this masks the free texts into which people put secrets: code, the values that transformers set, passwords in
//! URLs, and the configs of custom plugins.

use serde_json::Value;
use tidegate_core::traffic::requests::suggests_secret;
use tidegate_entity::declare::rules::{is_vault_reference, value_at};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::{Doc, Kind};
use tidegate_plugins::installed;

use crate::secret_fields::{self, MASKED};

/// The ends of the names of the members of configs whose texts are all masked.
const FREE_TEXTS: [&str; 5] = ["_by_lua", "_function", "functions", "_salt", "_values"];

/// The operations of transformers that have values.
const SETTING_OPERATIONS: [&str; 3] = ["add", "append", "replace"];

/// Returns a document without secrets.
pub fn masked(kind: Kind, doc: Doc, plugins: &Plugins) -> Doc {
    let name = value_at(&doc, "name").as_str().unwrap_or_default().to_owned();
    let mut doc = secret_fields::masked(kind, doc, plugins);
    for (member, value) in &mut doc {
        match (kind.name, member.as_str()) {
            ("plugins", "config") => mask_config(&name, value),
            ("routes", "headers") => mask_members(value, suggests_secret),
            ("upstreams", "healthchecks") => {
                if let Some(active) = value.get_mut("active") {
                    mask_members(active, |name| name == "headers");
                }
                if let Some(path) = value.pointer_mut("/active/http_path") {
                    change_texts(path, without_query);
                }
            }
            (_, "redirect_uris") => change_texts(value, masked_urls),
            _ => {}
        }
    }
    doc
}

fn mask_config(plugin: &str, config: &mut Value) {
    if installed::bundled_definition(plugin).is_none() || installed::facts(plugin).has_functions() {
        return mask_texts(config);
    }

    for (_, operation) in members(config).filter(|(name, _)| SETTING_OPERATIONS.contains(name)) {
        for (name, value) in members(operation) {
            match name {
                "if_status" | "json_types" => {}
                _ if value.is_array() => change_texts(value, masked_pair),
                _ => mask_texts(value),
            }
        }
    }
    mask_members(config, |name| FREE_TEXTS.iter().any(|end| name.ends_with(end)));
    change_texts(config, masked_urls);
}

/// Masks the texts in the selected members of a record, and of the records in it.
fn mask_members(record: &mut Value, is_selected: fn(&str) -> bool) {
    for (name, value) in members(record) {
        if is_selected(name) {
            mask_texts(value);
        } else {
            mask_members(value, is_selected);
        }
    }
}

fn members(record: &mut Value) -> impl Iterator<Item = (&str, &mut Value)> {
    record.as_object_mut().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

fn mask_texts(value: &mut Value) {
    change_texts(value, |_| MASKED.to_owned());
}

/// Returns `NAME:VALUE` without the value.
fn masked_pair(pair: &str) -> String {
    pair.split_once(':').map_or_else(|| MASKED.to_owned(), |(name, _)| format!("{name}:{MASKED}"))
}

/// Returns a URL, or a text that has URLs among its words, without their users and queries.
fn masked_urls(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    if scheme.contains(' ') {
        return text.split(' ').map(masked_urls).collect::<Vec<_>>().join(" ");
    }
    match rest.rsplit_once('@') {
        // Either the password has a question mark, or the query has an at sign.
        Some((user, _)) if user.contains('?') => format!("{scheme}://{MASKED}"),
        Some((_, rest)) => format!("{scheme}://{MASKED}@{}", without_query(rest)),
        None => format!("{scheme}://{}", without_query(rest)),
    }
}

fn without_query(target: &str) -> String {
    target.split_once('?').map_or_else(|| target.to_owned(), |(path, _)| format!("{path}?{MASKED}"))
}

/// Replaces each text in a value. A reference to a vault only names a secret, and stays.
fn change_texts(value: &mut Value, change: fn(&str) -> String) {
    if is_vault_reference(value) {
        return;
    }
    match value {
        Value::String(text) => *text = change(text),
        Value::Array(elements) => elements.iter_mut().for_each(|element| change_texts(element, change)),
        Value::Object(members) => members.values_mut().for_each(|member| change_texts(member, change)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
