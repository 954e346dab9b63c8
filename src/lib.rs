//! Tidegate: an API gateway that is compatible with Kong's Admin API. `ARCHITECTURE.md` describes the structure.
//!
//! This crate is the program: its commands, its settings, and the node, which connects the libraries in `crates`.

pub mod cli;
mod compat;
pub mod node;
pub mod settings;

pub use tidegate_base::version::{KONG_VERSION, VERSION};

#[doc(hidden)]
pub use tidegate_core::counter;

#[doc(hidden)]
pub use crate::compat::{
    admin, balancer, cluster, entity, http1, listen, pace, plugin, proxy, router, snapshot, store, traffic,
};
