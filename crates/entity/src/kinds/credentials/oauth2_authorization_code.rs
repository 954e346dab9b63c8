//! The kind `oauth2_authorization_codes`: codes that a client of the plugin `oauth2` exchanges for a token. They live
//! for minutes, so no API shows them and no export contains them.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Auto, Check, Declaration, Field, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "oauth2_authorization_codes",
    plugin: Some("oauth2"),
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("service", "services", OnDelete::Cascade),
        Field::foreign("credential", "oauth2_credentials", OnDelete::Cascade).required(),
        Field::string("code").unique().auto(Auto::Secret),
        Field::string("authenticated_userid"),
        Field::string("scope"),
        // The client's code challenge (PKCE, RFC 7636).
        Field::string("challenge"),
        Field::string("challenge_method").checks(&[Check::OneOf(&["S256"])]),
        Field::foreign("plugin", "plugins", OnDelete::Cascade),
    ],
    ttl: true,
    exported: false,
    ..Declaration::EMPTY
};

/// The fields of a code that the data plane uses.
#[derive(Clone, serde::Deserialize)]
pub struct Oauth2AuthorizationCode {
    pub id: uuid::Uuid,
    pub service: Option<Reference>,
    pub credential: Reference,
    pub code: String,
    pub authenticated_userid: Option<String>,
    pub scope: Option<String>,
    pub challenge: Option<String>,
    pub plugin: Option<Reference>,
    /// Time in Unix seconds at which the code expires. Clients never receive it.
    #[serde(default)]
    pub expires_at: Option<i64>,
}
