//! Plugins in running nodes.

mod identity;
pub mod log_receivers;
mod plugin_calls;
mod plugins_cluster;
mod prometheus;
mod reference;
mod response_cache;
