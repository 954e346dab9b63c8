//! The kind `basicauth_credentials`: user names and passwords for the plugin `basic-auth`.
//!
//! As in Kong, the SHA-1 of the password and the consumer's id is stored instead of the password. So credentials from
//! Kong's database remain valid. An update with a new password must also contain the consumer, because the hash depends
//! on its id.

use aws_lc_rs::digest::{self, Digest};
use tidegate_base::hex::hex;

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::rules::{is_vault_reference, value_at};
use crate::declare::violations::Violations;
use crate::declare::{Declaration, DocumentRule, Field, OnDelete, Violation};
use crate::doc::{Doc, Reference};

const INCOMPLETE: &str = "all or none of these fields must be set: 'password', 'consumer.id'";

pub static DECLARATION: Declaration = Declaration {
    name: "basicauth_credentials",
    path: Some("basic-auths"),
    nested_path: "basic-auth",
    endpoint_key: Some("username"),
    plugin: Some("basic-auth"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
        Field::string("username").required().unique(),
        Field::string("password").required(),
        TAGS,
    ],
    rules: &[DocumentRule::Custom { name: "", fields: &["password"], check: check_consumer }],
    cache_key: &["username"],
    rewrite: Some(require_consumer),
    hash_secrets: Some(|doc, is_new| {
        if is_new("password") && !is_vault_reference(value_at(doc, "password")) {
            let hash = password_hash(text(doc, "password"), text(doc, "consumer.id"));
            doc.insert("password".to_owned(), hash.into());
        }
    }),
    ..Declaration::EMPTY
};

/// The fields of a credential that the data plane uses.
#[derive(Clone, serde::Deserialize)]
pub struct BasicauthCredential {
    pub consumer: Reference,
    pub username: String,
    /// Hash of the password and the consumer's id, as `password_hash` returns it.
    pub password: String,
}

/// Returns the stored form of a password: its `password_digest` in lower-case hexadecimal.
pub fn password_hash(password: &str, consumer_id: &str) -> String {
    hex(password_digest(password.as_bytes(), consumer_id).as_ref())
}

/// Returns the SHA-1 of a password and the id of its consumer.
pub fn password_digest(password: &[u8], consumer_id: &str) -> Digest {
    let mut digest = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    digest.update(password);
    digest.update(consumer_id.as_bytes());
    digest.finish()
}

/// Reports a password that cannot be hashed, because the consumer is missing.
fn check_consumer(doc: &Doc) -> Vec<Violation> {
    let is_missing = value_at(doc, "consumer.id").is_null();
    is_missing.then(|| Violation::Entity(INCOMPLETE.to_owned())).into_iter().collect()
}

/// Rejects an update with a new password but no consumer, or with another consumer but no new password.
fn require_consumer(sent: &mut Doc, stored: Option<&Doc>) -> Result<(), Violations> {
    let Some(stored) = stored else { return Ok(()) };
    let password = value_at(sent, "password");
    let consumer = value_at(sent, "consumer.id");
    let is_incomplete = match (password.is_null(), consumer.is_null()) {
        (true, true) | (false, false) => false,
        (false, true) => true,
        (true, false) => consumer != value_at(stored, "consumer.id"),
    };
    if is_incomplete {
        return Err(Violations { entity: vec![INCOMPLETE.to_owned()], fields: Doc::new() });
    }
    Ok(())
}

fn text<'a>(doc: &'a Doc, path: &str) -> &'a str {
    value_at(doc, path).as_str().unwrap_or_default()
}
