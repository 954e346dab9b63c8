//! The handlers of all endpoints other than those that read and write entities.

pub(crate) mod acme;
pub(super) mod audit;
pub(super) mod batch;
pub mod calls;
pub(super) mod cluster;
pub(super) mod config;
mod config_reply;
pub(super) mod consumer_groups;
pub(super) mod explain;
pub mod info;
pub(super) mod kind_endpoints;
pub(super) mod limits;
mod log_level;
pub(super) mod metrics;
pub(super) mod models;
pub(super) mod of_plugins;
pub(crate) mod overview;
pub(super) mod schemas;
pub(crate) mod shadow;
pub(super) mod strict;
pub(super) mod table;
pub(super) mod tags;
pub(super) mod tail;
pub(super) mod traffic;
pub(super) mod upstream_health;
pub mod usage;
pub(super) mod wait_for_all;
