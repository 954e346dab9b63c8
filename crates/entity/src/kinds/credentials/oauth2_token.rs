//! The kind `oauth2_tokens`: the access tokens that the plugin `oauth2` issued.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Auto, Check, Declaration, Field, Literal, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "oauth2_tokens",
    path: Some("oauth2_tokens"),
    nested_path: "oauth2_tokens",
    endpoint_key: Some("access_token"),
    plugin: Some("oauth2"),
    fields: &[
        ID,
        CREATED_AT,
        // Null for a token that is valid for all services.
        Field::foreign("service", "services", OnDelete::Cascade),
        Field::foreign("credential", "oauth2_credentials", OnDelete::Cascade).required(),
        Field::string("token_type").required().default(Literal::Str("bearer")).checks(&[Check::OneOf(&["bearer"])]),
        // Lifetime of the access token in seconds. The entity lives longer if it has a refresh token.
        Field::integer("expires_in").required(),
        Field::string("access_token").unique().auto(Auto::Secret),
        Field::string("refresh_token").unique(),
        Field::string("authenticated_userid"),
        Field::string("scope"),
    ],
    cache_key: &["access_token"],
    ttl: true,
    ..Declaration::EMPTY
};

/// The fields of a token that the data plane uses.
#[derive(Clone, serde::Deserialize)]
pub struct Oauth2Token {
    pub id: uuid::Uuid,
    /// In Unix seconds.
    pub created_at: f64,
    pub service: Option<Reference>,
    pub credential: Reference,
    pub expires_in: i64,
    pub access_token: String,
    pub refresh_token: Option<String>,
    pub authenticated_userid: Option<String>,
    pub scope: Option<String>,
    /// Time in Unix seconds at which the entity expires. An internal member: the Admin API shows `ttl` instead.
    #[serde(default)]
    pub expires_at: Option<i64>,
}
