//! The kind `hmacauth_credentials`: user names and secrets for the plugin `hmac-auth`.

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::{Auto, Declaration, Field, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "hmacauth_credentials",
    path: Some("hmac-auths"),
    nested_path: "hmac-auth",
    endpoint_key: Some("username"),
    plugin: Some("hmac-auth"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
        Field::string("username").required().unique(),
        Field::string("secret").auto(Auto::Secret),
        TAGS,
    ],
    cache_key: &["username"],
    ..Declaration::EMPTY
};

/// The fields of a credential that the data plane uses.
#[derive(Clone, serde::Deserialize)]
pub struct HmacauthCredential {
    pub consumer: Reference,
    pub username: String,
    pub secret: Option<Box<str>>,
}
