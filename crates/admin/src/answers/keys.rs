//! The answers about API keys that are no entities.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::answers::shared::NamedEntity;

/// What may be said about an API key to anybody who handles a ticket. The answer to `POST /api-keys/lookup`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct KeySummary {
    /// The id of the credential, for the paths below `/key-auths`.
    pub id: Uuid,
    /// The name of the key.
    pub name: Option<String>,
    /// The prefix and the last four characters of the key.
    pub key_hint: Option<String>,
    /// The owner, with its username or else its `custom_id`.
    pub consumer: NamedEntity,
    /// The tags of the key.
    pub tags: Vec<String>,
    /// The beginning of the last hour in which any node accepted the key, in Unix seconds.
    pub last_used_at: Option<u64>,
    /// The time at which the key expires or has expired, in Unix seconds.
    pub expires_at: Option<u64>,
    /// Whether the key has expired.
    pub expired: bool,
}
