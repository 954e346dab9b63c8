//! The config of `request-transformer`, and of `request-transformer-advanced`, which has more fields.

use serde::Deserialize;
use tidegate_plugin_kit::fields::null_as_default;

use crate::transform::members::json_type::JsonType;

/// The config as it is stored.
#[derive(Deserialize)]
pub(super) struct RequestTransformerConfig {
    pub(super) http_method: Option<String>,
    pub(super) remove: RequestParts,
    pub(super) rename: RequestParts,
    pub(super) replace: RequestParts,
    pub(super) add: RequestParts,
    pub(super) append: RequestParts,
    #[serde(default)]
    pub(super) allow: AllowedParts,
    pub(super) dots_in_keys: Option<bool>,
}

#[derive(Default, Deserialize)]
pub(super) struct AllowedParts {
    #[serde(deserialize_with = "null_as_default")]
    pub(super) body: Vec<String>,
}

/// Names to remove, or `NAME:VALUE` pairs.
#[derive(Deserialize)]
pub(super) struct RequestParts {
    pub(super) body: Vec<String>,
    pub(super) headers: Vec<String>,
    pub(super) querystring: Vec<String>,
    /// The JSON type of each value in `body`, in the same order.
    #[serde(default)]
    pub(super) json_types: Vec<JsonType>,
    /// Template of the upstream path; only `replace` has it.
    pub(super) uri: Option<String>,
}
