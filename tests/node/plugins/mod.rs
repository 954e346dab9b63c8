//! Plugins in running nodes.

mod acme;
mod acme_pauses;
mod cache_fills;
mod cache_purges;
mod cache_separation;
mod cache_waits;
mod cache_writes;
mod cached_service;
mod checked_requests;
mod conditions;
mod forward_auth;
mod identity;
#[cfg(feature = "lua")]
mod large_bodies;
#[cfg(feature = "lua")]
mod large_responses;
#[cfg(feature = "lua")]
mod log_memory;
pub mod log_receivers;
pub mod logins;
mod mtls;
mod plugin_calls;
mod plugins_cluster;
mod prometheus;
pub mod reference;
mod response_cache;
#[cfg(feature = "lua")]
mod restart_memory;
mod skipped_logins;
mod unseen_fields;
mod validation;
