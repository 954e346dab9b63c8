//! The kinds with which consumers authenticate, and those that plugins issue to them.

pub mod acl;
pub mod admin_token;
pub mod basicauth_credential;
pub mod hmacauth_credential;
pub mod jwt_secret;
pub mod keyauth_credential;
pub mod mtls_auth_credential;
pub mod oauth2_authorization_code;
pub mod oauth2_credential;
pub mod oauth2_token;
pub mod session;
