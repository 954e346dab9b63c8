//! Plugins that decide who may send a request.

pub mod acme;
pub mod bot_detection;
pub mod cors;
pub mod ip_restriction;
pub mod issuance;
pub(crate) mod pattern_review;
pub mod standard_webhooks;

#[doc(hidden)]
pub use crate::compat::moved::acl;

/// The sentences about the plugins of this category and their fields, for `Descriptions::parse`.
pub(crate) const DESCRIPTIONS: &str = include_str!("descriptions.txt");
