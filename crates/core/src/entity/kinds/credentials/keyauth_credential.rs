//! The kind `keyauth_credentials`: API keys of consumers for the plugin `key-auth`. A key can expire.

use crate::entity::declare::fields::{CREATED_AT, ID, TAGS};
use crate::entity::declare::{Auto, Declaration, Field, OnDelete};

pub static DECLARATION: Declaration = Declaration {
    name: "keyauth_credentials",
    path: Some("key-auths"),
    nested_path: "key-auth",
    endpoint_key: Some("key"),
    plugin: Some("key-auth"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
        Field::string("key").unique().auto(Auto::Secret),
        TAGS,
    ],
    cache_key: &["key"],
    ttl: true,
    ..Declaration::EMPTY
};

/// The fields of an API key that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct KeyauthCredential {
    pub id: uuid::Uuid,
    pub key: String,
    pub consumer: crate::entity::doc::Reference,
    /// Time in Unix seconds at which the key expires. An internal member: the Admin API shows `ttl` instead.
    #[serde(default)]
    pub expires_at: Option<i64>,
}
