//! Protocols between nodes, as state machines without IO: membership, and replication of the configuration. Those of
//! limits are in `tidegate-limits`.
//!
//! Events, frames and the current time are arguments; frames to send and other actions are results. `cluster::driver`
//! runs the state machines, and connects them to the network, the storage and the clock.

mod attendance;
pub mod calls;
pub mod catch_up;
pub mod clock_sync;
pub mod cluster_id;
pub mod configuration_groups;
pub mod database_distance;
pub mod databases;
pub mod first_weights;
pub mod hybrid_clock;
pub mod member_record;
pub mod members;
pub mod peer_links;
pub mod peer_problems;
pub mod plausibility;
pub mod plugin_lists;
mod precedence;
pub mod refusal;
pub mod registers;
pub mod replica;
pub mod replica_storage;
pub mod retired_origins;
pub mod rollout;
pub mod routes;
pub mod routing_settings;
pub mod single_node;
pub mod view;
pub mod weights_entity;
pub mod writer;

#[doc(hidden)]
pub use crate::compat::moved::{count_book, problems, rights, tally};
