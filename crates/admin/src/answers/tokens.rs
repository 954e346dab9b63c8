//! The answers about named tokens.

use serde::{Deserialize, Serialize};
use tidegate_entity::Doc;
use uuid::Uuid;

/// A named token without its secret. `contract::tokens` describes the members, which requests have too.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ShownToken {
    pub id: Uuid,
    pub name: String,
    pub role: String,
    pub scope: Option<ShownScope>,
    /// Seconds until the token expires.
    pub ttl: Option<u64>,
    /// Unix seconds.
    pub created_at: u64,
}

/// The entities to which a token is limited.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShownScope {
    pub tags: Option<Vec<String>>,
    pub hosts: Option<Vec<String>>,
    pub paths: Option<Vec<String>>,
    /// The limits that a later version has stored.
    #[serde(flatten)]
    others: Doc,
}

/// The answer to `POST /admin_tokens`.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct IssuedToken {
    #[serde(flatten)]
    pub shown: ShownToken,
    /// The secret that clients send.
    pub token: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
