//! The config of `response-transformer`, and of `response-transformer-advanced`, which has more fields.

use serde::Deserialize;
use tidegate_plugin_kit::fields::null_as_default;

use crate::transform::members::json_type::JsonType;

/// The config as it is stored.
#[derive(Deserialize)]
pub(super) struct Config {
    pub(super) remove: ResponseParts,
    pub(super) rename: ResponseParts,
    pub(super) replace: ResponseParts,
    pub(super) add: ResponseParts,
    pub(super) append: ResponseParts,
    #[serde(default)]
    pub(super) allow: ResponseParts,
    pub(super) dots_in_keys: Option<bool>,
}

/// Names, `OLD:NEW` pairs to rename, or `NAME:VALUE` pairs.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ResponseParts {
    #[serde(deserialize_with = "null_as_default")]
    pub(super) json: Vec<String>,
    /// Types of the values of `json`, by position; text if the list is shorter.
    pub(super) json_types: Vec<JsonType>,
    pub(super) headers: Vec<String>,
    pub(super) if_status: Vec<String>,
    /// The whole new body; only `replace` has it.
    pub(super) body: Option<String>,
}
