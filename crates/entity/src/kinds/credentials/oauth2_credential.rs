//! The kind `oauth2_credentials`: the applications that get tokens from the plugin `oauth2`.
//!
//! With `hash_secret` only a salted hash of the secret is stored, in Kong's form
//! `$pbkdf2-sha512$i=ITERATIONS,l=LENGTH$SALT$HASH`.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde_json::Value;
use uuid::Uuid;

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::rules::{is_reference, is_vault_reference, value_at};
use crate::declare::violations::Violations;
use crate::declare::{Auto, Check, Declaration, Field, Literal, OnDelete};
use crate::doc::{Doc, Reference};

/// Number of PBKDF2 iterations for new hashes: 10,000.
const ITERATIONS: NonZeroU32 = NonZeroU32::MIN.saturating_add(9_999);
/// Length of the hash in bytes.
const HASH_LEN: usize = 32;

pub static DECLARATION: Declaration = Declaration {
    name: "oauth2_credentials",
    path: Some("oauth2"),
    nested_path: "oauth2",
    endpoint_key: Some("client_id"),
    plugin: Some("oauth2"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
        Field::string("name").required(),
        Field::string("client_id").unique().auto(Auto::Secret),
        Field::string("client_secret").auto(Auto::Secret),
        Field::boolean("hash_secret").required().default(Literal::Bool(false)),
        Field::array("redirect_uris", &REDIRECT_URI),
        TAGS,
        Field::string("client_type")
            .required()
            .default(Literal::Str("confidential"))
            .checks(&[Check::OneOf(&["confidential", "public"])]),
    ],
    cache_key: &["client_id"],
    rewrite: Some(require_both),
    hash_secrets: Some(|doc, is_new| {
        let is_clear = is_new("client_secret") && !is_vault_reference(value_at(doc, "client_secret"));
        if *value_at(doc, "hash_secret") == true && is_clear {
            let hash = secret_hash(value_at(doc, "client_secret").as_str().unwrap_or_default());
            doc.insert("client_secret".to_owned(), hash.into());
        }
    }),
    ..Declaration::EMPTY
};

/// The fields of an application that the data plane uses.
#[derive(Clone, serde::Deserialize)]
pub struct Oauth2Credential {
    pub id: Uuid,
    pub consumer: Reference,
    pub client_id: String,
    /// With `hash_secret`, the hash of the secret.
    pub client_secret: Option<String>,
    pub hash_secret: bool,
    pub redirect_uris: Option<Vec<String>>,
    pub client_type: ClientType,
}

/// Whether an application can keep a secret (RFC 6749 §2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientType {
    Confidential,
    Public,
}

impl ClientType {
    pub fn name(self) -> &'static str {
        match self {
            Self::Confidential => "confidential",
            Self::Public => "public",
        }
    }
}

/// Maximum number of PBKDF2 iterations in a stored hash. Hashes with more are never accepted, because their
/// verification would block a thread for seconds.
const ITERATIONS_MAX: u32 = 1_000_000;

static REDIRECT_URI: Field = Field::string("").checks(&[Check::Custom(check_redirect_uri)]);

/// Returns the stored form of a secret. The salt comes from a version 4 UUID, which has 122 random bits.
fn secret_hash(secret: &str) -> String {
    let salt = Uuid::new_v4().into_bytes();
    let mut hash = [0; HASH_LEN];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, ITERATIONS, &salt, secret.as_bytes(), &mut hash);
    let salt = STANDARD_NO_PAD.encode(salt);
    let hash = STANDARD_NO_PAD.encode(hash);
    format!("$pbkdf2-sha512$i={ITERATIONS},l={HASH_LEN}${salt}${hash}")
}

/// Whether a stored hash is that of `secret`. Takes about 10 ms.
pub fn verify_secret(secret: &str, stored: &str) -> bool {
    let Some((iterations, salt, hash)) = parse_hash(stored) else { return false };
    !is_reference(secret.as_bytes())
        && pbkdf2::verify(pbkdf2::PBKDF2_HMAC_SHA512, iterations, &salt, secret.as_bytes(), &hash).is_ok()
}

/// Returns the iterations, the salt and the hash of a stored secret.
fn parse_hash(stored: &str) -> Option<(NonZeroU32, Vec<u8>, Vec<u8>)> {
    let (parameters, rest) = stored.strip_prefix("$pbkdf2-sha512$i=")?.split_once('$')?;
    let (salt, hash) = rest.split_once('$')?;
    let iterations: NonZeroU32 = parameters.split(',').next()?.parse().ok()?;
    let hash = STANDARD_NO_PAD.decode(hash).ok().filter(|hash| !hash.is_empty())?;
    (iterations.get() <= ITERATIONS_MAX).then_some((iterations, STANDARD_NO_PAD.decode(salt).ok()?, hash))
}

/// Rejects an update with only one of `hash_secret` and `client_secret`: the stored secret may be a hash already.
fn require_both(sent: &mut Doc, stored: Option<&Doc>) -> Result<(), Violations> {
    let is_sent = |name: &str| !value_at(sent, name).is_null();
    if stored.is_none() || is_sent("hash_secret") == is_sent("client_secret") {
        return Ok(());
    }
    let text = "all or none of these fields must be set: 'hash_secret', 'client_secret'".to_owned();
    Err(Violations { entity: vec![text], fields: Doc::new() })
}

/// Checks that the value is an absolute URI without a fragment.
fn check_redirect_uri(value: &Value) -> Result<(), String> {
    let uri = value.as_str().unwrap_or_default();
    let host = uri.split_once("://").filter(|(scheme, _)| !scheme.is_empty()).map(|(_, rest)| rest);
    let is_absolute = host.is_some_and(|host| !host.is_empty() && !host.starts_with(['/', '?', '#']));
    if !is_absolute {
        return Err(format!("cannot parse '{uri}'"));
    }
    if uri.contains('#') {
        return Err(format!("fragment not allowed in '{uri}'"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_verifies_only_its_secret() {
        let hash = secret_hash("secret");
        assert!(verify_secret("secret", &hash));
        assert!(!verify_secret("secreT", &hash));
        assert!(!verify_secret("secret", "secret"));
        assert!(!verify_secret("secret", &hash.replace("i=10000", "i=4000000000")));
        assert!(!verify_secret("", "$pbkdf2-sha512$i=1,l=0$$"));
    }
}
