//! What only the role `admin` writes, because it has the rights of the node itself: code, files, secrets of the
//! environment, and plugins for all requests.

use serde_json::Value;
use tidegate_core::entity::catalog::references;
use tidegate_core::entity::declare::rules::value_at;
use tidegate_core::entity::{Doc, Entity, Kind};
use tidegate_plugins::bundled;
use tidegate_plugins::lua::custom::registry;
use tidegate_plugins::transform::request_transformer;

const CODE: &str = "runs code";
const FILES: &str = "uses files of the node";
const CLOUD: &str = "uses the cloud credentials of the node";

/// The plugins that reach beyond a scope with any config.
const PLUGINS: [(&str, &str); 4] =
    [("pre-function", CODE), ("post-function", CODE), ("file-log", FILES), ("syslog", FILES)];

/// The members of configs that do so unless they are empty, at any depth.
const MEMBERS: [(&str, &str); 5] = [
    ("custom_fields_by_lua", CODE),
    ("custom_cost_count_function", CODE),
    ("request_prompt_count_function", CODE),
    ("functions", CODE),
    ("proto", FILES),
];

/// Returns what keeps other roles from changing or deleting an entity, as the rest of a sentence about it.
pub(super) fn of_stored(entity: &Entity) -> Option<String> {
    let doc = (entity.kind() == Kind::PLUGINS).then(|| entity.doc())?;
    let is_global = references(Kind::PLUGINS, &doc).is_empty();
    of_plugin(&doc).or_else(|| is_global.then(|| "is a global plugin".to_owned()))
}

/// As `of_stored`, for the new state of an entity. A reference that was there before counts too, because the write can
/// change where the secret is sent.
pub(super) fn of_written(entity: &Entity) -> Option<String> {
    of_stored(entity).or_else(|| entity.text().contains("{vault://").then(|| "refers to a vault".to_owned()))
}

/// Returns how the document of a plugin reaches beyond a scope, whichever requests it applies to.
pub(crate) fn of_plugin(plugin: &Doc) -> Option<String> {
    let (name, config) = (value_at(plugin, "name").as_str()?, value_at(plugin, "config"));
    if bundled::definition(name).is_none() || registry::named(name).is_some() {
        return Some("is not one of the bundled plugins".to_owned());
    }
    if let Some((_, reach)) = PLUGINS.into_iter().find(|(plugin, _)| *plugin == name) {
        return Some(reach.to_owned());
    }
    if name == "aws-lambda" && !(is_set(&config["aws_key"]) && is_set(&config["aws_secret"])) {
        return Some(format!("{CLOUD}, without aws_key and aws_secret"));
    }
    let has_templates = name.starts_with("request-transformer");
    find(config, &|value| match value {
        Value::String(text) if has_templates && request_transformer::runs_lua(text) => {
            Some(format!("{CODE} in a template"))
        }
        Value::Object(_) if uses_cloud_of_node(value) => Some(format!("{CLOUD}, without keys in auth")),
        Value::Object(_) => {
            let (member, reach) = MEMBERS.into_iter().find(|(member, _)| is_set(&value[*member]))?;
            Some(format!("{reach} by {member}"))
        }
        _ => None,
    })
}

/// Whether the record of a language model makes the node authenticate as itself.
fn uses_cloud_of_node(llm: &Value) -> bool {
    let has = |names: [&str; 2]| names.iter().all(|name| is_set(&llm["auth"][*name]));
    let has_aws_keys = has(["aws_access_key_id", "aws_secret_access_key"]) || has(["header_name", "header_value"]);
    (llm["model"]["provider"] == "bedrock" && !has_aws_keys)
        || (llm["auth"]["gcp_use_service_account"] == true && !is_set(&llm["auth"]["gcp_service_account_json"]))
}

/// Returns the first result of `test` for a value or for any value in it.
fn find(value: &Value, test: &dyn Fn(&Value) -> Option<String>) -> Option<String> {
    test(value).or_else(|| match value {
        Value::Array(elements) => elements.iter().find_map(|element| find(element, test)),
        Value::Object(members) => members.values().find_map(|member| find(member, test)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    })
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(elements) => !elements.is_empty(),
        Value::Object(members) => !members.is_empty(),
        Value::Bool(_) | Value::Number(_) => true,
    }
}
