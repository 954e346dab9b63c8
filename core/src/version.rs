//! The versions that the gateway reports.

/// Version of tidegate, shown by `tidegate version` and in the response header `Server: tidegate/VERSION`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Version of Kong whose Admin API and behaviour tidegate reproduces.
pub const KONG_VERSION: &str = "3.9.3";
