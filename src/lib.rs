//! Tidegate: an API gateway that is compatible with Kong's Admin API. `ARCHITECTURE.md` describes the structure.
//!
//! This crate has the servers, the stores, the cluster and the program. It builds on `tidegate-core`, whose modules it
//! re-exports, and on `tidegate-plugins`.

pub mod admin;
pub mod cli;
pub mod cluster;
pub mod entity;
pub mod node;
pub mod plugin;
pub mod proxy;
pub mod settings;
pub mod snapshot;
pub mod store;

pub use tidegate_core::version::{KONG_VERSION, VERSION};
pub use tidegate_core::{balancer, counter, http1, listen, pace, router, traffic};
