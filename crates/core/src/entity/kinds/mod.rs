//! The declaration of each kind of entity, and the fields of it that the data plane reads.

pub mod acme_storage;
pub mod automatic_weights;
pub mod ca_certificate;
pub mod cache_purge;
pub mod certificate;
pub mod consumer;
pub mod consumer_group;
pub mod consumer_group_consumer;
pub mod credentials;
pub(super) mod enterprise;
pub mod filter_chain;
pub mod key;
pub mod key_set;
pub(crate) mod limit_credit;
pub(super) mod link_notices;
pub mod plugin;
pub mod route;
pub mod service;
pub mod service_tags;
pub mod sni;
pub mod streams;
pub mod strict_weights;
pub mod target;
pub mod upstream;
pub mod upstream_tags;
pub mod vault;
