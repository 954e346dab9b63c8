//! Entities for callers that get no secrets. Beyond the declared secrets, this masks the free texts into which people put
//! secrets: code, the values that are added to requests, passwords in URLs, and the configs of custom plugins.

use serde_json::Value;
use tidegate_core::entity::declare::rules::{is_vault_reference, value_at};
use tidegate_core::entity::kind::plugin_declaration::Plugins;
use tidegate_core::entity::{Doc, Kind};
use tidegate_plugins::bundled;

use crate::secret_fields::{self, MASKED};

/// The members of configs whose texts are all masked, each with the end of the names of the plugins that have it.
const FREE_TEXTS: [(&str, &[&str]); 4] = [
    ("", &["custom_fields_by_lua"]),
    ("-function", &["certificate", "rewrite", "access", "header_filter", "body_filter", "log"]),
    ("request-transformer", &["add", "append", "replace"]),
    ("request-transformer-advanced", &["add", "append", "replace"]),
];

/// Returns a document without secrets.
pub(crate) fn masked(kind: Kind, doc: Doc, plugins: &Plugins) -> Doc {
    let name = value_at(&doc, "name").as_str().unwrap_or_default().to_owned();
    let mut doc = Value::Object(secret_fields::masked(kind, doc, plugins));
    if let Some(headers) = doc.pointer_mut("/healthchecks/active/headers") {
        change_texts(headers, &|_| Some(MASKED.to_owned()));
    }
    let config = doc.get_mut("config").and_then(Value::as_object_mut).filter(|_| kind == Kind::PLUGINS);
    for (member, value) in config.into_iter().flatten() {
        let is_listed =
            FREE_TEXTS.iter().any(|(end, members)| name.ends_with(end) && members.contains(&member.as_str()));
        let is_free = is_listed || member.ends_with("_values") || bundled::definition(&name).is_none();
        change_texts(value, &|text| if is_free { Some(MASKED.to_owned()) } else { masked_url(text) });
    }
    if let Value::Object(doc) = doc { doc } else { Doc::new() }
}

/// Returns a URL without its user and its query. `None` if the text is no URL, or has neither.
fn masked_url(text: &str) -> Option<String> {
    let (scheme, rest) = text.split_once("://").filter(|(_, rest)| rest.contains(['@', '?']))?;
    let (rest, query) = rest.split_once('?').map_or((rest, String::new()), |(rest, _)| (rest, format!("?{MASKED}")));
    Some(match rest.rsplit_once('@') {
        Some((_, host)) => format!("{scheme}://{MASKED}@{host}{query}"),
        None => format!("{scheme}://{rest}{query}"),
    })
}

/// Replaces each text in a value for which `change` returns another. A reference to a vault only names a secret.
fn change_texts(value: &mut Value, change: &dyn Fn(&str) -> Option<String>) {
    if is_vault_reference(value) {
        return;
    }
    match value {
        Value::String(text) => change(text).into_iter().for_each(|changed| *text = changed),
        Value::Array(elements) => elements.iter_mut().for_each(|element| change_texts(element, change)),
        Value::Object(members) => members.values_mut().for_each(|member| change_texts(member, change)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
