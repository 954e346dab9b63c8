//! Clustering: membership, replication of the configuration, and rate limits shared by all nodes.
//!
//! `core` contains the decisions as state machines without IO. `transport` sends and receives frames over QUIC,
//! `membership` discovers peers, and `driver` runs the state machines with sockets and clocks. This module does not
//! depend on `store`; it reads and writes entities through the trait `ReplicaStorage`.

mod compat;
pub mod core;
pub mod driver;
pub mod membership;
pub mod transport;
