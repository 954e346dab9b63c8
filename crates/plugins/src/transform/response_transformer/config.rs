//! The config of `response-transformer`.

use serde::Deserialize;

/// The config as it is stored.
#[derive(Deserialize)]
pub(super) struct Config {
    pub(super) remove: TransformedNames,
    pub(super) rename: TransformedNames,
    pub(super) replace: TransformedValues,
    pub(super) add: TransformedValues,
    pub(super) append: TransformedValues,
}

/// Names to remove, or `OLD:NEW` pairs to rename.
#[derive(Deserialize)]
pub(super) struct TransformedNames {
    pub(super) json: Vec<String>,
    pub(super) headers: Vec<String>,
}

/// `NAME:VALUE` pairs.
#[derive(Deserialize)]
pub(super) struct TransformedValues {
    pub(super) json: Vec<String>,
    /// Types of the values of `json`, by position; text if the list is shorter.
    pub(super) json_types: Vec<String>,
    pub(super) headers: Vec<String>,
}
