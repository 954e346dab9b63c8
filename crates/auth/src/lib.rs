//! Plugins that identify the consumer of a request, and `acl`, which checks its groups.

pub mod acl;
pub mod authentication;
pub mod basic_auth;
mod digest;
mod facts;
pub mod forward_auth;
pub mod hmac_auth;
pub mod identification;
pub mod jwt;
pub mod key_auth;
pub mod ldap_auth;
pub mod login;
pub mod mtls_auth;
pub mod oauth2;
pub mod openid_connect;
pub mod session;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod testing;
mod verified_users;

/// The sentences about the plugins of this crate and their fields, for `Descriptions::parse`.
pub const DESCRIPTIONS: &str = concat!(
    include_str!("descriptions.txt"),
    include_str!("forward_auth/descriptions.txt"),
    include_str!("openid_connect/descriptions.txt")
);

/// The plugins that the fixtures of `testing` build by name.
#[cfg(test)]
static PLUGINS: &[&tidegate_core::plugin::PluginDefinition] = &[
    &acl::PLUGIN,
    &basic_auth::PLUGIN,
    &forward_auth::PLUGIN,
    &hmac_auth::PLUGIN,
    &jwt::PLUGIN,
    &key_auth::PLUGIN,
    &ldap_auth::PLUGIN,
    &mtls_auth::PLUGIN,
    &oauth2::PLUGIN,
    &openid_connect::PLUGIN,
    &openid_connect::community::PLUGIN,
    &session::PLUGIN,
];
