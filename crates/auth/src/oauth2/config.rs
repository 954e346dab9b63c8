//! The options of the plugin.

use serde::Deserialize;

/// The options of an instance.
#[derive(Deserialize)]
pub(super) struct Oauth2Config {
    pub(super) scopes: Option<Vec<Box<str>>>,
    /// Whether requests for a token must name a scope.
    pub(super) mandatory_scope: bool,
    /// Secret of the application that logs users in. Requests for codes and tokens that name a user must contain it.
    pub(super) provision_key: Box<str>,
    /// Lifetime of access tokens in seconds; 0: unlimited.
    pub(super) token_expiration: f64,
    pub(super) enable_authorization_code: bool,
    pub(super) enable_implicit_grant: bool,
    pub(super) enable_client_credentials: bool,
    pub(super) enable_password_grant: bool,
    /// Whether the access token is removed from the request to the upstream.
    pub(super) hide_credentials: bool,
    /// Whether `X-Forwarded-Proto: https` from a trusted proxy counts as HTTPS.
    pub(super) accept_http_if_already_terminated: bool,
    /// Id or username of the consumer for requests without a valid token. `None`: such requests are rejected.
    pub(super) anonymous: Option<Box<str>>,
    /// Whether tokens are valid for all services, not only for the one at which they were requested.
    pub(super) global_credentials: bool,
    pub(super) auth_header_name: Option<Box<str>>,
    /// Time in seconds after which a token entity is deleted; 0: never.
    pub(super) refresh_token_ttl: f64,
    /// Whether a refresh token stays valid after its use.
    pub(super) reuse_refresh_token: bool,
    pub(super) pkce: Option<PkcePolicy>,
    pub(super) realm: Option<Box<str>>,
}

/// Which clients must use PKCE (RFC 7636).
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum PkcePolicy {
    None,
    /// Public clients.
    #[default]
    Lax,
    /// All clients.
    Strict,
}
