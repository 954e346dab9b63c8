//! Plugins that decide who may send a request.

pub mod acme;
pub mod bot_detection;
pub mod cors;
pub mod ip_restriction;
pub mod issuance;
pub mod standard_webhooks;

#[doc(hidden)]
pub use crate::compat::moved::acl;
