//! Protocols between nodes, as state machines without IO: membership, replication of the configuration, and rate
//! limits.
//!
//! Events, frames and the current time are arguments; frames to send and other actions are results. `cluster::driver`
//! runs the state machines, and connects them to the network, the storage and the clock.

pub mod clock_sync;
pub mod cluster_id;
pub mod count_book;
pub(crate) mod database_distance;
pub mod databases;
pub mod hybrid_clock;
pub mod members;
pub mod plausibility;
pub(crate) mod plugin_lists;
pub mod problems;
pub mod refusal;
pub mod registers;
pub mod replica;
pub mod replica_storage;
pub mod retired_origins;
pub mod rights;
pub mod single_node;
pub mod tally;
pub mod view;
pub mod writer;
