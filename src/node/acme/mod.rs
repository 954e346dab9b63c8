//! Orders and renews the certificates of the plugin `acme`, once for the whole cluster.
//!
//! `survey` finds the names, the scheduler in `tidegate_plugins::security::issuance` decides which node acts when, and
//! `task` runs a `job` for each decision. A job keeps its progress in the `store`, so that another node can complete it.

mod authority;
mod job;
pub(super) mod map;
mod requests;
pub(super) mod store;
mod survey;
pub(super) mod task;
