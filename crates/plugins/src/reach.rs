//! What a plugin can use of the node itself, beyond the requests that it runs for. Only the role `admin` writes such a
//! plugin. `bundled` has the `Reach` of each one.

use serde_json::Value;

use crate::transform::request_transformer;

pub(crate) const CODE: &str = "runs code";
pub(crate) const FILES: &str = "uses files of the node";
pub(crate) const ERROR_LOG: &str = "exports the error log of the node";
pub(crate) const CERTIFICATES: &str = "writes certificates for all routes";
const CLOUD: &str = "uses the cloud credentials of the node";

pub(crate) const LUA_FIELDS: Reach = Reach::ByFields(CODE, &["custom_fields_by_lua"]);
pub(crate) const PROTO_FILE: Reach = Reach::ByFields(FILES, &["proto"]);

/// What the instances of a plugin can use. The texts continue a sentence about the plugin.
#[derive(Clone, Copy)]
pub(crate) enum Reach {
    /// Only their requests, and the servers that their config names.
    OwnRequests,
    /// More, with any config.
    Always(&'static str),
    /// More, if a field with one of these names is not empty, at any depth of the config.
    ByFields(&'static str, &'static [&'static str]),
    /// More, if the function returns a text for the config.
    ByConfig(fn(&Value) -> Option<String>),
}

impl Reach {
    /// Returns what an instance uses beyond its requests. The config need not be valid.
    pub(crate) fn of(self, config: &Value) -> Option<String> {
        match self {
            Self::OwnRequests => None,
            Self::Always(what) => Some(what.to_owned()),
            Self::ByFields(what, names) => {
                let name = names.iter().find(|name| has_any(config, &|value| is_set(&value[**name])))?;
                Some(format!("{what} by {name}"))
            }
            Self::ByConfig(judge) => judge(config),
        }
    }
}

/// Finds templates that do more than read a field of the request.
pub(crate) fn of_templates(config: &Value) -> Option<String> {
    let runs_lua = |value: &Value| value.as_str().is_some_and(request_transformer::runs_lua);
    has_any(config, &runs_lua).then(|| format!("{CODE} in a template"))
}

/// Finds language models at which the node authenticates as itself.
pub(crate) fn of_models(config: &Value) -> Option<String> {
    has_any(config, &uses_cloud_of_node).then(|| format!("{CLOUD}, without keys in auth"))
}

/// As `of_models`, for `aws-lambda`.
pub(crate) fn of_lambda(config: &Value) -> Option<String> {
    let has_keys = is_set(&config["aws_key"]) && is_set(&config["aws_secret"]);
    (!has_keys).then(|| format!("{CLOUD}, without aws_key and aws_secret"))
}

fn uses_cloud_of_node(llm: &Value) -> bool {
    let has = |names: [&str; 2]| names.iter().all(|name| is_set(&llm["auth"][*name]));
    let has_aws_keys = has(["aws_access_key_id", "aws_secret_access_key"]) || has(["header_name", "header_value"]);
    (llm["model"]["provider"] == "bedrock" && !has_aws_keys)
        || (llm["auth"]["gcp_use_service_account"] == true && !is_set(&llm["auth"]["gcp_service_account_json"]))
}

/// Whether `test` is true for a value or for any value in it.
fn has_any(value: &Value, test: &dyn Fn(&Value) -> bool) -> bool {
    test(value)
        || match value {
            Value::Array(elements) => elements.iter().any(|element| has_any(element, test)),
            Value::Object(members) => members.values().any(|member| has_any(member, test)),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
        }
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
