//! The parts of tidegate that do not depend on its plugins, stores or servers: entities, the HTTP/1 codec, routing,
//! balancing, and the plugin interface. `ARCHITECTURE.md` in the repository describes their layers.

pub mod balancer;
pub mod clock;
mod compat;
pub mod durable_file;
pub mod entity;
pub mod hex;
pub mod http1;
pub mod listen;
pub mod order;
pub mod pace;
pub mod plugin;
pub mod problems;
pub mod router;
mod sharded_table;
pub mod supervisor;
pub mod traffic;
pub mod version;

#[doc(hidden)]
pub use crate::compat::moved::{counter, lock};
