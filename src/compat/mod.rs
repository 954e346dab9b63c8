//! The paths under which earlier releases offered the modules that are now in libraries.
//!
//! These lists are closed: a new item of a library gets no second path.

pub mod admin;
pub mod balancer;
pub mod cluster;
mod cluster_start;
pub mod entity;
pub mod http1;
pub mod listen;
pub mod pace;
pub mod plugin;
pub mod proxy;
pub mod router;
pub mod snapshot;
pub mod store;
pub mod traffic;
