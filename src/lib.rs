//! Tidegate: an API gateway that is compatible with Kong's Admin API. `ARCHITECTURE.md` describes the structure.
//!
//! Modules are arranged in layers. Apart from its own submodules, a module imports only from lower
//! layers, not from other modules of its layer (checked by `tests/tidy.rs`). From the lowest to the highest layer:
//!
//! 1. `pace`
//! 2. `entity`
//! 3. `http1`, `router`, `balancer`, `counter`, `listen`
//! 4. `plugin`, `cluster::core`
//! 5. `snapshot`, `store`
//! 6. `proxy`, `admin`, `cluster`
//! 7. `node`

pub mod admin;
pub mod balancer;
pub mod cli;
pub mod cluster;
pub mod counter;
pub mod entity;
pub mod http1;
pub mod listen;
pub mod node;
pub mod pace;
pub mod plugin;
pub mod plugins;
pub mod proxy;
pub mod router;
pub mod settings;
pub mod snapshot;
pub mod store;
pub mod traffic;

/// Version of tidegate, shown by `tidegate version` and in the response header `Server: tidegate/VERSION`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Version of Kong whose Admin API and behaviour tidegate reproduces.
pub const KONG_VERSION: &str = "3.9.3";
