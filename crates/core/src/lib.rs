//! What both wings of tidegate stand on: the HTTP/1 codec, routing, balancing, listeners, and the plugin interface.
//! `ARCHITECTURE.md` in the repository describes their layers.

pub mod balancer;
mod compat;
pub mod http1;
pub mod listen;
pub mod plugin;
pub mod router;
pub mod serving;
mod sharded_table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod traffic;

#[doc(hidden)]
pub use crate::compat::entity;
#[doc(hidden)]
pub use crate::compat::moved::{clock, counter, durable_file, hex, lock, order, pace, problems, supervisor, version};
