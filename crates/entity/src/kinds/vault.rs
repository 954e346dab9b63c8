//! The kind `vaults`: sources of secrets. A field that is marked as referenceable can have the form
//! `{vault://PREFIX/RESOURCE}` in place of its value.

use serde_json::Value;

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::{Check, Declaration, Field, RecordSchema, Variants};

/// Names of the supported vaults. `env`: the environment variables of the node.
pub const VAULTS: &[&str] = &["env"];

pub static DECLARATION: Declaration = Declaration {
    name: "vaults",
    path: Some("vaults"),
    nested_path: "vaults",
    endpoint_key: Some("prefix"),
    fields: &[
        ID,
        Field::string("prefix").required().unique().checks(&[Check::NotOneOf(VAULTS), Check::Custom(check_prefix)]),
        Field::string("name").required(),
        Field::string("description"),
        Field::record("config", &ENVIRONMENT).required(),
        CREATED_AT,
        UPDATED_AT,
        TAGS,
    ],
    cache_key: &["prefix"],
    variants: Variants::Known {
        field: "name",
        values: VAULTS,
        unknown: |name| format!("vault '{name}' is not installed"),
    },
    // The first name is that of current versions of Kong, the second that of Kong 2.8.
    kong_tables: &["sm_vaults", "vaults_beta"],
    ..Declaration::EMPTY
};

/// The fields of `config` for the vault `env`.
pub static ENVIRONMENT: RecordSchema = RecordSchema {
    // Prepended to the name of the environment variable.
    fields: &[Field::string("prefix").checks(&[Check::Custom(check_variable_prefix)])],
    shorthands: &[],
    rules: &[],
};

/// Checks that the prefix has at least two characters, begins with a lower-case letter, continues with lower-case
/// letters, digits and hyphens, and does not end with a hyphen.
fn check_prefix(value: &Value) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let holds = text.len() >= 2
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && text.bytes().all(|byte| is_plain(byte) || byte == b'-')
        && !text.ends_with('-');
    if holds { Ok(()) } else { Err(format!("invalid value: {text}")) }
}

fn check_variable_prefix(value: &Value) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    let holds = text.bytes().all(is_word) && !text.starts_with(|first: char| first.is_ascii_digit());
    if holds { Ok(()) } else { Err(format!("invalid value: {text}")) }
}

/// The fields of a vault that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Vault {
    pub prefix: String,
    pub config: VaultConfig,
}

/// Config of the vault `env`.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct VaultConfig {
    /// Beginning of the names of the environment variables.
    #[serde(default)]
    pub prefix: Option<String>,
}
