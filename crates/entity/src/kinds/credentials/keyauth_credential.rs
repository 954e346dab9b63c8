//! The kind `keyauth_credentials`: API keys of consumers for the plugin `key-auth`. A key can expire, and
//! can be stored as a hash; see `syntax::key_hash`.

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::{Auto, Declaration, Field, OnDelete};
use crate::doc::{Doc, Reference};
use crate::syntax::key_hash;

/// Member of writes and of responses: whether the key is stored as a hash. It follows from `key`, so it is no field.
pub const HASH_KEY: &str = "hash_key";
/// Member of responses: the hour of the last use. Writes ignore it, so that a client can send a response back.
pub const LAST_USED_AT: &str = "last_used_at";
/// Member of writes and of responses: the value of the tag `name:`. A tag survives clients and nodes that drop unknown
/// fields.
pub const NAME: &str = "name";
/// Member of responses and exports: what a hashed key keeps of itself; see `syntax::key_hint`.
pub const KEY_HINT: &str = "key_hint";

const DAMAGED_FORM: &str = "key resembles the stored form of a hashed key, but its last 8 digits do not match, so \
    clients authenticate with exactly this text";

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
    notices: Some(|doc| Vec::from_iter(key_of(doc).is_some_and(key_hash::is_damaged_form).then_some(DAMAGED_FORM))),
    ..Declaration::EMPTY
};

/// The fields of an API key that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct KeyauthCredential {
    pub id: uuid::Uuid,
    /// The key, or its stored form if it is hashed.
    pub key: String,
    pub consumer: Reference,
    /// Time in Unix seconds at which the key expires. An internal member: the Admin API shows `ttl` instead.
    #[serde(default, deserialize_with = "read_expiry")]
    pub expires_at: Option<i64>,
}

impl Declaration {
    /// Whether the kind has a unique `key` that can be stored as a hash, and the members `hash_key` and `last_used_at`. Not a
    /// field, because other crates construct declarations.
    pub fn has_hashable_key(&self) -> bool {
        self.name == DECLARATION.name
    }
}

/// Whether the document of an API key has only a hash of the key.
pub fn is_hashed(doc: &Doc) -> bool {
    key_of(doc).is_some_and(key_hash::is_stored_form)
}

/// Returns the member `key` of a document.
pub fn key_of(doc: &Doc) -> Option<&str> {
    doc.get("key")?.as_str()
}

/// Reads a time, which a hashed key has in a list; see `write::key_hashing`.
fn read_expiry<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<i64>, D::Error> {
    let value: serde_json::Value = serde::Deserialize::deserialize(input)?;
    serde::Deserialize::deserialize(value.get(0).unwrap_or(&value)).map_err(serde::de::Error::custom)
}
