//! The background tasks of a node.

mod build_problem;
pub(super) mod cache_purges;
pub(super) mod conflicts;
pub(super) mod failing_files;
pub(super) mod follow;
pub(super) mod full_node;
pub(super) mod health_marks;
pub(super) mod key_uses;
mod lost_purges;
pub(super) mod publisher;
pub(super) mod purge_map;
pub(super) mod retire;
mod revocations;
pub(super) mod session_tickets;
pub(super) mod sessions;
pub(super) mod snapshot_writer;
pub(super) mod status_gossip;
pub(super) mod sweep;
pub(super) mod undone_changes;
